/** The main paths through the page and the console, for Firefox and WebKit. The details are tested in Chromium. */
import { inflateSync } from 'node:zlib';
import { expect } from '@playwright/test';
import { Key } from 'selenium-webdriver';
import { pack } from '../fixtures.js';
import { takeErrors } from './errors.js';
import { LIVE, test } from './tab.js';

const SMALL_RING = '#play/ring/3/2a';
const PROMPT = 'input[aria-label=Command]';
const OUTPUT = '[role=log]';
const DRAFT = 'textarea[aria-label^="Text of the"]';
const GOAL = '.goal';
const ALERT = '[role=alert]';

const labelled = (label) => `[aria-label="${label}"]`;
/** The static picture of a figure has buttons too, which do not count. */
const button = (text) => `//button[normalize-space()="${text}"][not(ancestor::*[contains(@class, "still")])]`;
const server = (name) => `${LIVE} .stage button:is([aria-label^="${name},"], [aria-label^="${name}."])`;

const isCrashed = (tab, name) => tab.has(server(name), 'crashed', 'ariaLabel');
const isRunning = (tab, name) => tab.has(server(name), 'Crash', 'ariaLabel');

async function crash(tab, name) {
  await tab.click(server(name));
  await isCrashed(tab, name);
}

async function frameOf(tab) {
  const frame = await tab.with(LIVE, (run) => run.getDomAttribute('data-frame'));
  return Number(frame);
}

async function plays(tab) {
  const first = await frameOf(tab);
  await expect.poll(() => frameOf(tab)).toBeGreaterThan(first + 30);
}

async function hasFocus(tab, selector) {
  const isFocused = (element) => element === document.activeElement;
  await tab.with(selector, async (element) => expect(await tab.driver.executeScript(isFocused, element)).toBe(true));
}

/** Leaves for another document, and returns with Back. */
async function leaveAndReturn(tab) {
  await tab.driver.get(`${tab.root}manual/`);
  await tab.back();
}

/** What the clipboard has. Only Chromium lets a test read it directly. */
async function pastedText(tab) {
  await tab.driver.get('data:text/html,<textarea></textarea>');
  await tab.click('textarea');
  await tab.driver.actions().keyDown(Key.CONTROL).sendKeys('v').keyUp(Key.CONTROL).perform();
  await tab.has('textarea', tab.root, 'value');
  return tab.read('textarea', 'value');
}

test('errors of scripts are noticed', async ({ tab }) => {
  await tab.open('');
  await tab.driver.executeScript(() => {
    const script = document.createElement('script');
    script.textContent = `console.error('logged'); Promise.reject('rejected'); throw new Error('thrown');`;
    document.head.append(script);
  });
  await plays(tab);
  await tab.reload();
  expect(await takeErrors(tab.driver)).toEqual(['logged', 'Error: thrown', 'rejected']);
});

test('the figure on the home page runs, and a click crashes a server', async ({ tab }) => {
  await tab.open('');
  await plays(tab);
  await crash(tab, 'n2');
});

test('each tab of the playground runs', async ({ tab }) => {
  await tab.open('#play/ring');
  for (const name of ['Causal shards', 'Raft', 'Dynamo ring']) {
    await tab.click(button(name));
    await tab.find(`${button(name)}[@aria-current="true"]`);
    await plays(tab);
    await tab.has(labelled('Requests that succeed'), '100');
  }
});

test('the header of the playground leaves the toolbar free', async ({ tab }) => {
  await tab.open(SMALL_RING);
  const header = await tab.with(`${LIVE} .banner`, (element) => element.getRect());
  const toolbar = await tab.with(`${LIVE} .toolbar`, (element) => element.getRect());
  expect(header.y + header.height).toBeLessThanOrEqual(toolbar.y);
});

test('a command gives its answer, also without a click on the prompt', async ({ tab }) => {
  await tab.open(SMALL_RING);
  await tab.type('kv put plum purple', Key.ENTER);
  await tab.has(OUTPUT, 'kv put plum purple');
  await tab.has(server('n1'), 'purple', 'ariaLabel');

  await tab.type(Key.ESCAPE);
  await tab.click(PROMPT);
  await tab.type('kv get plum', Key.ENTER);
  await tab.find('//*[@role="log"]/*[normalize-space()="purple"]');
});

test('a slider follows the mouse and the keys', async ({ tab }) => {
  await tab.open(SMALL_RING);
  const slider = await tab.find(`${LIVE} input[name=write_quorum]`);
  const { width } = await slider.getRect();
  const rightEnd = { origin: slider, x: Math.floor(width / 2) - 2 };
  await tab.driver.actions().move({ origin: slider }).press().move(rightEnd).release().perform();
  await tab.has(`${LIVE} .sentence`, 'W was set to 3');

  await tab.type(Key.ARROW_LEFT);
  await tab.has(`${LIVE} .sentence`, 'W was set to 2');
});

test('a reload and Back return to the same moment of a run', async ({ tab }) => {
  await tab.open(SMALL_RING);
  await crash(tab, 'n2');

  for (const interrupt of [() => tab.reload(), () => leaveAndReturn(tab)]) {
    await plays(tab);
    await tab.click(button('Pause'));
    await tab.find(button('Play'));
    const paused = await frameOf(tab);

    await interrupt();
    await isCrashed(tab, 'n2');
    expect(await frameOf(tab)).toBe(paused);
    await tab.click(button('Play'));
  }

  // A run that only plays is saved rarely, so these frames are kept only if the page can save as it is left.
  for (const interrupt of [() => tab.reload(), () => leaveAndReturn(tab)]) {
    await plays(tab);
    const playing = await frameOf(tab);
    await interrupt();
    expect(await frameOf(tab)).toBeGreaterThanOrEqual(playing);
  }
});

test('a reload at once and Back keep a draft', async ({ tab }) => {
  await tab.driver.get(`${tab.root}#write`);
  await tab.click(DRAFT);
  await tab.driver.actions().keyDown(Key.CONTROL).sendKeys(Key.END).keyUp(Key.CONTROL).perform();
  await tab.type('# my sentence');
  await tab.reload();
  await tab.has(DRAFT, '# my sentence', 'value');

  await tab.with(DRAFT, (draft) => draft.sendKeys(' goes on'));
  await leaveAndReturn(tab);
  await tab.has(DRAFT, ' goes on', 'value');
});

test('a reload at once and Back keep homework', async ({ tab }) => {
  await tab.open('book/?homework#challenge/stale-read');
  await tab.click('input[autocomplete=name]');
  await tab.type('Ann', Key.ENTER);
  await tab.has('article', 'the variant for Ann');
  await crash(tab, 'n2');

  for (const interrupt of [() => tab.reload(), () => leaveAndReturn(tab)]) {
    await interrupt();
    await tab.has('article', 'the variant for Ann');
    await tab.has(GOAL, '1 move');
    await isCrashed(tab, 'n2');
  }
});

test('Runs brings back what Start over has left', async ({ tab }) => {
  await tab.open(SMALL_RING);
  await crash(tab, 'n2');
  await tab.click(button('Start over'));
  await isRunning(tab, 'n2');

  await tab.click(button('Runs'));
  await tab.click(`${labelled('Saved work')} .work`);
  await isCrashed(tab, 'n2');
  await tab.back();
  await isRunning(tab, 'n2');
});

test('Escape closes the innermost panel, and the focus returns to its button', async ({ tab }) => {
  await tab.open('');
  await tab.click(button('Enlarge'));
  await tab.click(`dialog ${labelled('Inspect n1')}`);
  await tab.find(labelled('Inspector'));
  await tab.click('dialog .share');
  await tab.find(labelled('Sharing'));

  await tab.type(Key.ESCAPE);
  await tab.lacks(labelled('Sharing'));
  await hasFocus(tab, 'dialog .share');

  await tab.find(labelled('Inspector'));
  await tab.type(Key.ESCAPE);
  await tab.lacks(labelled('Inspector'));

  await tab.click(`dialog ${labelled('Inspect n1')}`);
  await tab.find(labelled('Inspector'));
  await tab.type(Key.ESCAPE);
  await tab.lacks(labelled('Inspector'));
  await hasFocus(tab, `dialog ${labelled('Inspect n1')}`);

  await tab.type(Key.ESCAPE);
  await tab.lacks('dialog[open]');
});

test('a shared link replays to the same hash', async ({ tab }) => {
  await tab.open(SMALL_RING);
  await crash(tab, 'n2');
  await plays(tab);
  await tab.click(button('Share'));
  await tab.has(labelled('Sharing'), 'Link copied.');
  const shared = await frameOf(tab);
  const link = await pastedText(tab);

  await tab.open(link);
  await isCrashed(tab, 'n2');
  expect(await frameOf(tab)).toBe(shared);
  expect(await tab.all(ALERT)).toHaveLength(0);

  // The page compares the hashes itself, as its alert for another hash shows.
  const [packed] = /[\w-]+$/.exec(link);
  const demo = JSON.parse(inflateSync(Buffer.from(packed, 'base64url')));
  const changed = pack(JSON.stringify({ ...demo, hash: '0' }));
  await tab.open(link.replace(packed, changed));
  await tab.has(ALERT, 'This is not the run that was shared');
});

test('a challenge is solved', async ({ tab }) => {
  await tab.open('#challenge/stale-read');
  for (const [index, move] of ['cut n1 n3', 'write phone', 'read laptop'].entries()) {
    await tab.has(GOAL, `${index} move`);
    await tab.find('article[aria-busy=false]');
    await tab.click(`.full [data-move="${move}"]`);
  }
  await tab.find('[data-status=solved]');
});

test('the search leads to a chapter of the book, whose figure runs', async ({ tab }) => {
  await tab.open('');
  await tab.click(`[data-screen] ${labelled('Find a topic')}`);
  await tab.type('merkle', Key.ENTER);
  await expect.poll(() => tab.driver.getCurrentUrl()).toContain('#merkle');

  await tab.find(`#merkle ${LIVE}`);
  await tab.click(`#merkle ${LIVE} button.story`);
  await tab.find(`#merkle ${LIVE}[data-phase=done]`);
});

test('the console edits a key of a real node', async ({ node, tab }) => {
  node.kv(['put', 'tea', 'green']);

  await tab.driver.get(node.url);
  await tab.click(button('Keys'));
  await tab.click(`${labelled('Keys found')} button`);
  await tab.has(`${labelled('Value')}:read-write`, 'green', 'value');

  await tab.with(labelled('Value'), (value) => value.sendKeys(' and hot'));
  await tab.click(button('Put'));
  await tab.has(labelled('Editor'), 'answered “saved”');
  expect(node.kv(['get', 'tea']).trim()).toBe('green and hot');
});
