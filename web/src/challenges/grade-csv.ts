/**
 * Writes the table of grades as CSV, in the format of RFC 4180.
 *
 * CSV has no types, so a spreadsheet guesses them, even within quotes: it runs `=A1`, and turns `00123` into 123. An
 * apostrophe before such a text prevents that.
 */
import type { Row, Student, Table } from './grade-table';

/** With this mark at its start, spreadsheets read a file as UTF-8. */
const BYTE_ORDER_MARK = '\uFEFF';

/** The texts that a spreadsheet may take for something else. */
const NOT_TAKEN_AS_TEXT = [
  // Formulas, numbers, amounts and most dates.
  /^\P{L}/u,
  /^(true|false)$/i,
  // Dates such as "May 5" and "sept2".
  /^(jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec)[a-z]*[ ,./-]*\d/i,
];
/** In many countries, spreadsheets split lines at semicolons. A formula could then begin within a field. */
const FORMULA_AFTER_SEMICOLON = /(;[ "]*)([=+\-@])/g;

type Value = string | number;

export function toCsv({ challenges, students }: Table): string {
  const challengeColumns = challenges.flatMap((title) => [title, `${title}: moves`, `${title}: hints`]);
  const head = ['name', ...challengeColumns, 'unreadable links', 'notes'];

  const records = [head, ...students.map(valuesOfStudent)].map((values) => values.map(fieldOf).join(','));
  return `${BYTE_ORDER_MARK}${records.join('\r\n')}\r\n`;
}

function valuesOfStudent({ name, cells, unreadable, rows }: Student): Value[] {
  const notes = rows.filter(({ verdict }) => verdict !== 'solved').map(({ line, reason }) => `Line ${line}: ${reason}`);
  return [name, ...cells.flatMap(valuesOfCell), unreadable, notes.join(' ')];
}

function valuesOfCell(row: Row | undefined): Value[] {
  if (row === undefined) return ['', '', ''];
  return [row.verdict, row.moves ?? '', row.hints];
}

function fieldOf(value: Value): string {
  if (typeof value === 'number') return String(value);

  // Tabs and line breaks could begin another cell.
  const oneLine = value.replace(/[\s\p{Cc}]+/gu, ' ').trim();
  const mark = NOT_TAKEN_AS_TEXT.some((pattern) => pattern.test(oneLine)) ? "'" : '';
  const text = mark + oneLine.replace(FORMULA_AFTER_SEMICOLON, "$1'$2");
  return /[",;]/.test(text) ? `"${text.replaceAll('"', '""')}"` : text;
}
