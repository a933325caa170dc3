/** The search for a run that breaks a guarantee, and whether its panel is open. */
import { startWorker } from '../sim/client';
import { Search, type Progress } from '../state/search';
import type { Playback } from './playback.svelte';
import type { Settings } from './settings';

/** How many times faults are injected or repaired in each run. */
const ROUNDS = 20;

export class SearchControl {
  isOpen = $state(false);
  progress = $state.raw<Progress | null>(null);

  private readonly playback: Playback;
  private readonly settings: Settings;
  private search: Search | null = null;

  constructor(playback: Playback, settings: Settings) {
    this.playback = playback;
    this.settings = settings;
  }

  /** Attacks clusters until one violates a property: with the current settings, or the defaults and this quorum. */
  start(properties: string[], quorum?: number): void {
    const nodes = Math.max(this.playback.frame?.nodes.count ?? 5, quorum === undefined ? 1 : 3);
    const settings =
      quorum === undefined
        ? this.settings.changed()
        : ['read_quorum', 'write_quorum'].map((name) => ({ name, value: quorum }));
    const attack = { nodes, settings, properties, rounds: ROUNDS };
    const workers = (navigator.hardwareConcurrency || 2) - 1;
    this.playback.session.play(false);
    // A repeated search continues with new seeds.
    const isRepeated = JSON.stringify(attack) === JSON.stringify(this.search?.attack);
    const tried = isRepeated ? this.search?.progress.runs : 0;
    this.search = new Search(attack, startWorker, workers, (progress) => (this.progress = progress), tried);
    this.progress = this.search.progress;
  }

  /** Ends the search. A failing run that was already found is kept. */
  stop(): void {
    this.search?.stop();
  }
}
