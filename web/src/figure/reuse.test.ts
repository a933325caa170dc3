/** Tests that only equal parts of a frame are kept. */
import { expect, test } from 'vitest';
import { reuse } from './reuse';

test('what is equal stays the same object, and everything else is new', () => {
  const before = { same: [{ a: 1 }], shorter: [1, 2], renamed: { a: undefined }, gone: {} as object | undefined };
  const next = () => ({ same: [{ a: 1 }], shorter: [1], renamed: { b: undefined }, gone: undefined });
  const after = reuse(before, next());
  expect(after).toStrictEqual(next());
  expect(after.same).toBe(before.same);
  expect(reuse(after, next())).toBe(after);
});
