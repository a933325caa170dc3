/** The address bar: it holds the current run, so that neither a reload nor Back loses it. */
import type { Session } from '../state/session';
import { buildOf, shareUrl } from '../state/share-link';

export class Address {
  /** Identifies the state of the run that the address holds. */
  private saved = '';

  constructor(private readonly session: Session) {}

  /** Takes the run as it is for saved, so that a link stays unchanged until the user changes its run. */
  reset(): void {
    this.saved = this.state();
  }

  /** Saves the run after an action or a pause. */
  async refresh(): Promise<void> {
    if (this.state() !== this.saved) await this.save();
  }

  /** Goes to another address, from which Back returns to this run. */
  async leaveFor(fragment: string): Promise<void> {
    await this.save();
    history.pushState(null, '', fragment);
  }

  /** Opens a link in the release that made it, if this site still has that. Returns whether it does. */
  async handOver(text: string): Promise<boolean> {
    const build = buildOf(text);
    if (build === null || !(await earlierBuilds()).includes(build)) return false;
    location.replace(shareUrl(`core/${build}/${location.search}`, text));
    return true;
  }

  private async save(): Promise<void> {
    const { frame, tracks, run, halt, target } = this.session;
    // A link ends at the moment shown, so in the past it would lose what came later.
    if (frame === null || halt !== null || target !== null || frame.now < tracks.all[tracks.shown]!.end) return;
    this.reset();
    const before = location.href;
    const shared = await this.session.share();
    if (shared === null || typeof shared === 'string' || run !== this.session.run || before !== location.href) return;
    history.replaceState(null, '', shareUrl(before, shared.text));
  }

  private state(): string {
    const { tracks, clock } = this.session;
    const { actions, end } = tracks.all[tracks.shown]!;
    return [tracks.shown, actions, clock.playing ? 'playing' : end].join();
  }
}

/** The other builds that an export has kept below `core/`. */
async function earlierBuilds(): Promise<string[]> {
  try {
    return [...(await (await fetch('builds.json', { cache: 'no-cache' })).json())];
  } catch {
    return [];
  }
}
