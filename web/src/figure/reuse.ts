/** Each frame arrives as new objects. Keeping the old ones where nothing has changed spares Svelte most of its work. */

/** Returns `next`, in which each part that equals that of `previous` is replaced by it. Both are plain data. */
export function reuse<T>(previous: unknown, next: T): T {
  if (typeof previous !== 'object' || typeof next !== 'object' || previous === null || next === null) return next;
  const [old, fresh] = [previous, next] as [Record<string, unknown>, Record<string, unknown>];
  const keys = Object.keys(fresh);
  let isSame = keys.length === Object.keys(old).length && Array.isArray(old) === Array.isArray(fresh);
  for (const key of keys) {
    fresh[key] = reuse(old[key], fresh[key]);
    isSame &&= key in old && fresh[key] === old[key];
  }
  return isSame ? (previous as T) : next;
}
