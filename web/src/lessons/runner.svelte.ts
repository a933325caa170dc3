/** The state of the lessons: which step is open, its current scene, and what the reader can do. */
import recording from 'virtual:first-scene';
import { parseAddress, parseMode, unpack } from './address';
import { LESSONS, loadFinished, saveFinished } from './catalog';
import { Engine } from './engine';
import { FRAMES_PER_SECOND, type Reason, type Scene, type Subject } from './scene';
import type { View } from './worker';

/** The most frames that are played at once to catch up with the clock. */
const CATCH_UP_MAX = 8;
/** How many frames are played at once while the reader skips to the result. */
const SKIP = 600;

export class Runner {
  readonly mode = parseMode(location.search);
  engine = new Engine();

  scene = $state.raw<Scene | null>(null);
  /** The last frame to which the reader can go. */
  length = $state(0);
  /** Whether the scene is the core's for the current address. Until then, it is recorded. */
  isLive = $state(false);
  isPaused = $state(false);
  isEditing = $state(false);
  /** The answer to "Why?". Time stands still while it is shown. */
  reason = $state.raw<Reason | null>(null);
  /** The position of the lesson among those of the page; -1 for any other. */
  index = $state(-1);
  source = $state('');
  guess = $state<number | null>(null);
  /** Why the lesson cannot be played. */
  error = $state('');
  /** Why the reader's last action was refused. */
  refusal = $state('');
  finished = $state.raw(loadFinished());

  /** The fragment of the lesson, without a step. */
  private base = $state('');
  /** Counts the addresses that were opened, so that late answers for earlier ones are dropped. */
  private visit = 0;
  private isSkipping = false;
  private wantedFrame: number | null = null;
  private playedUntilMs = 0;
  /** The recorded frame that is shown while the core loads. */
  private recordedFrame: number | null = null;

  /** The address of the current step. */
  get fragment(): string {
    return `${this.base}/${(this.scene?.text.step ?? 0) + 1}`;
  }

  /** The address of the previous step, if there is one. */
  get previous(): string | null {
    const [step, lesson] = [this.scene?.text.step ?? 0, LESSONS[this.index - 1]];
    if (step > 0) return `${this.base}/${step}`;
    return lesson && this.mode !== 'embed' ? `#learn/${lesson.name}/${lesson.steps}` : null;
  }

  /** What follows this step, if anything does. */
  get following(): { fragment: string; label: string } | null {
    const { step = 0, steps = 0 } = this.scene?.text ?? {};
    if (step + 1 < steps) return { fragment: `${this.base}/${step + 2}`, label: 'Continue' };
    if (this.index < 0 || this.mode === 'embed') return null;
    const lesson = LESSONS[this.index + 1];
    if (lesson === undefined) return { fragment: '#lab', label: 'Try your own ideas in the Lab' };
    return {
      fragment: `#learn/${lesson.name}/1`,
      label: this.mode === 'page' ? `Next: ${lesson.title}` : 'Next lesson',
    };
  }

  /** Opens what the address bar names. */
  async enter(): Promise<void> {
    const address = parseAddress(location.hash);
    const visit = ++this.visit;
    if (this.error !== '' || (this.index < 0 && this.engine.isBusy)) {
      // Somebody else's lesson may keep the worker busy for a long time.
      this.engine.close();
      this.engine = new Engine();
    }
    this.isLive = this.isEditing = false;
    this.recordedFrame = null;
    [this.error, this.source, this.guess, this.index] = ['', '', null, -1];
    try {
      if (address.kind === 'learn') {
        this.index = LESSONS.findIndex(({ name }) => name === address.name || address.name === '');
        const lesson = LESSONS[this.index];
        if (lesson === undefined) throw new Error(`there is no lesson named “${address.name}”`);
        if (this.index === 0) this.showRecorded(0);
        else this.engine.start();
        [this.base, this.source] = [`#learn/${lesson.name}`, lesson.source];
      } else if (address.kind !== 'lab') {
        this.engine.start();
        const source = await (address.kind === 'draft'
          ? this.engine.call('draft', address.run)
          : address.packed && unpack(address.packed));
        if (visit !== this.visit) return;
        [this.source, this.isEditing] = [source, address.kind !== 'own'];
        if (address.kind === 'own') this.base = `#own=${address.packed}`;
      }
      if ('step' in address) await this.open(address.step);
    } catch (error) {
      if (visit === this.visit) this.error = messageOf(error);
    }
  }

  /** Moves the lesson on. Must be called in every animation frame in which it can be seen. */
  pump(nowMs: number): void {
    if (this.recordedFrame === null && (!this.isLive || this.engine.isBusy)) return;
    const frameMs = 1_000 / FRAMES_PER_SECOND;
    const due = Math.round((nowMs - this.playedUntilMs) / frameMs);
    this.playedUntilMs = due > CATCH_UP_MAX ? nowMs : this.playedUntilMs + due * frameMs;
    if (this.recordedFrame !== null) {
      // The core is most of the download, so it waits until the lesson has moved.
      if (this.recordedFrame > 0 || this.isPaused) this.engine.start();
      if (!this.isPaused) this.showRecorded(this.recordedFrame + Math.min(due, CATCH_UP_MAX));
    } else if (this.wantedFrame !== null) {
      void this.show(this.engine.call('seek', this.wantedFrame));
      this.wantedFrame = null;
    } else if (due > 0 && this.scene?.moving && !this.isPaused && this.reason === null) {
      void this.show(this.engine.call('play', this.isSkipping ? SKIP : Math.min(due, CATCH_UP_MAX)));
    }
  }

  /** Does what the main button says: starts the step, skips to its result, or goes on. */
  proceed(): void {
    const phase = this.scene?.text.phase;
    // Until the next step has opened, the scene is that of the last one. Going on from it would skip a lesson.
    if (!this.isLive && phase !== 'asking') return;
    this.resume();
    if (phase === 'asking') void this.show(this.engine.call('go'));
    else if (phase === 'playing') this.isSkipping = true;
    else if (this.following) this.navigate(this.following.fragment);
    else this.goTo(0);
  }

  /** Undoes {@link proceed}: returns to the question, or from there to the previous step. */
  retreat(): void {
    if (this.scene?.text.phase === 'asking') this.navigate(this.previous);
    else void this.enter();
  }

  /** Plays the step again as it is written. If it has not begun, only undoes the reader's changes. */
  replay(): void {
    if (this.scene === null) return;
    const { step, phase } = this.scene.text;
    void this.open(step);
    if (phase !== 'asking') void this.show(this.engine.call('go'));
  }

  goTo(step: number): void {
    this.navigate(`${this.base}/${step + 1}`);
  }

  navigate(fragment: string | null | undefined): void {
    if (!fragment) return;
    if (fragment === location.hash) void this.enter();
    // An embedded lesson must not fill the history of the page around it.
    else if (this.mode === 'embed') location.replace(fragment);
    else location.hash = fragment;
  }

  seek(frame: number): void {
    [this.isPaused, this.wantedFrame, this.reason] = [true, frame, null];
  }

  /** Answers "Why?". */
  async explain(subject: Subject): Promise<void> {
    const visit = this.visit;
    const reason = await this.engine.call('why', subject).catch(() => null);
    if (visit === this.visit) [this.reason, this.refusal] = [reason ?? null, ''];
  }

  /** Carries out a command of the reader. */
  act(command: string): void {
    this.resume();
    void this.show(this.engine.call('act', command), (message) => (this.refusal = message));
  }

  private open(step: number): Promise<void> {
    this.resume();
    const opened = this.engine.call('open', this.source, step).then((view) => {
      // The core continues where the recording is, unless the reader has done something in the meantime.
      const frames = this.engine.isBusy || step > 0 ? null : this.recordedFrame;
      return frames ? this.engine.call('play', frames) : view;
    });
    return this.show(opened);
  }

  private showRecorded(index: number): void {
    const frame = recording.frames[index];
    if (frame) [this.scene, this.recordedFrame] = [{ ...frame, text: recording.text }, index];
  }

  private resume(): void {
    this.isPaused = this.isSkipping = false;
    [this.refusal, this.wantedFrame, this.reason] = ['', null, null];
  }

  private async show(call: Promise<View>, refused?: (message: string) => void): Promise<void> {
    const visit = this.visit;
    const view = await call.catch(messageOf);
    if (visit !== this.visit) return;
    this.recordedFrame = null;
    if (typeof view === 'string') {
      if (refused) refused(view);
      else [this.error, this.isLive] = [view, false];
      return;
    }
    [this.scene, this.length, this.isLive] = [view.scene, view.length, true];
    const { phase, step, steps } = view.scene.text;
    this.isSkipping &&= phase === 'playing';
    const name = LESSONS[this.index]?.name;
    if (phase === 'done' && step + 1 === steps && name && !this.finished.includes(name)) {
      this.finished = [...this.finished, name];
      saveFinished(this.finished);
    }
  }
}

/** The message of an error as a sentence. Names of nodes keep their small letter. */
export function messageOf(error: unknown): string {
  const message = error instanceof Error ? error.message : String(error);
  return message
    .trim()
    .replace(/^[a-z](?!\d)/, (first) => first.toUpperCase())
    .replace(/\.?$/, '.');
}
