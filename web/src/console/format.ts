/** Puts measurements, keys and values into text. */
import { count } from '../state/format';

/** The size of each unit, for durations in milliseconds and for sizes in bytes. */
export const UNITS: Record<'ms' | 'bytes', Record<string, number>> = {
  ms: { ms: 1, s: 1_000, m: 60_000, min: 60_000, h: 3_600_000, d: 86_400_000 },
  bytes: { b: 1, kib: 2 ** 10, mib: 2 ** 20, gib: 2 ** 30, tib: 2 ** 40 },
};

/** Formats microseconds as seconds or milliseconds. */
export function duration(us: number | null | undefined): string {
  if (us == null) return '–';
  if (us >= 1e6) return `${(us / 1e6).toFixed(1)} s`;

  const decimals = us < 1e5 ? 1 : 0;
  return `${(us / 1e3).toFixed(decimals)} ms`;
}

export function perSecond(perMinute: number): string {
  const rate = perMinute / 60;
  return rate.toLocaleString('en', { maximumFractionDigits: rate < 10 ? 1 : 0 });
}

/** A local time, with the date unless it is today. */
export function timeOf(ms: number): string {
  const time = new Date(ms);
  const isToday = time.toDateString() === new Date().toDateString();
  // The Swedish locale writes dates as 2025-01-31.
  const date = isToday ? '' : `${time.toLocaleDateString('sv')} `;
  return date + time.toLocaleTimeString('en-GB');
}

/** Bytes as text, or `null` if they are not UTF-8 or have control characters that a text field might change or hide. */
export function textOf(bytes: Uint8Array): string | null {
  try {
    const text = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(bytes);
    const hasControlCharacter = /(?![\t\n])\p{Cc}|\p{Bidi_Control}/u.test(text);
    return hasControlCharacter ? null : text;
  } catch {
    return null;
  }
}

export function hexOf(bytes: Uint8Array, { prefix = '', separator = ' ' } = {}): string {
  return Array.from(bytes, (byte) => prefix + byte.toString(16).padStart(2, '0')).join(separator);
}

export function fromHex(text: string): Uint8Array<ArrayBuffer> {
  const digits = text.replace(/\s/g, '');
  if (digits.length % 2 !== 0 || /[^\da-f]/i.test(digits)) {
    throw new Error('write each byte as two hexadecimal digits; nothing was changed');
  }
  return Uint8Array.from(digits.match(/../g) ?? [], (pair) => parseInt(pair, 16));
}

/** How many characters are shown of a key or a value: in a list, and within a sentence. */
const PREVIEW_MAX = 1_024;
const BRIEF_MAX = 80;

/**
 * A key or a value as text if possible, and otherwise in hexadecimal. If that takes more than `charactersMax`, the rest
 * gives way to a mark with the whole size.
 */
export function preview(bytes: Uint8Array, charactersMax = PREVIEW_MAX): string {
  // Each byte takes two digits, so this is more than can be shown.
  const text = textOf(bytes) ?? `0x${hexOf(bytes.subarray(0, charactersMax), { separator: '' })}`;
  if (text.length <= charactersMax) return text;

  // The cut must not leave half of a character such as an emoji.
  const beginning = text.slice(0, charactersMax).replace(/\p{Surrogate}$/u, '');
  return `${beginning}… (${count(bytes.length, 'byte')} in all)`;
}

export function brief(bytes: Uint8Array): string {
  return preview(bytes, BRIEF_MAX);
}

/** A JSON string, an empty object or array, a punctuation mark, or white space. */
const JSON_TOKEN = /"(?:[^"\\]|\\.)*"|\{\}|\[\]|[{}[\],:]|\s+/g;
const INDENT_MAX = 40;

/** Indents JSON token by token, because parsing and printing it again would round large numbers. */
export function indented(json: string): string {
  // This throws if the text is not JSON.
  JSON.parse(json);

  let depth = 0;
  const newLine = () => `\n${'  '.repeat(Math.min(depth, INDENT_MAX))}`;
  return json.replace(JSON_TOKEN, (token) => {
    switch (token) {
      case '{':
      case '[':
        depth += 1;
        return token + newLine();
      case '}':
      case ']':
        depth -= 1;
        return newLine() + token;
      case ',':
        return token + newLine();
      case ':':
        return ': ';
      default:
        return token.trim();
    }
  });
}

/** Quotes a text or bytes as one argument of a shell command. */
export function shellWord(word: string | Uint8Array): string {
  const bytes = typeof word === 'string' ? new TextEncoder().encode(word) : word;
  const text = textOf(bytes);
  // In `$'…'`, the shell turns each `\xNN` into a byte.
  if (text === null || /[\t\n]/.test(text)) return `$'${hexOf(bytes, { prefix: '\\x', separator: '' })}'`;

  const needsNoQuotes = /^[\w./:-]+$/.test(text);
  // Nothing can be escaped within single quotes. So `'\''` closes them, adds a quote, and opens them again.
  return needsNoQuotes ? text : `'${text.replaceAll("'", "'\\''")}'`;
}
