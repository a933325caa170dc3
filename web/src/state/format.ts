/** Puts numbers and errors into words. */

/** About how many ordinary letters have the width of a text. Pictures are laid out without measuring. */
export function widthOf(text: string): number {
  return [...text].reduce((sum, letter) => sum + letterWidth(letter), 0);
}

function letterWidth(letter: string): number {
  // Characters outside this range, such as Chinese ones and emoji, count as wide.
  if (/[^ -\u2030]|[WMmw@%…]/u.test(letter)) return 1.85;
  if (/[A-Z]/.test(letter)) return 1.3;
  if (/[ilt .,:1]/.test(letter)) return 0.6;
  return 1;
}

/** Shortens a text to the width of this many ordinary letters. */
export function fitted(text: string, room: number): string {
  const letters = [...text];
  if (widthOf(text) <= room) return text;
  while (letters.length > 1 && widthOf(`${letters.join('')}…`) > room) letters.pop();
  return `${letters.join('')}…`;
}

/** A number with its noun, such as "1 key" or "2,000 keys". */
export function count(number: number, noun: string): string {
  return `${number.toLocaleString('en')} ${noun}${number === 1 ? '' : 's'}`;
}

export function formatBytes(bytes: number): string {
  if (bytes < 1_000) return `${bytes} B`;

  const decimals = bytes < 10_000 ? 1 : 0;
  return `${(bytes / 1_000).toFixed(decimals)} kB`;
}

/** A simulated time in microseconds, such as "84 ms" or "12.5 s". */
export function formatTime(us: number): string {
  if (us < 1e6) return `${Math.floor(us / 1_000)} ms`;

  const tenthsOfSecond = Math.floor(us / 1e5);
  return `${(tenthsOfSecond / 10).toFixed(1)} s`;
}

/** Keeps each number on one line with its unit. */
export function unbroken(text: string): string {
  return text.replace(/(?<=\d) (?=m?s\b|%)/g, '\u00a0');
}

/** A key or a value as one argument of a command. */
export function quoted(text: string): string {
  return `"${text.replace(/["\\]/g, '\\$&')}"`;
}

/** The most characters of an error message that are shown. */
const MESSAGE_MAX = 400;

/** The message of an error as a sentence. A first word with a digit, such as the node name "n1", gets no capital. */
export function messageOf(error: unknown): string {
  const message = error instanceof Error ? error.message : String(error);
  return message
    .trim()
    .slice(0, MESSAGE_MAX)
    .replace(/^[a-z](?![\w.-]*\d)/, (first) => first.toUpperCase())
    .replace(/\.?$/, '.');
}

/** Makes the first letter a capital, except in names such as nextIndex. */
export function capitalized(text: string): string {
  return text.replace(/^[a-z](?![a-z]*[A-Z])/, (first) => first.toUpperCase());
}

/** A share such as "3.1 %". It is 0 or 100 only if that is exact. */
export function percent(part: number, all: number): string {
  const share = (100 * part) / all;
  if (part === 0 || part === all) return `${share} %`;
  if (share < 10) return `${Math.max(share, 0.1).toFixed(1)} %`;
  if (share > 99) return `${Math.min(share, 99.9).toFixed(1)} %`;
  return `${Math.round(share)} %`;
}
