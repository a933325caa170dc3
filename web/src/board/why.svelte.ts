/** "Why?": stops the run at the moment in question, and holds the explanation that the stage and the drawer show. */
import type { Mark, WhyObject } from 'kv-wasm';
import type { Subject } from '../sim/protocol';
import type { Panels, Tab } from './panels.svelte';
import type { Playback } from './playback.svelte';
import type { Selection } from './selection.svelte';
import type { Toast } from './toast.svelte';

/** How far after an action the run is searched for what followed from it, in microseconds. */
const SEQUEL_US = 10_000_000;

export class Why {
  shown = $state.raw<WhyObject | null>(null);

  private readonly playback: Playback;
  private readonly selection: Selection;
  private readonly panels: Panels;
  private readonly toast: Toast;
  /** Where the user was before asking. */
  private origin: { at: number; playing: boolean; tab: Tab } | null = null;
  /** The branch that the explanation is about. */
  private branch = 0;

  constructor(playback: Playback, selection: Selection, panels: Panels, toast: Toast) {
    this.playback = playback;
    this.selection = selection;
    this.panels = panels;
    this.toast = toast;
  }

  /** Explains something from the run up to a moment; without one, up to the moment shown. */
  async ask(subject: Subject, at?: number): Promise<void> {
    const { session } = this.playback;
    await this.interrupt();
    if (at !== undefined) await session.seek(this.branch, at);
    const explanation = await session.why(subject);
    if (explanation !== null) return this.show(explanation);
    this.toast.show('The simulator no longer remembers enough to explain this.');
    await this.close();
  }

  /** Explains what followed from an action. */
  askAbout({ index, at_us }: Mark): Promise<void> {
    return this.ask({ action: index }, at_us + SEQUEL_US);
  }

  /** Shows an explanation at its moment. */
  async show(explanation: WhyObject): Promise<void> {
    await this.interrupt();
    await this.playback.session.seek(this.branch, explanation.at_us);
    if (explanation.key !== undefined) this.selection.key = explanation.key;
    this.shown = explanation;
    this.panels.tab = 'why';
  }

  /** Returns to where the user was before asking. */
  async close(): Promise<void> {
    const { origin, playback } = this;
    this.dismiss();
    if (origin === null) return;
    await playback.session.seek(this.branch, origin.at);
    playback.session.play(origin.playing);
  }

  /** Ends the explanation, and stays at the moment shown. */
  dismiss(): void {
    if (this.panels.tab === 'why') this.panels.tab = this.origin?.tab ?? 'clients';
    this.shown = null;
    this.origin = null;
  }

  /** Ends the explanation once the run plays on or shows another branch. */
  refresh(): void {
    const { clock, tracks } = this.playback.session;
    if (this.shown !== null && (clock.playing || tracks.shown !== this.branch)) this.dismiss();
  }

  private async interrupt(): Promise<void> {
    const { session } = this.playback;
    const { playing } = session.clock;
    await session.pause();
    this.origin ??= { at: session.clock.view, playing, tab: this.panels.tab };
    this.branch = session.tracks.shown;
  }
}
