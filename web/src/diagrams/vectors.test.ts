/** Tests the comparison of version vectors. */
import { expect, test } from 'vitest';
import { compare, counterText, mostTelling, writersWorthShowing } from './vectors';

const vectors = (text: string) => text.split(' ').map((digits) => [...digits].map(Number));

test('vectors are equal, ordered or concurrent', () => {
  const orders = vectors('11 21 10 20').map((other) => compare([1, 1], other));
  expect(orders).toEqual(['equal', 'before', 'after', 'concurrent']);
});

test('concurrent vectors are compared first, and then different ones', () => {
  expect(mostTelling(vectors('11 21 12'))).toEqual([1, 2]);
  expect(mostTelling(vectors('11 11 12'))).toEqual([0, 2]);
});

test('a long counter shows only its last digits', () => {
  expect([0, 1025, 1_700_000_004_200_001].map(counterText)).toEqual(['–', '1025', '…00001']);
});

test('of long vectors, only the writers in which they differ are shown', () => {
  expect(writersWorthShowing([1, 2], [1, 3])).toEqual([0, 1]);
  expect(writersWorthShowing([1, 1, 1, 2, 1], [1, 1, 1, 3, 1])).toEqual([3]);
});
