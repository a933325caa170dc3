/** The rules of ESLint for all JavaScript, TypeScript and Svelte. `cargo xtask lint` chooses the files. */
import javascript from '@eslint/js';
import html from 'eslint-plugin-html';
import svelte from 'eslint-plugin-svelte';
import { defineConfig } from 'eslint/config';
import globals from 'globals';
import typescript from 'typescript-eslint';

export default defineConfig(
  javascript.configs.recommended,
  typescript.configs.recommended,
  svelte.configs.recommended,
  {
    // One file often has code for both: a browser test runs in Node.js, and passes functions to the page.
    languageOptions: { globals: { ...globals.browser, ...globals.node } },
  },
  {
    files: ['**/*.svelte', '**/*.svelte.ts'],
    languageOptions: { parserOptions: { parser: typescript.parser } },
    // svelte-check ignores the types in a component whose script is not TypeScript.
    rules: { 'svelte/block-lang': ['error', { script: 'ts' }] },
  },
  {
    // Playwright requires `{}` as the first parameter of a fixture that uses no other.
    files: ['tests/browser/**/*.js'],
    rules: { 'no-empty-pattern': ['error', { allowObjectPatternsAsParameters: true }] },
  },
  {
    // The plugin finds the scripts in a page.
    files: ['**/*.html'],
    plugins: { html },
  },
);
