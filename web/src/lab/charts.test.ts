/** Tests the scale of the chart. */
import { expect, test } from 'vitest';
import { roundUp } from './charts';

test('a scale ends at the next round number', () => {
  expect([0, 2, 3, 9, 100, 101, 850, 4_001].map(roundUp)).toEqual([2, 2, 4, 10, 100, 200, 1_000, 6_000]);
});
