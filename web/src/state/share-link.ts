/**
 * Share links: where the text of a run is in the URL, and what to tell the user after opening one.
 *
 * The core encodes and decodes the text (`kv-core/sim/src/share_link.rs`).
 */
import type { LinkObject } from 'kv-wasm';
import { count, formatTime } from './format';

const PREFIX = '#run=';

/** The URL of a run: this page with the text of the run in the fragment. */
export function shareUrl(page: string, text: string): string {
  return page.split('#')[0] + PREFIX + text;
}

/** The text of the run in the fragment of a URL; null if the fragment is something else. */
export function runText(fragment: string): string | null {
  return fragment.startsWith(PREFIX) ? fragment.slice(PREFIX.length) : null;
}

/** The build that made a link; null if the text is damaged. Every format begins with its number and the build. */
export function buildOf(text: string): string | null {
  try {
    const bytes = atob(text.replaceAll('-', '+').replaceAll('_', '/'));
    return bytes.slice(2, 2 + bytes.charCodeAt(1));
  } catch {
    return null;
  }
}

/** The contents of a share link, and the build of the core that replays it. */
export interface LinkContents {
  readonly link: LinkObject;
  readonly build: string;
}

/** What to tell the user about a link that was opened. */
export interface LinkStatus {
  readonly kind: 'same' | 'different' | 'broken' | 'replaying';
  readonly text: string;
}

/** Different builds may behave differently, so this need not be a bug. */
const OTHER_BUILD = 'To see what was shared, open the link with the release that made it.';
/** The same build always behaves in the same way. */
const SAME_BUILD =
  'The same core build made the link, so either the link was changed on the way or this is a bug '
  + 'in kv. Copy the link again; if the message stays the same, please report it.';

/** The status of a link whose run was replayed and ended with this hash. */
export function replayedLink({ link, build }: LinkContents, hash: string): LinkStatus {
  if (hash === link.hash) {
    const size = `${count(link.nodes, 'node')} and ${count(link.actions, 'action')}`;
    const run = `${formatTime(link.until_us)} with ${size}, hash ${hash}.`;
    const origin = link.same_build ? '' : ` Core build ${link.build} made the link, and build ${build} replayed it.`;
    return { kind: 'same', text: `Reproduced exactly: ${run}${origin}` };
  }
  const reason = link.same_build
    ? SAME_BUILD
    : `Core build ${link.build} made the link, and build ${build}, which replayed it, behaves differently. `
      + OTHER_BUILD;
  return {
    kind: 'different',
    text: `This is not the same run: it should end with hash ${link.hash}, but it ended with ${hash}. ${reason}`,
  };
}

/** The status of a link that contains no valid run. */
export function brokenLink(reason: string): LinkStatus {
  return { kind: 'broken', text: `This link cannot be opened: ${reason}. A new run was started instead.` };
}

/** The status of a link whose run cannot be replayed to its end. */
export function unplayableLink({ link, build }: LinkContents, reason: string): LinkStatus {
  const origin = link.same_build
    ? SAME_BUILD
    : `Core build ${link.build} made the link, and this is build ${build}. ${OTHER_BUILD}`;
  return {
    kind: 'broken',
    text: `The run in this link cannot be replayed: ${reason}. ${origin} A new run was started instead.`,
  };
}
