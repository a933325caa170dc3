/**
 * Keeps the worker of each tab while the reader looks at another, so that coming back takes no time. A run stands still
 * while it is out of sight.
 */
import { open } from '../figure/open';
import type { Figure } from '../figure/state.svelte';
import { Keeper } from '../saved/keeper.svelte';
import type { RunAddress } from '../state/address';
import { tabAddress } from '../state/tabs';

export class OpenTabs {
  private figures: Figure[] = [];

  /** The run for an address: the one that its tab has kept, or another. `savedId` names a piece of saved work. */
  turnTo(address: RunAddress & { kind: 'play' }, fragment: string, savedId: string | null): Figure {
    const isInTab = ({ saver }: Figure) => saver.keeper.place === tabAddress(address.tab);
    // An address with a number of servers starts a new cluster.
    const isWanted = (figure: Figure) =>
      savedId ? figure.saver.keeper.keeps(savedId) : isInTab(figure) && address.servers === null;

    // The latest figure is the last. One whose work the visitor has removed must not save it again.
    const kept = this.figures.findLast(isWanted);
    if (kept && !kept.run.failure && !kept.saver.keeper.isRemoved) {
      this.figures = [...this.figures.filter((figure) => figure !== kept), kept];
      return kept;
    }

    for (const replaced of this.figures.filter(isInTab)) void replaced.close();
    const opened = open(address, new Keeper(fragment, savedId));
    this.figures = [...this.figures.filter((figure) => !isInTab(figure)), opened];
    return opened;
  }

  has(figure: Figure): boolean {
    return this.figures.includes(figure);
  }

  close(): void {
    for (const figure of this.figures.splice(0)) void figure.close();
  }
}
