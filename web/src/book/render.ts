/** Writes the pages of the book as HTML. This runs in Node.js, while the page is built. */
import { render } from 'svelte/server';
import shell from '../../index.html?raw';
import { escapeHtml } from '../state/address';
import { ENTRIES, entryNamed, HOME } from '../state/course';
import ChapterPage from './ChapterPage.svelte';
import HomePage from './HomePage.svelte';
import ContentsPage from './ContentsPage.svelte';
import { outline } from './outline';
import { play, type Core } from './play';

const BOOK = {
  title: 'How distributed stores work',
  summary:
    'A short illustrated book on replication, consensus and storage, in which every figure is a real database that you can break.',
};

/** The texts of the files, by their paths below `lessons`. */
export interface Sources {
  core: Core;
  scripts: Map<string, string>;
  chapters: Map<string, string>;
}

/** The paths of the built files, and the public address of the site if it is known. */
export interface Assets {
  script: string;
  styles: string;
  core: string;
  font: string;
  site: string | undefined;
}

/** The HTML of each page, by its folder. Fails with the file and the line of any mistake in the sources. */
export function renderBook({ core, scripts, chapters: texts }: Sources, assets: Assets): Map<string, string> {
  const played = new Map([...scripts].map(([path, text]) => [path, play(core, path, text)]));
  const chapters = [...texts].map(([path, text]) => outline(path, text, played));
  const sections = chapters.flatMap(({ parts }) => parts.map(({ entry }) => entry));
  const forgotten = ENTRIES.find(
    (entry) => entry.kind === 'lesson' && entry.name !== HOME && !sections.includes(entry),
  );
  if (forgotten) throw new Error(`no file in web/lessons/chapters has the line \`@lesson ${forgotten.name}\`; add it`);
  const pages = chapters.map((chapter) => ({ ...chapter, body: render(ChapterPage, { props: { chapter } }).body }));
  const contents = { ...BOOK, folder: 'book', body: render(ContentsPage, { props: { ...BOOK, chapters } }).body };
  const step = played.get(entryNamed(HOME).path.slice(2))!.steps[0]!;
  const home = {
    ...BOOK,
    title: step.text.title,
    folder: '',
    body: render(HomePage, { props: { step, chapters } }).body,
  };
  return new Map([contents, home, ...pages].map((page) => [page.folder, document(page, assets)]));
}

function document(page: { folder: string; title: string; summary: string; body: string }, assets: Assets): string {
  const root = page.folder ? '../' : './';
  const [title, summary] = [page.title, page.summary].map(escapeHtml);
  // The icon, and the first script.
  const shared = shell.match(/<link\s+rel="icon"[^>]*>|<script>[^]*?<\/script>/g)?.join('\n');
  // Nothing is hydrated, so the comments that mark blocks are not needed.
  const body = page.body.replace(/<!--.*?-->/g, '');
  // The core is requested last, because the first paint needs the other files. See `source/load-wasm.ts`.
  const preload =
    page.folder === 'book'
      ? ''
      : `<script>const earlyCore = new Promise((go) => setTimeout(go)).then(() => WebAssembly.compileStreaming(fetch("${root}${assets.core}", { priority: "low" }))).catch(() => {})</script>`;
  return `<!doctype html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<meta name="color-scheme" content="light dark">
<title>${title} · kv</title>
<meta name="description" content="${summary}">
<meta property="og:title" content="${title}">
<meta property="og:description" content="${summary}">
<meta property="og:image" content="${escapeHtml(assets.site?.replace(/\/?$/, '/') ?? root)}previews/${page.folder || 'book'}.png">
<meta name="twitter:card" content="summary_large_image">
${shared}
${preload}
<link rel="preload" href="${root}${assets.font}" as="font" crossorigin>
<link rel="stylesheet" crossorigin href="${root}${assets.styles}">
<script type="module" crossorigin src="${root}${assets.script}"></script>
</head>
<body class="app book" data-root="${root}">
${body}
</body>
</html>
`;
}
