/**
 * Reads and writes the addresses of the page.
 *
 * The fragment says what to show in front of the book's text, as in `#figure/stale/1`, and the query says in which mode,
 * as in `?embed`. Addresses since release 0.4 keep working. What the visitor then does is kept by `saved/`.
 *
 * A link can carry a whole script or recorded run, as compressed text in the field `packed`. A recording plays the same
 * way only in the simulator that made it. So such a "share link" also names that `build`, and `openInEarlierRelease`
 * hands it to the matching release.
 */
import { fromBase64 } from './link-encoding';
import { SERVERS_MAX, TABS, type Tab } from './tabs';

/** Steps are counted from 0 here, and from 1 in the URL. */
export type RunAddress =
  /** A step of a built-in script, or with the name `own` of any other. A share link adds its build and its demo. */
  | { kind: 'figure'; name: string; step: number; build: string; packed: string }
  /** A script that is packed into the address. */
  | { kind: 'own'; packed: string; step: number }
  /** A built-in challenge by its name, or else the text of any other. */
  | { kind: 'challenge'; name: string; packed: string }
  /** A challenge with the moves of a player, and the build in which they were made. */
  | { kind: 'solution'; build: string; packed: string }
  /** A tab of the playground. Without a number of servers, it has its usual one. An empty seed means a random one. */
  | { kind: 'play'; tab: Tab; servers: number | null; seed: string }
  /** Another scene in the playground: the name of a script, or the number of servers for a single key. */
  | { kind: 'scene'; scene: string; seed: string }
  /** A run as `kv replay` reads it. */
  | { kind: 'run'; run: string; build: string };

/** `write` is the editor, and `grade` the grading page. Both may have a script. `text` is a place in the book. */
export type Address =
  RunAddress | { kind: 'write'; packed: string } | { kind: 'grade'; packed: string } | { kind: 'text' };

export type Mode = 'page' | 'embed';

/** The id of the element in which a page that was saved as one file has its address. */
export const ADDRESS_ID = 'kv-address';

/** Maps steps that the links of release 0.4 name, as `NAME/STEP`, to where they are now. */
const MOVED_STEPS: Record<string, string> = {
  'stale/2': 'stale/1',
  'timeout/2': 'timeout/1',
  'siblings/2': 'siblings/1',
  'clocks/2': 'clocks/1',
  'causality/3': 'causality/2',
  'election/2': 'election/1',
  'log/2': 'log/1',
  'cut-off/2': 'cut-off/1',
  'diverge/2': 'diverge/1',
  'ring/2': 'ring/1',
  'silence/2': 'silence/1',
  'reshard/2': 'reshard/1',
  'hint/2': 'hint/1',
  'sloppy/2': 'sloppy/1',
};

/** Reads a fragment of the form `#kind/value/rest` or `#kind=value`. Anything unknown is a place in the text. */
export function parseAddress(fragment: string): Address {
  // For example, `#figure/stale/1` has the kind `figure`, the separator `/`, the value `stale` and the rest `1`.
  const [, kind, separator, value = '', rest = ''] = /^#([a-z]+)([=/]|$)([^/]*)\/?(.*)/.exec(fragment) ?? [];

  switch (kind) {
    case 'figure':
      return parseFigure(value, rest);
    case 'own':
      return { kind, packed: value, step: parseStep(rest) };
    case 'play':
      return parseTab(value, rest);
    case 'scene':
      return value ? { kind, scene: value, seed: rest } : { kind: 'text' };
    case 'lab':
      // In the links of release 0.4, the playground is the Lab.
      return value ? { kind: 'scene', scene: value, seed: rest } : parseTab(value, rest);
    case 'challenge':
      return separator === '=' ? { kind, name: '', packed: value } : { kind, name: value, packed: '' };
    case 'solution':
      return parseSolution(value);
    case 'run':
      return separator ? parseRun(value) : { kind: 'text' };
    case 'write':
    case 'grade':
      return { kind, packed: value };
    default:
      return { kind: 'text' };
  }
}

/** Reads the number of a step at the start of a text, and returns it counted from 0. The default is the first step. */
function parseStep(text: string): number {
  const digits = /^\d{0,4}/.exec(text)![0];
  return Math.max(0, Number(digits) - 1);
}

/** `rest` is `STEP`, or in a share link `STEP/BUILD.PACKED`. */
function parseFigure(name: string, rest: string): Address {
  const step = parseStep(rest);
  const [, build = '', packed = ''] = /\/([^.]*)\.?(.*)/.exec(rest) ?? [];

  // A share link keeps its build, so that the release that made it can still open it.
  const moved = MOVED_STEPS[`${name}/${step + 1}`];
  if (moved) return parseAddress(`#figure/${moved}/${build}.${packed}`);

  // An address without a name opens `plug`, the lesson "Pull a plug".
  return { kind: 'figure', name: name || 'plug', step, build, packed };
}

/** `rest` is `SERVERS/SEED`, and both are optional. */
function parseTab(name: string, rest: string): Address {
  const [servers = '', seed = ''] = rest.split('/');
  const tab = TABS.find((known) => known.name === name) ?? TABS[0]!;
  // A number that is missing or 0 becomes `null`.
  return { kind: 'play', tab, servers: Math.min(parseInt(servers), SERVERS_MAX) || null, seed };
}

/** `value` is `BUILD.PACKED`. */
function parseSolution(value: string): Address {
  const [, build = '', packed = ''] = /^([\w-]*)\.?([\w-]*)/.exec(value) ?? [];
  return { kind: 'solution', build, packed };
}

/** `value` is `RUN`, which may be followed by `&show=BUILD`. */
function parseRun(value: string): Address {
  const [, run = '', build = ''] = /^([^&]*)(?:&show=([^.]*))?/.exec(value) ?? [];
  return { kind: 'run', run, build };
}

export function figureAddress(name: string, step: number): string {
  return `#figure/${name}/${step + 1}`;
}

/**
 * Opens a fragment in place of the current entry of the browser's history, so that Back still returns to the text. If
 * that entry shows a demo, which is a recorded run, a new entry is added instead, so that Back returns to the demo.
 * The same goes for homework, which may have yet to be handed in.
 */
export function turnTo(fragment: string): void {
  if (history.state?.isDemo || isHomework()) history.pushState({ isPushed: true }, '', fragment);
  else history.replaceState({ isPushed: history.state?.isPushed }, '', fragment);
  // Neither sends an event by itself.
  dispatchEvent(new Event('hashchange'));
}

/** Opens a piece of saved work, which began at this fragment. Back returns to the present screen. */
export function openSaved(fragment: string, id: string): void {
  history.pushState({ isPushed: true, work: id }, '', fragment);
  dispatchEvent(new Event('hashchange'));
}

/** The root of the site, relative to this page. */
export function root(): string {
  return document.body.dataset['root'] ?? './';
}

export function parseMode(search: string): Mode {
  return new URLSearchParams(search).has('embed') ? 'embed' : 'page';
}

/** Whether the address asks for the student's own variant of a challenge. */
export function isHomework(): boolean {
  return new URLSearchParams(location.search).has('homework');
}

/** Whether the book is there. A page that was saved as one file has none. */
export function hasBook(): boolean {
  return document.getElementById(ADDRESS_ID) === null;
}

/** The fragment that the page should show. */
export function currentFragment(): string {
  return location.hash || (document.getElementById(ADDRESS_ID)?.textContent ?? '');
}

/** The URL of a fragment of this page in a mode. */
export function urlOf(mode: Mode | 'homework', fragment: string): string {
  const page = location.href.replace(/[?#].*/, '');
  const query = mode === 'page' ? '' : `?${mode}`;
  return page + query + fragment;
}

/** Whether other people cannot open the addresses of a page at this place. */
export function isLocal({ protocol, hostname }: Pick<Location, 'protocol' | 'hostname'>): boolean {
  return protocol === 'file:' || /^(localhost|127\.\d+\.\d+\.\d+|\[::1\]|0\.0\.0\.0)$/.test(hostname);
}

export function escapeHtml(text: string): string {
  return text.replace(/[&"<>]/g, (char) => `&#${char.charCodeAt(0)};`);
}

/** The HTML that shows a URL in another page. */
export function embedSnippet(url: string, title: string): string {
  const size = 'width="800" height="480" style="max-width:100%;border:0"';
  return `<iframe src="${escapeHtml(url)}" title="${escapeHtml(title)}" ${size} allow="clipboard-write" loading="lazy"></iframe>`;
}

/** Leaves this page for the release that made a share link, if this site still has that. Returns whether it does. */
export async function openInEarlierRelease({ run = '', build }: { run?: string; build: string }): Promise<boolean> {
  if (location.protocol === 'file:' || !(run || build)) return false;

  try {
    // In every format, a run begins with a byte for the format, a byte for the length of its build, and that build.
    const [, length = 0, ...rest] = fromBase64(run.slice(0, 96));
    const wanted = build || String.fromCharCode(...rest.slice(0, length));

    // `builds.json` lists the builds of pages. A run names only the build of its core, with which the build of its page
    // begins. So compare prefixes.
    const response = await fetch(`${root()}builds.json`, { cache: 'no-cache' });
    const earlierBuilds: string[] = await response.json();
    const found = wanted && earlierBuilds.find((earlier) => earlier.startsWith(wanted));
    if (!found) return false;

    location.replace(`${root()}core/${found}/${location.search}${location.hash}`);
    return true;
  } catch {
    return false;
  }
}
