/**
 * Computes and applies the difference between two values of plain data.
 *
 * Little changes from frame to frame, so the worker sends only the difference. All other parts stay the same objects on
 * the page, which spares Svelte most of its work.
 */

/**
 * No change, a new value (wrapped in an array), or the changes of some fields. For example, `{ b: [3] }` turns
 * `{ a: 1, b: 2 }` into `{ a: 1, b: 3 }`.
 */
export type Patch = undefined | [value: unknown] | { [key: string]: Patch };
type Fields = Record<string, unknown>;

/** What turns one value of plain data into another. */
export function diff(old: unknown, next: unknown): Patch {
  if (old === next) return undefined;

  const keys = commonKeys(old, next);
  if (keys === null) return [next];

  let changes: Record<string, Patch> | undefined;
  for (const key of keys) {
    const change = diff((old as Fields)[key], (next as Fields)[key]);
    if (!change) continue;

    changes ??= {};
    changes[key] = change;
  }
  return changes;
}

/** Applies a patch to a copy of `old`, which shares all unchanged parts with it. */
export function patchedCopy(old: unknown, patch: Patch): unknown {
  if (patch === undefined) return old;
  if (Array.isArray(patch)) return patch[0];

  const next = (Array.isArray(old) ? [...old] : { ...(old as Fields) }) as Fields;
  for (const key in patch) next[key] = patchedCopy(next[key], patch[key]);
  return next;
}

/** Like `patchedCopy`, but changes `old` in place. */
export function patchInPlace(old: unknown, patch: Patch): unknown {
  if (Array.isArray(patch)) return patch[0];

  const fields = old as Fields;
  for (const key in patch) fields[key] = patchInPlace(fields[key], patch[key]);
  return old;
}

/** The fields to compare, if both values are arrays, or objects of the same shape. Otherwise null. */
function commonKeys(old: unknown, next: unknown): string[] | null {
  if (typeof old !== 'object' || typeof next !== 'object' || !old || !next) return null;

  const keys = Object.keys(next);
  if (Array.isArray(old) !== Array.isArray(next)) return null;

  // A patch that sets `length` also cuts off the end of an array that has shrunk.
  if (Array.isArray(old)) return [...keys, 'length'];

  const hasSameShape = keys.length === Object.keys(old).length && keys.every((key) => key in old);
  return hasSameShape ? keys : null;
}
