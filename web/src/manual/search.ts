/** Finds sections of the manual by their names and their text, which are loaded when somebody begins to search. */
import MiniSearch from 'minisearch';
import type { Topic } from '../book/search';

export type Passage = Topic & { text: string };
export type Finder = (query: string) => Topic[];

/** The file with all passages, relative to the root of the site. */
export const PASSAGES = 'manual/search.json';

let loading: Promise<Finder | undefined> | undefined;

/** Without a network there is none, and the next call tries again. */
export function loadFinder(root: string): Promise<Finder | undefined> {
  return (loading ??= fetch(root + PASSAGES)
    .then(async (response) => createFinder(await response.json()))
    .catch(() => (loading = undefined)));
}

/** It finds the passages that have all words of a query, the last of which may be unfinished. */
export async function createFinder(passages: Passage[]): Promise<Finder> {
  const index = new MiniSearch({
    fields: ['term', 'title', 'text'],
    tokenize: (text) => text.match(/[\p{L}\p{N}]+/gu) ?? [],
    processTerm: (word) =>
      /^(a|an|the|is|what|how|do|i|to)$/i.test(word) ? null : word.toLowerCase().replace(/(?<=...)s$/, ''),
    searchOptions: {
      combineWith: 'AND',
      prefix: (_, at, all) => at === all.length - 1,
      boost: { term: 4, title: 0.5 },
      // A page counts for more than a section, and that for more than a row of a table.
      boostDocument: (id) =>
        !passages[id]!.address.includes('#') ? 1.5 : passages[id]!.address.includes('#row-') ? 0.5 : 1,
    },
  });
  // In portions, so that typing goes on meanwhile.
  await index.addAllAsync(
    passages.map((passage, id) => ({ ...passage, id })),
    { chunkSize: 100 },
  );
  return (query) => {
    // An exact name comes first. That of an option is followed by its value, as in `--data <DIR>`.
    const isNamed = ({ term }: Topic) => Number(term.split(' <')[0] === query.trim());
    return index
      .search(query)
      .map(({ id }) => passages[id]!)
      .sort((a, b) => isNamed(b) - isNamed(a));
  };
}
