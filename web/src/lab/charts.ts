/** What the charts show of each sample, and their lines. */
import type { Sample } from 'kv-wasm';

export interface Chart {
  name: string;
  /** Whether a value above zero is bad. */
  warns?: boolean;
  /** The value of each line; null where nothing is known. */
  lines: ((sample: Sample) => number | null)[];
  /** The least value at the top of the chart. */
  top: number;
  /** What follows each number on its scale. */
  unit: string;
  text: (sample: Sample) => string;
}

const success = ({ answered, failed }: Sample) =>
  answered + failed === 0 ? null : (100 * answered) / (answered + failed);

export const CHARTS: Readonly<Record<'success' | 'latency' | 'stale' | 'messages', Chart>> = {
  success: {
    name: 'Success',
    lines: [success],
    top: 100,
    unit: '%',
    text: (it) => (success(it) === null ? '–' : `${Math.floor(success(it)!)} %`),
  },
  latency: {
    name: 'Latency',
    lines: [(it) => (it.answered ? it.median_ms : null), (it) => (it.answered ? it.p99_ms : null)],
    top: 10,
    unit: 'ms',
    text: (it) => (it.answered ? `${it.median_ms} ms, p99 ${it.p99_ms}` : '–'),
  },
  stale: {
    name: 'Stale reads',
    warns: true,
    lines: [(it) => it.stale],
    top: 2,
    unit: 'reads',
    text: (it) => String(it.stale),
  },
  messages: {
    name: 'Messages',
    lines: [(it) => it.messages],
    top: 10,
    unit: 'per s',
    text: (it) => `${it.messages.toLocaleString('en')} per s`,
  },
};

/** The top of a scale: a round number that is at least this high, and whose half is a whole number. */
export function roundUp(highest: number): number {
  const power = 10 ** Math.floor(Math.log10(Math.max(highest, 1)));
  return power * ([1, 2, 4, 6, 8].find((step) => step * power >= Math.max(highest, 2)) ?? 10);
}

/** The path of a line in a box of 1 by 1. Each sample holds from the end of the previous one. */
export function pathOf(samples: Sample[], line: Chart['lines'][number], lastFrame: number, top: number): string {
  let [path, start, isDrawing] = ['', 0, false];
  for (const sample of samples) {
    const [value, end] = [line(sample), sample.frame / lastFrame];
    if (value !== null)
      path += `${isDrawing ? 'V' : `M${start.toFixed(4)} `}${(1 - value / top).toFixed(3)}H${end.toFixed(4)}`;
    [start, isDrawing] = [end, value !== null];
  }
  return path;
}
