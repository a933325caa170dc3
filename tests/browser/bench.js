/**
 * `npm run bench`: measures the built page and prints each result with its limit.
 *
 * Measured are the compressed size of all files, the time until the first paint and until the cluster is visible, and
 * the frame rate with five nodes.
 */
import { readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { gzipSync } from 'node:zlib';
import { chromium } from '@playwright/test';
import { LAUNCH, PAGE, servePage } from './browser.js';

/** How often the page is loaded, each time with an empty cache. */
const LOADS = 5;
/** For how long the frame rate is measured. */
const WATCH_MS = 5_000;
/** The largest compressed size of all files, in bytes. */
const SIZE_MAX = 400 * 1_000;

const server = await servePage();
const browser = await chromium.launch(LAUNCH);
try {
  await measureSize();
  await measureLoading();
  for (const speed of [1, 4, 64]) await measureFrameRate(speed);
} finally {
  await browser.close();
  server.close();
}

async function measureSize() {
  const entries = await readdir(PAGE, { recursive: true, withFileTypes: true });
  let total = 0;
  for (const entry of entries.filter((candidate) => candidate.isFile())) {
    const size = gzipSync(await readFile(join(entry.parentPath, entry.name)), { level: 9 }).length;
    total += size;
    print(`gzip ${entry.name}`, `${(size / 1_000).toFixed(1)} kB`);
  }
  print('gzip of all files', `${(total / 1_000).toFixed(1)} kB`, total <= SIZE_MAX, 'limit 400 kB');
}

async function measureLoading() {
  const paints = [];
  const frames = [];
  for (let i = 0; i < LOADS; i += 1) {
    const page = await newPage();
    await page.goto(`${server.url}#lab`);
    await page.locator('.node.up').first().waitFor();
    frames.push(await page.evaluate(() => performance.now()));
    paints.push(
      await page.evaluate(() => {
        const [paint] = performance.getEntriesByName('first-contentful-paint');
        return paint?.startTime ?? Infinity;
      }),
    );
    await page.context().close();
  }
  const paint = median(paints);
  print('first contentful paint', `${paint.toFixed(0)} ms`, paint < 1_000, `limit 1000 ms; median of ${LOADS} loads`);
  print('cluster visible', `${median(frames).toFixed(0)} ms`);
}

async function measureFrameRate(speed) {
  const page = await newPage();
  await page.goto(`${server.url}#lab`);
  await page.locator('.node.up').first().waitFor();
  while (parseFloat(await page.locator('.speed output').textContent()) < speed) await page.keyboard.press('+');
  const gaps = await page.evaluate(
    (watchMs) =>
      new Promise((resolve) => {
        const seen = [];
        let last = performance.now();
        const stop = last + watchMs;
        requestAnimationFrame(function next(now) {
          seen.push(now - last);
          last = now;
          if (now < stop) requestAnimationFrame(next);
          else resolve(seen.slice(1));
        });
      }),
    WATCH_MS,
  );
  const rate = (1_000 * gaps.length) / gaps.reduce((sum, gap) => sum + gap, 0);
  const slow = gaps.toSorted((a, b) => a - b)[Math.floor(gaps.length * 0.99)];
  const note = `limit 58; 99th percentile of frame times ${slow.toFixed(1)} ms`;
  print(`5 nodes at ${speed}×`, `${rate.toFixed(1)} frames/s`, rate > 58, note);
  await page.context().close();
}

async function newPage() {
  const context = await browser.newContext({ viewport: { width: 1440, height: 900 } });
  return context.newPage();
}

function median(numbers) {
  return numbers.toSorted((a, b) => a - b)[Math.floor(numbers.length / 2)];
}

function print(what, value, good, note = '') {
  const verdict = good === undefined ? '' : good ? 'ok' : 'MISSED';
  console.log(`${what.padEnd(36)} ${value.padStart(16)}  ${verdict.padEnd(7)}${note}`);
}
