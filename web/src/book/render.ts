/**
 * Writes the static pages of the site as HTML: the home page, the book, the manual, and the data of their search.
 *
 * `build/book.ts` calls `renderSite` in Node.js, while the site is built. The chapters of the book consist of lessons,
 * which are scripts for the simulator (`core`). Each script is played here, so that the HTML has its text and a still
 * picture of each figure. The manual is made from the Markdown files of the repository.
 */
import { render } from 'svelte/server';
import indexHtml from '../../index.html?raw';
import { rootOf } from '../manual/links';
import { passagesOf, readManual, type Manual } from '../manual/manual';
import manualStyles from '../manual/manual.css?inline';
import ManualPage from '../manual/ManualPage.svelte';
import { FILES } from '../search/passage';
import { escapeHtml } from '../state/address';
import { ENTRIES, entryNamed, HOME } from '../state/course';
import ChapterPage from './ChapterPage.svelte';
import HomePage from './HomePage.svelte';
import ContentsPage from './ContentsPage.svelte';
import { readChapter, type Chapter } from './outline';
import { play, type Core, type Played } from './play';
import { passagesOfBook } from './topics';

const MANUAL_STYLES = 'manual/style.css';
const BOOK = {
  title: 'How distributed stores work',
  summary:
    'A short illustrated book on replication, consensus and storage, in which every figure is a real database that you can break.',
};

/** Everything from which the site is made. */
export interface Sources {
  core: Core;
  /** The texts of the scripts and of the chapters, by their paths below `lessons`. */
  scripts: Map<string, string>;
  chapters: Map<string, string>;
  /** The texts of the manual, by their paths from the root of the repository. */
  documents: Map<string, string>;
}

/** The paths of the built files, and the public address of the site if it is known. `core` is the WebAssembly file. */
export interface Assets {
  script: string;
  styles: string;
  core: string;
  font: string;
  site: string | undefined;
}

type Page = { folder: string; title: string; summary: string; body: string };

/** The text of each file by its path, and the images in use. Fails with the place of any mistake in the sources. */
export function renderSite(sources: Sources, assets: Assets): { files: Map<string, string>; images: string[] } {
  const manual = readManual(sources.documents);
  const playedByPath = new Map([...sources.scripts].map(([path, text]) => [path, play(sources.core, path, text)]));
  const chapters = [...sources.chapters].map(([path, text]) => readChapter(path, text, playedByPath));

  const bookPages = renderBook(chapters, playedByPath, manual);
  const manualPages = manual.pages.map((page) => ({
    ...page,
    body: render(ManualPage, { props: { manual, page } }).body,
  }));

  const files = new Map<string, string>();
  for (const page of [...bookPages, ...manualPages]) {
    files.set(`${page.folder || '.'}/index.html`, htmlOf(page, assets));
  }
  files.set(MANUAL_STYLES, manualStyles);
  files.set(FILES.book, JSON.stringify(passagesOfBook(chapters)));
  files.set(FILES.manual, JSON.stringify(passagesOf(manual)));

  const links = manual.pages.flatMap(({ sections }) => sections).flatMap(({ links }) => links);
  const images = links.map(({ address }) => address).filter((address) => address.startsWith('manual/images/'));
  return { files, images };
}

/** Throws if a lesson is in no chapter. */
function checkNoLessonIsForgotten(chapters: Chapter[]): void {
  const included = chapters.flatMap(({ sections }) => sections.map(({ lesson }) => lesson));
  const lessons = ENTRIES.filter(({ kind, name }) => kind === 'lesson' && name !== HOME);
  const forgotten = lessons.find((lesson) => !included.includes(lesson));
  if (forgotten) throw new Error(`no file in web/lessons/chapters has the line \`@lesson ${forgotten.name}\`; add it`);
}

/** The table of contents, the home page and the chapters. */
function renderBook(chapters: Chapter[], playedByPath: Map<string, Played>, manual: Manual): Page[] {
  checkNoLessonIsForgotten(chapters);

  const pages = chapters.map((chapter) => ({
    ...chapter,
    body: render(ChapterPage, { props: { chapter, manual } }).body,
  }));
  const contents = { ...BOOK, folder: 'book', body: render(ContentsPage, { props: { ...BOOK, chapters } }).body };

  // The home page shows the first step of its lesson.
  const homePath = entryNamed(HOME).path.slice('./'.length);
  const step = playedByPath.get(homePath)!.steps[0]!;
  const home = {
    ...BOOK,
    title: step.text.title,
    folder: '',
    body: render(HomePage, { props: { step, chapters } }).body,
  };
  return [contents, home, ...pages];
}

/**
 * A script that begins to load and compile the simulator. `source/load-wasm.ts` later takes the result from the global
 * `earlyCore`, and loads the file itself if that has failed.
 *
 * The download begins after a `setTimeout` and has a low priority, because the first paint needs the other files.
 */
function preloadScript(address: string): string {
  const compile = `WebAssembly.compileStreaming(fetch("${address}", { priority: "low" }))`;
  return `<script>const earlyCore = new Promise((go) => setTimeout(go)).then(() => ${compile}).catch(() => {})</script>`;
}

/** The whole HTML document of a page. */
function htmlOf(page: Page, assets: Assets): string {
  const root = rootOf(page.folder);
  const isManual = page.folder.startsWith('manual');
  const title = escapeHtml(page.title);
  const summary = escapeHtml(page.summary);

  // Other sites show a preview image with a link to the page. The manual and the home page use the image of the book.
  const site = escapeHtml(assets.site?.replace(/\/?$/, '/') ?? root);
  const preview = isManual || page.folder === '' ? 'book' : page.folder;

  // The icon and the inline script are taken from `index.html`.
  const iconAndInlineScript = indexHtml.match(/<link\s+rel="icon"[^>]*>|<script>[^]*?<\/script>/g)?.join('\n');
  const hasLiveFigures = page.folder !== 'book' && !isManual;
  const preload = hasLiveFigures ? preloadScript(root + assets.core) : '';

  // Svelte marks its blocks with comments, in order to take over the HTML in the browser. These pages do not do that.
  const body = page.body.replace(/<!--.*?-->/g, '');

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
<meta property="og:image" content="${site}previews/${preview}.png">
<meta name="twitter:card" content="summary_large_image">
${iconAndInlineScript}
${preload}
<link rel="preload" href="${root}${assets.font}" as="font" crossorigin>
<link rel="stylesheet" crossorigin href="${root}${assets.styles}">
${isManual ? `<link rel="stylesheet" href="${root}${MANUAL_STYLES}">` : ''}
<script type="module" crossorigin src="${root}${assets.script}"></script>
</head>
<body class="app book" data-root="${root}">
${body}
</body>
</html>
`;
}
