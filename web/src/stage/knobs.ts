/**
 * Places the "knob" of each cable: the button that cuts or repairs it.
 *
 * The middle of a cable is often taken. Cables cross there, or pass behind a server. So the cables take turns, and each
 * knob gets the free point that is nearest to the middle of its cable. All lengths are in em.
 */
import type { Point } from './layout';

/** The two servers that a cable joins, the lower one first. */
export type Cable = readonly [a: number, b: number];

/** How far the box of a server reaches from its place: to each side, up and down. */
export interface Reach {
  readonly side: number;
  readonly up: number;
  readonly down: number;
}

/** What the knobs must keep clear of, and how large they are. */
export interface Surroundings {
  readonly places: Point[];
  readonly reach: Reach;
  readonly knobRadius: number;
}

/** The least distances from the centre of a knob, in radii of a knob. */
interface Clearance {
  readonly toServers: number;
  readonly toKnobs: number;
  readonly toCables: number;
}

/** The best comes first. With the last one, a knob may be partly hidden, but its centre is still its own. */
const CLEARANCES: Clearance[] = [
  { toServers: 1, toKnobs: 2, toCables: 1 },
  { toServers: 1, toKnobs: 2, toCables: 0 },
  { toServers: 0.3, toKnobs: 1.3, toCables: 0 },
];

/** The points that are tried, as shares of a cable's length: its middle, and then further and further from that. */
const SHARES = Array.from({ length: 81 }, (_, step) => (10 + step) / 100).sort(
  (one, other) => Math.abs(one - 0.5) - Math.abs(other - 0.5),
);

/**
 * For each cable, the share of its length at which its knob is. It is null if no point of the cable is free, as between
 * two tiles that touch.
 */
export function placeKnobs(cables: Cable[], { places, reach, knobRadius }: Surroundings): (number | null)[] {
  const lines = cables.map(([a, b]) => ({ from: places[a]!, to: places[b]! }));
  const knobs: Point[] = [];

  function isFree(point: Point, ownLine: Line, { toServers, toKnobs, toCables }: Clearance): boolean {
    if (places.some((place) => distanceToServer(point, place, reach) < toServers * knobRadius)) return false;
    if (knobs.some((knob) => distance(point, knob) < toKnobs * knobRadius)) return false;
    return lines.every((line) => line === ownLine || distanceToLine(point, line) >= toCables * knobRadius);
  }

  function freeShareOf(line: Line): number | null {
    for (const clearance of CLEARANCES) {
      const share = SHARES.find((candidate) => isFree(along(line, candidate), line, clearance));
      if (share !== undefined) return share;
    }
    return null;
  }

  // A short cable has few points to choose from, so it chooses first.
  const shortestFirst = lines.toSorted((one, other) => distance(one.from, one.to) - distance(other.from, other.to));
  const shares = new Map<Line, number | null>();
  for (const line of shortestFirst) {
    const share = freeShareOf(line);
    shares.set(line, share);
    if (share !== null) knobs.push(along(line, share));
  }
  return lines.map((line) => shares.get(line) ?? null);
}

interface Line {
  readonly from: Point;
  readonly to: Point;
}

function along({ from, to }: Line, share: number): Point {
  return { x: from.x + (to.x - from.x) * share, y: from.y + (to.y - from.y) * share };
}

function distance(one: Point, other: Point): number {
  return Math.hypot(one.x - other.x, one.y - other.y);
}

/** The distance to the edge of a server's box, or 0 inside it. */
function distanceToServer(point: Point, place: Point, { side, up, down }: Reach): number {
  const beside = Math.max(Math.abs(point.x - place.x) - side, 0);
  const aboveOrBelow = Math.max(place.y - up - point.y, point.y - place.y - down, 0);
  return Math.hypot(beside, aboveOrBelow);
}

function distanceToLine(point: Point, line: Line): number {
  const { from, to } = line;
  // The dot product tells at which share of the line the point is nearest.
  const dotProduct = (point.x - from.x) * (to.x - from.x) + (point.y - from.y) * (to.y - from.y);
  const share = dotProduct / distance(from, to) ** 2;
  return distance(point, along(line, Math.min(Math.max(share, 0), 1)));
}
