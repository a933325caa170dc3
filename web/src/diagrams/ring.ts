/** The geometry of the ring, in a picture of 100 by 100, and the walk from a key to its owners. */
import type { Ring, RingArc } from 'kv-wasm';

/** Positions on the ring go clockwise from 0, at the top, up to this. */
export const FULL_CIRCLE = 4_096;
/** Both coordinates of the ring's centre. */
export const CENTRE = 50;
/** The least distance between the numbers of two stops, in positions on the ring. */
const BADGE_SPACING = FULL_CIRCLE / 24;

export interface Point {
  x: number;
  y: number;
}

/** A stop of the walk: an owner of the key, and the arc at which the walk meets it first. */
export interface Stop {
  node: number;
  arc: number;
}

export function degreesOf(position: number): number {
  return (360 * position) / FULL_CIRCLE;
}

export function pointAt(position: number, radius: number): Point {
  const angle = (2 * Math.PI * position) / FULL_CIRCLE;
  const rounded = (value: number) => Math.round(100 * value) / 100;
  return { x: rounded(CENTRE + radius * Math.sin(angle)), y: rounded(CENTRE - radius * Math.cos(angle)) };
}

/** The path along a circle, clockwise. */
export function curve(from: number, to: number, radius: number): string {
  const start = pointAt(from, radius);
  const end = pointAt(to, radius);
  const largeArcFlag = to - from > FULL_CIRCLE / 2 ? 1 : 0;
  return `M${start.x} ${start.y}A${radius} ${radius} 0 ${largeArcFlag} 1 ${end.x} ${end.y}`;
}

export function middleOf({ span: [from, to] }: RingArc): number {
  return (from + to) / 2;
}

/** The index of the arc in which the key lies. */
export function arcOfKey(ring: Ring): number {
  return ring.arcs.findIndex(({ span: [, end] }) => ring.position < end);
}

/** The owners of the key, each with the first arc that it has claimed clockwise from the key. */
export function walkOf(ring: Ring): Stop[] {
  const keyArc = arcOfKey(ring);
  const clockwise = ring.arcs.map((_, offset) => (keyArc + offset) % ring.arcs.length);

  return (ring.arcs[keyArc]?.owners ?? []).flatMap((node) => {
    const arc = clockwise.find((index) => ring.arcs[index]!.owners[0] === node);
    return arc === undefined ? [] : [{ node, arc }];
  });
}

/** Where the numbers of the stops stand. On a fine ring, they move apart so that they can be read. */
export function badgePositions(ring: Ring, walk: Stop[]): number[] {
  const keyArc = arcOfKey(ring);
  const positions: number[] = [];

  for (const { arc } of walk) {
    // Positions keep growing when the walk passes the top of the ring.
    const middle = middleOf(ring.arcs[arc]!) + (arc < keyArc ? FULL_CIRCLE : 0);
    const earliest = (positions.at(-1) ?? -Infinity) + BADGE_SPACING;
    positions.push(Math.max(middle, earliest));
  }
  return positions;
}
