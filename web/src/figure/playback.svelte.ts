/**
 * Plays a simulated cluster: keeps its latest scene, moves it on with the clock, and passes on what the reader does.
 *
 * The cluster runs in a worker, the `source`, in frames of 1/60 s. The "scene" is what the stage shows of one frame.
 * The worker's "snapshot" has the scene and, less often, the other parts: the overview (timeline and sliders), the
 * diagram, and the details (the verdicts of the checkers). The "focus" says which diagram is wanted.
 *
 * Each change goes through `update`, which asks the worker for a snapshot and shows it. Several updates may be under
 * way at once, and the worker answers them in order. A jump to another frame may take longer than one answer. The
 * worker then sends only the frame that it has reached, and is asked again.
 */
import type { Details, Diagram, Focus, Inspected, Inspection, Overview, SavedTape, Scene, View } from 'kv-wasm';
import { diff, patchInPlace } from '../source/patch';
import type { Simulated } from '../source/simulated';
import { Crashed, FRAMES_PER_SECOND, type Snapshot, type Wanted } from '../source/source';
import type { Choices } from '../state/demo';
import { messageOf } from '../state/format';
import { Speedometer } from './speedometer';

type SourceCall = (source: Simulated) => Promise<unknown>;

/** Where the run should wait next: at a frame, or as soon as the scene has more marks (events) than `marks`. */
interface Stop {
  frame: number;
  marks: number;
  /** Whether the reader wants to get there as fast as possible. */
  hurries: boolean;
}

/** The most frames that are played at once to catch up with the clock, at normal speed. */
const CATCH_UP_FRAMES = 8;
/** The frames that are played at once while the reader hurries. */
const HURRY_FRAMES = 600;
/** While the run plays, how many milliseconds pass between two updates of everything but the stage. */
const UPDATE_INTERVALS_MS = { overview: 250, focus: 100, details: 500 };
/** For how long a refusal stays while the run plays. */
const REFUSAL_MS = 6_000;

export class Playback {
  /** The current scene. Frames change it in place, so that each one redraws only the parts that it concerns. */
  scene = $state<Scene | null>(null);
  overview = $state.raw<Overview | null>(null);
  diagram = $state.raw<Diagram | null>(null);
  /** The same diagram for the twin, a copy of the run that gets the same commands under other settings. */
  twinDiagram = $state.raw<Diagram | null>(null);
  details = $state.raw<Details | null>(null);
  /** The tape as it was after the last act. Playing changes only its frame and its length. */
  tape: SavedTape | null = null;

  /** What the reader inspects while time stands still, and what there is to see of it. */
  inspected = $state.raw<Inspected | null>(null);
  inspection = $state.raw<Inspection | null>(null);

  /** Why the reader's last act was refused. */
  refusal = $state('');
  /** Why the run cannot go on. */
  failure = $state('');
  /** Why time stands still. `waiting` ends with the reader's next act. `paused` lasts until the reader plays on. */
  halt = $state<'paused' | 'waiting' | null>(null);
  /** Whether the scene does not show the reader's last act yet. */
  isWorking = $state(false);
  /** How fast the run should play; 1 is normal. */
  speed = $state(1);
  /** The share of `speed` that this machine has lately reached; less than 1 if it cannot keep up. */
  reachedShare = $state(1);

  /** The kind of diagram, and what it is about, such as a node. */
  view = $state<View | null>(null);
  viewSubject = $state.raw<Omit<Focus, 'view'>>({ node: 0 });
  /** What the reader has chosen within diagrams, such as the two rows to compare. */
  choices = $state.raw<Choices>({});
  /** Whether snapshots should include `details`. */
  wantsDetails = false;
  source: Simulated | null = null;
  /** While the worker is on its way to a moment, the frame that it has reached. */
  reachedFrame = $state<number | null>(null);
  /** Called after each scene from the worker. A scene `isSettled` if it answers the last act, or stands still. */
  onScene: (isSettled: boolean) => void = () => {};

  readonly isRunning = $derived(Boolean(this.scene?.moving) && !this.halt && !this.inspected && !this.failure);

  /** The last scene as the worker sent it, with which the next one is compared. */
  private lastReceivedScene: Scene | null = null;
  /** The frame of the caption that was shown last, if any. */
  private captionFrame: number | undefined;
  private stop: Stop | null = null;
  /** The latest jump, caused by a slider or the timeline, that has not been sent to the worker. */
  private pendingJump: SourceCall | null = null;
  private updatesUnderWay = 0;
  /** The time on the page's clock up to which frames have been played. */
  private playedUntilMs = 0;
  private refusedAtMs = 0;
  private readonly speedometer = new Speedometer();
  /** When each part was last asked for. */
  private readonly lastAskedMs = { overview: 0, focus: 0, details: 0 };

  /** All that is shown now, as `show` takes it. */
  get picture(): Snapshot | undefined {
    const { lastReceivedScene: scene, overview, diagram, twinDiagram } = this;
    if (scene === null) return undefined;
    return {
      scene,
      overview: overview ?? undefined,
      diagram: diagram ?? undefined,
      twinDiagram: twinDiagram ?? undefined,
    };
  }

  /** Switches to another source, or to none, and closes the previous one. */
  attach(source: Simulated | null): void {
    this.source?.close();
    this.source = source;
    this.failure = '';
    this.updatesUnderWay = 0;
    this.resume();
  }

  /** Stops the worker for good. */
  close(): void {
    this.attach(null);
  }

  /** Shows a snapshot. The parts that it lacks stay as they are. */
  show({ scene, overview, diagram, twinDiagram, details, inspection, tape }: Snapshot): void {
    // A step with a recorded run does not start by itself. It waits for whoever presents it.
    const isNewStep = scene.text.step !== this.scene?.text.step;
    if (overview?.is_recorded && isNewStep) this.halt ??= 'waiting';

    // The diagram follows the script whenever that chooses another one. `view` is a pair, so it is compared as text.
    if (String(scene.text.view) !== String(this.scene?.text.view)) {
      const [view = null, node] = scene.text.view ?? [];
      this.focus(view, { node: node ?? 0 });
    }

    // Change only the fields that differ from the last scene, so that Svelte redraws only those.
    this.scene = patchInPlace(this.scene, diff(this.lastReceivedScene, scene)) as Scene;
    this.lastReceivedScene = scene;

    this.overview = overview ?? this.overview;
    if (diagram) {
      this.diagram = diagram;
      this.twinDiagram = twinDiagram ?? null;
    }
    this.details = details ?? this.details;
    this.tape = tape ?? this.tape;
    this.inspection = this.inspected && inspection ? inspection : null;
    this.followCaption(scene.frame);
  }

  /** Opens the view of a caption when that appears. Until the next caption, the reader may choose another. */
  private followCaption(frame: number): void {
    const validCaptions = this.overview?.captions.slice(0, this.overview.true_captions);
    const caption = validCaptions?.findLast((candidate) => candidate.frame <= frame);
    if (caption?.frame === this.captionFrame) return;
    this.captionFrame = caption?.frame;

    if (caption?.view === 'closed') {
      this.focus(null, { node: 0 });
    } else if (typeof caption?.view === 'object') {
      const { view, ...subject } = caption.view.open;
      this.focus(view, subject);
    }
  }

  /** Moves the run on. Must be called in every animation frame in which it runs and can be seen. */
  advanceTo(nowMs: number): void {
    const { source, scene, stop } = this;
    if (nowMs > this.refusedAtMs + REFUSAL_MS) this.refusal = '';
    if (scene !== null) this.reachedShare = this.speedometer.measure(nowMs, scene.frame, this.speed);
    if (source === null || source.isBusy || scene === null || !this.isRunning) return;

    // Play as many frames as the clock has passed. If more than `mostFrames` are due, the rest of the time is dropped.
    const frameMs = 1_000 / FRAMES_PER_SECOND / this.speed;
    const mostFrames = Math.ceil(CATCH_UP_FRAMES * this.speed);
    const dueFrames = Math.round((nowMs - this.playedUntilMs) / frameMs);
    this.playedUntilMs = dueFrames > mostFrames ? nowMs : this.playedUntilMs + dueFrames * frameMs;

    const wantedFrames = stop?.hurries ? HURRY_FRAMES : Math.min(dueFrames, mostFrames);
    const framesToStop = (stop?.frame ?? Infinity) - scene.frame;
    const frames = Math.min(wantedFrames, framesToStop);
    if (frames > 0) void this.update(undefined, { nowMs, frames });
  }

  /** Carries out an act of the reader. */
  act(call?: SourceCall): Promise<void> {
    // An earlier jump must reach the worker first.
    if (this.pendingJump) this.sendJumpAndUpdate();

    this.refusal = '';
    this.stop = null;
    this.isWorking = true;
    if (this.halt === 'waiting') this.halt = null;
    return this.update(this.source && call?.(this.source));
  }

  refuse(reason: string): void {
    this.refusal = reason;
    this.refusedAtMs = performance.now();
  }

  /**
   * Stops time, and brings every part up to date. `waiting` does not replace `paused`, because the reader's next act
   * would then end the pause.
   */
  pause(halt: 'paused' | 'waiting'): void {
    if (this.halt !== 'paused') this.halt = halt;
    this.isWorking = true;
    void this.update();
  }

  resume(): void {
    this.stop = null;
    this.inspection = null;
    this.inspected = null;
    this.halt = null;
  }

  /** Plays up to a frame, or until the scene has more marks than `marks`. A second call on the way hurries there. */
  playTo(frame: number, marks = Infinity): void {
    const hurries = this.stop !== null && this.isRunning;
    this.resume();
    this.stop = { frame, marks, hurries };
  }

  /** Jumps to a frame, and waits there. */
  seek(frame: number): void {
    this.halt ??= 'waiting';
    this.requestJump((source) => source.call('seek', frame));
  }

  /** A jump is a call that replays the run, or goes to another frame. Of several quick ones, only the last is made. */
  requestJump(jump: SourceCall): void {
    this.pendingJump = jump;
    this.refusal = '';
    this.stop = null;
    this.isWorking = true;
    this.inspected = null;

    if (this.updatesUnderWay === 0) this.sendJumpAndUpdate();
  }

  /** Chooses the kind of diagram, and what it is about. */
  focus(view: View | null, subject: Omit<Focus, 'view'>): void {
    this.view = view;
    this.viewSubject = subject;
    void this.update();
  }

  /** Opens the inspector, or closes it. */
  inspect(inspected: Inspected | null): void {
    this.inspected = inspected;
    void this.update();
  }

  /** Plays until the next message is about to arrive, and inspects that. */
  async stepToMessage(): Promise<void> {
    const { inspected } = this;
    const current = inspected && 'message' in inspected ? inspected.message : undefined;
    const stepped = this.source?.call('nextMessage', current);

    // An error is left to `update`, which awaits the same call.
    const message = await stepped?.catch(() => undefined);
    if (message !== undefined) this.inspected = { message };
    // An empty reason clears an earlier refusal.
    this.refuse(message === undefined ? 'No further message came.' : '');
    await this.update(stepped);
  }

  /**
   * Asks the worker for a snapshot, and shows it.
   *
   * `call` is a call to the worker that is already under way, and whose error is shown as a refusal. Only `advanceTo`
   * passes `nowMs`, the time of its animation frame, and the `frames` that the worker should play first.
   */
  async update(
    call?: Promise<unknown> | null,
    { nowMs, frames = 0 }: { nowMs?: number; frames?: number } = {},
  ): Promise<void> {
    const { source, inspected } = this;
    if (source === null) return;

    const pendingSnapshot = source.look(this.wantedAt(nowMs), frames);
    this.updatesUnderWay += 1;
    const [result, snapshot] = await Promise.allSettled([call, pendingSnapshot]);
    // `attach` has replaced the source meanwhile, and has reset the count.
    if (source !== this.source) return;
    this.updatesUnderWay -= 1;

    // A failed snapshot, such as after a mistake in the script, ends the run, and so does a crash of the worker. Any
    // other failed call is a mistake of the reader, and is only refused.
    const error = [result, snapshot].find((settled) => settled.status === 'rejected')?.reason;
    if (snapshot.status === 'rejected' || error instanceof Crashed) {
      this.failure = messageOf(error);
      return;
    }
    if (error) this.refuse(messageOf(error));

    // A mere frame number means that the worker is still on its way to a moment, and must be asked again.
    if (typeof snapshot.value === 'number') {
      this.reachedFrame = snapshot.value;
      if (this.updatesUnderWay <= 0) this.sendJumpAndUpdate();
      return;
    }

    const { frame, marks } = snapshot.value.scene;
    this.reachedFrame = null;
    this.show(snapshot.value);

    // The inspector closes if its subject no longer exists, unless the reader has chosen another one meanwhile.
    const isInspectedGone = inspected === this.inspected && !this.inspection;
    if (isInspectedGone) this.inspected = null;

    const wasPlaying = Boolean(nowMs);
    if (wasPlaying && this.hasReachedStop(frame, marks)) {
      this.halt = 'waiting';
      this.stop = null;
    }

    // After the last answer, any pending jump is sent. A run that has just stopped also gets one full update, because
    // only the scene is updated in every frame.
    const hasJustStopped = wasPlaying && !this.isRunning;
    if (this.updatesUnderWay === 0 && (this.pendingJump || hasJustStopped)) this.sendJumpAndUpdate();
    this.isWorking = this.updatesUnderWay > 0;
    if (!this.isWorking) this.onScene(!wasPlaying);
  }

  private hasReachedStop(frame: number, marks: number): boolean {
    return this.stop !== null && (frame >= this.stop.frame || marks > this.stop.marks);
  }

  /** What to ask the worker for besides the scene. Without `nowMs`, the run is not playing, and every part is due. */
  private wantedAt(nowMs: number | undefined): Wanted {
    const { view, inspected } = this;
    return {
      overview: this.claimIfDue('overview', nowMs),
      details: this.wantsDetails && this.claimIfDue('details', nowMs),
      focus: view && this.claimIfDue('focus', nowMs) ? { ...this.viewSubject, view } : undefined,
      inspected: inspected ?? undefined,
      tape: nowMs === undefined,
    };
  }

  /** Whether a part should be asked for now. If so, this notes the time, so that the part is not due again at once. */
  private claimIfDue(part: keyof typeof UPDATE_INTERVALS_MS, nowMs: number | undefined): boolean {
    if (nowMs !== undefined && nowMs - this.lastAskedMs[part] < UPDATE_INTERVALS_MS[part]) return false;

    this.lastAskedMs[part] = nowMs ?? 0;
    return true;
  }

  /** Sends the pending jump to the worker, if there is one, and updates every part. */
  private sendJumpAndUpdate(): void {
    const { pendingJump, source } = this;
    this.pendingJump = null;
    void this.update(source && pendingJump?.(source));
  }
}
