/** Lists the terms of the book for its index, and its passages for the search. This runs while the page is built. */
import type { Passage } from '../search/passage';
import { ENTRIES, sectionOf, type Entry } from '../state/course';
import { capitalized } from '../state/format';
import type { Chapter, Section } from './outline';

export interface Topic {
  term: string;
  /** Relative to the root of the site. */
  address: string;
  lesson: Entry;
}

/** All terms of all sections. */
export const TOPICS: Topic[] = ENTRIES.flatMap((lesson) =>
  lesson.terms.map((term) => ({ term: capitalized(term), address: sectionOf(lesson, term) ?? '', lesson })),
);

/** The whole text of the book: a passage for each chapter, and one for each section that has a term. */
export function passagesOfBook(chapters: Chapter[]): Passage[] {
  return chapters.flatMap((chapter) => {
    const withTerms = chapter.sections.filter(({ lesson }) => lesson.terms.length > 0);
    return [passageOfChapter(chapter), ...withTerms.map(passageOfSection)];
  });
}

function passageOfChapter({ number, folder, title, summary, sections }: Chapter): Passage {
  const text = [summary, ...sections.map(({ markdownBefore }) => markdownBefore)];
  return { term: title, title: `Chapter ${number}`, address: `${folder}/`, text: plainText(text) };
}

function passageOfSection({ lesson, played }: Section): Passage {
  const { steps, references } = played;
  const [term = '', ...otherTerms] = lesson.terms;

  const paragraphsOfSteps = steps.flatMap(({ text }) => [
    ...text.introduction,
    text.question,
    ...text.explanation,
    text.takeaway,
  ]);
  const text = plainText([...(references?.about ?? []), ...paragraphsOfSteps, references?.unlike ?? '']);

  return { term, otherTerms, title: lesson.title, address: sectionOf(lesson) ?? '', labels: lesson.words, text };
}

/** Paragraphs of Markdown as plain text, each on a line. */
function plainText(paragraphs: string[]): string {
  const withoutLinks = paragraphs.join('\n').replace(/\[([^\]]*)\]\([^)]*\)/g, '$1');
  return withoutLinks.replace(/\*\*|`/g, '');
}
