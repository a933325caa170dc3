/** Finds topics of the book by their terms and titles. */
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

let index: MiniSearch | undefined;

/** The best topics for what a reader has typed, which may be unfinished or misspelt. */
export function search(query: string): Topic[] {
  if (index === undefined) {
    index = new MiniSearch({
      fields: ['term', 'title'],
      processTerm: (word) => word.toLowerCase().replace(/(?<=...)s$/, ''),
      searchOptions: {
        prefix: true,
        fuzzy: 0.25,
        boost: { term: 4 },
        boostDocument: (id) => (TOPICS[id]?.entry ? 1 : 1.5),
      },
    });
    index.addAll(TOPICS.map(({ term, title }, id) => ({ id, term, title })));
  }
  const [all, any] = (['AND', 'OR'] as const).map((combineWith) => index!.search(query, { combineWith }));
  const exact = TOPICS.filter(({ term }) => [anchorOf(term), `${anchorOf(term)}s`].includes(anchorOf(query)));
  const found = [...exact, ...(all!.length > 0 ? all! : any!).map(({ id }) => TOPICS[id]!)];
  // A section is listed once, under its best term.
  const isFirst = (topic: Topic, at: number) => found.findIndex(({ title }) => title === topic.title) === at;
  return found.filter(isFirst).slice(0, RESULTS_MAX);
}
