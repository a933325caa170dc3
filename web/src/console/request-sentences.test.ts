/** Tests that each number of requests says whose they were, and which seconds it covers. */
import { expect, test } from 'vitest';
import { describeLoad, describeMembers, scopeOf } from './request-sentences';
import { unknownAt } from './samples';

const spaced = (text: string) => text.replaceAll('\u00a0', ' ');

test('the load is named with its period', () => {
  const measured = { span_ms: 3_000, answered: 63, failed: 37, reads: 10, stale: 2, p99_us: 1 };
  const { text, harm } = describeLoad(measured, 'eventual');

  expect(spaced(text)).toBe('In the last 3 s, 37 % of the requests of the load failed.');
  expect(spaced(harm)).toBe('20 % of its reads were stale.');
  expect(describeLoad(measured, 'causal').harm).toBe('');
  expect(scopeOf({ ...unknownAt(0), loadSpanMs: 3_000 })).toBe('Load, last 3 s');
});

test('the members are named with theirs', () => {
  const failing = describeMembers({ ...unknownAt(0), failed: 60 });

  expect(spaced(failing)).toBe('In the last 2 to 7 s, every request at the members that report failed.');
  expect(describeMembers(unknownAt(0))).toBe('');
  expect(scopeOf(unknownAt(0))).toBe('At members, last 2–7 s');
});
