/**
 * A Vite plugin that writes the static pages: the home page, the book with its contents and chapters, and the manual.
 *
 * It compiles `src/book/render.ts` for Node.js, which plays every script and draws its figures with the components of
 * the page. `KV_SITE` is the public address of the site, which the preview images of links need.
 */
import { cpSync, mkdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { svelte } from '@sveltejs/vite-plugin-svelte';
import { build, type Plugin } from 'vite';
import { loadCore, readDocuments, readLessons } from './core.ts';
import { course } from './course.ts';
import { icons } from './icons.ts';

/** The absolute form of a path that is relative to this file. */
const absolutePath = (path: string) => fileURLToPath(new URL(path, import.meta.url));

export function book(): Plugin {
  return {
    name: 'kv-book',
    writeBundle: {
      // The service worker and the compressed copies must include these pages, so later plugins wait for this one.
      sequential: true,
      async handler({ dir = '.' }, bundle) {
        const bundledFile = (pattern: RegExp) => Object.keys(bundle).find((name) => pattern.test(name))!;
        const assets = {
          script: bundledFile(/index-.*\.js$/),
          styles: bundledFile(/\.css$/),
          core: bundledFile(/\.wasm$/),
          font: bundledFile(/\.woff2$/),
        };

        const { renderSite } = await compileRenderer();
        const sources = {
          core: await loadCore(),
          scripts: readLessons('txt'),
          chapters: readLessons('md'),
          documents: readDocuments(),
        };
        const { files, images } = renderSite(sources, { ...assets, site: process.env['KV_SITE'] });

        for (const [path, text] of files) {
          mkdirSync(dirname(join(dir, path)), { recursive: true });
          writeFileSync(join(dir, path), text);
        }
        for (const path of images) {
          // An image at `manual/images/` on the site comes from `docs/images/` in the repository.
          const original = absolutePath(path.replace('manual', '../../docs'));
          cpSync(original, join(dir, path));
        }
      },
    },
  };
}

/** Compiles the renderer for Node.js, and imports it. */
async function compileRenderer(): Promise<typeof import('../src/book/render.ts')> {
  const outDir = absolutePath('../node_modules/.kv-book');
  // A static picture needs no worker, so an empty module takes the worker's place.
  const noWorker: Plugin = {
    name: 'kv-no-worker',
    enforce: 'pre',
    load: (id) => (id.endsWith('?worker&inline') ? 'export default null' : null),
  };

  await build({
    configFile: false,
    root: absolutePath('..'),
    logLevel: 'warn',
    plugins: [noWorker, svelte(), course(), icons()],
    build: {
      ssr: 'src/book/render.ts',
      outDir,
      // The minifier would rewrite `light-dark()` for the browsers that it assumes.
      cssMinify: false,
      emptyOutDir: true,
      copyPublicDir: false,
      rolldownOptions: { checks: { pluginTimings: false }, output: { entryFileNames: 'render.mjs' } },
    },
  });

  return import(pathToFileURL(join(outDir, 'render.mjs')).href);
}
