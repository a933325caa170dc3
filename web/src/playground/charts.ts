/**
 * What the charts of simulated and real clusters share: the type `Chart`, a few charts, and the geometry.
 *
 * Time is counted in frames of 1/60 s. A "sample" holds the measurements of one period, and a `Chart` says which of
 * them it plots. An "act", such as "n4 crashed", gets a mark on the time axis, and a label if there is room.
 */
import type { Act, Sample } from 'kv-wasm';
import { percent, widthOf } from '../state/format';

/** A sample of any kind. Its period begins where that of the previous one ends. */
export interface Period {
  /** The frame at which the period ends. */
  frame: number;
}

/** A value of a sample; null where nothing is known. */
type Line<S> = (sample: S) => number | null;

export interface Chart<S> {
  name: string;
  /** The name on a phone, and beside the numbers of a twin. */
  shortName: string;
  /** The name of the CSS variable with the chart's colour. */
  colour: 'good' | 'new' | 'harm' | 'old';
  /** The chart's lines, the main one first. */
  lines: Line<S>[];
  /** The scale reaches at least this high. */
  scaleMin: number;
  /** The unit after a number on the scale. */
  unit: string;
  /** The number beside the chart, for the last seconds. */
  numberText: (recent: S) => string;
  /** Whether that number is bad news. */
  warns?: (recent: S) => boolean;
}

/** A range of frames. */
export interface Span {
  from: number;
  to: number;
}

/** A share in percent; null if there is nothing to share. */
export const share = (part: number, all: number) => (all === 0 ? null : (100 * part) / all);

export const SUCCESS: Chart<Pick<Sample, 'answered' | 'failed'>> = {
  name: 'Requests that succeed',
  shortName: 'Success',
  colour: 'good',
  lines: [({ answered, failed }) => share(answered, answered + failed)],
  scaleMin: 100,
  unit: '%',
  numberText: ({ answered, failed }) => (answered + failed === 0 ? '–' : percent(answered, answered + failed)),
};

export const STALE: Chart<Pick<Sample, 'reads' | 'stale'>> = {
  name: 'Stale reads',
  shortName: 'Stale reads',
  colour: 'harm',
  lines: [({ stale, reads }) => share(stale, reads)],
  scaleMin: 10,
  unit: '%',
  numberText: ({ stale, reads }) => (reads === 0 ? '–' : percent(stale, reads)),
  warns: ({ stale }) => stale > 0,
};

/** The chart of stale reads in `causal`, which allows them, so that they are not shown as harm. */
export const OUTDATED: typeof STALE = { ...STALE, name: 'Reads that miss a write', shortName: 'Missed', colour: 'old' };

/** The highest value that a chart must have room for. */
export function highestOf<S>(chart: Chart<S>, samples: S[]): number {
  let highest = chart.scaleMin;
  for (const sample of samples) {
    for (const line of chart.lines) highest = Math.max(highest, line(sample) ?? 0);
  }
  return highest;
}

/** The top of a scale: a round number that is at least this high, and whose half is a whole number. */
export function roundUp(highest: number): number {
  const power = 10 ** Math.floor(Math.log10(Math.max(highest, 1)));
  const multiple = [1, 2, 4, 6, 8].find((step) => step * power >= Math.max(highest, 2));
  return power * (multiple ?? 10);
}

/** Where a frame is, from 0 to 1. */
export function placeOf(frame: number, { from, to }: Span): number {
  // A span of a single frame must not divide by zero.
  return (frame - from) / Math.max(to - from, 1);
}

/** The samples that a span shows. They begin with the last one before it, whose end is the start of the next period. */
export function within<S extends Period>(samples: S[], { from, to }: Span): S[] {
  const first = samples.findLastIndex(({ frame }) => frame <= from);
  return samples.slice(Math.max(first, 0)).filter(({ frame }) => frame <= to);
}

/**
 * The SVG paths of a line and of the area below it, in a box of 1 by 1. Each value stands at the middle of its period.
 * Unknown values break the line into segments, each of which reaches to the outer ends of its periods.
 */
export function pathsOf<S extends Period>(
  samples: S[],
  line: Line<S>,
  span: Span,
  top: number,
): { line: string; area: string } {
  const x = (frame: number) => Math.max(placeOf(frame, span), 0).toFixed(4);
  const paths = { line: '', area: '' };

  // The points of the current segment, and the frame at which it begins.
  let points: string[] = [];
  let segmentStart = span.from;

  for (const [index, sample] of samples.entries()) {
    const value = line(sample);
    const periodStart = samples[index - 1]?.frame ?? span.from;
    if (value === null) continue;

    // In SVG, y grows downwards: 0 is the top of the scale, and 1 is the baseline.
    const y = (1 - value / top).toFixed(3);
    if (points.length === 0) {
      segmentStart = periodStart;
      points.push(`${x(periodStart)} ${y}`);
    }
    points.push(`${x((periodStart + sample.frame) / 2)} ${y}`);

    const next = samples[index + 1];
    const segmentGoesOn = next !== undefined && line(next) !== null;
    if (segmentGoesOn) continue;

    // `M` starts at the first point, `L` draws to each further one, and `H` goes on level to the end of the period.
    // For the area, `V1` goes down to the baseline, `H` back to the start, and `Z` closes the shape.
    const segment = `M${points.join('L')}H${x(sample.frame)}`;
    paths.line += segment;
    paths.area += `${segment}V1H${x(segmentStart)}Z`;
    points = [];
  }
  return paths;
}

export interface Label extends Act {
  /** In pixels: where the label begins, and how wide it is. */
  left: number;
  width: number;
}

/** The least distance between the mark of an act and either end of its label, in pixels. */
const LABEL_MARGIN = 8;
/** The width of an ordinary letter in a label, and the padding on both sides together, in pixels. */
const LETTER_WIDTH = 6.4;
const LABEL_PADDING = 16;
/** The room between two labels, in pixels. */
const LABEL_GAP = 2;

/**
 * Places the labels of acts on an axis of this many pixels, from the latest to the earliest. Each label must cover the
 * mark of its act. It goes as far to the right as it can, which leaves the most room for earlier ones. A label that
 * does not fit is left out.
 */
export function labelsOf(acts: Act[], span: Span, axisWidth: number): Label[] {
  const labels: Label[] = [];
  // Everything to the right of this is taken. A label may overhang either end of the axis by the margin.
  let freeUpTo = axisWidth + LABEL_MARGIN;

  for (const act of acts.toReversed()) {
    const mark = placeOf(act.frame, span) * axisWidth;
    const width = LETTER_WIDTH * widthOf(act.label) + LABEL_PADDING;
    const left = Math.min(mark - LABEL_MARGIN, freeUpTo - width);

    const leavesAxis = left < -LABEL_MARGIN;
    const missesMark = left + width < mark + LABEL_MARGIN;
    if (leavesAxis || missesMark) continue;

    labels.push({ ...act, left, width });
    freeUpTo = left - LABEL_GAP;
  }
  return labels;
}
