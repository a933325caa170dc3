/** Measures whether a machine keeps up with the speed that the reader has chosen. */
import { FRAMES_PER_SECOND } from '../source/source';

/** For how long frames are counted. */
const WINDOW_MS = 2_000;
/** After a longer time without a call, the run was paused or out of sight. */
const PAUSE_MS = 500;

export class Speedometer {
  private windowStart = { ms: 0, frame: 0, speed: 0 };
  private lastMs = 0;
  private share = 1;

  /** Takes the frame that is shown now. Returns the share of the speed that was reached in the last full window. */
  measure(nowMs: number, frame: number, speed: number): number {
    const { windowStart } = this;
    const wasInterrupted = nowMs - this.lastMs > PAUSE_MS || frame < windowStart.frame || speed !== windowStart.speed;
    this.lastMs = nowMs;
    if (!wasInterrupted && nowMs - windowStart.ms < WINDOW_MS) return this.share;

    const expectedFrames = ((nowMs - windowStart.ms) / 1_000) * FRAMES_PER_SECOND * speed;
    this.share = wasInterrupted ? 1 : Math.min((frame - windowStart.frame) / expectedFrames, 1);
    this.windowStart = { ms: nowMs, frame, speed };
    return this.share;
  }
}
