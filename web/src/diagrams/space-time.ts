/**
 * Computes the coordinates of a space-time diagram, which `SpaceTime.svelte` draws.
 *
 * Each client and each node has a vertical "lane", and time runs downwards. The simulator supplies three kinds of item:
 * an `Arrow` is a message between nodes, a `Bar` is a client's request until its answer, and a `Band` is a fault.
 *
 * The time is not to scale. Each moment at which something happens gets a row of the same height, so that a millisecond
 * of messages is as easy to read as the timeout after it.
 */
import type { Arrow, Band, Bar, SpaceTime, Word } from 'kv-wasm';

export const WIDTH = 420;
/** The height of a row, and the room above the first. */
export const ROW = 27;
const TOP = 14;
/** The room for the times, on the left. */
const GUTTER = 66;
/** How far before its receiver a lost message ends, in lanes. */
const LOST_SHORTFALL = 0.45;

/**
 * Times are whole microseconds, and several things can happen in the same one. Adding these fractions gives each its
 * own row. Within one microsecond, the order is:
 *
 * - Messages arrive (+0).
 * - An earlier request is answered (`answer`).
 * - A new request is made, and its node sends the first messages (`request`).
 * - The new request is answered without any wait (`immediateAnswer`).
 */
const TIE_BREAKERS = { answer: 0.1, request: 0.2, immediateAnswer: 0.4 };

export interface Line {
  x1: number;
  y1: number;
  x2: number;
  y2: number;
  word: Word;
  lost: boolean;
}

export interface Layout {
  /** The position of each lane: first those of the clients, and then those of the nodes. */
  lanes: number[];
  /** The moments that begin a new millisecond, with their positions. */
  times: { at: number; y: number }[];
  lines: Line[];
  bars: { x: number; y1: number; y2: number; word: Word | undefined }[];
  bands: { x1: number; x2: number; y1: number; y2: number; label: string }[];
  height: number;
}

/** Turns clients, nodes and moments into coordinates. */
interface Grid {
  clientX(client: number): number;
  nodeX(node: number): number;
  y(moment: number): number;
  height: number;
}

/** Computes the coordinates of everything in the diagram. `clients` is the number of clients. */
export function layOut(diagram: SpaceTime, clients: number): Layout {
  const { nodes, bars, arrows, bands } = diagram;

  const laneCount = clients + nodes.length;
  const laneWidth = (WIDTH - GUTTER) / laneCount;
  const lanes = Array.from({ length: laneCount }, (_, lane) => GUTTER + (lane + 0.5) * laneWidth);

  const moments = momentsOf(diagram);
  const grid: Grid = {
    clientX: (client) => lanes[client]!,
    nodeX: (node) => lanes[clients + nodes.indexOf(node)]!,
    // `moment` must be one of `moments`, including its fraction from `TIE_BREAKERS`.
    y: (moment) => TOP + ROW * (moments.indexOf(moment) + 0.5),
    height: TOP + ROW * (moments.length + 0.5),
  };

  const messageLines = arrows.map((arrow) => lineOfMessage(arrow, diagram, grid));
  const clientLines = bars.flatMap((bar) => linesOfRequest(bar, grid));
  return {
    lanes,
    height: grid.height,
    lines: [...messageLines, ...clientLines],
    times: firstOfEachMillisecond(moments).map((at) => ({ at, y: grid.y(at) })),
    bars: bars.map((bar) => placeBar(bar, grid)),
    bands: bands.map((band) => placeBand(band, grid)),
  };
}

/** The moments at which something happens, in order. Each gets a row. */
function momentsOf({ bars, arrows, bands }: SpaceTime): number[] {
  const moments = [
    ...bars.flatMap((bar) => [askedAt(bar), answeredAt(bar)]),
    ...arrows.flatMap((arrow) => [sentAt(arrow, bars), arrivesAt(arrow)]),
    ...bands.flatMap(({ from, until }) => [from, until]),
  ].filter((moment) => moment !== undefined);
  return [...new Set(moments)].sort((a, b) => a - b);
}

function firstOfEachMillisecond(moments: number[]): number[] {
  const millisecondOf = (moment: number) => Math.floor(moment / 1_000);
  return moments.filter((moment, row) => row === 0 || millisecondOf(moment) !== millisecondOf(moments[row - 1]!));
}

function askedAt({ request: [asked] }: Bar): number {
  return asked + TIE_BREAKERS.request;
}

/** Undefined while the client is still waiting. */
function answeredAt({ request: [asked], answer }: Bar): number | undefined {
  if (!answer) return undefined;

  const [answered] = answer;
  return answered + (answered === asked ? TIE_BREAKERS.immediateAnswer : TIE_BREAKERS.answer);
}

/** A message that a node sends when it gets a request shares the row of that request. */
function sentAt({ from: [sender, sent] }: Arrow, bars: Bar[]): number {
  const cause = bars.find(({ node, request: [asked] }) => node === sender && asked === sent);
  return cause ? askedAt(cause) : sent;
}

function arrivesAt({ to: [, arrives] }: Arrow): number {
  return arrives;
}

function lineOfMessage(arrow: Arrow, diagram: SpaceTime, grid: Grid): Line {
  const [sender] = arrow.from;
  const [receiver] = arrow.to;
  const x1 = grid.nodeX(sender);
  const y1 = grid.y(sentAt(arrow, diagram.bars));

  const shareCovered = shareCoveredBy(arrow, diagram);
  const x2 = x1 + (grid.nodeX(receiver) - x1) * shareCovered;
  const y2 = y1 + (grid.y(arrivesAt(arrow)) - y1) * shareCovered;
  return { x1, y1, x2, y2, word: arrow.word, lost: arrow.lost };
}

/** The share of its way that a message has covered. A lost message ends just before its receiver. */
function shareCoveredBy(
  { from: [sender, sent], to: [receiver, arrives], lost }: Arrow,
  { nodes, now }: SpaceTime,
): number {
  if (lost) {
    const lanesCrossed = Math.abs(nodes.indexOf(receiver) - nodes.indexOf(sender));
    return 1 - LOST_SHORTFALL / Math.max(lanesCrossed, 1);
  }

  const elapsed = Math.max(now - sent, 0);
  const duration = Math.max(arrives - sent, 1);
  return Math.min(1, elapsed / duration);
}

/** The horizontal lines between a client and its node: the request, and the answer if there is one. */
function linesOfRequest(bar: Bar, grid: Grid): Line[] {
  const clientX = grid.clientX(bar.client);
  const nodeX = grid.nodeX(bar.node);
  const { y1: askedY, y2: answeredY, word: answer } = placeBar(bar, grid);
  const [, request] = bar.request;

  const lines = [{ x1: clientX, y1: askedY, x2: nodeX, y2: askedY, word: request, lost: false }];
  if (answer) lines.push({ x1: nodeX, y1: answeredY, x2: clientX, y2: answeredY, word: answer, lost: false });
  return lines;
}

/** The bar of a request reaches down to its answer, or to the bottom while the client waits. */
function placeBar(bar: Bar, grid: Grid): Layout['bars'][number] {
  const answered = answeredAt(bar);
  const [, word] = bar.answer ?? [];
  return {
    x: grid.clientX(bar.client),
    y1: grid.y(askedAt(bar)),
    y2: answered === undefined ? grid.height : grid.y(answered),
    word,
  };
}

/** The band of a fault reaches down to its end, or to the bottom while it lasts. */
function placeBand({ nodes: [one, other], from, until, label }: Band, grid: Grid): Layout['bands'][number] {
  return {
    x1: grid.nodeX(one),
    x2: grid.nodeX(other),
    y1: grid.y(from),
    y2: until === undefined ? grid.height : grid.y(until),
    label,
  };
}
