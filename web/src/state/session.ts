/**
 * The playback of a run: a simulator, a clock, and the frame that is shown.
 *
 * `pump` is called once per animation frame. It moves the clock and lets the simulator follow, with at most one
 * such call at a time. Each result replaces the frame. Does not depend on the DOM or on Svelte.
 */
import type { Mark, RunConfig, SettingRow, SettingValue, WhyObject } from 'kv-wasm';
import { Crashed, Refused, type Simulator } from '../sim/client';
import { decodeFrame, type Frame } from '../sim/frame';
import type {
  CallName,
  Calls,
  CheckResult,
  Details,
  DetailsRequest,
  StartedRun,
  Subject,
  Update,
} from '../sim/protocol';
import { setTo, stopped, tick, type Clock } from './clock';
import { brokenLink, replayedLink, unplayableLink, type LinkContents, type LinkStatus } from './share-link';
import { firstTrack, readTracks, type Tracks } from './tracks';

/** The real time that one call may take in the worker, so that the animation stays smooth. */
const BUDGET_MS = 8;
/** The same while the simulator looks for a moment, when nothing else waits for it. */
const SEEK_BUDGET_MS = 30;

/** Why the simulator crashed. */
export interface Halt {
  readonly message: string;
  /** The text of a share link to the same moment, if there is one. */
  readonly link: string | null;
}

export class Session {
  clock: Clock = stopped;
  frame: Frame | null = null;
  /** The frame of the twin at the same moment, if there is one. */
  twinFrame: Frame | null = null;
  /** The words on the messages of the frame, by their numbers. */
  words: ReadonlyMap<number, string> = new Map();
  config: RunConfig | null = null;
  /** The settings table of the core. */
  table: SettingRow[] = [];
  build = '';
  halt: Halt | null = null;
  /** All branches of the run, and which one is shown. */
  tracks: Tracks = firstTrack;
  /** The moment that the simulator is looking for; null if it is not looking for any. */
  target: { readonly branch: number; readonly at: number } | null = null;
  /** Counts jumps in time. After a jump, events that were logged before may not have happened yet. */
  jumps = 0;
  /** Counts runs, so that results of an earlier run can be recognized and dropped. */
  run = 0;

  private simulator: Simulator;
  private isAdvancing = false;
  /** The search for the target, while there is one. */
  private seeking: Promise<void> | null = null;
  /** The real time of the last call of `pump`. */
  private pumpedAtMs: number | null = null;
  /** The latest call that lets the simulator follow the clock. */
  private advance: Promise<unknown> = Promise.resolve();

  constructor(
    private readonly start: () => Simulator,
    /** Called after changes that the panels must show at once. */
    private readonly changed: () => void = () => {},
  ) {
    this.simulator = start();
  }

  /** Starts a new run and shows it after its prelude. Returns the error message of the core, or null. */
  async begin(config: RunConfig, prelude?: (simulator: Simulator) => Promise<Update>): Promise<string | null> {
    this.reset();
    const run = this.run;
    return this.attempt(async () => {
      const started = await this.simulator.call('start', config);
      const update = prelude ? await prelude(this.simulator) : started.update;
      if (run === this.run) this.showRun({ ...started, update });
    });
  }

  /** Replays the run of a share link and pauses at its end. Returns null if another run has replaced it. */
  async open(text: string): Promise<LinkStatus | null> {
    this.reset();
    const run = this.run;
    let status: LinkStatus | null = null;
    let contents: LinkContents | null = null;
    const error = await this.attempt(async () => {
      contents = await this.simulator.call('read', text);
      const started = await this.simulator.call('open', text);
      if (run !== this.run) return;
      this.showRun(started);
      status = replayedLink(contents, this.frame?.hash ?? '');
    });
    if (error === null) return status;
    return contents === null ? brokenLink(error) : unplayableLink(contents, error);
  }

  /** Moves the clock on by the real time since the last call, and lets the simulator follow. */
  pump(nowMs: number): void {
    const elapsed = this.pumpedAtMs === null ? 0 : nowMs - this.pumpedAtMs;
    this.pumpedAtMs = nowMs;
    if (this.frame === null || this.halt !== null) return;
    this.clock = tick(this.clock, elapsed, this.frame.now);
    if (this.isAdvancing || this.target !== null || this.clock.view <= this.frame.now) return;
    this.isAdvancing = true;
    const { run, jumps } = this;
    this.advance = this.attempt(async () => {
      const update = await this.simulator.call('advance', this.clock.view, BUDGET_MS);
      if (jumps === this.jumps && this.target === null) this.show(update, run);
      if (!this.clock.playing) this.changed();
    }).finally(() => {
      if (run === this.run) this.isAdvancing = false;
    });
  }

  play(playing: boolean): void {
    this.clock = { ...this.clock, playing };
    this.changed();
  }

  /** Pauses, and waits until the simulator has stopped too. */
  async pause(): Promise<void> {
    this.play(false);
    await this.advance;
    this.changed();
  }

  setSpeed(speed: number): void {
    this.clock = { ...this.clock, speed, keptUp: 1 };
    this.changed();
  }

  /** Pauses and plays only the next event. */
  async step(): Promise<void> {
    this.play(false);
    const run = this.run;
    await this.attempt(async () => {
      this.show(await this.simulator.call('step'), run);
      if (this.frame) this.clock = setTo(this.clock, this.frame.now);
    });
    this.changed();
  }

  /** Pauses and goes back to the moment before the latest event. Returns the error message of the core, or null. */
  async stepBack(): Promise<string | null> {
    this.play(false);
    const run = this.run;
    const error = await this.attempt(async () => {
      let update = await this.simulator.call('stepBack', SEEK_BUDGET_MS);
      while (!update.reached) update = await this.simulator.call('continueSeek', SEEK_BUDGET_MS);
      this.showAfterJump(update, run);
    });
    this.changed();
    return error;
  }

  /** Pauses and goes to a moment of a branch. A later call replaces the target of an earlier one. */
  async seek(branch: number, at: number): Promise<void> {
    const end = this.tracks.all[branch]?.end;
    if (end === undefined || this.frame === null) return;
    this.target = { branch, at: Math.max(0, Math.min(at, end)) };
    this.clock = { ...this.clock, playing: false };
    this.changed();
    await (this.seeking ??= this.findTarget());
  }

  /** Answers "Why?" at the moment shown; null if there is no answer. */
  async why(subject: Subject): Promise<WhyObject | null> {
    return this.ask('why', subject);
  }

  /** Starts a twin with one setting changed, or ends it. Returns the error message of the core, or null. */
  async setTwin(change: SettingValue | null): Promise<string | null> {
    const run = this.run;
    return this.attempt(async () => this.show(await this.simulator.call('twin', change), run));
  }

  /** The actions on a branch since it left its parent; null if the call failed. */
  async marks(branch: number): Promise<Mark[] | null> {
    return this.ask('marks', branch);
  }

  /** Checks the run up to the moment shown; null if the call failed. */
  async check(): Promise<CheckResult | null> {
    return this.ask('check');
  }

  /** Carries out commands at the current moment. Returns the error message of the core, or null. */
  async act(...commands: string[]): Promise<string | null> {
    const run = this.run;
    this.target = null;
    const error = await this.attempt(async () => {
      for (const command of commands) this.show(await this.simulator.call('act', command), run);
    });
    this.changed();
    return error;
  }

  /** Why a node would refuse these changes to settings, or null if it would accept them. */
  async checkSettings(node: number, changes: SettingValue[]): Promise<string | null> {
    let refusal: string | null = null;
    const error = await this.attempt(async () => {
      refusal = await this.simulator.call('checkSettings', node, changes);
    });
    return error ?? refusal;
  }

  /** The data that the panels show; null if the call failed. */
  async details(request: DetailsRequest): Promise<Details | null> {
    return this.ask('details', request);
  }

  /** The run up to now as text for a share link, or the error message of the core; null if the run has ended. */
  async share(): Promise<{ text: string; hash: string } | string | null> {
    let shared: { text: string; hash: string } | null = null;
    const error = await this.attempt(async () => {
      shared = await this.simulator.call('share');
    });
    return error ?? shared;
  }

  /** Looks for the target, and then for the next one if it has changed in the meantime. */
  private async findTarget(): Promise<void> {
    const run = this.run;
    while (run === this.run && this.target !== null) {
      const wanted = this.target;
      const error = await this.attempt(async () => {
        let update = await this.simulator.call('seek', wanted.branch, wanted.at, SEEK_BUDGET_MS);
        while (!update.reached && this.target === wanted) {
          update = await this.simulator.call('continueSeek', SEEK_BUDGET_MS);
        }
        if (update.reached) this.showAfterJump(update, run);
      });
      if (run === this.run && (this.target === wanted || error !== null)) this.target = null;
    }
    if (run === this.run) this.seeking = null;
    this.changed();
  }

  private showAfterJump(update: Update, run: number): void {
    if (run !== this.run) return;
    this.jumps += 1;
    this.show(update, run);
    if (this.frame) this.clock = setTo(this.clock, this.frame.now);
    this.changed();
  }

  /** The result of a call, or null if it failed. */
  private async ask<Name extends CallName>(
    name: Name,
    ...parameters: Parameters<Calls[Name]>
  ): Promise<ReturnType<Calls[Name]> | null> {
    let answer: ReturnType<Calls[Name]> | null = null;
    await this.attempt(async () => {
      answer = await this.simulator.call(name, ...parameters);
    });
    return answer;
  }

  /** Forgets the current run. Replaces the simulator, unless it has not been used yet. */
  private reset(): void {
    this.run += 1;
    if (this.isAdvancing || this.halt !== null || this.run > 1) {
      this.simulator.close();
      this.simulator = this.start();
    }
    this.isAdvancing = false;
    this.seeking = null;
    this.frame = null;
    this.twinFrame = null;
    this.target = null;
    this.tracks = firstTrack;
    this.halt = null;
    this.clock = { ...stopped, speed: this.clock.speed };
  }

  private showRun({ config, table, build, update }: StartedRun): void {
    this.config = config;
    this.table = table;
    this.build = build;
    this.show(update, this.run);
    if (this.frame) this.clock = setTo(this.clock, this.frame.now);
    this.changed();
  }

  private show(update: Update, run: number): void {
    if (run !== this.run) return;
    this.frame = decodeFrame(update.frame, update.kinds);
    this.twinFrame = update.twinFrame ? decodeFrame(update.twinFrame, update.kinds) : null;
    this.words = new Map(update.words);
    this.tracks = readTracks(update.tracks);
    // While paused, the clock follows the simulator, so that the effect of an action is visible at once.
    if (!this.clock.playing) this.clock = setTo(this.clock, this.frame.now);
  }

  /** Returns null if the work succeeded, or else the error message. After a crash, the session is halted. */
  private async attempt(work: () => Promise<void>): Promise<string | null> {
    const run = this.run;
    try {
      await work();
      return null;
    } catch (error) {
      // Errors of an earlier run no longer matter.
      if (run !== this.run) return null;
      if (error instanceof Refused) return error.message;
      const message = error instanceof Error ? error.message : String(error);
      this.halt = { message, link: error instanceof Crashed ? error.link : null };
      this.clock = { ...this.clock, playing: false };
      this.changed();
      return message;
    }
  }
}
