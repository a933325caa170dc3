/**
 * The state of a figure, whatever its size: which script it plays, and what the reader's gestures do to that.
 *
 * A figure is a simulated cluster on the page. Its script sets up the cluster, and may drive it in several steps. `run`
 * keeps the time and talks to the worker that simulates it. `Figure` turns clicks, sliders and buttons into calls of
 * that worker, and makes the links that reopen what is on the screen.
 *
 * Two kinds of figure behave differently. A "demo" has a recorded run, with captions at some frames. If the reader
 * changes that run, the later captions are no longer true. In a challenge, `game` is set, and gets the gestures.
 *
 * Time is counted in frames. A "mark" is an event on the timeline, and `scene.marks` counts the marks so far.
 */
import type { Words } from 'kv-wasm';
import type { Game } from '../challenges/game.svelte';
import { packSolution } from '../challenges/solution';
import { Keeper } from '../saved/keeper.svelte';
import { Simulated } from '../source/simulated';
import { ACTS, fillIn, type Hand } from '../stage/acts';
import { figureAddress } from '../state/address';
import type { Entry } from '../state/course';
import { packDemo } from '../state/demo';
import type { Adjuster } from './adjuster';
import { Playback } from './playback.svelte';
import { Saver } from './saver';

export type Size = 'inline' | 'full' | 'embed';

/** More moves than a game has, so that undoing this many starts it over. */
const ALL_MOVES = 1_000;

export class Figure implements Adjuster {
  readonly run = new Playback();
  readonly saver: Saver;
  /** The text of the script as it was opened. The worker may have written a run into its own copy since. */
  script = '';
  /** The entry in the course, if the script is a built-in one. */
  entry = $state.raw<Entry>();
  game = $state.raw<Game | null>(null);
  isInPlayground = $state(false);
  /** The panel that is open next to the buttons. */
  panel = $state<'share' | 'captions' | 'runs' | null>(null);
  /** Why a link was not opened as it was sent. */
  notice = $state('');
  /** How much of a link has been replayed, from 0 to 1. */
  progress = $state(0);
  /** While a saved run is played again behind its picture, its number of frames. */
  framesToRestore = $state(0);
  /** The caption that is being typed. */
  captionDraft = $state('');
  /** How often the reader has changed the run. */
  changes = $state(0);
  /** Settles once the scene shows all edits of the title and the captions. */
  private pendingEdits = Promise.resolve();
  /** Whether the reader has edited the title or the captions, and so is the author of a demo. */
  isAuthor = false;

  /** Whether the run is free: it has no script to follow, and time passes for ever. */
  readonly isFree = $derived(this.run.scene?.text.phase === 'free');
  /** Whether a slider changes the cluster as it runs. Otherwise, the run begins anew with that value. */
  readonly isLive = $derived(this.isFree || this.game !== null);
  /** Whether the sliders do not show the latest move yet. */
  readonly isAdjusting = $derived(Boolean(this.game?.unansweredCalls) || this.run.isWorking);
  /** Whether the figure shows a whole cluster, as the tabs of the playground do. Only then do servers have `stats`. */
  readonly isWholeCluster = $derived(this.run.scene?.picture.servers[0]?.stats !== undefined);
  /** Whether generated clients send requests. */
  readonly hasLoad = $derived(
    this.run.overview?.sliders.some(({ name, position }) => name === 'requests' && position > 0) ?? false,
  );
  readonly heading = $derived(this.run.scene?.text.title ?? '');
  /** Whether its script has a recorded run, to which Start over returns. */
  readonly isRecorded = $derived(this.run.overview?.is_recorded ?? false);
  readonly captions = $derived(this.run.overview?.captions ?? []);
  /** The captions before the reader's first change. The others describe another run. */
  readonly validCaptions = $derived(this.captions.slice(0, this.run.overview?.true_captions));

  /**
   * Carries out the reader's gestures on the stage: as moves in a game, and otherwise as commands. A gesture is a verb
   * and its operands, such as the name of a server.
   */
  readonly hand: Hand = {
    can: (verb, ...operands) => {
      if (this.game) return this.game.offers([verb, ...operands].join(' '));
      // Saving is not offered if the script has other uses for the key, and so names no value to save.
      return verb !== 'write' || Boolean(this.run.scene?.value);
    },
    make: (verb, ...operands) => {
      if (this.game) this.game.make([verb, ...operands].join(' '));
      else this.runCommands(fillIn(ACTS[verb].command, [...operands, this.run.scene?.value ?? '']));
    },
    inspect: (inspected) => this.run.inspect(inspected),
  };

  constructor(keeper = new Keeper('')) {
    this.saver = new Saver(this, keeper);
    this.run.onScene = (isSettled) => {
      this.framesToRestore = 0;
      this.saver.noteScene(isSettled);
    };
  }

  /** Saves the figure, and stops its worker for good. */
  async close(): Promise<void> {
    await this.saver.finish();
    this.run.close();
  }

  runCommands(...commands: string[]): void {
    this.noteMove();
    void this.run.act((source) => Promise.all(commands.map((command) => source.call('act', command))));
  }

  /**
   * Moves a slider. In a free run, and for the author of a demo, the value holds from now on. Otherwise, the run is
   * replayed from its beginning, with the new value and the same moves.
   */
  slide(slider: string, value: number): void {
    if (this.game) return this.game.make(`set ${slider} ${value}`);

    // A replay would make the author's captions false, so it is avoided. Two cases need it anyway: an earlier replay
    // has pinned a slider to a value, or this slider sets a variable in the text of the script (`vary`).
    const isAnySliderPinned = Boolean(this.run.scene?.held);
    const needsReplay = isAnySliderPinned || this.script.includes(`vary ${slider} `);
    const isAuthoring = this.isAuthor && this.captions.length > 0;
    if (this.isFree || (isAuthoring && !needsReplay)) return this.runCommands(`slide ${slider} ${value}`);

    this.noteMove();
    this.run.resume();
    this.run.requestJump((source) => source.call('pin', slider, value));
  }

  /** Shows the reader why an act is not possible. */
  refuse(reason: string): void {
    this.run.refuse(reason);
  }

  /** Starts a twin: a copy of the run in which a slider has this value. Without a slider, ends the twin. */
  setTwin(slider?: string, value = 0): void {
    this.noteMove();
    this.run.requestJump((source) => source.call('setTwin', slider, value));
  }

  /** Plays the script from its beginning, with the sliders where the reader has put them. */
  playScript(): void {
    if (this.saver.hasCommands) this.saver.leave();

    this.noteChange();
    this.run.resume();
    void this.run.act((source) => source.call('playScript'));
  }

  /** Goes to the beginning of a step as the script has it. The default is the current step. Runs keeps the old run. */
  startOver(step = this.run.scene?.text.step ?? 0): void {
    this.saver.leave();
    if (this.game) return this.game.undo(ALL_MOVES);

    this.noteChange();
    this.run.resume();
    if (this.run.failure) {
      // A worker that has failed takes no more calls.
      this.run.attach(new Simulated());
      void this.run.act((source) => source.call('start', this.script, step));
    } else {
      void this.run.act((source) => source.call('open', step));
    }
    // A recorded run waits at its start. If the step changes, `Playback.show` sees to that.
    if (this.isRecorded && step === this.run.scene?.text.step) this.run.halt = 'waiting';
  }

  /** Shows the moment of a caption. If the reader has changed the run before it, the author's run comes back. */
  goToCaption(index: number): void {
    const caption = this.captions[index];
    if (caption === undefined) return;

    if (index >= this.validCaptions.length) this.startOver();
    this.run.seek(caption.frame);
  }

  /** Writes the current run into the script, with another title or other captions. Empty captions are removed. */
  editWords(edit: (words: Words) => Partial<Words>): void {
    this.isAuthor = true;

    // Each edit starts from the result of the one before, which the worker may not have sent yet.
    this.pendingEdits = this.pendingEdits.then(() => {
      const { title = '', captions = this.captions } = edit({ title: this.heading, captions: this.captions });
      const words = { title: title.trim() || this.heading, captions: captions.filter(({ text }) => text.trim()) };

      this.changes += 1;
      this.saver.moves += 1;
      this.saver.noteChange();
      this.run.isWorking = true;
      return this.run.update(this.run.source?.call('keepRun', words));
    });
  }

  typeCaption(text: string): void {
    this.captionDraft = text;
    this.saver.noteChange();
    this.saver.save();
  }

  /** Notes a choice that the reader has made in a view, so that links have it. */
  choose(view: string, names: string[]): void {
    this.run.choices = { ...this.run.choices, [view]: names };
    this.changes += 1;
  }

  /** Plays on, until the scene has more than `marks` marks. A recording waits at each caption, and at its end. */
  play(marks?: number): void {
    const { frame = 0, length = 0 } = this.run.scene ?? {};
    // `length` is the number of frames that exist already. Beyond them, the run is live and has no known end.
    const end = frame < length ? length : Infinity;
    const nextCaption = this.validCaptions.find((caption) => caption.frame > frame);
    this.run.playTo(nextCaption?.frame ?? end, marks);
  }

  /** Returns false if the figure has no more to show. */
  playToNextMark(): boolean {
    const { scene } = this.run;
    if (scene === null || this.run.isWorking) return true;

    const hasMoreToPlay = scene.frame < scene.length || scene.text.phase === 'playing';
    if (hasMoreToPlay) {
      this.play(scene.marks);
      return true;
    }

    const waitsForButton = scene.text.phase === 'asking' && scene.text.button;
    if (!waitsForButton) return false;

    this.playScript();
    const marksAtStart = 0;
    this.play(marksAtStart);
    return true;
  }

  /** Returns false at the beginning. */
  returnToPreviousMark(): boolean {
    const { scene, overview } = this.run;
    if (!scene?.frame) return false;

    // The target is the mark before the latest one. The effect of an event shows one frame after its mark.
    const previous = overview?.marks.findLast(
      ({ number, frame }) => number + 1 < scene.marks && frame + 1 < scene.frame,
    );
    this.run.seek(previous ? previous.frame + 1 : 0);
    return true;
  }

  /** The part of a URL from `#` on that opens what is on the screen. `script` replaces the worker's copy in it. */
  async fragment(script?: string): Promise<string> {
    const { run, entry } = this;
    if (this.game) return packSolution(this.game.solution);

    const { view, viewSubject: part, choices, inspected } = run;
    // `from` is the current frame, and `hash` is the hash of the run up to there. The link also names the `build`, so
    // that the release which made it can still open it.
    const { recording, from, hash, build } = await run.source!.call('moment');
    const address = figureAddress(entry?.name ?? 'own', recording.step);

    recording.source = script ?? recording.source;
    // A built-in script is left out of the link, because the page has it.
    if (entry && recording.source === this.script) recording.source = '';

    // `hasDrawer` is the name that earlier releases gave this field, and their links must still open.
    const demo = { recording, from, hash, hasDrawer: this.isInPlayground, view, part, choices, inspected };
    return `${address}/${build}.${await packDemo(demo)}`;
  }

  /** The fragment for other people. Its demo also has the moves that were made after the last caption. */
  async sharedFragment(): Promise<string> {
    await this.pendingEdits;
    const script = this.captions.length > 0 ? await this.scriptWithRun() : undefined;
    return this.fragment(script);
  }

  /** The text for the editor. It includes the reader's changes, unless these have made a caption untrue. */
  async scriptToEdit(): Promise<string> {
    if (this.game || this.changes === 0) return this.script;
    if (this.validCaptions.length === this.captions.length) return this.scriptWithRun();

    const { recording } = await this.run.source!.call('moment');
    return recording.source;
  }

  /** The script with the current run written into it, and without the captions that are no longer true. */
  private scriptWithRun(): Promise<string> {
    return this.run.source!.call('scriptWith', { title: this.heading, captions: this.validCaptions });
  }

  /** Notes that the run no longer is as it was opened. */
  noteChange(): void {
    this.notice = '';
    this.panel = null;
    this.changes += 1;
    this.saver.noteChange();
  }

  /** Notes a change that is the reader's own idea, unlike a press of the script's button. */
  private noteMove(): void {
    this.saver.moves += 1;
    this.noteChange();
  }
}
