/** Saves files: the page itself with a demo inside, drawings and tables. */
import { CORE_ID, packedCore } from '../source/load-wasm';
import { ADDRESS_ID, escapeHtml } from './address';
import { loadTexts, TEXTS_ID } from './course';
import { toBase64 } from './link-encoding';

/** The properties that give a drawing its look. */
const STYLES =
  'fill stroke stroke-width stroke-dasharray opacity font-family font-size font-weight text-anchor dominant-baseline paint-order';

const TYPES = { html: 'text/html', svg: 'image/svg+xml', csv: 'text/csv', txt: 'text/plain' };

/** The browser does not say when a download has ended, so its temporary address is kept for this long. */
const DOWNLOAD_URL_LIFETIME_MS = 60_000;

/** Lets the browser save a text under a name that is made of a title. */
export function download(title: string, extension: keyof typeof TYPES, text: string): void {
  const name = title.replace(/[^\p{L}\p{N}]+/gu, ' ').trim() || 'kv';

  const link = document.createElement('a');
  link.download = `${name}.${extension}`;
  link.href = URL.createObjectURL(new Blob([text], { type: TYPES[extension] }));
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), DOWNLOAD_URL_LIFETIME_MS);
}

/** This page as one file that needs no network. `fragment` is the `#...` part of an address, and says what it opens. */
export async function wholePage(title: string, fragment: string): Promise<string> {
  const script = document.querySelector<HTMLScriptElement>('script[type=module]')!;
  const sheet = document.querySelector<HTMLLinkElement>('link[rel=stylesheet]');
  // A served page links to its code and styles. A page that is itself a saved file has them inline.
  const code = script.src ? await fetchText(script.src) : script.text;
  const styles = sheet ? await withFonts(sheet.href) : document.querySelector('style')!.textContent;

  // Each text is escaped so that it cannot end the element that holds it.
  return `<!doctype html>
<html lang="en"><head><meta charset="utf-8"><meta name="viewport" content="width=device-width, initial-scale=1">
<meta name="color-scheme" content="light dark"><title>${escapeHtml(title)}</title></head>
<body class="app"><p class="unloaded">If this text stays, the file is incomplete, or JavaScript is switched off.</p>
<style>${styles}</style>
<script type="text/plain" id="${ADDRESS_ID}">${fragment.replaceAll('<', '')}</script>
<script type="text/plain" id="${TEXTS_ID}">${JSON.stringify(await loadTexts()).replaceAll('<', '\\u003c')}</script>
<script type="text/plain" id="${CORE_ID}">${await packedCore()}</script>
<script type="module">${code.replace(/<(?=!--|\/script)/gi, '\\x3C')}</script>
</body></html>
`;
}

/** A drawing of the page as a file that looks the same without the page's styles. */
export function standaloneSvg(svg: SVGSVGElement): string {
  const copy = svg.cloneNode(true) as SVGSVGElement;
  const originals = svg.querySelectorAll('*');

  for (const [index, element] of copy.querySelectorAll('*').entries()) {
    const style = getComputedStyle(originals[index]!);
    element.removeAttribute('class');
    for (const name of STYLES.split(' ')) element.setAttribute(name, style.getPropertyValue(name));
  }
  return new XMLSerializer().serializeToString(copy);
}

async function fetchText(address: string): Promise<string> {
  const response = await fetch(address);
  return response.text();
}

/** The style sheet at an address, with its fonts inside. */
async function withFonts(address: string): Promise<string> {
  let styles = await fetchText(address);
  for (const [match, path] of styles.matchAll(/url\(([^)]+\.woff2)\)/g)) {
    const response = await fetch(new URL(path!, address));
    const font = new Uint8Array(await response.arrayBuffer());
    styles = styles.replace(match, `url(data:font/woff2;base64,${toBase64(font)})`);
  }
  return styles;
}
