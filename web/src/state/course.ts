/**
 * The catalogue of the built-in scripts, and their places in the book.
 *
 * A script is a text in `web/lessons` that sets up and drives a simulated cluster. It is a lesson with one figure for
 * each step, a challenge, the example of a setting, or the demo of a requirement. The build puts the titles and terms
 * of all scripts into `virtual:course`, and each becomes an `Entry`. The texts are loaded only when one is needed.
 */
import { chapters, homeText, scripts } from 'virtual:course';
import { figureAddress, parseAddress } from './address';
import { anchorOf } from './anchor';

export interface Entry {
  readonly kind: 'lesson' | 'challenge' | 'setting' | 'requirement';
  /** The name in its address. The run of a setting has the name of its slider. */
  readonly name: string;
  readonly title: string;
  readonly steps: number;
  /** The technical terms for the script's subjects, the main one first. */
  readonly terms: string[];
  /** Other words that lead to the script, such as those on a stage that it explains. */
  readonly words: string[];
  /** The index of its chapter, from the first digit of its file name; -1 for a setting or a requirement. */
  readonly chapter: number;
  /** Relative to `web/lessons`, with `./` in front. */
  readonly path: string;
}

/** The texts of the scripts could not be fetched. */
export class TextsNotLoaded extends Error {}

export const CHAPTERS = chapters;
/** The id of the element in which a page that was saved as one file has the texts. */
export const TEXTS_ID = 'kv-texts';

const KINDS: Record<string, Entry['kind']> = {
  'settings/': 'setting',
  'challenges/': 'challenge',
  'requirements/': 'requirement',
};

export const ENTRIES = scripts.map(([path, title, steps, terms, words]): Entry => {
  // A path is `FOLDER/NUMBER-NAME.txt`, where the folder and the number are optional. For example, `203-timeout.txt`
  // has the name `timeout`, and the chapter digit 2.
  const [, folder = '', chapterDigit = '0', name = ''] = /^(\w+\/)?(?:(\d)\d*-)?(.*)\.txt$/.exec(path) ?? [];
  return {
    kind: KINDS[folder] ?? 'lesson',
    name,
    title,
    steps,
    terms: splitAtSemicolons(terms),
    words: splitAtSemicolons(words),
    chapter: Number(chapterDigit) - 1,
    path: `./${path}`,
  };
});

/** The name of the script of the home page. */
export const HOME = 'home';
export const CHALLENGES = ENTRIES.filter(({ kind }) => kind === 'challenge');
/** The scripts that the playground offers besides its tabs. */
export const SCENES = [entryNamed('playground'), ...ENTRIES.filter(({ path }) => path.includes('failures/'))];
/** All figures, in the order of the book. */
export const FIGURES = [HOME, ...CHAPTERS.flatMap(({ sections }) => sections)].flatMap((name) =>
  Array.from({ length: entryNamed(name).steps }, (_, step) => ({ name, step })),
);

/** The texts of all scripts by their paths, once they have been loaded. */
let texts: Record<string, string> | undefined;

function splitAtSemicolons(list: string): string[] {
  return list ? list.split(/\s*;\s*/) : [];
}

/** Finds an entry, or throws. A challenge may share its name with another script, so `noun` says which is meant. */
export function entryNamed(name: string, noun: 'lesson' | 'challenge' = 'lesson'): Entry {
  const wantsChallenge = noun === 'challenge';
  const entry = ENTRIES.find((known) => known.name === name && (known.kind === 'challenge') === wantsChallenge);
  if (entry === undefined) throw new Error(`there is no ${noun} named “${name.slice(0, 40)}”`);
  return entry;
}

/** The first entry whose text passes a test. */
export async function entryWith(test: (text: string) => boolean): Promise<Entry | undefined> {
  const all = await loadTexts();
  return ENTRIES.find(({ path }) => test(all[path] ?? ''));
}

/** The address of an entry's section in the book, or of a term in it. It is relative to the root of the site. */
export function sectionOf(entry: Entry | undefined, term?: string): string | null {
  if (entry === undefined) return null;
  if (entry.kind === 'challenge') return 'book/#challenges';

  const chapter = CHAPTERS.find(({ sections }) => sections.includes(entry.name));
  if (chapter === undefined) return null;

  const anchor = term ? anchorOf(term) : entry.name;
  return `${chapter.folder}/#${anchor}`;
}

/** The place in the book to which an anchor that is not on this page should redirect, or null. */
export function redirectFor(fragment: string): string | null {
  const address = parseAddress(fragment);
  const anchor = fragment.slice(1);
  if (address.kind !== 'text' || document.getElementById(anchor)) return null;

  // An anchor such as `stale-2` names a step, which may have been merged into another. `parseAddress` knows where
  // steps have moved, so the anchor is rewritten as an address.
  const [, lesson, step] = /^([a-z-]+)-(\d)$/.exec(anchor) ?? [];
  if (ENTRIES.some(({ kind, name }) => kind !== 'challenge' && name === lesson)) {
    const figure = parseAddress(`#figure/${lesson}/${step}`);
    if (figure.kind === 'figure') return sectionOfStep(entryNamed(figure.name), figure.step);
  }

  // Any other anchor may be the name or a term of a lesson on another page.
  const entry = ENTRIES.find(
    ({ kind, name, terms }) => kind === 'lesson' && [name, ...terms.map(anchorOf)].includes(anchor),
  );
  return sectionOf(entry);
}

/** The address of a lesson's step in the book. */
function sectionOfStep(entry: Entry, step: number): string | null {
  const section = sectionOf(entry);
  // `step` counts from 0, and anchors count from 1. The first step has no number: `#stale`, then `#stale-2`.
  const isLaterStep = step > 0 && step < entry.steps;
  return section && isLaterStep ? `${section}-${step + 1}` : section;
}

/** The text of a script. That of the home page is always there, so that its figure starts without another request. */
export async function textOf(entry: Entry): Promise<string> {
  if (entry.name === HOME) return homeText;

  const all = await loadTexts();
  return all[entry.path] ?? '';
}

/** All texts by their paths. A page that was saved as one file has them in an element. Any other page fetches them. */
export async function loadTexts(): Promise<Record<string, string>> {
  try {
    const saved = document.getElementById(TEXTS_ID)?.textContent;
    texts ??= saved ? (JSON.parse(saved) as Record<string, string>) : (await import('./texts')).default;
    return texts;
  } catch {
    throw new TextsNotLoaded('the lessons could not be loaded; check your connection, and reload the page');
  }
}

/** The address of the run in which a slider makes the difference, if there is one. */
export function exampleOf(slider: string): string | null {
  const hasExample = ENTRIES.some(({ kind, name }) => kind === 'setting' && name === slider);
  return hasExample ? figureAddress(slider, 0) : null;
}
