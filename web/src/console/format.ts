/** Puts measurements, keys and values into text. */

export function duration(us: number | null | undefined): string {
  if (us == null) return '–';
  return us < 1e6 ? `${(us / 1e3).toFixed(us < 1e5 ? 1 : 0)} ms` : `${(us / 1e6).toFixed(1)} s`;
}

export function perSecond(perMinute: number): string {
  return (perMinute / 60).toLocaleString('en', { maximumFractionDigits: perMinute < 600 ? 1 : 0 });
}

/** A local time, with the date unless it is today. */
export function timeOf(ms: number): string {
  const time = new Date(ms);
  const date = time.toDateString() === new Date().toDateString() ? '' : `${time.toLocaleDateString('sv')} `;
  return date + time.toLocaleTimeString('en-GB');
}

/** Bytes as text, if a text field would keep them as they are. */
export function textOf(bytes: Uint8Array): string | null {
  try {
    const text = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(bytes);
    return /(?![\t\n])\p{Cc}|\p{Bidi_Control}/u.test(text) ? null : text;
  } catch {
    return null;
  }
}

export function hexOf(bytes: Uint8Array, prefix = '', separator = ' '): string {
  return Array.from(bytes, (byte) => prefix + byte.toString(16).padStart(2, '0')).join(separator);
}

export function fromHex(text: string): Uint8Array<ArrayBuffer> {
  const digits = text.replace(/\s/g, '');
  if (digits.length % 2 || /[^\da-f]/i.test(digits))
    throw new Error('write each byte as two hexadecimal digits; nothing was changed');
  return Uint8Array.from(digits.match(/../g) ?? [], (pair) => parseInt(pair, 16));
}

/** The beginning of a key or a value. */
export function preview(bytes: Uint8Array): string {
  return textOf(bytes)?.slice(0, 1_024) ?? `0x${hexOf(bytes.subarray(0, 64), '', '')}`;
}

/** Indents JSON. Parsing and printing it again would round large numbers. */
export function indented(json: string): string {
  JSON.parse(json);
  let depth = 0;
  const line = (change: number) => `\n${'  '.repeat(Math.min((depth += change), 40))}`;
  return json.replace(/"(?:[^"\\]|\\.)*"|\{\}|\[\]|[{}[\],:]|\s+/g, (token) => {
    if (token === '{' || token === '[') return token + line(1);
    if (token === '}' || token === ']') return line(-1) + token;
    return token === ',' ? token + line(0) : token === ':' ? ': ' : token.trim();
  });
}

/** One argument of a shell command. */
export function shellWord(word: string | Uint8Array): string {
  const bytes = typeof word === 'string' ? new TextEncoder().encode(word) : word;
  const text = textOf(bytes);
  if (text === null || /[\t\n]/.test(text)) return `$'${hexOf(bytes, '\\x', '')}'`;
  return /^[\w./:-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
}
