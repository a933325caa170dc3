/**
 * `npm run bench`: measures the built page and prints each result with its limit.
 *
 * Measured are the time and the bytes until the first lesson moves, and in the Lab the time of the main thread per
 * frame and the time per seek.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { chromium } from '@playwright/test';
import { LAUNCH, PAGE, servePage } from './browser.js';

/** How often the page is loaded, each time with an empty cache. */
const LOADS = 5;
/** For how long frames are measured. */
const WATCH_MS = 5_000;
const SEEKS = 80;
/** The length of the run in which seeks are measured, in simulated microseconds. */
const RUN_US = 600e6;

const HERE = { name: 'here', bitsPerSecond: Infinity, roundTripMs: 0, slowdown: 1, limitMs: 1_000 };
/** Chromium slows down only the main thread, not the workers. */
const PHONE = { name: 'on a slow phone', bitsPerSecond: 6.4e6, roundTripMs: 60, slowdown: 4, limitMs: 3_000 };

const server = await servePage();
const browser = await chromium.launch(LAUNCH);
try {
  await measureLoading(HERE);
  await measureLoading(PHONE);
  await measureFrames(5, 8);
  await measureFrames(100, 14);
  await measureSeeks();
} finally {
  await browser.close();
  server.close();
}

async function measureLoading({ name, bitsPerSecond, roundTripMs, slowdown, limitMs }) {
  const [shown, moving, live, early, sizes] = [[], [], [], [], []];
  let freeAt = 0;
  let responses = [];
  /** A file counts in full from the moment it is requested. */
  const kilobytesUntil = (time) => responses.reduce((sum, { at, bytes }) => sum + (at <= time ? bytes / 1_000 : 0), 0);
  // The server does the throttling, so that it applies to workers too. All responses share one line.
  const line = await servePage(PAGE, (bytes) => {
    responses.push({ at: Date.now(), bytes });
    freeAt = Math.max(freeAt, performance.now() + roundTripMs) + (8_000 * bytes) / bitsPerSecond;
    return sleep(Math.max(0, freeAt - performance.now()));
  });
  for (let i = 0; i < LOADS; i += 1) {
    const { page, devtools } = await newPage();
    await devtools.send('Emulation.setCPUThrottlingRate', { rate: slowdown });
    responses = [];
    await page.addInitScript(watchLoading);
    await page.goto(line.url, { waitUntil: 'commit' });
    const times = await (await page.waitForFunction(() => globalThis.loading?.live && globalThis.loading)).jsonValue();
    shown.push(times.shown - times.start);
    moving.push(times.moving - times.start);
    live.push(times.live - times.start);
    early.push(kilobytesUntil(times.moving));
    sizes.push(kilobytesUntil(times.live));
    await page.context().close();
  }
  line.close();
  print(`first lesson on screen, ${name}`, percentile(shown, 0.5), 'ms', limitMs);
  print(`first lesson moves, ${name}`, percentile(moving, 0.5), 'ms', limitMs);
  print('sent until then', Math.max(...early), 'kB', 450, ', with recorded frames');
  print(
    `the core takes over, ${name}`,
    percentile(live, 0.5),
    'ms',
    limitMs,
    `, ${percentile(sizes, 0.5).toFixed(0)} kB in all`,
  );
}

/** Runs in the page: notes the time of day of the frame that draws each stage of loading. */
function watchLoading() {
  const stages = { shown: '.lessons h1', moving: '.lessons[data-started=true]', live: '.lessons[data-live=true]' };
  const times = (globalThis.loading = { start: performance.timeOrigin });
  requestAnimationFrame(function look() {
    for (const [stage, selector] of Object.entries(stages)) {
      if (document.querySelector(selector)) times[stage] ??= Date.now();
    }
    if (!times.live) requestAnimationFrame(look);
  });
}

async function measureFrames(nodes, limitMs) {
  const { page, devtools } = await openLab(nodes);
  await devtools.send('Performance.enable', { timeDomain: 'threadTicks' });
  const busyMs = async () => {
    const { metrics } = await devtools.send('Performance.getMetrics');
    return 1_000 * metrics.find(({ name }) => name === 'TaskDuration').value;
  };
  for (const speed of [1, 64]) {
    await speedUp(page, speed);
    const before = await busyMs();
    const frames = await page.evaluate(async (watchMs) => {
      const stop = performance.now() + watchMs;
      let count = 1;
      while ((await new Promise(requestAnimationFrame)) < stop) count += 1;
      return count;
    }, WATCH_MS);
    const rate = `, ${Math.round((1_000 * frames) / WATCH_MS)} frames/s`;
    print(
      `main thread per frame, ${nodes} nodes at ${speed}×`,
      ((await busyMs()) - before) / frames,
      'ms',
      limitMs,
      rate,
    );
  }
  await page.context().close();
}

async function measureSeeks() {
  const { page } = await openLab(9);
  await speedUp(page, 64);
  const timeline = await page.getByRole('slider', { name: 'Position in the run' }).elementHandle();
  await page.waitForFunction(([input, end]) => input.valueAsNumber > end, [timeline, RUN_US]);
  const times = [];
  for (let i = 1; i <= SEEKS; i += 1) {
    // Multiples of the golden ratio jump back and forth, and cover the run evenly.
    times.push(await timeline.evaluate(timeSeek, Math.round(((i * 0.618034) % 1) * RUN_US)));
  }
  print(
    'seek, 9 nodes, 10 minutes, 95th percentile',
    percentile(times, 0.95),
    'ms',
    100,
    `, median ${percentile(times, 0.5).toFixed(0)}`,
  );
  await page.context().close();
}

/** Runs in the page: the time from a move of the timeline until the frame that draws its moment. */
async function timeSeek(input, at) {
  const start = performance.now();
  input.value = at;
  input.dispatchEvent(new Event('input', { bubbles: true }));
  do await new Promise(requestAnimationFrame);
  while (input.closest('.seeking'));
  return performance.now() - start;
}

async function openLab(nodes) {
  const { page, devtools } = await newPage();
  await page.goto(`${server.url}#lab`);
  await page.locator('.hash').waitFor();
  await page.getByText('New run').click();
  await page.getByRole('spinbutton', { name: 'Nodes' }).fill(String(nodes));
  await page.getByLabel('Seed').fill('5eed');
  await page.getByRole('button', { name: 'Start' }).click();
  await page.locator('.hash[title$="seed 5eed"]').waitFor();
  return { page, devtools };
}

async function speedUp(page, speed) {
  while (parseFloat(await page.locator('.speed output').textContent()) < speed) await page.keyboard.press('+');
}

async function newPage() {
  const context = await browser.newContext({ viewport: { width: 1440, height: 900 } });
  context.setDefaultTimeout(300_000);
  const page = await context.newPage();
  return { page, devtools: await context.newCDPSession(page) };
}

function percentile(numbers, share) {
  return numbers.toSorted((a, b) => a - b)[Math.floor(numbers.length * share)];
}

function print(what, value, unit, limit, note = '') {
  const verdict = value <= limit ? 'ok' : 'MISSED';
  console.log(`${what.padEnd(44)} ${value.toFixed(1).padStart(8)} ${unit}  ${verdict.padEnd(7)}limit ${limit}${note}`);
}
