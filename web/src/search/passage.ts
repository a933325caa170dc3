/** What the search finds: a section of the book or of the manual. The build writes all of them into two files. */

export interface Passage {
  /** The heading of the section. */
  term: string;
  /** The question that a section of the book answers, or the place of a section in the manual. */
  title: string;
  /** Relative to the root of the site. */
  address: string;
  /** The further terms that a section of the book introduces. */
  otherTerms?: string[];
  /** In the book, the words on a stage that the section explains. In the manual, the texts of the links to it. */
  labels?: string[];
  /** Plain text, exactly as the page shows it, with each paragraph on a line. */
  text: string;
}

/** The two parts of the site that are searched. */
export type Part = 'book' | 'manual';

/** The files with the passages, relative to the root of the site. Only the book's is kept offline from the start. */
export const FILES: Record<Part, string> = { book: 'book/search.json', manual: 'manual/search.json' };
