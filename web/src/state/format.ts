/** Puts numbers and errors into words. */

export function count(number: number, noun: string): string {
  return `${number.toLocaleString('en')} ${noun}${number === 1 ? '' : 's'}`;
}

export function formatBytes(bytes: number): string {
  return bytes < 1_000 ? `${bytes} B` : `${(bytes / 1_000).toFixed(bytes < 10_000 ? 1 : 0)} kB`;
}

/** A simulated time in microseconds, such as "84 ms" or "12.5 s". */
export function formatTime(us: number): string {
  return us < 1e6 ? `${Math.floor(us / 1_000)} ms` : `${(Math.floor(us / 1e5) / 10).toFixed(1)} s`;
}

/** Keeps each number on one line with its unit. */
export function unbroken(text: string): string {
  return text.replace(/(?<=\d) (?=m?s\b|%)/g, '\u00a0');
}

/** A key or a value as one argument of a command. */
export function quoted(text: string): string {
  return `"${text.replace(/["\\]/g, '\\$&')}"`;
}

/** The message of an error as a sentence. Names of nodes keep their small letter. */
export function messageOf(error: unknown): string {
  const message = error instanceof Error ? error.message : String(error);
  return message
    .trim()
    .slice(0, 400)
    .replace(/^[a-z](?![\w.-]*\d)/, (first) => first.toUpperCase())
    .replace(/\.?$/, '.');
}

/** Names such as nextIndex stay as they are. */
export function capitalized(text: string): string {
  return text.replace(/^[a-z](?![a-z]*[A-Z])/, (it) => it.toUpperCase());
}
