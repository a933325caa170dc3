/**
 * Searches the book and the manual together, and merges their results into one short list.
 *
 * Each has a `TextIndex`, whose results are either matches or mere guesses. The list has, in this order: the commands
 * and settings that the query names, the matches by their scores, and perhaps a few guesses from the book.
 *
 * This module and its data are loaded when somebody begins to search.
 */
import { FILES, type Part, type Passage } from './passage';
import { TextIndex, type Result } from './text-index';

export interface Found {
  results: Result[];
  /** Whether nothing matches, so that the results only come closest. */
  areGuesses: boolean;
}

/** With fewer matches in the book than this, guesses fill up the list. */
const BOOK_MIN = 3;
/** The most results from the book, from the manual's text, and from the names in its reference. */
const BOOK_MAX = 5;
const MANUAL_MAX = 4;
const REFERENCES_MAX = 2;
/** The most results if nothing matches. */
const GUESSES_MAX = 5;
/** The factor for scores in the reader's own part. "Add a node" asks why in the book, and how in the manual. */
const OWN_PART_FACTOR = 2.5;

export class Finder {
  constructor(
    private readonly book: TextIndex,
    /** A reader without a network may have only the book. */
    private readonly manual: TextIndex | undefined,
  ) {}

  /** Fails if the book cannot be loaded. */
  static async load(root: string): Promise<Finder> {
    const indexOf = async (file: string) => {
      const response = await fetch(root + file);
      return TextIndex.of(await response.json());
    };
    const [book, manual] = await Promise.all([indexOf(FILES.book), indexOf(FILES.manual).catch(() => undefined)]);
    return new Finder(book, manual);
  }

  /** `reading` is the part of the site from which the reader searches. */
  find(query: string, reading: Part): Found {
    const isMatch = ({ match }: Result) => match !== 'guess';
    const inBook = this.book.find(query);
    const bookMatches = inBook.filter(isMatch);
    const inManual = this.manual?.find(query) ?? [];
    const manualMatches = inManual.filter(isMatch);

    const references = this.#referencesIn(query, bookMatches);
    if (references.length + bookMatches.length + manualMatches.length === 0) {
      const closest = merged({ book: inBook, manual: inManual }, reading);
      return { results: closest.slice(0, GUESSES_MAX), areGuesses: true };
    }

    // The manual's long pages match most queries. So a reader of the book also gets its guesses.
    const guessesWanted = reading === 'book' ? Math.max(BOOK_MIN - bookMatches.length, 0) : 0;
    const guesses = inBook.filter((result) => !isMatch(result)).slice(0, guessesWanted);
    const matches = merged(
      { book: bookMatches.slice(0, BOOK_MAX), manual: manualMatches.slice(0, MANUAL_MAX) },
      reading,
    );
    const ordered = [...references, ...matches, ...guesses];

    const isFirstWithAddress = (result: Result) => ordered.find(({ address }) => address === result.address) === result;
    return { results: ordered.filter(isFirstWithAddress), areGuesses: false };
  }

  /** The commands, options, settings, codes and metrics that a query names, the most specific first. */
  #referencesIn(query: string, bookMatches: Result[]): Result[] {
    const typed = query.toLowerCase().trim().replace(/\s+/g, ' ');
    // A command may lack its `kv`, as in "backup", unless the book knows that word too.
    const asCommand = bookMatches.length > 0 ? undefined : `kv ${typed}`;

    const references = this.manual?.passages.filter(({ address }) => address.startsWith('manual/reference/')) ?? [];
    return references
      .filter((passage) => nameOf(passage) === asCommand || isNamedIn(typed, nameOf(passage)))
      .sort((one, other) => nameOf(other).length - nameOf(one).length)
      .slice(0, REFERENCES_MAX)
      .map(({ term, title, address }) => ({ term, title, address, match: 'name', score: Infinity }));
  }
}

/** The results of both parts in one list, the best first. */
function merged(results: Record<Part, Result[]>, reading: Part): Result[] {
  const scoreOf = (result: Result) => result.score * (results[reading].includes(result) ? OWN_PART_FACTOR : 1);
  return [...results.book, ...results.manual].sort((one, other) => scoreOf(other) - scoreOf(one));
}

/** The name that a heading of the reference defines. An option's heading also has its value: `--data <DIR>`. */
function nameOf({ term }: Passage): string {
  return term.split(' <')[0]!.toLowerCase();
}

/**
 * Whether a query contains a name that is no ordinary word, such as `kv backup`, `--data` or `read_quorum`. If the
 * query is a single such word, the beginning of the name is enough.
 */
function isNamedIn(query: string, name: string): boolean {
  const isCode = (text: string) => /^kv \w|^--\w|_/.test(text);
  if (!isCode(name)) return false;

  const isUnfinished = isCode(query) && !query.includes(' ') && name.startsWith(query);
  const paddedQuery = ` ${query.replace(/[`?,.]/g, ' ')} `;
  return isUnfinished || paddedQuery.includes(` ${name} `);
}
