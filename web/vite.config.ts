/** How the page is built: static files with relative addresses, for any host and any path. */
import { fileURLToPath } from 'node:url';
import { svelte } from '@sveltejs/vite-plugin-svelte';
import { defineConfig } from 'vitest/config';
import { book } from './build/book.ts';
import { consolePage } from './build/console.ts';
import { course } from './build/course.ts';
import { delivery } from './build/delivery.ts';
import { icons } from './build/icons.ts';

const at = (path: string) => fileURLToPath(new URL(path, import.meta.url));

export default defineConfig({
  base: './',
  plugins: [svelte(), course(), icons(), book(), consolePage(), delivery()],
  resolve: { alias: { 'kv-wasm': at('../kv-wasm/pkg/kv_wasm.js') } },
  // The package is built beside this folder, not in it.
  server: { fs: { allow: [at('..')] } },
  // One script and one style sheet, which a page that is saved as one file contains.
  build: {
    rolldownOptions: { checks: { pluginTimings: false } },
    modulePreload: false,
    target: 'es2022',
    cssCodeSplit: false,
    assetsInlineLimit: 0,
    reportCompressedSize: false,
  },
  // The default of five seconds for a test is too short for a slow machine.
  test: { include: ['src/**/*.test.ts'], environment: 'node', testTimeout: 120_000 },
});
