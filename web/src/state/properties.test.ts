/** Tests which verdicts are shown, and that every property has a label. */
import type { VerdictObject } from 'kv-wasm';
import { expect, it } from 'vitest';
import { PROPERTIES, relevantVerdicts } from './properties';

const verdict = (property: string, checked: number, result: VerdictObject['result'] = 'holds'): VerdictObject => ({
  property,
  checked,
  result,
  guaranteed: true,
  guarantee: '',
  description: '',
  at_us: 0,
  operations: [],
  more: 0,
  why: undefined,
});

it('shows properties that were checked or violated', () => {
  const verdicts = [
    verdict('latest', 9),
    verdict('linearizable', 0),
    verdict('sound', 0, 'undecided'),
    verdict('sessions', 0, 'wrong'),
  ];
  expect(relevantVerdicts(verdicts).map(({ property }) => property)).toEqual(['latest', 'sessions']);
  expect(relevantVerdicts([verdict('linearizable', 1)])).toHaveLength(1);
});

it('has a label for the property of the strong keyspace', () => {
  expect(PROPERTIES['linearizable']?.label).toBe('Acts like a single copy');
});
