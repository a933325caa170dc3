/**
 * The playback of the run: the state of the {@link Session} for the panels, and all controls that move through time.
 *
 * The stage reads the session directly in every animation frame. The fields here are updated ten times a second, and
 * at once after an action.
 */
import type { RunConfig, SettingRow } from 'kv-wasm';
import { startWorker } from '../sim/client';
import type { Frame } from '../sim/frame';
import { nextSpeed, stopped, type Clock } from '../state/clock';
import { Session, type Halt } from '../state/session';
import { firstTrack, sameTime, type Tracks } from '../state/tracks';
import type { Toast } from './toast.svelte';

export class Playback {
  frame = $state.raw<Frame | null>(null);
  clock = $state.raw<Clock>(stopped);
  config = $state.raw<RunConfig | null>(null);
  /** The settings table of the core. */
  table = $state.raw<SettingRow[]>([]);
  build = $state('');
  halt = $state.raw<Halt | null>(null);
  tracks = $state.raw<Tracks>(firstTrack);
  /** The moment that the simulator is looking for, in microseconds; null if it is not looking for any. */
  target = $state<number | null>(null);

  readonly session: Session = new Session(startWorker, () => this.refresh());

  private readonly toast: Toast;

  constructor(toast: Toast) {
    this.toast = toast;
  }

  /** The end of the branch being viewed, in microseconds. */
  get end(): number {
    return this.tracks.all[this.tracks.shown]?.end ?? 0;
  }

  /** Copies the state of the session to the fields. */
  refresh(): void {
    const { frame, clock, config, table, build, halt, tracks, target } = this.session;
    this.frame = frame;
    this.clock = clock;
    this.config = config;
    this.table = table;
    this.build = build;
    this.halt = halt;
    this.tracks = tracks;
    this.target = target?.at ?? null;
  }

  /** Plays or pauses. */
  toggle(): void {
    this.session.play(!this.session.clock.playing);
  }

  /** Pauses and plays only the next event. */
  step(): void {
    void this.session.step();
  }

  /** Pauses and goes back to the moment before the latest event. */
  async stepBack(): Promise<void> {
    const error = await this.session.stepBack();
    if (error !== null && this.halt === null) this.toast.show(error);
  }

  /** Goes to a moment of a branch; without a branch, of the one being viewed. */
  seek(at: number, branch = this.session.tracks.shown): void {
    void this.session.seek(branch, at);
    this.refresh();
  }

  /** Goes forward or back on the branch being viewed. */
  skip(us: number): void {
    this.seek((this.session.target?.at ?? this.session.clock.view) + us);
  }

  /** Shows another branch at the same time, or its end if it is shorter. */
  switchTo(branch: number): void {
    const { tracks, clock } = this.session;
    if (tracks.all[branch] !== undefined) this.seek(sameTime(tracks, branch, clock.view), branch);
  }

  /** Selects the next faster (1) or slower (-1) speed. */
  changeSpeed(direction: 1 | -1): void {
    this.session.setSpeed(nextSpeed(this.session.clock.speed, direction));
  }
}
