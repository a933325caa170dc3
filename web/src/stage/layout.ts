/**
 * Where servers and clients stand, in percent of a wide stage: the servers in a ring, and the clients left and right.
 * On a narrow stage, the styles swap the axes. Nothing is measured, so a static page has the same picture as a live one.
 */
import type { Picture } from 'kv-wasm';

export interface Point {
  readonly x: number;
  readonly y: number;
}

/** The most servers that are all in the ring, the most of a larger cluster that are, and the most clients on a side. */
const [SMALL, CAST_MAX, SIDE_MAX] = [9, 5, 3];

/** The servers in the ring, ascending. Of a large cluster, these have a client or the key. */
export function castOf({ servers, clients }: Picture): number[] {
  const all = [...servers.keys()];
  if (all.length <= SMALL) return all;
  const chosen = new Set([...clients.map(({ node }) => node), ...all.filter((node) => servers[node]!.owns)]);
  return [...chosen].slice(0, CAST_MAX).sort((a, b) => a - b);
}

/** The first server is on the left, and the others follow clockwise. */
export function ring(count: number, hasClients: boolean): Point[] {
  const angles = Array.from({ length: count }, (_, index) => (2 * Math.PI * index) / count);
  const reach = (hasClients ? 18 : 27) + (count > 3 ? 3 : 0);
  const xs = spread(angles.map(Math.cos), reach);
  return spread(angles.map(Math.sin), count > 3 ? 34 : 28).map((y, index) => ({ x: xs[index]!, y }));
}

/** Each client sits on the side of its server. `homes` has the places of these servers. */
export function seats(homes: Point[]): (Point & { isCrowded: boolean })[] {
  const sides = homes.map(({ x }) => x > 51);
  if (sides.length > SIDE_MAX && sides.every((side) => side === sides[0])) sides[0] = !sides[0];
  return homes.map((home, index) => {
    const row = [...homes.keys()].filter((it) => sides[it] === sides[index]).sort((a, b) => homes[a]!.y - homes[b]!.y);
    const y = row.length === 1 ? Math.min(Math.max(home.y, 28), 72) : (100 * (row.indexOf(index) + 0.5)) / row.length;
    return { x: sides[index] ? 89.5 : 10.5, y, isCrowded: row.length === SIDE_MAX };
  });
}

export function between(from: Point, to: Point, share: number): Point {
  return { x: from.x + (to.x - from.x) * share, y: from.y + (to.y - from.y) * share };
}

/** The indexes of the points on the smaller side of a line; none if all are on one side. */
export function sideOf(points: Point[], from: Point, to: Point): number[] {
  const isLeft = ({ x, y }: Point) => (to.x - from.x) * (y - from.y) < (to.y - from.y) * (x - from.x);
  const side = (wanted: boolean) => [...points.keys()].filter((index) => isLeft(points[index]!) === wanted);
  return side(2 * side(true).length <= points.length);
}

/** Stretches numbers to this reach around the middle, the highest first. */
function spread(numbers: number[], reach: number): number[] {
  const [low, high] = [Math.min(...numbers), Math.max(...numbers)];
  return numbers.map((it) =>
    high - low < 0.01 ? 50 : Math.round(50 + (reach * (high + low - 2 * it)) / (high - low)),
  );
}
