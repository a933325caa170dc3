/** Tests that the console sends only the settings that were asked for, and those that they need. */
import { expect, test } from 'vitest';
import { withChanges, withDependents, withoutNeedless, type Values } from './setting-changes';

const values = { replicas: 3, read_quorum: 2, write_quorum: 2, clock_threshold: 5 };
const MAJORITIES = ['read_quorum', 'write_quorum'];

function sent(wanted: Values, majorities = MAJORITIES): Values {
  const current = { values, majorities };
  return withoutNeedless(current, withDependents(current, wanted));
}

test('a quorum that nobody has set follows N, and stays unset', () => {
  expect(sent({ replicas: 1 })).toEqual({ replicas: 1 });
  expect(withChanges({ values, majorities: MAJORITIES }, { replicas: 5 }).values).toMatchObject({ read_quorum: 3 });
});

test('settings that would not fit N change with it', () => {
  expect(sent({ replicas: 1 }, ['read_quorum'])).toEqual({ replicas: 1, write_quorum: 1 });
  expect(sent({ replicas: 4 })).toEqual({ replicas: 4, clock_threshold: 6 });
});

test('a value is sent unless the cluster would have it anyway', () => {
  expect(sent({ replicas: 3, read_quorum: 2, write_quorum: 1 })).toEqual({ write_quorum: 1 });
  expect(sent({ replicas: 4, read_quorum: 2 })).toMatchObject({ read_quorum: 2 });
});
