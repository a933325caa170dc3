/**
 * Reads the list of links that a teacher pastes, and makes the table of their grades, also as CSV.
 *
 * Each link is a student's solution to a challenge, with the student's name on the same line. `submissions` finds the
 * links, `grading.ts` turns each into a `Row`, and `tabulate` arranges the rows.
 *
 * The list comes from mails and spreadsheets, so its links may be wrapped over several lines, or escaped.
 */
import type { Grade } from 'kv-wasm';

export interface Submission {
  /** The number of the line, counted from 1. */
  line: number;
  /** Whatever else is on that line. */
  name: string;
  /** The link from its `#` on; empty if the line has none. */
  fragment: string;
}

/** A submission with its grade. `challenge` is the title of the challenge, or empty if the link names none. */
export type Row = Submission & Grade & { challenge: string; hints: number };

/** For each student, the best row in each challenge. */
export interface Table {
  challenges: string[];
  students: { name: string; cells: (Row | undefined)[] }[];
}

/** A link to the page. The first group captures its fragment, such as `#solution=abc`, which is all that is needed. */
const LINK = /(?:\b(?:https?|file):[^\s#]*)?(#[a-z]+[=/][^\s,;"'<>()]*)/g;
/**
 * A link that a mail service has escaped, or put inside one of its own. `#solution=` has then become `#solution%3D`,
 * `%23solution%3D`, `%23solution=` or `*solution=`. The first group captures the solution, which ends at `__;`, at `&`,
 * or at any character that it cannot contain.
 */
const REDIRECT =
  /(?:\b(?:https?|file):[^\s<>]*?)?(?:(?:#|%23)solution%3D|(?:%23|\*)solution=)([\w.-]*?)(?:__;|&|(?![\w.-]))[^\s<>"]*/gi;
/** Mail programs wrap lines at no fewer characters than this. */
const WRAP_WIDTH_MIN = 60;
/** A line that could be the continuation of a wrapped link. */
const LINK_PIECE = /^[\w.-]+>?$/;
const NAME_MAX = 100;

/** Returns a submission for each link, and for each other line that is not empty. */
export function submissions(text: string): Submission[] {
  return joinWrappedLinks(text.split(/\r?\n/)).flatMap((pasted, index) => {
    // Turn links that a mail service has changed back into the form that `LINK` finds.
    const line = pasted.replace(REDIRECT, '#solution=$1');
    const name = nameIn(line);
    return fragmentsIn(line).map((fragment) => ({ line: index + 1, name, fragment }));
  });
}

/** What remains of a line without its links, and without the quotes, brackets and separators around them. */
function nameIn(line: string): string {
  const rest = line.replace(LINK, '').slice(0, NAME_MAX);
  return rest.replace(/["<>\s]+|\(\)/g, ' ').replace(/^[ ,;:]+|[ ,;:]+$/g, '');
}

/** The different fragments in a line. A line with only other text gets an empty one, so that it is reported. */
function fragmentsIn(line: string): string[] {
  const fragments = [...line.matchAll(LINK)].map(([, fragment = '']) => fragment);
  if (fragments.length === 0 && line.trim()) return [''];
  return [...new Set(fragments)];
}

/** Joins the pieces of links that were wrapped. Their lines become empty, so that all others keep their numbers. */
function joinWrappedLinks(lines: string[]): string[] {
  const joined = [...lines];
  // The line to which further pieces are appended.
  let start = 0;

  for (let index = 1; index < lines.length; index += 1) {
    const line = lines[index]!;
    const previous = lines[index - 1]!;

    // A wrapped link fills each of its lines but the last, so a piece must follow a long line. The first piece must
    // instead be long itself: a short word right after a link is more likely the name of a student who has sent none.
    const isFirstPiece = index === start + 1;
    const looksWrapped = (isFirstPiece ? line : previous).length >= WRAP_WIDTH_MIN;
    if (looksWrapped && LINK_PIECE.test(line)) {
      joined[start] += line;
      joined[index] = '';
    } else {
      start = index;
    }
  }
  return joined;
}

/** The words of a name, in lower case and without accents. */
function wordsOf(name: string): string[] {
  const plain = name.normalize('NFD').replace(/\p{M}/gu, '').toLowerCase();
  return plain.match(/[\p{L}\p{N}]+/gu) ?? [name];
}

/** Whether `line` contains every word of the name `student`. It may have more words, and in any order. */
export function containsName(line: string, student: string): boolean {
  return wordsOf(student).every((word) => wordsOf(line).includes(word));
}

/** Puts the rows into a table of students by challenges. A solution with fewer moves is better. */
export function tabulate(rows: Row[]): Table {
  const challenges = [...new Set(rows.map(({ challenge }) => challenge).filter(Boolean))];

  const students = [...new Set(rows.map(studentOf))].map((student) => {
    const rowsOfStudent = rows.filter((row) => studentOf(row) === student);
    const bestFirst = rowsOfStudent.toSorted((a, b) => rankOf(a) - rankOf(b));
    const cells = challenges.map((title) => bestFirst.find((row) => row.challenge === title));
    return { name: nameOf(rowsOfStudent[0]!), cells };
  });
  return { challenges, students };
}

function nameOf({ name, line }: Row): string {
  return name || `Line ${line}`;
}

/** Identifies the student of a row, so that "Ann Lee" and "lee, ann" are the same. */
function studentOf(row: Row): string {
  return wordsOf(nameOf(row)).toSorted().join(' ');
}

/** A lower rank is better. A solution ranks by its number of moves, and before any failure. */
function rankOf({ result, moves = 0 }: Row): number {
  const ranks = { solved: moves, 'not solved': 1_000, rejected: 2_000 };
  return ranks[result];
}

/** The table in the format of RFC 4180. With the byte order mark, spreadsheets read it as UTF-8. */
export function toCsv({ challenges, students }: Table): string {
  const head = ['name', ...challenges.flatMap((title) => [title, `${title}: moves`, `${title}: hints`])];
  const columns = (row: Row | undefined) => [row?.result ?? '', row?.moves ?? '', row?.hints ?? ''];
  const lines = [head, ...students.map(({ name, cells }) => [name, ...cells.flatMap(columns)])];

  const records = lines.map((line) => `${line.map(csvField).join(',')}\r\n`);
  return `\uFEFF${records.join('')}`;
}

/** Escapes a value. A spreadsheet would run a name such as `=A1` as a formula, so a leading `'` marks it as text. */
function csvField(value: string | number): string {
  const text = String(value).replace(/^[=+\-@]/, "'$&");
  return /[",;\r\n]/.test(text) ? `"${text.replaceAll('"', '""')}"` : text;
}
