/** Keeps the run of each tab while the reader looks at another. A run stands still while it is out of sight. */
import { open } from '../figure/open';
import type { Figure } from '../figure/state.svelte';
import type { RunAddress } from '../state/address';
import { tabOf, type Tab } from '../state/tabs';

export class OpenTabs {
  private readonly runs = new Map<Tab, Figure>();

  /** The run for an address: the one that its tab has kept, or a new one. `previous` is the figure shown so far. */
  turnTo(address: RunAddress & { kind: 'play' }, previous: Figure | null): Figure {
    const keyspace = previous?.run.overview?.keyspace;
    if (previous?.isWholeCluster && keyspace && !previous.run.failure) this.runs.set(tabOf(keyspace), previous);

    const kept = this.runs.get(address.tab);
    this.runs.delete(address.tab);
    if (kept && address.servers === null) return kept;

    // An address with a number of servers always starts a new cluster.
    kept?.run.close();
    return open(address);
  }

  has(figure: Figure): boolean {
    return [...this.runs.values()].includes(figure);
  }

  close(): void {
    for (const figure of this.runs.values()) figure.run.close();
    this.runs.clear();
  }
}
