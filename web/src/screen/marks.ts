/** Where the labels and the "Why?" buttons of a timeline go if not all of them fit. Positions are in pixels. */
import type { Mark } from 'kv-wasm';

/** The width of the button above a mark. It moves aside by at most as much. */
export const PIN = 24;
/** The space between two labels, and how far one may reach beyond the timeline. */
const GAP = 8;

export type Located = Mark & { x: number };
/** The middles of a mark's label and of its button; `null` if it has none. */
export type Placed = Located & { middle: number | null; pin: number | null };

/**
 * Places marks, which come in the order of time. What the reader did or was told goes before what happened in the
 * background, and otherwise the later mark stays. While a mark is explained, only that one has a label.
 */
export function placeMarks(marks: Located[], width: number, explained: number | undefined): Placed[] {
  const ranked = [...marks].reverse().sort((a, b) => Number(a.is_minor) - Number(b.is_minor));
  const labels = placeLabels(explained === undefined ? ranked : marks.filter((it) => it.number === explained), width);
  let pins = new Map<Located, number>();
  for (const mark of ranked) pins = placePins([...pins.keys(), mark]) ?? pins;
  return marks.map((mark) => ({ ...mark, middle: labels.get(mark) ?? null, pin: pins.get(mark) ?? null }));
}

function placeLabels(ranked: Located[], width: number): Map<Located, number> {
  const half = (mark: Located) => mark.label.text.length * 3.8;
  const labels = new Map<Located, number>();
  for (const mark of ranked) {
    const middle = Math.min(Math.max(mark.x, half(mark) - GAP), width - half(mark) + GAP);
    const fits = [...labels].every(([other, at]) => Math.abs(at - middle) > half(mark) + half(other) + GAP);
    if (fits) labels.set(mark, middle);
  }
  return labels;
}

/** Moves buttons to the left until none overlap. Returns `null` if one would end up too far from its mark. */
function placePins(marks: Located[]): Map<Located, number> | null {
  const pins = new Map<Located, number>();
  let pin = Infinity;
  for (const mark of marks.sort((a, b) => b.number - a.number)) {
    pin = Math.min(mark.x, pin - PIN);
    if (pin < Math.max(mark.x - PIN, -PIN / 2)) return null;
    pins.set(mark, pin);
  }
  return pins;
}
