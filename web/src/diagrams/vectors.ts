/** Compares version vectors, entry by entry. */

export type Order = 'equal' | 'before' | 'after' | 'concurrent';

/** How the first vector relates to the second. Both have the same writers in the same order. */
export function compare(first: number[], second: number[]): Order {
  const isAhead = first.some((counter, writer) => counter > second[writer]!);
  const isBehind = first.some((counter, writer) => counter < second[writer]!);
  return isAhead ? (isBehind ? 'concurrent' : 'after') : isBehind ? 'before' : 'equal';
}

/** The two vectors that are most worth comparing: concurrent ones, or else different ones, or else the first two. */
export function mostTelling(vectors: number[][]): [number, number] {
  const pairs = [...vectors.keys()].flatMap((a) =>
    [...vectors.keys()].slice(a + 1).map((b): [number, number] => [a, b]),
  );
  const orderOf = ([a, b]: [number, number]) => compare(vectors[a]!, vectors[b]!);
  return (
    pairs.find((pair) => orderOf(pair) === 'concurrent') ?? pairs.find((pair) => orderOf(pair) !== 'equal') ?? [0, 1]
  );
}

/** A counter as its cell shows it. After a restart during an outage, counters have 16 digits, and only the last differ. */
export function counterText(counter: number): string {
  if (counter === 0) {
    return '–';
  }
  const digits = String(counter);
  return digits.length > 6 ? `…${digits.slice(-5)}` : digits;
}
