/**
 * Saves a figure as the reader changes it. `restoreSaved` in `open.ts` brings it back.
 *
 * A run is saved as its tape: the script and the reader's moves, which the worker plays again. That takes seconds for a
 * long run. So when the reader leaves a run, its last picture is saved too, to be shown meanwhile.
 */
import type { Focus, Inspected, SavedTape, View } from 'kv-wasm';
import { titleOf, type Submitted } from '../challenges/solution';
import type { Summary } from '../saved/entry';
import type { Keeper } from '../saved/keeper.svelte';
import { FRAMES_PER_SECOND, type Snapshot } from '../source/source';
import type { Choices } from '../state/demo';
import { count } from '../state/format';
import type { Figure } from './state.svelte';

/** What is saved of a figure. It stays in browsers across releases, so a new field must be optional. */
export type SavedFigure = { solution: Submitted } | SavedRun;

export interface SavedRun {
  tape: SavedTape;
  /** The script as it was opened, and its name if it is built in. */
  script: string;
  name: string | undefined;
  /** The hash of the run up to its frame, and the `PAGE_BUILD` that has played it. */
  hash: string;
  pageBuild: string;
  /** How many moves the reader has made. */
  moves: number;
  isAuthor: boolean;
  captionDraft: string;
  isInPlayground: boolean;
  halt: 'paused' | 'waiting' | null;
  speed: number;
  view: View | null;
  viewSubject: Omit<Focus, 'view'>;
  choices: Choices;
  inspected: Inspected | null;
  picture?: Snapshot | undefined;
}

/** The name of the page's script has a hash of its content, so it differs between builds. */
export const PAGE_BUILD = import.meta.url;

/** How often a run is saved while it only plays, in case the browser crashes. */
const PLAYING_INTERVAL_MS = 5_000;
/** How many of the latest acts describe a run in the list. */
const ACTS_LISTED = 3;

/** The savers whose figures have work. */
const active = new Set<Saver>();

/** Saves each figure with its picture. The browser may end a hidden page without another word. */
export function saveAllFigures(): void {
  for (const saver of active) saver.saveWithPicture();
}

export class Saver {
  /** How many moves the reader has made since the start, or since Start over. */
  moves = 0;
  private savedAtMs = 0;
  /** The JSON that was last saved with a picture, if nothing was saved since. */
  private savedWithPicture = '';

  constructor(
    private readonly figure: Figure,
    readonly keeper: Keeper,
  ) {}

  /** Whether the figure is being saved. */
  get isActive(): boolean {
    return active.has(this);
  }

  /** Whether the reader has given commands, beyond pressing the script's button. */
  get hasCommands(): boolean {
    const { tape } = this.figure.run;
    return tape?.branches.some(({ inputs }) => inputs.some(({ command }) => command !== 'go')) ?? false;
  }

  /** Begins to save the figure. A run follows once the worker has carried out the change. */
  noteChange(): void {
    active.add(this);
    if (this.figure.game) this.save();
  }

  /** Must be called after each scene. `isSettled` says that it shows the result of an act, and not just a new frame. */
  noteScene(isSettled: boolean): void {
    if (!this.isActive || this.figure.game) return;

    const isDue = isSettled || performance.now() > this.savedAtMs + PLAYING_INTERVAL_MS;
    if (isDue) this.save();
  }

  save(): void {
    const content = this.content();
    if (content === null) return;

    this.savedAtMs = performance.now();
    this.savedWithPicture = '';
    this.keeper.save(this.summary(), content);
  }

  saveWithPicture(): void {
    const content = this.content();
    if (content === null || 'solution' in content || this.keeper.isRemoved) return;

    // Saving an unchanged run would make it the latest one.
    const text = JSON.stringify(content);
    if (text === this.savedWithPicture) return;

    this.savedWithPicture = text;
    this.keeper.save(this.summary(), { ...content, picture: this.figure.run.picture });
  }

  /** Leaves the work so far under Runs, before the figure forgets it. */
  leave(): void {
    this.saveWithPicture();
    this.keeper.leave();
    this.moves = 0;
  }

  /** Saves for the last time, also an act that the worker has yet to answer. */
  async finish(): Promise<void> {
    const { run } = this.figure;
    if (this.isActive && run.isWorking) await run.update();
    this.saveWithPicture();
    active.delete(this);
  }

  private content(): SavedFigure | null {
    const { figure, moves } = this;
    const { run, game, script, isAuthor, captionDraft, isInPlayground } = figure;
    const { scene, halt, speed, view, viewSubject, choices, inspected } = run;
    if (!this.isActive) return null;
    if (game) return { solution: game.solution };
    if (run.tape === null || scene === null) return null;

    const { frame } = scene;
    const branches = run.tape.branches.map((branch, index) =>
      index === run.tape?.branch ? { ...branch, length: Math.max(branch.length, scene.length) } : branch,
    );
    const tape = { ...run.tape, branches, frame };

    const origin = { script, name: figure.entry?.name, hash: scene.hash, pageBuild: PAGE_BUILD };
    const screen = { isInPlayground, halt, speed, view, viewSubject, choices, inspected };
    return { tape, moves, isAuthor, captionDraft, ...origin, ...screen };
  }

  private summary(): Summary {
    const { game, run, heading, isAuthor } = this.figure;
    if (game) {
      const { source, student, moves } = game.solution;
      const result = game.board.status === 'solved' ? 'solved' : '';
      const detail = [student, count(moves.length, 'move'), result].filter(Boolean).join(', ');
      return { kind: student ? 'homework' : 'challenge', title: titleOf(source), detail, isBlank: moves.length === 0 };
    }

    const seconds = Math.floor((run.scene?.frame ?? 0) / FRAMES_PER_SECOND);
    const time = `${Math.floor(seconds / 60)}:${String(seconds % 60).padStart(2, '0')}`;
    const acts = run.overview?.acts.slice(-ACTS_LISTED).map(({ label }) => label) ?? [];
    const detail = `${time}, ${acts.join(', ') || count(this.moves, 'move')}`;
    return { kind: isAuthor ? 'demo' : 'run', title: heading, detail, isBlank: this.moves === 0 };
  }
}
