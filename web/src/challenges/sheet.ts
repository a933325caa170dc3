/** The list of links that a teacher pastes, and the table of their grades. */
import type { Grade } from 'kv-wasm';

export interface Submission {
  /** The number of its line, counted from 1. */
  line: number;
  /** Whatever else is on that line. */
  name: string;
  /** The link from its `#` on; empty if the line has none. */
  fragment: string;
}

export type Row = Submission & Grade;

const LINK = /(?:\b(?:https?|file):[^\s#]*)?(#[a-z]+[=/][^\s,;"'<>()]*)/g;
const NAME_MAX = 100;

/** One submission for each link, and one for each other line that is not empty. */
export function submissions(text: string): Submission[] {
  return text.split('\n').flatMap((line, index) => {
    const rest = line.replace(LINK, '').slice(0, NAME_MAX);
    const name = rest.replace(/["<>\s]+|\(\)/g, ' ').replace(/^[ ,;:]+|[ ,;:]+$/g, '');
    const fragments = [...line.matchAll(LINK)].map(([, fragment = '']) => fragment);
    return (fragments.length === 0 && line.trim() ? [''] : fragments).map((fragment) => ({
      line: index + 1,
      name,
      fragment,
    }));
  });
}

/** The table in the format of RFC 4180. With the byte order mark, spreadsheets read it as UTF-8. */
export function toCsv(rows: Row[], par: number): string {
  const cells = rows.map(({ line, name, result, moves, reason }) => [line, name, result, moves ?? '', par, reason]);
  const lines = [['line', 'name', 'result', 'moves', 'par', 'reason'], ...cells];
  return `\uFEFF${lines.map((line) => `${line.map(cell).join(',')}\r\n`).join('')}`;
}

/** Students choose their names, which a spreadsheet must not run as formulas. */
function cell(value: string | number): string {
  const text = String(value).replace(/^[=+\-@]/, "'$&");
  return /[",;\r\n]/.test(text) ? `"${text.replaceAll('"', '""')}"` : text;
}
