/** Share links: copies them, and shows what happened when one was opened. */
import { shareUrl, type LinkStatus } from '../state/share-link';
import type { Playback } from './playback.svelte';
import type { Toast } from './toast.svelte';

export class Sharing {
  /** What to tell the user about the link that was opened, if any. */
  status = $state.raw<LinkStatus | null>(null);

  private readonly playback: Playback;
  private readonly toast: Toast;

  constructor(playback: Playback, toast: Toast) {
    this.playback = playback;
    this.toast = toast;
  }

  /** Puts a link to this run into the address bar and copies it. */
  async share(): Promise<void> {
    const shared = await this.playback.session.share();
    if (shared === null) return;
    if (typeof shared === 'string') return this.toast.show(shared);
    const url = shareUrl(location.href, shared.text);
    history.replaceState(null, '', url);
    await this.copyLink(url, `Link copied. It replays this run, which must end with hash ${shared.hash}.`);
  }

  /** Opens the run up to the moment shown in the editor for lessons. */
  async draftLesson(): Promise<void> {
    const shared = await this.playback.session.share();
    if (typeof shared === 'string') this.toast.show(shared);
    else if (shared !== null) location.hash = `#draft=${shared.text}`;
  }

  /** Copies a link to the moment at which the simulator crashed. */
  async shareCrash(): Promise<void> {
    const link = this.playback.halt?.link;
    if (link) await this.copyLink(shareUrl(location.href, link), 'Link to this crash copied.');
  }

  /** Copies a text and shows whether that worked. */
  async copy(
    text: string,
    success: string,
    failure = () => 'The browser did not allow copying. Select the text and copy it.',
  ): Promise<void> {
    try {
      await navigator.clipboard.writeText(text);
      this.toast.show(success);
    } catch {
      this.toast.show(failure());
    }
  }

  private copyLink(url: string, success: string): Promise<void> {
    return this.copy(url, success, () => {
      // Without permission or a secure context, the user can still copy the link from the address bar.
      history.replaceState(null, '', url);
      return 'The browser did not allow copying. The link is in the address bar.';
    });
  }
}
