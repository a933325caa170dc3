/** The addresses of the page, and how the text of a lesson fits into one. */

export type Address =
  | { kind: 'lab' }
  /** An empty name means the first lesson. Steps are counted from 0 here, and from 1 in the URL. */
  | { kind: 'learn'; name: string; step: number }
  | { kind: 'own'; packed: string; step: number }
  | { kind: 'write'; packed: string }
  | { kind: 'draft'; run: string };

export type Mode = 'page' | 'embed' | 'present';

/** The longest lesson, in characters. A short link could otherwise unpack to gigabytes. */
const SOURCE_MAX = 1_000_000;

export function parseAddress(fragment: string): Address {
  const [, kind, value = '', number = ''] = /^#([a-z]+)[=/]?([^/]*)\/?(\d{0,4})/.exec(fragment) ?? [];
  const step = Math.max(0, Number(number) - 1);
  if (kind === 'lab' || kind === 'run') return { kind: 'lab' };
  if (kind === 'own') return { kind, packed: value, step };
  if (kind === 'write') return { kind, packed: value };
  if (kind === 'draft') return { kind, run: value };
  return kind === 'learn' ? { kind, name: value, step } : { kind: 'learn', name: '', step: 0 };
}

export function parseMode(search: string): Mode {
  const query = new URLSearchParams(search);
  return query.has('embed') ? 'embed' : query.has('present') ? 'present' : 'page';
}

/** The URL of a fragment of this page in a mode. */
export function urlOf(mode: Mode, fragment: string): string {
  return location.origin + location.pathname + (mode === 'page' ? '' : `?${mode}`) + fragment;
}

/** The HTML that shows a URL in another page. */
export function embedSnippet(url: string, title: string): string {
  const escape = (text: string) => text.replace(/[&"<>]/g, (char) => `&#${char.charCodeAt(0)};`);
  const size = 'width="800" height="480" style="max-width:100%;border:0"';
  return `<iframe src="${escape(url)}" title="${escape(title)}" ${size} loading="lazy"></iframe>`;
}

/** Compresses a text into characters that a URL can hold. The format includes a checksum. */
export async function pack(source: string): Promise<string> {
  const stream = new Blob([source]).stream().pipeThrough(new CompressionStream('deflate'));
  const bytes = new Uint8Array(await new Response(stream).arrayBuffer());
  const base64 = btoa(Array.from(bytes, (byte) => String.fromCharCode(byte)).join(''));
  return base64.replaceAll('+', '-').replaceAll('/', '_').replaceAll('=', '');
}

export async function unpack(packed: string): Promise<string> {
  let source = '';
  try {
    const bytes = Uint8Array.from(atob(packed.replaceAll('-', '+').replaceAll('_', '/')), (char) => char.charCodeAt(0));
    const stream = new Blob([bytes]).stream().pipeThrough(new DecompressionStream('deflate'));
    const reader = stream.pipeThrough(new TextDecoderStream()).getReader();
    while (source.length <= SOURCE_MAX) {
      const { done, value } = await reader.read();
      if (done) return source;
      source += value;
    }
  } catch {
    throw new Error('the link is damaged or incomplete; copy all of it again');
  }
  throw new Error('the lesson in this link is too long; ask its author for a shorter one');
}
