/** The configuration of the browser tests. They run one at a time, with long timeouts for slow machines. */
import { defineConfig } from '@playwright/test';
import { LAUNCH } from './browser.js';

export default defineConfig({
  testMatch: '*.test.js',
  outputDir: 'results',
  timeout: 360_000,
  expect: { timeout: 90_000, toPass: { timeout: 90_000 } },
  workers: 1,
  reporter: 'list',
  use: {
    launchOptions: LAUNCH,
    permissions: ['clipboard-read', 'clipboard-write'],
    // Only the test of the offline page needs a second copy of all files.
    serviceWorkers: 'block',
    viewport: { width: 1280, height: 820 },
    screenshot: 'only-on-failure',
  },
});
