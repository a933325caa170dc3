/**
 * Reads the Markdown file of a chapter of the book, and divides it into sections.
 *
 * Each section presents one lesson, which has run in the simulator before. A "directive" line says which:
 * - `@lesson election` inserts the lesson named `election`.
 * - `@guess election` does the same, and lets the reader choose an answer to its first question.
 * - `@playground NAME` inserts a lesson that is only a cluster to play with.
 */
import { anchorOf } from '../state/anchor';
import { ENTRIES, type Entry } from '../state/course';
import type { Played } from './play';

export interface Chapter {
  /** Counted from 1. */
  number: number;
  /** The chapter's folder on the site: the name of its file, without the number and the extension. */
  folder: string;
  title: string;
  /** The first paragraph. */
  summary: string;
  sections: Section[];
}

export interface Section {
  markdownBefore: string;
  /** Whether the lesson's first question has answers to choose from. */
  hasGuess: boolean;
  lesson: Entry;
  /** The texts and pictures that the lesson has produced in the simulator. Each of its steps is one figure. */
  played: Played;
  /** An HTML id for each technical term that the lesson introduces, unless a section has that id already. */
  anchors: string[];
  /** The number of the section's first figure within the chapter, counted from 1. */
  firstFigure: number;
}

interface Directive {
  line: string;
  lessonName: string | undefined;
  /** The Markdown up to the next directive. */
  markdownAfter: string;
}

/** Throws, with the number of the line, if the chapter has a mistake. */
export function readChapter(path: string, text: string, playedByPath: Map<string, Played>): Chapter {
  const mistake = (line: number, message: string) => new Error(`web/lessons/${path}: line ${line}: ${message}`);

  const [, number, folder = ''] = /(\d+)-(.*)\.md$/.exec(path) ?? [];
  const { head, directives } = splitAtDirectives(text);
  // The head is a heading, a blank line, a summary on one line, and then any Markdown that opens the chapter.
  const [, title, summary = '', opening = ''] = /^# (.*)\n\n(.*)\n([^]*)/.exec(head) ?? [];
  if (title === undefined) throw mistake(1, 'begin with a heading and a summary');

  // The id of a section is the name of its lesson.
  const sectionIds = directives.map(({ lessonName }) => lessonName);
  const sections: Section[] = [];
  let markdownBefore = opening;
  let firstFigure = 1;

  for (const directive of directives) {
    const found = findLesson(directive, playedByPath);
    if (!found) throw mistake(text.split('\n').indexOf(directive.line) + 1, 'no lesson with a `term` has this name');

    const { lesson, played } = found;
    const hasGuess = directive.line.startsWith('@guess ');
    const anchors = lesson.terms.map(anchorOf).filter((anchor) => !sectionIds.includes(anchor));
    sections.push({ markdownBefore, hasGuess, lesson, played, anchors, firstFigure });

    markdownBefore = directive.markdownAfter;
    firstFigure += played.steps.length;
  }
  return { number: Number(number), folder, title, summary, sections };
}

/** The lesson that a directive names, if it exists and is fit to be a section. */
function findLesson({ line, lessonName }: Directive, playedByPath: Map<string, Played>) {
  const lesson = ENTRIES.find(({ name, kind }) => name === lessonName && kind !== 'challenge');
  const played = lesson && playedByPath.get(lesson.path.slice('./'.length));
  if (!lesson || !played) return undefined;

  // A section ends with the lesson's references, such as papers. Only a playground may have none.
  const isPlayground = line.startsWith('@playground ');
  return isPlayground || played.references ? { lesson, played } : undefined;
}

function splitAtDirectives(text: string): { head: string; directives: Directive[] } {
  // The pattern captures its line, so these lines alternate with the Markdown after them.
  const [head = '', ...pieces] = text.split(/^(@\w+ \S+)$/m);

  const directives: Directive[] = [];
  for (let index = 0; index < pieces.length; index += 2) {
    const line = pieces[index]!;
    directives.push({ line, lessonName: line.split(' ')[1], markdownAfter: pieces[index + 1] ?? '' });
  }
  return { head, directives };
}
