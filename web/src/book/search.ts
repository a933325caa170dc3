/** Finds topics of the book by their terms, and by the words on a stage. */
import MiniSearch from 'minisearch';
import { anchorOf, CHAPTERS, ENTRIES, sectionOf, type Entry } from '../state/course';
import { capitalized } from '../state/format';

export interface Topic {
  term: string;
  /** The question that its section answers, or "Chapter 4". */
  title: string;
  /** Relative to the root of the site. */
  address: string;
  entry?: Entry;
}

const RESULTS_MAX = 7;
/** How many results there are from the book and the manual together. */
const BOTH_MAX = 10;

/** All chapters, and all terms of their sections. */
export const TOPICS: Topic[] = [
  ...CHAPTERS.map(({ folder, title }, index) => ({
    term: title,
    title: `Chapter ${index + 1}`,
    address: `${folder}/`,
  })),
  ...ENTRIES.flatMap((entry) =>
    entry.terms.map((term) => ({
      term: capitalized(term),
      title: entry.title,
      address: sectionOf(entry, term) ?? '',
      entry,
    })),
  ),
];

/** What leads to each topic: its term, and the words on a stage that its section explains. */
const NAMES: [string, Topic][] = [
  ...TOPICS.map((topic): [string, Topic] => [topic.term, topic]),
  ...ENTRIES.flatMap((entry) =>
    entry.words.map((word): [string, Topic] => [word, TOPICS.find((topic) => topic.entry === entry)!]),
  ),
];

let index: MiniSearch | undefined;

/**
 * The topics that have all words of a query, the last of which may be unfinished. If there are none, it offers those
 * that are spelt much alike, as guesses.
 */
export function search(query: string): { topics: Topic[]; areGuesses: boolean } {
  index ??= createIndex();
  const find = (fuzzy: boolean) =>
    index!
      .search(query, { fuzzy: (word) => fuzzy && word.length > 3 && (word.length > 5 ? 2 : 1) })
      .map(({ id }) => NAMES[id]![1]);
  const same = (name: string) => anchorOf(name).replace(/s$/, '') === anchorOf(query).replace(/s$/, '');
  const matches = [...NAMES.filter(([name]) => same(name)).map(([, topic]) => topic), ...find(false)];
  const found = matches.length > 0 ? matches : find(true);
  // A section is listed once, under its best term.
  const isFirst = (topic: Topic, at: number) => found.findIndex(({ title }) => title === topic.title) === at;
  return { topics: found.filter(isFirst).slice(0, RESULTS_MAX), areGuesses: matches.length === 0 };
}

/** Adds what the manual has for a query. The part that the reader is in comes first, and leaves room for the other. */
export function searchSite(query: string, manual: Topic[], isManual: boolean): ReturnType<typeof search> {
  const found = search(query);
  if (manual.length === 0) return found;
  const book = found.areGuesses ? [] : found.topics;
  const topics = isManual ? [...manual.slice(0, RESULTS_MAX), ...book] : [...book, ...manual];
  return { topics: topics.slice(0, BOTH_MAX), areGuesses: false };
}

function createIndex(): MiniSearch {
  const index = new MiniSearch({
    fields: ['name'],
    processTerm: (word) =>
      /^(a|an|the|is|what|how|n?\d+)$/i.test(word) ? null : word.toLowerCase().replace(/(?<=...)s$/, ''),
    searchOptions: {
      combineWith: 'AND',
      prefix: (_, at, all) => at === all.length - 1,
      boostDocument: (id) => (id >= TOPICS.length ? 0.3 : TOPICS[id]?.entry ? 1 : 1.5),
    },
  });
  index.addAll(NAMES.map(([name], id) => ({ id, name })));
  return index;
}
