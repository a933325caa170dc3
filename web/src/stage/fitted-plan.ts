/**
 * Where the servers of a whole or a large cluster stand, so that all of them fit the room that the stage has.
 *
 * Each group gets an equal part of the room. A few servers stand in a ring there, and more in rows. They get as much
 * detail and as large a text as is possible without overlaps. Such a stage is never part of a static page, so unlike
 * in `layout.ts`, the room is measured.
 */
import { ringOf, round, SMALL, type Plan, type Point } from './layout';

/** How much a server shows: all, one value, or only its number. */
export type Detail = 'all' | 'value' | 'tile';

export interface FittedPlan extends Plan {
  readonly detail: Detail;
  /** The part of the room of each group, in percent. */
  readonly panels: Box[];
  /** Whether all servers stand in one ring. */
  readonly isRing: boolean;
}

export interface Box extends Point {
  readonly width: number;
  readonly height: number;
}

/** In em: the room of a server with its note, and how far its place is below the top of that room. */
const CELLS: Record<Detail, { width: number; height: number; top: number }> = {
  all: { width: 10.6, height: 7.4, top: 2.3 },
  value: { width: 6.6, height: 6.1, top: 2.2 },
  tile: { width: 3.1, height: 3, top: 1.5 },
};
/** The sizes of text that are tried for each detail, in pixels. */
const FONTS: [Detail, number[]][] = [
  ['all', [16, 15, 14, 13, 12]],
  ['value', [16, 15, 14, 13, 12, 11.5]],
  ['tile', [16, 15, 14, 13, 12, 11, 10, 9, 8, 7, 6]],
];
/** In em: the room of a client, and of the label of a group. */
const SEAT_HEIGHT = 7.2;
const LABEL_HEIGHT = 1.5;
/** In pixels: what stays free for the legend. */
const TOP = 22;

/** `room` is in pixels. `groups` has every server once. */
export function fittedPlan(room: Point, groups: number[][], clients: number): FittedPlan {
  let plan: FittedPlan | undefined;
  for (const [detail, fonts] of FONTS) {
    for (const font of fonts) {
      for (const columns of columnCounts(groups.length, room)) {
        plan = arrange(room, font, detail, groups, columns, clients);
        if (!overlaps(plan)) return plan;
      }
    }
  }
  return plan!;
}

/** Into how many columns the groups can be put, the best first: square panels, and none left empty. */
function columnCounts(groups: number, room: Point): number[] {
  const oddness = (columns: number) => {
    const rows = Math.ceil(groups / columns);
    const emptyShare = 1 - groups / (rows * columns);
    return Math.abs(Math.log(room.x / columns / (room.y / rows))) + 3 * emptyShare;
  };
  const all = Array.from({ length: groups }, (_, index) => index + 1);
  return all.sort((a, b) => oddness(a) - oddness(b)).slice(0, 4);
}

function arrange(
  room: Point,
  font: number,
  detail: Detail,
  groups: number[][],
  columns: number,
  clients: number,
): FittedPlan {
  const size = { x: room.x / font, y: room.y / font };
  const top = TOP / font;
  const width = size.x / columns;
  const height = (size.y - top - (clients > 0 ? SEAT_HEIGHT : 0)) / Math.ceil(groups.length / columns);
  const panels = groups.map((_, index) => ({
    x: (index % columns) * width,
    y: top + Math.floor(index / columns) * height,
    width,
    height,
  }));

  const label = groups.length > 1 && detail !== 'tile' ? LABEL_HEIGHT : 0;
  const hasRings = detail !== 'tile' && groups.every((group) => group.length <= SMALL);
  const places: Point[] = [];
  for (const [index, group] of groups.entries()) {
    const { x, y } = panels[index]!;
    const margin = detail === 'tile' ? 0.2 : 0.4;
    const box = {
      x: x + margin,
      y: y + label + margin,
      width: width - 2 * margin,
      height: height - label - 2 * margin,
    };
    const points = hasRings
      ? inRing(box, detail, ringIn(box, group.length, index, groups.length))
      : inRows(box, detail, group.length);
    for (const [position, node] of group.entries()) places[node] = points[position]!;
  }

  const seats = Array.from({ length: clients }, (_, index) => ({
    x: (size.x * (index + 0.5)) / clients,
    y: size.y - SEAT_HEIGHT / 2,
  }));
  const inPercent = ({ x, y }: Point) => ({ x: round((100 * x) / size.x), y: round((100 * y) / size.y) });
  const extent = inPercent({ x: width, y: height });
  return {
    size,
    detail,
    places: places.map(inPercent),
    seats: seats.map(inPercent),
    panels: panels.map((panel) => ({ ...inPercent(panel), width: extent.x, height: extent.y })),
    passage: null,
    isRing: hasRings && groups.length === 1,
  };
}

/** In a high panel, the ring of a group lies on its side, and faces its neighbour. Fewer servers then hide a cable. */
function ringIn(box: Box, count: number, group: number, groups: number): Point[] {
  const ring = ringOf(count);
  if (groups === 1 || box.height < box.width) return ring;
  return ring.map(({ x, y }) => ({ x: group % 2 === 0 ? 1 - y : y, y: x }));
}

/** A ring is at most twice as wide as high, and leaves some air around it if there is enough. */
function inRing(box: Box, detail: Detail, ring: Point[]): Point[] {
  const cell = CELLS[detail];
  const height = Math.min(box.height - cell.height, 26);
  const width = Math.min(box.width - cell.width, Math.max(1.9 * height, 3 * cell.width));
  return ring.map(({ x, y }) => ({
    x: box.x + box.width / 2 + (x - 0.5) * width,
    y: box.y + (box.height - cell.height) / 2 + cell.top + (y - 0.5) * height,
  }));
}

/** The number of columns depends on the room alone where it can, so that a further server moves no other. */
function inRows(box: Box, detail: Detail, count: number): Point[] {
  const cell = CELLS[detail];
  const columns = Math.min(Math.max(Math.floor(box.width / cell.width), 1), count);
  const rows = Math.ceil(count / columns);
  return Array.from({ length: count }, (_, index) => ({
    x: box.x + (box.width * ((index % columns) + 0.5)) / columns,
    y: box.y + (box.height * (Math.floor(index / columns) + 0.5)) / rows - cell.height / 2 + cell.top,
  }));
}

/** Whether two servers touch, or one leaves the room. */
export function overlaps({ places, size, detail }: FittedPlan): boolean {
  const cell = CELLS[detail];
  const points = places.map(({ x, y }) => ({ x: (x * size.x) / 100, y: (y * size.y) / 100 }));
  const touch = (a: Point, b: Point) =>
    Math.abs(a.x - b.x) < cell.width - 0.1 && Math.abs(a.y - b.y) < cell.height - 0.1;
  const isOutside = ({ y }: Point) => y < cell.top || y - cell.top + cell.height > size.y + 0.1;
  return points.some((point, index) => isOutside(point) || points.slice(0, index).some((other) => touch(point, other)));
}
