/** The verdicts on the page, and the search for a run that breaks a guarantee. */
import { readFile } from 'node:fs/promises';
import { expect, seriousFindings, set, startSmallRun, test, weakenQuorums, variants } from './playground.js';

const chip = (playground, property) => playground.page.locator(`.chip[data-property="${property}"]`);
const fullVerdict = (playground) => playground.page.getByRole('group', { name: 'Verdict in full' });

/**
 * Cuts n1 off, writes to n2, and returns the outcome of a read from n1. `prepare` runs before the cut, when all nodes
 * have an older value.
 */
async function readFromIsolatedNode(playground, prepare = async () => {}) {
  await expect(await playground.ask('n1', 'Put', 'ours', 'old')).toContainText('written');
  // Wait until all nodes have the value, so that only the cut can make a read stale.
  for (const other of ['n2', 'n3']) {
    await expect(async () => {
      await expect(await playground.ask(other, 'Get', 'ours')).toContainText('old', { timeout: 1_000 });
    }).toPass();
  }
  await prepare(playground);
  for (const other of ['n2', 'n3']) {
    await playground.clickLink('n1', other);
    await expect(playground.link('n1', other)).toHaveAttribute('data-cut', 'both');
  }
  await expect(await playground.ask('n2', 'Put', 'ours', 'new')).toContainText('written');
  return playground.ask('n1', 'Get', 'ours');
}

test('with overlapping quorums, all guarantees hold even with cut links', async ({ playground }) => {
  await startSmallRun(playground);
  await expect(await readFromIsolatedNode(playground)).toHaveAttribute('data-outcome', 'failed');
  const { at } = await playground.pause();
  await chip(playground, 'latest').focus();
  await playground.page.keyboard.press('Enter');
  const clock = `${Math.floor(at / 60e6)}:${String(Math.floor(at / 1e6) % 60).padStart(2, '0')}`;
  const text = new RegExp(`No violation in \\d+ operations up to ${clock}`);
  await expect(fullVerdict(playground)).toContainText(text);
  for (const property of ['latest', 'sessions', 'sound']) {
    await expect(chip(playground, property)).toHaveAttribute('data-result', 'holds');
  }
});

test('a stale read is reported with its operations, and the page goes to its moment', async ({ playground }) => {
  const { page } = playground;
  await startSmallRun(playground);
  await expect(await readFromIsolatedNode(playground, weakenQuorums)).toContainText('old');
  await expect(chip(playground, 'latest')).toHaveAttribute('data-result', 'wrong');
  const { at: before } = await playground.pause();
  await chip(playground, 'latest').focus();
  await page.keyboard.press('Enter');
  const verdict = fullVerdict(playground);
  const operations = verdict.getByRole('listitem');
  await expect(verdict).toContainText('does not guarantee this');
  await verdict.getByText('Details').click();
  await expect(operations).toHaveCount(2);
  await expect(operations.filter({ hasText: 'n2 put ours new: written' })).toHaveCount(1);
  await expect(operations.filter({ hasText: 'n1 get ours: old' })).toHaveCount(1);
  const moment = (await verdict.getByRole('button', { name: /^Go to/ }).textContent()).replace('Go to ', '');
  await expect(page.getByLabel('Simulated time')).toHaveText(moment);
  expect(await playground.moment()).toBeLessThan(before);
  await expect(chip(playground, 'latest')).toHaveAttribute('data-result', 'wrong');
  expect(await seriousFindings(page)).toEqual([]);
  // One second earlier, the read has not happened yet.
  await page.keyboard.press('Shift+ArrowLeft');
  await expect(chip(playground, 'latest')).toHaveAttribute('data-result', 'holds');
});

test('the strong keyspace is checked only if clients use it', async ({ playground }) => {
  const { page } = playground;
  await expect(chip(playground, 'latest')).toHaveAttribute('data-result', 'holds');
  await expect(chip(playground, 'linearizable')).toHaveCount(0);
  const before = await page.locator('.strip').boundingBox();
  await set(playground, 'Generated clients', 20);
  await set(playground, 'Strong requests', 20);
  await expect(playground.panel('Event log')).toContainText('per_second=20 keys=12 writes=0.55 quorum=0 strong=0.2');
  await expect(chip(playground, 'linearizable')).toHaveAttribute('data-result', 'holds');
  await expect(chip(playground, 'linearizable')).toContainText('Acts like a single copy');
  await expect(chip(playground, 'linearizable')).toHaveAttribute('title', /In the strong keyspace, a single order/);
  // Another verdict must not move the stage.
  expect((await page.locator('.strip').boundingBox()).height).toBe(before.height);
  const requests = page.getByRole('list', { name: 'Requests from generated clients' }).getByRole('button');
  const strong = requests.filter({ hasText: 'strong_' });
  await expect(strong.first()).toBeVisible();
  await playground.pause();
  const checked = async (property) => {
    await chip(playground, property).click();
    return Number(/in (\d+) operations?/.exec(await fullVerdict(playground).textContent())[1]);
  };
  const [eventualCount, strongCount] = [await checked('latest'), await checked('linearizable')];
  expect(strongCount).toBeGreaterThan(0);
  expect(strongCount).toBeLessThan(eventualCount);
  expect(await seriousFindings(page)).toEqual([]);
  // Before the first strong request, there is nothing to check.
  await playground.seek(5_000_000);
  await expect(chip(playground, 'linearizable')).toHaveCount(0);
  await page.getByRole('button', { name: 'Break it for me' }).click();
  await page.getByText('With your own settings').click();
  await expect(page.getByRole('checkbox', { name: 'Acts like a single copy' })).not.toBeChecked();
});

for (const [width, height] of variants([
  [1920, 44],
  [1440, 80],
  [1280, 80],
  [1024, 80],
  [390, 130],
])) {
  test(`four verdicts fit on a screen of ${width} pixels`, async ({ playground }) => {
    const { page } = playground;
    await set(playground, 'Strong requests', 100);
    await expect(chip(playground, 'linearizable')).toBeVisible();
    await page.setViewportSize({ width, height: 840 });
    const strip = await page.locator('.strip').boundingBox();
    expect(strip.height).toBeLessThanOrEqual(height);
    const buttons = await page.locator('.strip .line > button').all();
    const boxes = await Promise.all(buttons.map((button) => button.boundingBox()));
    expect(boxes).toHaveLength(5);
    for (const [index, a] of boxes.entries()) {
      expect(a.x + a.width).toBeLessThanOrEqual(strip.x + strip.width);
      for (const b of boxes.slice(index + 1)) {
        const apart = a.x + a.width <= b.x || b.x + b.width <= a.x || a.y + a.height <= b.y || b.y + b.height <= a.y;
        expect(apart, 'two buttons overlap').toBe(true);
      }
    }
  });
}

test('a search finds a missed write, shrinks the run, and opens it', async ({ playground }) => {
  const { page } = playground;
  // Several workers search, even on a small machine.
  await page.evaluate(() => Object.defineProperty(navigator, 'hardwareConcurrency', { value: 4 }));
  await page.getByRole('button', { name: 'Break it for me' }).focus();
  await page.keyboard.press('Enter');
  await page.getByRole('button', { name: 'One server’s word is enough' }).focus();
  await page.keyboard.press('Enter');
  const found = page.locator('.found');
  await expect(found).toContainText(/\d nodes?, (\d+ actions?|no faults)/, { timeout: 60_000 });
  await expect(found.locator('.sentence')).toContainText('answered without knowing about');
  const sentence = await found.locator('.sentence').textContent();
  await found.getByText('Details').click();
  expect(await found.getByRole('listitem').count()).toBeLessThanOrEqual(8);
  await expect(found).toContainText(/At \d+:\d\d\.\d+: on key "k\d+"/);
  expect(await seriousFindings(page)).toEqual([]);
  const title = (await found.getByRole('heading').textContent()).split(':')[0];

  // The run is also available as a test script: on the page, on the clipboard, and as a file.
  await found.getByRole('button', { name: 'Show as a test' }).focus();
  await page.keyboard.press('Enter');
  const script = await found.getByRole('region', { name: 'Script' }).textContent();
  expect(script).toMatch(/^# .+\nbegin nodes=\d+ seed=\d+ [^]*\nanswers\ncheck\n---\n[^]+\n$/);
  expect(await seriousFindings(page)).toEqual([]);
  await found.getByRole('button', { name: 'Copy' }).click();
  await expect(page.locator('.toast')).toContainText('Script copied');
  expect(await page.evaluate(() => navigator.clipboard.readText())).toBe(script);
  const downloads = page.waitForEvent('download');
  await found.getByRole('link', { name: 'Download' }).click();
  const download = await downloads;
  expect(download.suggestedFilename()).toBe('found.script');
  expect(await readFile(await download.path(), 'utf8')).toBe(script);
  await found.getByRole('button', { name: 'Watch it happen' }).focus();
  await page.keyboard.press('Enter');
  // The run plays up to the violation, and stops there with its explanation.
  await expect(playground.panel('Why')).toBeVisible();
  await expect(playground.story()).toHaveText(sentence);
  await expect(page.getByRole('alert')).toHaveCount(0);
  const wrong = page.locator('.chip[data-result="wrong"]').first();
  await wrong.click();
  await expect(fullVerdict(playground)).toContainText(title);
});

test('with the default settings, a search finds no violation', async ({ playground }) => {
  const { page } = playground;
  await page.getByRole('button', { name: 'Break it for me' }).click();
  await page.getByRole('button', { name: 'Two must agree' }).click();
  await expect(page.locator('.state')).toContainText(/^[1-9]\d* of \d+ runs survived/);
  await page.getByRole('button', { name: 'Stop searching' }).click();
  await page.getByText('With your own settings: N 3, R 2, W 2').click();
  for (const name of ['Nothing is made up', 'The cluster recovers']) {
    await page.getByRole('checkbox', { name }).check();
  }
  await page.getByRole('button', { name: 'Search', exact: true }).click();
  const state = page.locator('.state');
  const progress = /^([3-9]|\d{2,}) of [\d,]+ runs survived, [\d,]+ events per second/;
  await expect(state).toContainText(progress, { timeout: 60_000 });
  await page.getByRole('button', { name: 'Stop searching' }).click();
  await expect(state).toContainText(/^The store survived \d+ runs/);
});

test.describe('on a phone', () => {
  test.use({ viewport: { width: 360, height: 760 }, hasTouch: true, isMobile: true });

  test('branches, verdicts and the search fit on the screen', async ({ playground }) => {
    const { page } = playground;
    const { at } = await playground.pause();
    await playground.seek(0.5 * at);
    await playground.disc('n4').tap();
    await expect(page.getByRole('group', { name: 'Branches' }).getByRole('button')).toHaveCount(2);
    await page.getByRole('button', { name: 'Break it for me' }).tap();
    await expect(page.getByRole('button', { name: 'Two must agree' })).toBeVisible();
    expect(await page.evaluate(() => document.documentElement.scrollWidth - document.documentElement.clientWidth)).toBe(
      0,
    );
    expect(await seriousFindings(page)).toEqual([]);
  });
});
