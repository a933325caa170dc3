/**
 * Places the servers of a large cluster, or of the playground's, so that all of them fit the room that the stage has.
 *
 * The servers come in groups, such as shards, and each group gets an equal part of the room, its "panel". A few servers
 * stand in a ring there, and more in rows. Clients sit in one row below the panels.
 *
 * `fittedPlan` works by trial. It begins with the most detail and the largest text, and reduces both until no servers
 * overlap. Such a stage is never part of a static page, so unlike in `layout.ts`, the room is measured.
 */
import { inPercentOf, ringOf, RING_SERVERS_MAX, type Plan, type Point } from './layout';

/** How much a server shows: all, one value, or only its number. */
export type Detail = 'all' | 'value' | 'tile';

export interface FittedPlan extends Plan {
  readonly detail: Detail;
  /** The panel of each group, in percent of the room. */
  readonly panels: Box[];
  /** Whether all servers stand in one ring. */
  readonly isRing: boolean;
  /** Whether a ring is so low that its servers stand nearly in a row, and hide each other's cables. */
  readonly isFlat: boolean;
}

export interface Box extends Point {
  readonly width: number;
  readonly height: number;
}

/**
 * The cell of a server, in em: the room that it needs with its note. `top` is the distance from the cell's upper edge
 * down to the server's place, the point that the plan records.
 */
const CELLS: Record<Detail, { width: number; height: number; top: number }> = {
  all: { width: 10.6, height: 7.4, top: 2.3 },
  value: { width: 6.6, height: 6.1, top: 2.2 },
  tile: { width: 3.1, height: 3, top: 1.5 },
};
/** The sizes of text that are tried for each detail, in pixels. */
const FONTS: { detail: Detail; fonts: number[] }[] = [
  { detail: 'all', fonts: [16, 15, 14, 13, 12] },
  { detail: 'value', fonts: [16, 15, 14, 13, 12, 11.5] },
  { detail: 'tile', fonts: [16, 15, 14, 13, 12, 11, 10, 9, 8, 7, 6] },
];
/** In em: the room of a client, and of the label of a group. */
const SEAT_HEIGHT = 7.2;
const LABEL_HEIGHT = 1.5;
/** In em: the greatest height of a ring. */
const RING_HEIGHT_MAX = 26;
/** In em: by how much servers may overlap, because their places are rounded. */
const TOLERANCE = 0.1;
/** How many times wider than high a ring may be. */
const RING_ASPECT_MAX = 1.9;
/** A ring of three or more servers is flat if it is lower than this share of a cell. */
const FLAT_BELOW = 0.6;
/** How many times wider than high a panel may be, if its ring is turned. */
const TURNED_ASPECT_MAX = 1.4;
/** In pixels: what stays free for the legend. */
const LEGEND_HEIGHT = 22;
/** How many different numbers of columns are tried for the panels. */
const COLUMN_COUNTS_MAX = 4;
/** How much gaps in the grid of panels weigh against a poor shape of each panel. */
const EMPTY_GRID_WEIGHT = 3;

/**
 * Returns the first plan without overlaps, or else the last one that was tried. Smaller text is better than a flat
 * ring, but less detail is not. `room` is in pixels, and `groups` has every server once.
 */
export function fittedPlan(room: Point, groups: number[][], clientCount: number): FittedPlan {
  let plan: FittedPlan | undefined;
  for (const { detail, fonts } of FONTS) {
    let flatPlan: FittedPlan | undefined;
    for (const fontPx of fonts) {
      for (const columns of columnCounts(groups.length, room)) {
        plan = arrange(room, fontPx, detail, groups, columns, clientCount);
        if (overlaps(plan)) continue;
        if (!plan.isFlat) return plan;
        flatPlan ??= plan;
      }
    }
    if (flatPlan) return flatPlan;
  }
  return plan!;
}

/** The numbers of columns to try for the panels, the best first. Ideally, panels are square and fill the whole grid. */
function columnCounts(groups: number, room: Point): number[] {
  const penalty = (columns: number) => {
    const rows = Math.ceil(groups / columns);
    const emptyShare = 1 - groups / (rows * columns);
    const aspect = room.x / columns / (room.y / rows);
    // With the logarithm, a panel that is twice as wide as high gets the same penalty as one twice as high as wide.

    return Math.abs(Math.log(aspect)) + EMPTY_GRID_WEIGHT * emptyShare;
  };

  const all = Array.from({ length: groups }, (_, index) => index + 1);
  return all.sort((a, b) => penalty(a) - penalty(b)).slice(0, COLUMN_COUNTS_MAX);
}

/** Makes the plan for one size of text, one detail and one number of columns. It computes in em. */
function arrange(
  room: Point,
  fontPx: number,
  detail: Detail,
  groups: number[][],
  columns: number,
  clientCount: number,
): FittedPlan {
  const size = { x: room.x / fontPx, y: room.y / fontPx };
  const top = LEGEND_HEIGHT / fontPx;
  const bottom = clientCount > 0 ? SEAT_HEIGHT : 0;
  const rows = Math.ceil(groups.length / columns);
  const width = size.x / columns;
  const height = (size.y - top - bottom) / rows;
  const panels = groups.map((_, index) => ({
    x: (index % columns) * width,
    y: top + Math.floor(index / columns) * height,
    width,
    height,
  }));

  const labelHeight = groups.length > 1 && detail !== 'tile' ? LABEL_HEIGHT : 0;
  const margin = detail === 'tile' ? 0.2 : 0.4;
  const hasRings = detail !== 'tile' && groups.every((group) => group.length <= RING_SERVERS_MAX);

  const places: Point[] = [];
  for (const [index, group] of groups.entries()) {
    const { x, y } = panels[index]!;
    const box = {
      x: x + margin,
      y: y + labelHeight + margin,
      width: width - 2 * margin,
      height: height - labelHeight - 2 * margin,
    };
    const points = hasRings
      ? inRing(box, detail, orientedRing(box, group.length, index, groups.length))
      : inRows(box, detail, group.length);
    for (const [position, node] of group.entries()) places[node] = points[position]!;
  }

  // The places of the clients, spread evenly along the bottom.
  const seats = Array.from({ length: clientCount }, (_, index) => ({
    x: (size.x * (index + 0.5)) / clientCount,
    y: size.y - SEAT_HEIGHT / 2,
  }));

  const inPercent = inPercentOf(size);
  const extent = inPercent({ x: width, y: height });
  return {
    size,
    detail,
    places: places.map(inPercent),
    seats: seats.map(inPercent),
    panels: panels.map((panel) => ({ ...inPercent(panel), width: extent.x, height: extent.y })),
    passage: null,
    isRing: hasRings && groups.length === 1,
    isFlat:
      hasRings
      && groups.some((group) =>
        isFlat(
          group.map((node) => places[node]!),
          detail,
        ),
      ),
  };
}

function isFlat(ring: Point[], detail: Detail): boolean {
  const ys = ring.map(({ y }) => y);
  return ring.length > 2 && Math.max(...ys) - Math.min(...ys) < FLAT_BELOW * CELLS[detail].height;
}

/**
 * The ring of a group, in a box of 1 by 1. Unless its panel is much wider than high, the ring is turned on its side,
 * and every second ring is mirrored to face its neighbour. Fewer servers then hide a cable.
 */
function orientedRing(box: Box, count: number, group: number, groups: number): Point[] {
  const ring = ringOf(count);
  if (groups === 1 || box.width > TURNED_ASPECT_MAX * box.height) return ring;
  return ring.map(({ x, y }) => ({ x: group % 2 === 0 ? 1 - y : y, y: x }));
}

/** Stretches a ring of 1 by 1 within a box, and centres it. In a large box, some room stays free around it. */
function inRing(box: Box, detail: Detail, ring: Point[]): Point[] {
  const cell = CELLS[detail];
  const height = Math.min(box.height - cell.height, RING_HEIGHT_MAX);
  // In a low box, many servers fit only into a ring that is flatter than usual.
  const neededWidth = Math.max(3, ring.length - 3) * cell.width;
  const width = Math.min(box.width - cell.width, Math.max(RING_ASPECT_MAX * height, neededWidth));
  return ring.map(({ x, y }) => ({
    x: box.x + box.width / 2 + (x - 0.5) * width,
    y: box.y + (box.height - cell.height) / 2 + cell.top + (y - 0.5) * height,
  }));
}

/** Places servers in rows. Each row is as long as the box allows, so that a further server seldom moves the others. */
function inRows(box: Box, detail: Detail, count: number): Point[] {
  const cell = CELLS[detail];
  const columns = Math.min(Math.max(Math.floor(box.width / cell.width), 1), count);
  const rows = Math.ceil(count / columns);
  return Array.from({ length: count }, (_, index) => ({
    x: box.x + (box.width * ((index % columns) + 0.5)) / columns,
    y: box.y + (box.height * (Math.floor(index / columns) + 0.5)) / rows - cell.height / 2 + cell.top,
  }));
}

/** Whether two servers touch, or one sticks out above or below the room. */
export function overlaps({ places, size, detail }: FittedPlan): boolean {
  const cell = CELLS[detail];
  const points = places.map(({ x, y }) => ({ x: (x * size.x) / 100, y: (y * size.y) / 100 }));

  const touch = (a: Point, b: Point) =>
    Math.abs(a.x - b.x) < cell.width - TOLERANCE && Math.abs(a.y - b.y) < cell.height - TOLERANCE;
  const isOutside = ({ y }: Point) => y < cell.top || y - cell.top + cell.height > size.y + TOLERANCE;
  return points.some((point, index) => isOutside(point) || points.slice(0, index).some((other) => touch(point, other)));
}
