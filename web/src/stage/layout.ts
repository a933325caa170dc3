/**
 * The geometry of the stage, which is the drawing of a cluster.
 *
 * A `Plan` says where servers and clients stand. The servers form a ring. The clients sit beside the ring on a wide
 * stage, and below it on a narrow one. Each plan is made for a box that is measured in lines of text (em), and in which
 * nothing overlaps. The styles choose the plan and the size of the text. Nothing on the screen is measured, so a static
 * page has the same picture as a live one.
 *
 * The second job is to draw a split network. Servers that can still reach each other form an "island", and jagged
 * lines, the "cracks", separate the islands.
 */
import type { Picture } from 'kv-wasm';

export interface Point {
  readonly x: number;
  readonly y: number;
}

export interface Plan {
  /** The size of the plan's box in em. All points are in percent of that. */
  readonly size: Point;
  /** The places of the servers, in the order of the ring. */
  readonly places: Point[];
  /** The places of the clients. */
  readonly seats: Point[];
  /**
   * If several clients sit in a row below the ring: the gap between the clients of the left servers and those of the
   * right servers. A crack that runs downwards passes through this point.
   */
  readonly passage: Point | null;
}

export const FORMS = ['narrow', 'wide'] as const;
export type Form = (typeof FORMS)[number];

/** The most servers that stand in a ring. */
export const RING_SERVERS_MAX = 9;
/** The most servers that are drawn at full size. */
export const FULL_SIZE_SERVERS_MAX = 5;

// All of the following lengths are in em.

/** The width of a plan in each form. */
const WIDTHS = { narrow: 31.4, wide: 55 };
/** The room of a server with its note, and that of a smaller one. */
const BOX = { x: 8.6, y: 5 };
const SMALL_BOX = { x: 5.6, y: 4.4 };
/** The least free room between two servers. */
const SPACING = { x: 1.5, y: 1.9 };

/** The free room above a ring, below it with and without clients, and on both its sides together. */
const RING_MARGINS = { top: 3.7, aboveClients: 4.1, bottom: 5.2, sides: 1.2 };
/** The least height of a ring of three or more servers. */
const RING_HEIGHTS_MIN = { narrow: 5.6, wide: 9 };
/** The width of a ring of two or four servers, which has only two columns. */
const TWO_COLUMNS_WIDTH = 17;

/** The height that clients need below the ring: one or two clients, and more. */
const HEIGHTS_BELOW = { few: 7, many: 10.4 };
/** The height that clients need beside the ring: one client, several, and enough to fill a side. */
const HEIGHTS_BESIDE = { one: 13.5, several: 19.6, fullSide: 27 };
/** Two servers count as one above the other if their horizontal distance is less than this. */
const STACKED_WITHIN = { fullSize: 9, small: 8 };

/** The least distance of a client's middle from the edges, if it sits beside the ring. */
const SEAT_INSET = { x: 5.8, y: 6.6 };
/** The least distance of a single client's middle from the sides, if it sits below the ring. */
const LONE_SEAT_INSET = 8;
/** The most clients on one side of the ring. */
const SIDE_SEATS_MAX = 3;

/** How far the middle of the ring reaches to each side, as a share of the ring's width. */
const MIDDLE_HALF_WIDTH = 0.1;

/** The length of a piece of a jagged line, and how far its corners stand out, in hundredths of an em. */
const JAG_LENGTH = 1.7;
const JAG_DEPTH = 40;
/** Coordinates in percent that lie well beyond the edges of a plan. Cracks end there. */
const BEYOND = { left: -100, right: 200, top: -20, bottom: 120 };

/**
 * Divides servers into islands, between which no message can travel. Returns the island of each server, which is named
 * after its lowest server.
 */
export function islandsOf(nodes: number[], cuts: Picture['cuts']): number[] {
  const isCut = (a: number, b: number) => cuts.some(([from, to]) => from === a && to === b);

  // Each server begins as an island of its own, and each cable that works in any direction merges two islands.
  let islands = nodes;
  for (const [i, a] of nodes.entries()) {
    for (const [j, b] of nodes.slice(0, i).entries()) {
      if (isCut(a, b) && isCut(b, a)) continue;

      const merged = [islands[i]!, islands[j]!];
      islands = islands.map((island) => (merged.includes(island) ? Math.min(...merged) : island));
    }
  }
  return islands;
}

/** Places on a ring that fills a box of 1 by 1. The ring begins at the bottom left, and runs clockwise. */
export function ringOf(count: number): Point[] {
  // The y axis points down, so the angle π/2 is the bottom. The first place lies half a step beyond it, which makes the
  // ring symmetric.
  const angles = Array.from({ length: count }, (_, index) => Math.PI * (0.5 + (2 * index + 1) / count));
  const xs = normalize(angles.map(Math.cos));
  const ys = normalize(angles.map(Math.sin));
  return xs.map((x, index) => ({ x, y: ys[index]! }));
}

/** The plan for `count` servers. `clientServers` has the server of each client. */
export function planOf(form: Form, count: number, clientServers: number[]): Plan {
  const hasClients = clientServers.length > 0;
  const ring = ringOf(count);
  const ringSize = ringSizeOf(form, ring);
  const ringRoom = RING_MARGINS.top + ringSize.y + (hasClients ? RING_MARGINS.aboveClients : RING_MARGINS.bottom);

  const size = {
    x: hasClients ? WIDTHS[form] : WIDTHS.narrow,
    y:
      form === 'narrow'
        ? ringRoom + heightBelow(clientServers.length)
        : Math.max(ringRoom, heightBeside(ring, clientServers)),
  };

  // In the wide form, the clients may need more height than the ring, which is then centred.
  const top = RING_MARGINS.top + (form === 'wide' ? (size.y - ringRoom) / 2 : 0);
  const places = ring.map(({ x, y }) => ({ x: size.x / 2 + (x - 0.5) * ringSize.x, y: top + y * ringSize.y }));

  // A client whose server is not in the ring is seated as if that server stood at the bottom, in the middle.
  const serverPlaces = clientServers.map((server) => places[server] ?? { x: size.x / 2, y: size.y });
  const seats = form === 'wide' ? seatsBeside(serverPlaces, size) : seatsBelow(serverPlaces, size);

  const inPercent = inPercentOf(size);
  let passage: Point | null = null;
  if (form === 'narrow' && clientServers.length > 1) {
    // The clients are spread evenly over the width. If one of four belongs to a left server, the gap is at a quarter.
    const shareOnLeft = serverPlaces.filter(({ x }) => x < size.x / 2).length / clientServers.length;
    passage = inPercent({ x: shareOnLeft * size.x, y: ringRoom - 0.4 });
  }

  return { size: { x: size.x, y: round(size.y) }, places: places.map(inPercent), seats: seats.map(inPercent), passage };
}

/** The size in em to which a ring of 1 by 1 is stretched, so that no servers overlap. */
function ringSizeOf(form: Form, ring: Point[]): Point {
  const count = ring.length;
  const box = count > FULL_SIZE_SERVERS_MAX ? SMALL_BOX : BOX;
  const hasTwoColumns = count === 2 || count === 4;
  const width = hasTwoColumns ? TWO_COLUMNS_WIDTH : WIDTHS.narrow - box.x - RING_MARGINS.sides;

  // Two servers that are too close to stand side by side must be a whole row apart. If their vertical distance is a
  // third of the ring's height, for example, the ring must be three rows high.
  let rows = 0;
  for (const [index, one] of ring.entries()) {
    for (const other of ring.slice(0, index)) {
      const isTooClose = Math.abs(one.x - other.x) * width < box.x + SPACING.x;
      if (isTooClose) rows = Math.max(rows, 1 / Math.abs(one.y - other.y));
    }
  }

  const rowHeight = box.y + SPACING.y + (count === 4 ? 1 : 0);
  const heightMin = count < 3 ? 0 : RING_HEIGHTS_MIN[form];
  return { x: width, y: Math.max(heightMin, rowHeight * rows) };
}

/** The height in em of a row of this many clients below the ring. */
function heightBelow(clients: number): number {
  if (clients === 0) return 0;
  return clients > 2 ? HEIGHTS_BELOW.many : HEIGHTS_BELOW.few;
}

/** The height in em that the clients need beside the ring. */
function heightBeside(ring: Point[], clientServers: number[]): number {
  // How far each client's server is from the middle of the ring. A server near the middle belongs to neither side.
  const offsets = clientServers.map((server) => (ring[server]?.x ?? 0.5) - 0.5);
  const onLeft = offsets.filter((offset) => offset < -MIDDLE_HALF_WIDTH).length;
  const onRight = offsets.filter((offset) => offset > MIDDLE_HALF_WIDTH).length;

  if (Math.max(onLeft, onRight) >= SIDE_SEATS_MAX) return HEIGHTS_BESIDE.fullSide;
  if (clientServers.length > 1) return HEIGHTS_BESIDE.several;
  return clientServers.length === 1 ? HEIGHTS_BESIDE.one : 0;
}

/** Each client sits on the side of its server, unless that side is full. */
function seatsBeside(serverPlaces: Point[], size: Point): Point[] {
  const order = leftToRight(serverPlaces);

  // Decide how many clients sit on the left. Ideally half of them do, but only a client whose server is within 1 em of
  // the middle may choose its side. The last step keeps either side from overflowing.
  const clearlyLeft = serverPlaces.filter(({ x }) => x < size.x / 2 - 1).length;
  const leftOrMiddle = serverPlaces.filter(({ x }) => x < size.x / 2 + 1).length;
  const balanced = clamp(Math.ceil(serverPlaces.length / 2), clearlyLeft, leftOrMiddle);
  const onLeft = clamp(balanced, serverPlaces.length - SIDE_SEATS_MAX, SIDE_SEATS_MAX);

  return serverPlaces.map((server, client) => {
    const isLeft = order.indexOf(client) < onLeft;
    const x = isLeft ? SEAT_INSET.x : size.x - SEAT_INSET.x;
    const side = isLeft ? order.slice(0, onLeft) : order.slice(onLeft);

    // A single client sits level with its server. Several share the height, in the order of their servers.
    if (side.length === 1) return { x, y: clamp(server.y, SEAT_INSET.y, size.y - SEAT_INSET.y) };
    side.sort((a, b) => serverPlaces[a]!.y - serverPlaces[b]!.y);
    return { x, y: (size.y * (side.indexOf(client) + 0.5)) / side.length };
  });
}

/** Clients sit in the order of their servers, so that their cables do not cross. */
function seatsBelow(serverPlaces: Point[], size: Point): Point[] {
  const y = size.y - heightBelow(serverPlaces.length) / 2 + 0.1;
  if (serverPlaces.length === 1)
    return [{ x: clamp(serverPlaces[0]!.x, LONE_SEAT_INSET, size.x - LONE_SEAT_INSET), y }];

  const order = leftToRight(serverPlaces);
  return serverPlaces.map((_, client) => ({ x: (size.x * (order.indexOf(client) + 0.5)) / serverPlaces.length, y }));
}

/** The indexes of some points, from left to right. */
function leftToRight(points: Point[]): number[] {
  return [...points.keys()].sort((a, b) => points[a]!.x - points[b]!.x);
}

/**
 * The jagged lines that show a split of the network.
 *
 * A "stretch" is a row of neighbours on the ring that belong to the same island. Each stretch outside the largest
 * island gets two cracks. Both begin at the same point inside the ring, and each leaves the plan past one end of the
 * stretch, so that together they cut out a wedge.
 */
export function cracks(plan: Plan, islands: number[]): Point[][] {
  const { places } = plan;
  const sizeOf = (island: number) => islands.filter((other) => other === island).length;
  // The largest island gets no cracks of its own.
  const largestIsland = islands.reduce((largest, island) => (sizeOf(island) > sizeOf(largest) ? island : largest));
  // The first server of each stretch. With `at`, the server before the first is the last.
  const stretchStarts = [...islands.keys()].filter((node) => islands[node] !== islands.at(node - 1));

  return stretchStarts.flatMap((first, index) => {
    if (islands[first] === largestIsland) return [];
    const nextStart = stretchStarts[(index + 1) % stretchStarts.length]!;

    // `inside` is the middle between the stretch's own two ends. `outside` is the middle of the cable that joins its
    // two neighbours. The cracks begin between these points, and so do not cross that cable. For a stretch of one
    // server, `inside` is that server's own place, so the cracks begin further away from it.
    const inside = between(places[first]!, places.at(nextStart - 1)!, 0.5);
    const outside = between(places.at(first - 1)!, places[nextStart]!, 0.5);
    const isAlone = (first + 1) % places.length === nextStart && places.length > 2;
    const origin = between(inside, outside, isAlone ? 0.72 : 0.5);
    return [crack(plan, origin, first), crack(plan, origin, nextStart)];
  });
}

/** The line that leads from `origin` out of the plan, between a server and the one before it. */
function crack({ places, size, passage }: Plan, origin: Point, node: number): Point[] {
  const place = places[node]!;
  const neighbour = places.at(node - 1)!;
  const midpoint = between(place, neighbour, 0.5);

  // The first and the last server are at the bottom, so a crack between them must also pass the row of clients.
  if (node === 0 && passage) {
    const corner = { x: midpoint.x, y: passage.y };
    return jaggedThrough([origin, midpoint, corner, passage, exitAfter(passage)], size);
  }

  // The crack leaves sideways if one server is above the other, and otherwise upwards or downwards.
  const distanceInEm = (Math.abs(place.x - neighbour.x) * size.x) / 100;
  const stackedWithin = places.length > FULL_SIZE_SERVERS_MAX ? STACKED_WITHIN.small : STACKED_WITHIN.fullSize;
  const isStacked = distanceInEm < stackedWithin;
  if (isStacked) {
    const x = midpoint.x < 50 ? BEYOND.left : BEYOND.right;
    return jaggedThrough([origin, midpoint, { x, y: midpoint.y }], size);
  }

  // The ring runs clockwise, and so to the right along its top.
  const y = place.x > neighbour.x ? BEYOND.top : BEYOND.bottom;
  return jaggedThrough([origin, midpoint, { x: midpoint.x, y }], size);
}

/** Where a crack ends after the passage: below the clients, or beside them if all of them are on one side of it. */
function exitAfter(passage: Point): Point {
  if (passage.x === 0) return { x: BEYOND.left, y: passage.y };
  if (passage.x === 100) return { x: BEYOND.right, y: passage.y };
  return { x: passage.x, y: BEYOND.bottom };
}

function jaggedThrough(points: Point[], size: Point): Point[] {
  const legs = points.slice(1).flatMap((to, index) => jagged(points[index]!, to, size));
  return [...legs, points.at(-1)!];
}

/** The corners of a zigzag line between two points, without its end. */
function jagged(from: Point, to: Point, size: Point): Point[] {
  // Lengths are computed in em, so that the teeth look the same in every direction.
  const dx = ((to.x - from.x) * size.x) / 100;
  const dy = ((to.y - from.y) * size.y) / 100;
  const length = Math.hypot(dx, dy);

  return Array.from({ length: Math.round(length / JAG_LENGTH) }, (_, step) => {
    const { x, y } = between(from, to, (step * JAG_LENGTH) / length);

    // After the first, the corners stand out to alternate sides. The vector (dy, -dx) is at a right angle to the line.
    // The depth is in hundredths of an em, so dividing it by the plan's size gives percent.
    const depth = step % 2 === 1 ? JAG_DEPTH : -JAG_DEPTH;
    const aside = step === 0 ? 0 : depth / length;
    return { x: round(x + (aside * dy) / size.x), y: round(y - (aside * dx) / size.y) };
  });
}

/** The point after this share of the way from one point to another. */
export function between(from: Point, to: Point, share: number): Point {
  return { x: round(from.x + (to.x - from.x) * share), y: round(from.y + (to.y - from.y) * share) };
}

/** Returns a function that turns a point in em into percent of this size. */
export function inPercentOf(size: Point): (point: Point) => Point {
  return ({ x, y }) => ({ x: round((100 * x) / size.x), y: round((100 * y) / size.y) });
}

/** The indexes of the points on the smaller side of a line; none if all are on one side. */
export function sideOf(points: Point[], from: Point, to: Point): number[] {
  // The sign of the cross product tells the side.
  const isLeft = ({ x, y }: Point) => (to.x - from.x) * (y - from.y) < (to.y - from.y) * (x - from.x);

  const indexes = [...points.keys()];
  const left = indexes.filter((index) => isLeft(points[index]!));
  const right = indexes.filter((index) => !isLeft(points[index]!));
  return left.length <= right.length ? left : right;
}

/** Stretches numbers so that they reach from 0 to 1. If all are nearly equal, they become 0.5. */
function normalize(numbers: number[]): number[] {
  const low = Math.min(...numbers);
  const range = Math.max(...numbers) - low;
  return numbers.map((number) => (range < 0.01 ? 0.5 : (number - low) / range));
}

function clamp(value: number, least: number, most: number): number {
  return Math.min(Math.max(value, least), most);
}

/** Rounds to one decimal. */
function round(value: number): number {
  return Math.round(10 * value) / 10;
}
