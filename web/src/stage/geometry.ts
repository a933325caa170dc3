/**
 * The geometry of the stage: where nodes, links, messages and partitions are drawn.
 *
 * The ring represents the hash space, clockwise from the top. Each node has a fixed place inside it, whether it is
 * running or not. Messages travel on curved chords, so that the two directions of a link do not overlap.
 */

export interface Point {
  readonly x: number;
  readonly y: number;
}

/** The measures of the stage, in CSS pixels. */
export interface Plan {
  readonly width: number;
  readonly height: number;
  readonly centre: Point;
  /** The inner and outer radius of the ring of partitions. */
  readonly ringInner: number;
  readonly ringOuter: number;
  /** The radius of the circle on which the nodes are. */
  readonly orbit: number;
  /** The radius of a node's disc. */
  readonly disc: number;
  /** The radius of a node's clickable area. It is larger than a small disc, but does not overlap another one. */
  readonly hitRadius: number;
  /** Whether discs are large enough for text. */
  readonly labelled: boolean;
  /** The interval between nodes whose names are shown: 1 or 10. */
  readonly nameEvery: number;
}

/** The most nodes for which links are drawn and can be clicked. */
export const LINKS_UP_TO = 16;

/** The most partitions that are drawn as separate segments. */
const SEGMENTS_UP_TO = 256;

/** The measures for a stage of this size with this many nodes. */
export function planStage(width: number, height: number, nodes: number): Plan {
  const margin = Math.max(22, Math.min(width, height) * 0.05);
  const ringOuter = Math.max(60, Math.min(width, height) / 2 - margin);
  const ringInner = ringOuter - Math.max(6, ringOuter * 0.034);
  const largest = ringOuter * 0.215;
  /** Half the distance from one node to the next on a circle of this radius. */
  const room = (radius: number) => (Math.PI * radius) / Math.max(nodes, 1);
  const discOn = (radius: number) => Math.max(4, Math.min(largest, 60, room(radius) * 0.72));
  // Smaller discs can be further out, where there is more room for them.
  const closest = ringInner - Math.max(ringOuter * 0.075, 14);
  const orbit = closest - discOn(closest - largest);
  const disc = discOn(orbit);
  return {
    width,
    height,
    centre: { x: width / 2, y: height / 2 },
    ringInner,
    ringOuter,
    orbit,
    disc,
    hitRadius: Math.max(disc, Math.min(22, room(orbit))),
    labelled: disc >= 15,
    nameEvery: disc >= 8 ? 1 : 10,
  };
}

/** The canvas angle for a position in the hash space from 0 to 1, clockwise from the top, in radians. */
export function angleOf(share: number): number {
  return share * 2 * Math.PI - Math.PI / 2;
}

/** The point at an angle and a distance from the centre. */
export function polar(plan: Plan, angle: number, radius: number): Point {
  return { x: plan.centre.x + radius * Math.cos(angle), y: plan.centre.y + radius * Math.sin(angle) };
}

/** Whether the name of a node is shown. The last names are left out if they would overlap the first one. */
export function isNamed(plan: Plan, index: number, nodes: number): boolean {
  return index === 0 || ((index + 1) % plan.nameEvery === 0 && (nodes - index) * 2 > plan.nameEvery);
}

/** The centre of a node's disc. */
export function nodePoint(plan: Plan, index: number, nodes: number): Point {
  return polar(plan, angleOf(index / nodes), plan.orbit);
}

/** The segment of the ring between two positions in the hash space, as an SVG path. */
export function segmentPath(plan: Plan, from: number, to: number): string {
  const gap = 0.0035;
  const [a, b] = [angleOf(from) + gap, angleOf(to) - gap];
  const large = b - a > Math.PI ? 1 : 0;
  const [p, q] = [polar(plan, a, plan.ringOuter), polar(plan, b, plan.ringOuter)];
  const [r, s] = [polar(plan, b, plan.ringInner), polar(plan, a, plan.ringInner)];
  const [outer, inner] = [round(plan.ringOuter), round(plan.ringInner)];
  return `M${xy(p)}A${outer} ${outer} 0 ${large} 1 ${xy(q)}L${xy(r)}A${inner} ${inner} 0 ${large} 0 ${xy(s)}Z`;
}

/** The path of a message: a curve from the edge of one disc to the edge of another. `bend` is its control point. */
export interface Chord {
  readonly from: Point;
  readonly bend: Point;
  readonly to: Point;
}

/** The chord from one node to another. */
export function chord(plan: Plan, from: number, to: number, nodes: number): Chord {
  const [a, b] = [nodePoint(plan, from, nodes), nodePoint(plan, to, nodes)];
  const [dx, dy] = [b.x - a.x, b.y - a.y];
  const length = Math.hypot(dx, dy) || 1;
  const bow = Math.min(length * 0.09, 34);
  const bend = { x: (a.x + b.x) / 2 - (dy / length) * bow, y: (a.y + b.y) / 2 + (dx / length) * bow };
  return { from: toward(a, bend, plan.disc), bend, to: toward(b, bend, plan.disc) };
}

/** The point at a position on a chord, from 0 to 1. */
export function along({ from, bend, to }: Chord, share: number): Point {
  const rest = 1 - share;
  return {
    x: rest * rest * from.x + 2 * rest * share * bend.x + share * share * to.x,
    y: rest * rest * from.y + 2 * rest * share * bend.y + share * share * to.y,
  };
}

/** The point at a distance from `a` in the direction of `b`. */
export function toward(a: Point, b: Point, distance: number): Point {
  const [dx, dy] = [b.x - a.x, b.y - a.y];
  const length = Math.hypot(dx, dy) || 1;
  return { x: a.x + (dx / length) * distance, y: a.y + (dy / length) * distance };
}

/**
 * The position on its chord at which a lost message stops: near the middle if the link is cut, or else a position
 * that depends on the number of the message.
 */
export function stopShare(number: number, cut: boolean): number {
  if (cut) return 0.47;
  const mixed = Math.imul((number >>> 0) ^ 0x9e3779b9, 0x85ebca6b) >>> 0;
  return 0.3 + (mixed / 2 ** 32) * 0.4;
}

/**
 * The segments of the ring: one for each partition. If there are too many partitions, neighbours with the same owner
 * share a segment.
 */
export function ringSegments(owners: ArrayLike<number>): { owner: number; from: number; to: number }[] {
  const isMerged = owners.length > SEGMENTS_UP_TO;
  const segments: { owner: number; from: number; to: number }[] = [];
  for (let i = 0; i < owners.length; i += 1) {
    const owner = owners[i]!;
    const last = segments.at(-1);
    if (isMerged && last && last.owner === owner) last.to = (i + 1) / owners.length;
    else segments.push({ owner, from: i / owners.length, to: (i + 1) / owners.length });
  }
  return segments;
}

/** Formats a point for an SVG path. */
export function xy({ x, y }: Point): string {
  return `${round(x)} ${round(y)}`;
}

function round(value: number): number {
  return Math.round(value * 100) / 100;
}
