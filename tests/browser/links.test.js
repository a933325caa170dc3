/** Damaged, huge and hostile links: each gives a clear message, runs no script, and leaves the current run intact. */
import { writeFileSync } from 'node:fs';
import { pathToFileURL } from 'node:url';
import { inflateSync } from 'node:zlib';
import { button, expect, figure, ONE_KEY, linkOf, live, more, pack, run, shows, test } from './fixtures.js';

const SCRIPT = '<img src=x onerror="globalThis.attacked=true">';

/** The fragment of a link to the current run, with a changed demo. */
async function forger(page) {
  const [, start, packed] = /(#.*\.)(.*)/.exec(await linkOf(page));
  await button(page, 'Close').click();
  const demo = JSON.parse(inflateSync(Buffer.from(packed, 'base64url')));
  return (change, recording) =>
    start + pack(JSON.stringify({ ...demo, ...change, recording: { ...demo.recording, ...recording } }));
}

const visit = (page, fragment) => page.evaluate((hash) => void (location.hash = hash), fragment);

test('a link that cannot be opened says why, and Back returns to the run', async ({ page, open }) => {
  await open(ONE_KEY);
  await figure(page, 'n1').click();
  const forge = await forger(page);
  for (const [fragment, message] of [
    [forge().slice(0, -12), 'damaged or incomplete'],
    ['#run=AAAA', /damaged|cannot be read/],
    [`#figure/own/1/.${pack(' '.repeat(50_000_000))}`, 'too long'],
    [`#figure/own/1/.${pack('null')}`, 'valid demo'],
    [forge({ captions: [[0, 'x'.repeat(5_000)]] }), 'valid demo'],
    [forge({}, { inputs: 7 }), 'recording is damaged'],
    [forge({}, { source: 'title x\ncluster nodes=60000\nlab' }), /line 2/i],
    [`#own=${pack('title x\ncluster nodes=3\nshout\nlab')}`, 'Line 3: shout is not a command'],
    ['#scene/5/xyz', 'hexadecimal'],
    ['#figure/nothing/1', 'no lesson named “nothing”'],
    ['#run=', /./],
  ]) {
    await visit(page, fragment);
    await expect(page.getByRole('alert')).toContainText(message);
    await shows(page, 'n1', 'Crash');
    await page.goBack();
    await shows(page, 'n1', 'crashed');
  }
});

test('a damaged link says so, and opens its figure at the start @quick', async ({ page, open }) => {
  await open('raft/#figure/log/1');
  await figure(page, 'n1').click();
  await open((await linkOf(page)).slice(0, -12));
  await expect(page.getByRole('alert')).toContainText(/damaged.*at its start/);
  await expect(live(page)).toHaveAttribute('data-frame', '0');
  await expect(button(page, 'Repair one cable')).toBeVisible();
});

test('a link that would take hours to open can be cancelled', async ({ page, open }) => {
  await open(ONE_KEY);
  await figure(page, 'n1').click();
  await visit(page, (await forger(page))({}, { length: 5_000_000 }));
  await expect(page.getByRole('progressbar')).toBeVisible();
  await button(page, '← Back').click();
  await figure(page, 'n1').click();
  await shows(page, 'n1', 'Crash');
});

test('markup in a title, a caption or a value stays text', async ({ page, open }) => {
  await open(ONE_KEY);
  const source = 'title x\ncluster\nshow k\nput n1 k <b>x</b>\nuntil agree\nlab';
  await open((await forger(page))({ title: SCRIPT, captions: [[0, SCRIPT]], hasDrawer: false }, { source }));
  for (const part of ['h1', '.caption']) await expect(run(page).locator(part)).toHaveText(SCRIPT);
  await expect(run(page).locator('.chip').first()).toHaveText('<b>x</b>');
  expect(await page.evaluate(() => [globalThis.attacked, document.images.length])).toEqual([undefined, 0]);
});

test('a link whose moves were changed does not claim to be the run that was shared', async ({ page, open }) => {
  await open(ONE_KEY);
  await figure(page, 'n1').click();
  await open((await forger(page))({}, { inputs: [] }));
  await expect(page.getByRole('alert')).toContainText('This is not the run that was shared');
});

test('a file with a damaged core says so', async ({ page, open }) => {
  await open(ONE_KEY);
  await more(page);
  const [file] = await Promise.all([page.waitForEvent('download'), button(page, 'Download as one file').click()]);
  const text = Buffer.concat(await (await file.createReadStream()).toArray()).toString();
  const path = test.info().outputPath('damaged.html');
  writeFileSync(path, text.replace(/(id="kv-core">.{1000}).{1000}/, '$1'));
  await page.goto(pathToFileURL(path).href);
  await expect(page.getByRole('alert').first()).toContainText('This file is damaged or incomplete');
});
