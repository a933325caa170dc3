/** The times that are written below the charts. The axis counts frames. */
import { FRAMES_PER_SECOND } from '../source/source';
import type { Span } from './charts';

/** What frame 0 stands for: the start of a simulated `run`, or the start of 1970 on the `wall` clock of real nodes. */
export type Clock = 'run' | 'wall';

export interface Tick {
  frame: number;
  text: string;
}

const MINUTE = 60;
const HOUR = 60 * MINUTE;
/** The round distances between two times, in seconds. */
const STEPS = [1, 2, 5, 10, 15, 30, MINUTE, 2 * MINUTE, 5 * MINUTE, 10 * MINUTE, 15 * MINUTE, 30 * MINUTE, HOUR];
/** The least distance between two times, in pixels. */
const SPACING_MIN = 70;

/** The round times within a span, as many as an axis of this many pixels has room for. */
export function ticksOf(span: Span, axisWidth: number, clock: Clock): Tick[] {
  const from = span.from / FRAMES_PER_SECOND;
  const to = span.to / FRAMES_PER_SECOND;
  const leastStep = ((to - from) * SPACING_MIN) / Math.max(axisWidth, SPACING_MIN);
  const step = STEPS.find((round) => round >= leastStep) ?? Math.ceil(leastStep / HOUR) * HOUR;

  const ticks: Tick[] = [];
  for (let seconds = Math.ceil(from / step) * step; seconds <= to; seconds += step) {
    const text = clock === 'run' ? elapsedTime(seconds) : timeOfDay(seconds, step);
    ticks.push({ frame: seconds * FRAMES_PER_SECOND, text });
  }
  return ticks;
}

/** Such as "0:40" or "1:05:00". */
function elapsedTime(seconds: number): string {
  const hours = Math.floor(seconds / HOUR);
  const minutes = Math.floor((seconds % HOUR) / MINUTE);
  const hoursAndMinutes = hours > 0 ? `${hours}:${twoDigits(minutes)}` : minutes;
  return `${hoursAndMinutes}:${twoDigits(seconds % MINUTE)}`;
}

/** The local time, such as "14:05". It has seconds only if the steps need them. */
function timeOfDay(seconds: number, step: number): string {
  const time = new Date(seconds * 1_000);
  const hoursAndMinutes = `${twoDigits(time.getHours())}:${twoDigits(time.getMinutes())}`;
  return step < MINUTE ? `${hoursAndMinutes}:${twoDigits(time.getSeconds())}` : hoursAndMinutes;
}

function twoDigits(number: number): string {
  return String(number).padStart(2, '0');
}
