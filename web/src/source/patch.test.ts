/** Patches between frames. */
import { expect, test } from 'vitest';
import { diff, patchInPlace, patchedCopy } from './patch';

test('a patch turns any value into any other, and leaves the first one alone', () => {
  const simple = [undefined, null, 0, 'a', [], [1], [1, 2], [[2]], {}, { a: 1 }, { a: undefined }, { b: [1] }];
  const values = simple.flatMap((value) => [value, { field: value }, [value, 1]]);
  for (const old of values)
    for (const next of values) {
      const copy = structuredClone(old);
      expect(patchedCopy(copy, structuredClone(diff(old, next)))).toEqual(next);
      expect(copy).toEqual(old);
      expect(patchInPlace(copy, diff(old, next))).toEqual(next);
    }
});

test('what has not changed is not sent, and stays the same object', () => {
  const old = { frame: 1, servers: [{ name: 'n1' }] };
  const patch = diff(old, { ...structuredClone(old), frame: 2 });
  expect(patch).toEqual({ frame: [2] });
  expect((patchedCopy(old, patch) as typeof old).servers).toBe(old.servers);
});
