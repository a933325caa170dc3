/**
 * The clock of the page: converts real time to simulated time.
 *
 * Times are in microseconds and keep their fraction, so that slow speeds stay exact. After the tab was hidden,
 * the clock does not catch up, and it never runs far ahead of a simulator that is too slow.
 */

/** The playback speeds, as multiples of real time. */
export const SPEEDS = [0.1, 0.25, 0.5, 1, 2, 4, 8, 16, 32, 64] as const;

/** Up to this speed, every message is drawn. Above it, there are too many. */
export const EVERY_MESSAGE_UP_TO = 4;

/** The most real time that one tick can add, in milliseconds. */
const TICK_MAX_MS = 250;
/** How many ticks the clock may be ahead of the simulator. */
const AHEAD_TICKS = 2;
/** Over how much real time the speed that is reached is averaged, in microseconds. */
const AVERAGE_US = 2_000_000;
/** Below this share of its speed, the clock counts as slow. */
const SLOW_SHARE = 0.75;

export interface Clock {
  readonly playing: boolean;
  readonly speed: number;
  /** The moment shown. */
  readonly view: number;
  /** The share of the speed that the simulator has lately kept up with. */
  readonly keptUp: number;
}

export const stopped: Clock = { playing: false, speed: 1, view: 0, keptUp: 1 };

/** The clock after some real time. `simulated` is the time that the simulator has reached. */
export function tick(clock: Clock, elapsedMs: number, simulated: number): Clock {
  if (!clock.playing) return clock;
  const elapsed = Math.min(Math.max(elapsedMs, 0), TICK_MAX_MS) * 1_000 * clock.speed;
  const furthest = simulated + AHEAD_TICKS * elapsed;
  const view = Math.max(clock.view, Math.min(clock.view + elapsed, furthest));
  const surplus = (view - clock.view - clock.keptUp * elapsed) / clock.speed;
  return { ...clock, view, keptUp: clock.keptUp + surplus / AVERAGE_US };
}

/** The speed that a slow simulator reaches, rounded; null if it keeps up. */
export function speedReached({ playing, speed, keptUp }: Clock): number | null {
  const reached = speed * keptUp;
  return playing && keptUp < SLOW_SHARE ? Number(reached.toPrecision(reached < 10 ? 1 : 2)) : null;
}

/** The clock set to a moment. */
export function setTo(clock: Clock, view: number): Clock {
  return { ...clock, view };
}

/** The next faster (1) or slower (-1) speed; the same speed at either end. */
export function nextSpeed(speed: number, direction: 1 | -1): number {
  const index = SPEEDS.findIndex((candidate) => candidate >= speed);
  const here = index === -1 ? SPEEDS.length - 1 : index;
  return SPEEDS[here + direction] ?? speed;
}
