/** The twin: the same run with one setting changed, on a second stage. */
import type { DifferenceObject, SettingValue } from 'kv-wasm';
import type { Monitor } from './monitor.svelte';
import type { Playback } from './playback.svelte';

export class Twin {
  /** The setting in which the twin differs; null if there is no twin. */
  change = $state.raw<SettingValue | null>(null);

  private readonly playback: Playback;
  private readonly monitor: Monitor;

  constructor(playback: Playback, monitor: Monitor) {
    this.playback = playback;
    this.monitor = monitor;
  }

  /** The first request for each key that got another answer in the twin, earliest first. */
  get differences(): DifferenceObject[] {
    return this.monitor.details?.twin?.differences ?? [];
  }

  /** Starts a twin, or ends it with null. Returns why the core refused, or null. */
  async set(change: SettingValue | null): Promise<string | null> {
    const error = await this.playback.session.setTwin(change);
    if (error === null) this.change = change;
    void this.monitor.refresh();
    return error;
  }
}
