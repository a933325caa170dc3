/** Runs the main paths once in each browser. Playwright is only the test runner here, and starts no browser itself. */
import { defineConfig } from '@playwright/test';
import chromium from '../playwright.config.js';

export default defineConfig({
  ...chromium,
  testMatch: 'main-paths.js',
  outputDir: '../results',
  use: {},
  projects: [
    { name: 'Firefox', use: { engine: 'firefox' } },
    { name: 'WebKit', use: { engine: 'webkit' } },
  ],
});
