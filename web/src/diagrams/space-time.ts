/**
 * Lays out a space-time diagram. Time runs downwards. Each moment at which something happens gets a row of the same
 * height, so that a millisecond of messages is as easy to read as the timeout after it.
 */
import type { SpaceTime, Word } from 'kv-wasm';

export const [WIDTH, TOP, ROW] = [420, 14, 27];
/** The room for the times, on the left. */
const GUTTER = 66;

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

export function layOut({ nodes, bars, arrows, bands, now }: SpaceTime, clients: number): Layout {
  const step = (WIDTH - GUTTER) / (clients + nodes.length);
  const lanes = Array.from({ length: clients + nodes.length }, (_, lane) => GUTTER + (lane + 0.5) * step);
  const x = (node: number) => lanes[clients + nodes.indexOf(node)]!;
  // What happens in the same microsecond has this order: an arrival, an answer, a request, and its first messages.
  const asked = (at: number) => at + 0.2;
  const answered = (request: number, at: number) => at + (at === request ? 0.4 : 0.1);
  const sent = ([node, at]: [number, number]) =>
    bars.some((bar) => bar.node === node && bar.request[0] === at) ? asked(at) : at;
  const moments = [
    ...bars.flatMap(({ request: [at], answer }) => (answer ? [asked(at), answered(at, answer[0])] : [asked(at)])),
    ...arrows.flatMap(({ from, to }) => [sent(from), to[1]]),
    ...bands.flatMap(({ from, until }) => (until === undefined ? [from] : [from, until])),
  ];
  const rows = [...new Set(moments)].sort((a, b) => a - b);
  const y = (moment: number) => TOP + ROW * (rows.indexOf(moment) + 0.5);
  const height = TOP + ROW * (rows.length + 0.5);
  const between = (from: [number, number], to: [number, number]) => ({
    x1: from[0],
    y1: y(from[1]),
    x2: to[0],
    y2: y(to[1]),
  });

  const lines = arrows.map(({ from, to, word, lost }): Line => {
    // A message that is under way has got only so far, and a lost one ends just before its receiver.
    const lanesCrossed = Math.abs(nodes.indexOf(to[0]) - nodes.indexOf(from[0]));
    const reach = lost
      ? 1 - 0.45 / Math.max(lanesCrossed, 1)
      : Math.min(1, Math.max(now - from[1], 0) / Math.max(to[1] - from[1], 1));
    const { x1, y1, x2, y2 } = between([x(from[0]), sent(from)], [x(to[0]), to[1]]);
    return {
      x1,
      y1,
      x2: x1 + (x2 - x1) * reach,
      y2: y1 + (y2 - y1) * reach,
      word,
      lost,
    };
  });
  for (const { client, node, request, answer } of bars) {
    const start = asked(request[0]);
    lines.push({ ...between([lanes[client]!, start], [x(node), start]), word: request[1], lost: false });
    const end = answer && answered(request[0], answer[0]);
    if (answer) lines.push({ ...between([x(node), end!], [lanes[client]!, end!]), word: answer[1], lost: false });
  }
  const millisecond = (moment = -1e3) => Math.floor(moment / 1_000);
  return {
    lanes,
    height,
    lines,
    times: rows.filter((at, row) => millisecond(at) !== millisecond(rows[row - 1])).map((at) => ({ at, y: y(at) })),
    bars: bars.map(({ client, request: [at], answer }) => ({
      x: lanes[client]!,
      y1: y(asked(at)),
      y2: answer ? y(answered(at, answer[0])) : height,
      word: answer?.[1],
    })),
    bands: bands.map(({ nodes: [a, b], from, until, label }) => ({
      x1: x(a),
      x2: x(b),
      y1: y(from),
      y2: until === undefined ? height : y(until),
      label,
    })),
  };
}
