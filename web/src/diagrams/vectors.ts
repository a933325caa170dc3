/** Compares version vectors, entry by entry. */

export type Order = 'equal' | 'before' | 'after' | 'concurrent';

/** How the first vector relates to the second. Both have the same writers in the same order. */
export function compare(first: number[], second: number[]): Order {
  const isAhead = first.some((counter, writer) => counter > second[writer]!);
  const isBehind = first.some((counter, writer) => counter < second[writer]!);

  if (isAhead && isBehind) return 'concurrent';
  if (isAhead) return 'after';
  if (isBehind) return 'before';
  return 'equal';
}

/** The indexes of two vectors. */
type Pair = [first: number, second: number];

/** The two vectors that are most worth comparing: concurrent ones, or else different ones, or else the first two. */
export function mostTelling(vectors: number[][]): Pair {
  let different: Pair | undefined;

  for (let i = 0; i < vectors.length; i += 1) {
    for (let j = i + 1; j < vectors.length; j += 1) {
      const order = compare(vectors[i]!, vectors[j]!);
      if (order === 'concurrent') return [i, j];
      if (order !== 'equal') different ??= [i, j];
    }
  }
  return different ?? [0, 1];
}

/** Up to this many writers fit below a Merkle tree. */
const WRITERS_MAX = 4;

/** The indexes of the writers to show of two vectors: all of a few, and otherwise those in which they differ. */
export function writersWorthShowing(first: number[], second: number[]): number[] {
  const writers = [...first.keys()];
  if (writers.length <= WRITERS_MAX) return writers;
  return writers.filter((writer) => first[writer] !== second[writer]);
}

const DIGITS_MAX = 6;

/** A counter as its cell shows it. After a restart during an outage, counters have 16 digits, and only the last differ. */
export function counterText(counter: number): string {
  if (counter === 0) {
    return '–';
  }
  const digits = String(counter);
  // The ellipsis takes the place of one digit.
  return digits.length > DIGITS_MAX ? `…${digits.slice(-(DIGITS_MAX - 1))}` : digits;
}
