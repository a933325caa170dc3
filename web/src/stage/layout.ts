/**
 * Where servers and clients stand: the servers in a ring, and the clients beside it or, on a narrow stage, below it.
 *
 * Each plan is made for a box that is measured in lines of text (em), and in which nothing overlaps. The styles choose
 * the plan and the size of the text. Nothing is measured, so a static page has the same picture as a live one.
 */
import type { Picture } from 'kv-wasm';

export interface Point {
  readonly x: number;
  readonly y: number;
}

export interface Plan {
  /** The size of its box in em. All points are in percent of that. */
  readonly size: Point;
  /** The servers in the order of the ring, and the clients. */
  readonly places: Point[];
  readonly seats: Point[];
  /** Where a gap in the ground passes a row of clients, if there is one: between those of the two ends of the ring. */
  readonly passage: Point | null;
}

export const FORMS = ['narrow', 'wide'] as const;
export type Form = (typeof FORMS)[number];

/** The most servers that stand in a ring, and the most that are drawn at full size. */
export const [SMALL, DETAILED] = [9, 5];
/** In em: the room of a server with its note, that of a smaller one, and the gap between two. */
const [BOX, SMALL_BOX, GAP] = [{ x: 8.6, y: 5 }, { x: 5.6, y: 4.4 }, 1.9];
const WIDTHS = { narrow: 31.4, wide: 55 };

/** For each server of the cast, the lowest one that it is connected to by any way. */
export function islandsOf(cast: number[], cuts: Picture['cuts']): number[] {
  const isCut = (a: number, b: number) => cuts.some(([from, to]) => from === a && to === b);
  let islands = cast;
  for (const [i, a] of cast.entries())
    for (const [j, b] of cast.slice(0, i).entries()) {
      if (isCut(a, b) && isCut(b, a)) continue;
      const joined = [islands[i]!, islands[j]!];
      islands = islands.map((it) => (joined.includes(it) ? Math.min(...joined) : it));
    }
  return islands;
}

/** Places on a ring that fills a box of 1 by 1. It begins at the bottom left. */
export function ringOf(count: number): Point[] {
  const angles = Array.from({ length: count }, (_, index) => Math.PI * (0.5 + (2 * index + 1) / count));
  const xs = spread(angles.map(Math.cos));
  const ys = spread(angles.map(Math.sin));
  return xs.map((x, index) => ({ x, y: ys[index]! }));
}

/** `homes` has the server of each client. */
export function planOf(form: Form, count: number, homes: number[]): Plan {
  const xs = ringOf(count).map(({ x }) => x);
  const ys = ringOf(count).map(({ y }) => y);
  const box = count > DETAILED ? SMALL_BOX : BOX;
  const width = count === 2 || count === 4 ? 17 : WIDTHS.narrow - box.x - 1.2;
  // Two servers that are not side by side need a row each.
  const rows = xs.flatMap((x, a) =>
    xs.slice(0, a).map((other, b) => (Math.abs(x - other) * width < box.x + 1.5 ? 1 / Math.abs(ys[a]! - ys[b]!) : 0)),
  );
  const height = Math.max(
    count < 3 ? 0 : form === 'wide' ? 9 : 5.6,
    (box.y + GAP + Number(count === 4)) * Math.max(0, ...rows),
  );
  const ring = 3.7 + height + (homes.length > 0 ? 4.1 : 5.2);
  const column = Math.max(...[-1, 1].map((side) => homes.filter((home) => side * (xs[home]! - 0.5) > 0.1).length));
  const card = homes.length === 0 ? 0 : homes.length > 2 ? 10.4 : 7;
  const size = {
    x: homes.length > 0 ? WIDTHS[form] : WIDTHS.narrow,
    y: form === 'narrow' ? ring + card : Math.max(ring, column > 2 ? 27 : ([0, 13.5][homes.length] ?? 19.6)),
  };
  const top = 3.7 + (form === 'wide' ? (size.y - ring) / 2 : 0);
  const places = xs.map((x, index) => ({ x: size.x / 2 + (x - 0.5) * width, y: top + ys[index]! * height }));
  const at = homes.map((home) => places[home] ?? { x: size.x / 2, y: size.y });
  const seats = form === 'wide' ? beside(at, size) : below(at, size, card);
  const inPercent = ({ x, y }: Point) => ({ x: round((100 * x) / size.x), y: round((100 * y) / size.y) });
  const left = at.filter(({ x }) => x < size.x / 2).length / homes.length;
  const passage = form === 'narrow' && homes.length > 1 ? inPercent({ x: left * size.x, y: ring - 0.4 }) : null;
  return { size: { x: size.x, y: round(size.y) }, places: places.map(inPercent), seats: seats.map(inPercent), passage };
}

/** Each client sits on the side of its server, unless that has three already. */
function beside(homes: Point[], size: Point): Point[] {
  const order = [...homes.keys()].sort((a, b) => homes[a]!.x - homes[b]!.x);
  const within = (limit: number) => homes.filter(({ x }) => x < size.x / 2 + limit).length;
  const left = clamp(clamp(Math.ceil(homes.length / 2), within(-1), within(1)), homes.length - 3, 3);
  return homes.map((home, index) => {
    const isLeft = order.indexOf(index) < left;
    const side = (isLeft ? order.slice(0, left) : order.slice(left)).sort((a, b) => homes[a]!.y - homes[b]!.y);
    const y =
      side.length === 1 ? clamp(home.y, 6.6, size.y - 6.6) : (size.y * (side.indexOf(index) + 0.5)) / side.length;
    return { x: isLeft ? 5.8 : size.x - 5.8, y };
  });
}

/** Clients sit in the order of their servers, so that their cables do not cross. */
function below(homes: Point[], size: Point, card: number): Point[] {
  const order = [...homes.keys()].sort((a, b) => homes[a]!.x - homes[b]!.x);
  return homes.map((home, index) => ({
    x: homes.length > 1 ? (size.x * (order.indexOf(index) + 0.5)) / homes.length : clamp(home.x, 8, size.x - 8),
    y: size.y - card / 2 + 0.1,
  }));
}

/**
 * The jagged lines around each run of neighbours that is cut off from the largest island. Each line begins in front of
 * that run, short of the cable between its two neighbours, and passes one of them to beyond the edge.
 */
export function cracks(plan: Plan, islands: number[]): Point[][] {
  const { places } = plan;
  const sizeOf = (island: number) => islands.filter((other) => other === island).length;
  const mainland = islands.reduce((largest, island) => (sizeOf(island) > sizeOf(largest) ? island : largest));
  const borders = [...islands.keys()].filter((index) => islands[index] !== islands.at(index - 1));

  return borders.flatMap((first, index) => {
    if (islands[first] === mainland) return [];
    const next = borders[(index + 1) % borders.length]!;
    const inside = between(places[first]!, places.at(next - 1)!, 0.5);
    const outside = between(places.at(first - 1)!, places[next]!, 0.5);
    const isAlone = (first + 1) % places.length === next && places.length > 2;
    const middle = between(inside, outside, isAlone ? 0.72 : 0.5);
    return [crack(plan, middle, first), crack(plan, middle, next)];
  });
}

/** The line from a point that passes between a place and the one before it. */
function crack({ places, size, passage }: Plan, middle: Point, index: number): Point[] {
  const place = places[index]!;
  const neighbour = places.at(index - 1)!;
  const gap = between(place, neighbour, 0.5);

  if (index === 0 && passage) {
    const turn = { x: gap.x, y: passage.y };
    const isAtEdge = passage.x % 100 === 0;
    const end = isAtEdge ? { x: 3 * passage.x - 100, y: passage.y } : { x: passage.x, y: 120 };
    const way = [middle, gap, turn, passage, end];
    return [...way.slice(1).flatMap((to, leg) => jagged(way[leg]!, to, size)), end];
  }

  const isStacked = (Math.abs(place.x - neighbour.x) * size.x) / 100 < (places.length > DETAILED ? 8 : 9);
  const end = isStacked ? { x: gap.x < 50 ? -100 : 200, y: gap.y } : { x: gap.x, y: place.x > neighbour.x ? -20 : 120 };
  return [...jagged(middle, gap, size), ...jagged(gap, end, size), end];
}

function jagged(from: Point, to: Point, size: Point): Point[] {
  const [dx, dy] = [((to.x - from.x) * size.x) / 100, ((to.y - from.y) * size.y) / 100];
  const length = Math.hypot(dx, dy);
  return Array.from({ length: Math.round(length / 1.7) }, (_, step) => {
    const { x, y } = between(from, to, (step * 1.7) / length);
    const aside = step === 0 ? 0 : (step % 2 ? 40 : -40) / length;
    return { x: round(x + (aside * dy) / size.x), y: round(y - (aside * dx) / size.y) };
  });
}

export function between(from: Point, to: Point, share: number): Point {
  return { x: round(from.x + (to.x - from.x) * share), y: round(from.y + (to.y - from.y) * share) };
}

/** The indexes of the points on the smaller side of a line; none if all are on one side. */
export function sideOf(points: Point[], from: Point, to: Point): number[] {
  const isLeft = ({ x, y }: Point) => (to.x - from.x) * (y - from.y) < (to.y - from.y) * (x - from.x);
  const side = (wanted: boolean) => [...points.keys()].filter((index) => isLeft(points[index]!) === wanted);
  return side(2 * side(true).length <= points.length);
}

/** Stretches numbers so that they reach from 0 to 1. */
function spread(numbers: number[]): number[] {
  const [low, high] = [Math.min(...numbers), Math.max(...numbers)];
  return numbers.map((it) => (high - low < 0.01 ? 0.5 : (it - low) / (high - low)));
}

const clamp = (value: number, least: number, most: number) => Math.min(Math.max(value, least), most);
export const round = (value: number) => Math.round(10 * value) / 10;
