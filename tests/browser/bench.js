/** `npm run bench [PART…]`: measures the built page and prints each result with its limit. */
import { readFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { chromium } from '@playwright/test';
import { FIGURES, LAUNCH, PAGE, servePage } from './browser.js';
import { buttonOf, CHALLENGES, make, reveal, solutionOf } from './challenges.js';
import { button, choose, find, linkOf, live, run, slider, speed, timeline, VIEWS } from './fixtures.js';

/** How often the page is loaded, each time with an empty cache. */
const LOADS = 15;
/** For how long frames are measured. */
const WATCH_MS = 3_000;
const SEEKS = 60;
/** For how long saves are measured. A run that only plays is saved every five seconds. */
const SAVING_MS = 30_000;
const RELOADS = 5;
const FRAMES_PER_MINUTE = 3_600;

const HERE = { name: 'here', bitsPerSecond: Infinity, roundTripMs: 0, slowdown: 1, limitMs: 1_000 };
/** Chromium slows down only the main thread, not the workers. */
const PHONE = { name: 'on a slow phone', bitsPerSecond: 6.4e6, roundTripMs: 60, slowdown: 4, limitMs: 3_000 };

const PARTS = {
  click: () => measureFirstClick(HERE).then(() => measureFirstClick(PHONE)),
  sliders: () =>
    measureSliders()
      .then(() => measureSceneSliders(false))
      .then(() => measureSceneSliders(true)),
  book: () => measureChapterLoad().then(measureChapterUse),
  challenges: measureChallenges,
  frames: () =>
    measureTabs()
      .then(() => measureViews(5, 8))
      .then(() => measureViews(100, 14)),
  large: measureLargeClusters,
  seeks: measureSeeks,
  saving: measureSaving,
  memory: measureMemory,
};

const server = await servePage();
const browser = await chromium.launch(LAUNCH);
try {
  for (const part of process.argv.length > 2 ? process.argv.slice(2) : Object.keys(PARTS)) await PARTS[part]();
} finally {
  await browser.close();
  server.close();
}

/** Serves the page over a slow line, which all responses share. The server throttles, so that it applies to workers too. */
async function serveSlowly({ bitsPerSecond, roundTripMs }) {
  let freeAt = 0;
  const line = await servePage(PAGE, (bytes) => {
    line.sent += bytes;
    freeAt = Math.max(freeAt, performance.now() + roundTripMs) + (8_000 * bytes) / bitsPerSecond;
    return sleep(Math.max(0, freeAt - performance.now()));
  });
  return Object.assign(line, { sent: 0 });
}

async function measureFirstClick(device) {
  const { name, slowdown, limitMs } = device;
  const line = await serveSlowly(device);

  const shown = [];
  const works = [];
  for (let i = 0; i < LOADS; i += 1) {
    const { page, devtools } = await newPage();
    await devtools.send('Emulation.setCPUThrottlingRate', { rate: slowdown });
    await page.addInitScript(clickFirstServer);
    await page.goto(line.url, { waitUntil: 'commit' });
    const times = await page.evaluate(() => globalThis.times);
    shown.push(times.shown);
    works.push(times.works);
  }
  line.close();
  print(`the picture shows, ${name}`, percentile(shown, 0.5), 'ms', 1_000, 'first contentful paint');
  const note = `${Math.round(line.sent / LOADS / 1_000)} kB`;
  print(`first click works, ${name}`, percentile(works, 0.5), 'ms', limitMs, note);
}

/** Runs in the page: clicks a server as soon as one is drawn, and waits for the frame in which it has crashed. */
function clickFirstServer() {
  async function drawn(selector) {
    while (!document.querySelector(selector)) await new Promise(requestAnimationFrame);
    return performance.now();
  }
  globalThis.times = drawn('[aria-label^="n2,"]').then(async () => {
    // A live figure comes after its picture, and hides it.
    [...document.querySelectorAll('.window [aria-label^="n2,"]')].at(-1).click();
    const works = await drawn('[aria-label^="n2, crashed"]');
    return { shown: performance.getEntriesByName('first-contentful-paint')[0].startTime, works };
  });
}

/** Opens the largest chapter on the slow phone, and scrolls to its first figure as soon as there is one. */
async function measureChapterLoad() {
  const line = await serveSlowly(PHONE);

  const read = [];
  const works = [];
  for (let i = 0; i < LOADS; i += 1) {
    const { page, devtools } = await newPage({ width: 390, height: 664 });
    await devtools.send('Emulation.setCPUThrottlingRate', { rate: PHONE.slowdown });
    await page.goto(`${line.url}raft/`, { waitUntil: 'commit' });
    const times = await page.evaluate(async () => {
      const until = async (find) => {
        while (!find()) await new Promise(requestAnimationFrame);
        return find();
      };
      const painted = await until(() => performance.getEntriesByName('first-contentful-paint')[0]);
      (await until(() => document.querySelector('.window'))).scrollIntoView({ block: 'center' });
      await until(() => document.querySelector('.window > [data-live=true]'));
      return [painted.startTime, performance.now()];
    });
    read.push(times[0]);
    works.push(times[1]);
  }
  line.close();
  print('a chapter is readable, on a slow phone', percentile(read, 0.5), 'ms', 1_500, 'raft/');
  print(
    'its first figure is alive',
    percentile(works, 0.5),
    'ms',
    PHONE.limitMs,
    `${Math.round(line.sent / LOADS / 1_000)} kB`,
  );
}

/** Plays every figure of the largest chapter, and then rests where none is in view. */
async function measureChapterUse() {
  const { page } = await newPage();
  await page.emulateMedia({ reducedMotion: 'reduce' });
  await page.goto(`${server.url}raft/`);
  const figures = await page.locator('.window').all();
  for (const figure of figures) {
    await figure.evaluate((element) => element.scrollIntoView({ block: 'center' }));
    await button(live(figure), /^n1[,.]/)
      .first()
      .click();
  }
  print('peak memory of a chapter', await tabMegabytes(), 'MB', 300, `${figures.length} figures`);
  await page.setViewportSize({ width: 1440, height: 200 });
  await page.evaluate(() => scrollTo(0, 0));
  await sleep(WATCH_MS);
  const before = await tabSeconds();
  await sleep(WATCH_MS);
  const percent = (100_000 * ((await tabSeconds()) - before)) / WATCH_MS;
  print('processor time with no figure in view', percent, '%', 1, 'of one core, with workers');
}

/** Moves each slider of each step of each lesson to each of its values. */
async function measureSliders() {
  const { page } = await newPage();
  const times = [];
  const slowest = {};
  for (const address of FIGURES.filter((figure) => !figure.includes('playground'))) {
    const previous = await page.$('.full');
    await page.goto(server.url + address);
    await previous?.waitForElementState('hidden');
    await live(page).waitFor();
    for (const input of await run(page).locator('.sliders input').all()) {
      const own = await timeStops(input);
      times.push(...own);
      slowest[address] = Math.max(slowest[address] ?? 0, ...own.map(Math.round));
    }
  }
  const note = `median ${percentile(times, 0.5).toFixed(0)}, at most ${Math.max(...times).toFixed(0)}`;
  print(`slider to outcome, 95 % of ${times.length} moves`, percentile(times, 0.95), 'ms', 100, note);
  console.log(
    `  at most, by step: ${Object.entries(slowest)
      .map((entry) => entry.join(' '))
      .join(', ')}`,
  );
}

/** Moves each slider below the stage of two small scenes to each of its values. */
async function measureSceneSliders(hasTwin) {
  const times = [];
  for (const scene of [5, 'playground']) {
    const { page } = await openScene(scene);
    if (hasTwin) await startTwin(page);
    await button(page, 'Pause').click();
    for (const input of await run(page).locator('.sliders input:not([name=replicas])').all())
      times.push(...(await timeStops(input)));
  }
  const note = `median ${percentile(times, 0.5).toFixed(0)}, at most ${Math.max(...times).toFixed(0)}`;
  print(
    `the same in the playground${hasTwin ? ' with a twin' : ''}, ${times.length} moves`,
    percentile(times, 0.95),
    'ms',
    100,
    note,
  );
}

async function startTwin(page) {
  await find(page, 'rules siblings');
  await button(page, /^Twin/).click();
  await live(page).waitFor();
}

/** Moves a slider or a switch to each of its other stops, and back. */
async function timeStops(input) {
  const { start, last } = await input.evaluate(({ type, value, max, checked }) =>
    type === 'range' ? { start: Number(value), last: Number(max) } : { start: Number(checked), last: 1 },
  );
  const otherStops = [...Array(last + 1).keys()].filter((stop) => stop !== start);

  const times = [];
  for (const position of [...otherStops, start]) times.push(await input.evaluate(timeMove, position));
  return times;
}

/** Runs in the page: the time from a move of a slider or of the timeline until the frame that draws its result. */
async function timeMove(input, position) {
  const start = performance.now();
  input.value = position;
  input.checked = position > 0;
  for (const type of ['input', 'change']) input.dispatchEvent(new Event(type, { bubbles: true }));
  do await new Promise(requestAnimationFrame);
  while (input.closest('[data-live=false]'));
  return performance.now() - start;
}

/** Plays the solution of each challenge. */
async function measureChallenges() {
  const times = [];
  for (const challenge of CHALLENGES) {
    const { page } = await newPage();
    await page.goto(`${server.url}#challenge/${challenge.name}`);
    await live(page).waitFor();
    for (const move of await solutionOf(page, challenge)) {
      await reveal(page, move);
      if (challenge.hasAttacks) await make(page, move);
      else times.push((await buttonOf(page, move).evaluate(timeVerdict, '[aria-busy=false]')).ms);
    }
    if (!challenge.hasAttacks) continue;
    const { ms, updates } = await button(page, 'Run 100 attacks').evaluate(timeVerdict, '[data-status=solved]');
    print(`100 attacks, ${challenge.name}`, ms, 'ms', 10_000, `${updates} steps of progress`);
  }
  print(
    `move to verdict, slowest of ${times.length}`,
    Math.max(...times),
    'ms',
    100,
    `median ${percentile(times, 0.5).toFixed(0)}`,
  );
}

/** Runs in the page: the time from a click until the frame in which the challenge matches a selector. */
async function timeVerdict(pressed, selector) {
  const start = performance.now();
  const panel = document.querySelector('article');
  const progress = new Set();

  pressed.click();
  do {
    await new Promise(requestAnimationFrame);
    progress.add(panel.querySelector('progress')?.value);
  } while (!panel.matches(selector));
  return { ms: performance.now() - start, updates: progress.size };
}

/** Each tab of the playground as it opens. */
async function measureTabs() {
  for (const tab of ['ring/5', 'causal/6', 'raft/5']) await measureFrames(await openTab(tab), tab, 8);
}

async function measureViews(nodes, limitMs) {
  const opened = await openTab(`ring/${nodes}`);
  for (const view of VIEWS.filter((name) => !['Raft log', 'Leases'].includes(name))) {
    await choose(opened.page, view);
    await button(opened.page, '← Fewer settings').click();
    await measureFrames(opened, `${nodes} nodes, ${view}`, limitMs);
  }
  if (nodes > 5) return;
  await startTwin(opened.page);
  await measureFrames(opened, `${nodes} nodes, a twin`, 2 * limitMs);
}

async function measureFrames({ page, devtools }, name, limitMs) {
  await devtools.send('Performance.enable', { timeDomain: 'threadTicks' });
  const busyMs = async () => {
    const { metrics } = await devtools.send('Performance.getMetrics');
    return 1_000 * metrics.find((metric) => metric.name === 'TaskDuration').value;
  };
  const before = await busyMs();
  const frames = await page.evaluate(countScenes, WATCH_MS);
  const rate = `${Math.round((1_000 * frames) / WATCH_MS)} frames/s`;
  print(`main thread per frame, ${name}`, ((await busyMs()) - before) / frames, 'ms', limitMs, rate);
  await devtools.send('Performance.disable');
}

/** How much real time a simulated second takes with 30 servers and 200 requests per second. */
async function measureLargeClusters() {
  for (const tab of ['ring/30', 'causal/30', 'raft/30']) {
    const { page } = await openTab(tab);
    await slider(page, 'requests').press('End');
    await sleep(WATCH_MS);

    const now = () => run(page).evaluate(({ dataset }) => ({ ms: performance.now(), frame: Number(dataset.frame) }));
    const start = await now();
    await sleep(4 * WATCH_MS);
    const end = await now();
    const seconds = (60 * (end.frame - start.frame)) / FRAMES_PER_MINUTE;
    const load = await page.getByRole('region', { name: 'Load' }).locator('p').textContent();
    print(`a simulated second, ${tab}`, (end.ms - start.ms) / seconds, 'ms', 1_020, load);
  }
}

/** Runs in the page: counts the scenes that are drawn. Frames that repeat a scene do not count. */
async function countScenes(watchMs) {
  let count = 0;
  const observer = new MutationObserver(() => (count += 1));
  observer.observe(document.querySelector('.full'), { attributeFilter: ['data-frame'] });
  await new Promise((resolve) => setTimeout(resolve, watchMs));
  observer.disconnect();
  return count;
}

async function measureSeeks() {
  const { page } = await openTab('ring/5');
  const times = await playAndSeek(page, 10);
  const note = `median ${percentile(times, 0.5).toFixed(0)}`;
  print('seek, 10 minutes, 95th percentile', percentile(times, 0.95), 'ms', 250, note);

  const link = await linkOf(page);
  const recipient = (await newPage()).page;
  const start = performance.now();
  await recipient.goto(link);
  await recipient.locator('.playground[data-live=true]').waitFor();
  const notices = await recipient.getByRole('alert').allTextContents();
  print('its link opens', performance.now() - start, 'ms', 10_000, `${link.length} characters ${notices}`);
}

/** What saving costs in a run of ten minutes, and how soon a reload shows that run. */
async function measureSaving() {
  const { page } = await openTab('ring/5');
  await playFor(page, 10);
  await speed(page, 1);

  const { saves, frames } = await page.evaluate(timeSaves, SAVING_MS);
  const total = saves.reduce((sum, ms) => sum + ms, 0);
  const each = `${saves.length} saves, median ${percentile(saves, 0.5).toFixed(1)} ms`;
  print('saving per frame, after 10 minutes', total / frames, 'ms', 0.5, each);

  await page.addInitScript(timePicture);
  const times = [];
  for (let i = 0; i < RELOADS; i += 1) {
    await page.reload({ waitUntil: 'commit' });
    times.push(await page.evaluate(() => globalThis.pictureMs));
    await live(page).waitFor();
  }
  const slowest = `at most ${Math.max(...times).toFixed(0)}`;
  print('a reload shows its picture', percentile(times, 0.5), 'ms', 1_000, slowest);
}

/** Runs in the page: times each save, from the encoding of the run until the browser has it, and counts the frames. */
async function timeSaves(watchMs) {
  const saves = [];
  let start = 0;
  const { stringify } = JSON;
  JSON.stringify = (value, ...options) => {
    if (value?.tape) start = performance.now();
    return stringify(value, ...options);
  };
  const { commit } = IDBTransaction.prototype;
  IDBTransaction.prototype.commit = function () {
    commit.call(this);
    saves.push(performance.now() - start);
  };

  let frames = 0;
  for (const end = performance.now() + watchMs; performance.now() < end; frames += 1) {
    await new Promise(requestAnimationFrame);
  }
  return { saves, frames };
}

/** Runs in the page: the time from the start of the navigation until a frame shows the servers of a long run. */
function timePicture() {
  async function wait() {
    const isLongRun = () => document.querySelector('.full')?.dataset.frame > 3_600;
    while (!isLongRun() || !document.querySelector('.full [aria-label^="n2,"]'))
      await new Promise(requestAnimationFrame);
    return performance.now();
  }
  globalThis.pictureMs = wait();
}

async function measureMemory() {
  for (const tab of ['ring/5', 'causal/6', 'raft/5']) {
    const times = await playAndSeek((await openTab(tab)).page, 60);
    const seekMs = percentile(times, 0.5).toFixed(0);
    const codeMegabytes = (await tabMegabytes('RssFile')).toFixed(0);
    const note = `${codeMegabytes} MB of it are Chromium's code; median seek ${seekMs} ms`;
    print(`peak memory, one hour, ${tab}`, await tabMegabytes(), 'MB', 350, note);
  }
}

/** Plays at the highest speed, and crashes or starts n4 in every minute. */
async function playFor(page, minutes) {
  await speed(page, 64);
  for (let minute = 1; minute <= minutes; minute += 1) {
    await button(run(page), /^n4/).dispatchEvent('click');
    const frame = minute * FRAMES_PER_MINUTE;
    await page.waitForFunction((end) => document.querySelector('.full').dataset.frame >= end, frame, { polling: 100 });
  }
}

/** Plays a run, and returns the times of moves through it. */
async function playAndSeek(page, minutes) {
  await playFor(page, minutes);
  await button(page, 'Pause').click();
  await button(page, 'The last minute').click();

  const times = [];
  for (let i = 1; i <= SEEKS; i += 1) {
    // Multiples of the golden ratio jump back and forth, and cover the run evenly.
    times.push(await timeline(page).evaluate(timeMove, Math.round(((i * 0.618034) % 1) * minutes * FRAMES_PER_MINUTE)));
  }
  return times;
}

async function tabProcesses() {
  const { processInfo } = await (await browser.newBrowserCDPSession()).send('SystemInfo.getProcessInfo');
  return processInfo.filter(({ type }) => type === 'renderer');
}

/**
 * A figure of the memory that the process of a tab has, with its workers: by default, the most that was ever resident.
 * Needs Linux.
 */
async function tabMegabytes(field = 'VmHWM') {
  const pattern = new RegExp(`${field}:\\s*(\\d+)`);
  const megabytesOf = ({ id }) => pattern.exec(readFileSync(`/proc/${id}/status`, 'utf8'))[1] * 1_024e-6;
  return Math.max(...(await tabProcesses()).map(megabytesOf));
}

async function tabSeconds() {
  return (await tabProcesses()).reduce((sum, { cpuTime }) => sum + cpuTime, 0);
}

async function openScene(nodes) {
  const { page, devtools } = await newPage();
  await page.goto(`${server.url}#scene/${nodes}/5eed`);
  await live(page).waitFor();
  return { page, devtools };
}

async function openTab(tab) {
  const { page, devtools } = await newPage();
  await page.goto(`${server.url}#play/${tab}/5eed`);
  await live(page).waitFor();
  return { page, devtools };
}

/** Closes the previous page, so that it takes neither time nor memory. */
async function newPage(viewport = { width: 1440, height: 900 }) {
  for (const previous of browser.contexts()) await previous.close();
  const context = await browser.newContext({ viewport, permissions: ['clipboard-read', 'clipboard-write'] });
  context.setDefaultTimeout(300_000);
  const page = await context.newPage();
  return { page, devtools: await context.newCDPSession(page) };
}

function percentile(numbers, share) {
  return numbers.toSorted((a, b) => a - b)[Math.floor(numbers.length * share)];
}

function print(what, value, unit, limit, note) {
  const verdict = value <= limit ? 'ok' : 'MISSED';
  console.log(
    `${what.padEnd(44)} ${value.toFixed(1).padStart(8)} ${unit}  ${verdict.padEnd(7)}limit ${limit}, ${note}`,
  );
}
