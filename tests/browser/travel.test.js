/** Time travel: every moment can be shown again, and actions in the past start branches. */
import { expect, test } from './playground.js';

test('a moment has the same hash when it is shown again', async ({ playground }) => {
  const first = await playground.pause();
  await playground.seek(first.at - 1_000_000);
  await expect(playground.hash()).not.toHaveText(first.hash);
  const before = await playground.hash().textContent();
  // The end is exactly where the run was paused, even between two events at the same time.
  await playground.timeline().press('End');
  await expect(playground.hash()).toHaveText(first.hash);

  await playground.page.getByRole('button', { name: 'Play' }).click();
  await expect.poll(() => playground.moment()).toBeGreaterThan(first.at + 1_500_000);
  const later = await playground.pause();
  await playground.seek(first.at - 1_000_000);
  await expect(playground.hash()).toHaveText(before);
  await playground.timeline().press('End');
  await expect(playground.hash()).toHaveText(later.hash);
});

test('the arrow keys move through the run, and the panels follow', async ({ playground }) => {
  const { page } = playground;
  await playground.disc('n4').click();
  await expect(playground.node('n4')).toHaveAttribute('data-state', 'down');
  const { at } = await playground.pause();
  await playground.timeline().focus();
  await page.keyboard.press('Shift+ArrowLeft');
  await page.keyboard.press('ArrowLeft');
  await expect.poll(async () => Math.abs(at - 1_100_000 - (await playground.moment()))).toBeLessThan(5);
  await page.keyboard.press('Home');
  await expect(page.getByLabel('Simulated time')).toHaveText('0:00.000');
  await expect(playground.panel('Event log')).not.toContainText('crash n4');
  await page.keyboard.press('End');
  await expect(playground.panel('Event log')).toContainText('crash n4');
  await expect(playground.node('n4')).toHaveAttribute('data-state', 'down');
});

test('stepping back and forward by the same number of events leads to the same moment', async ({ playground }) => {
  const { page } = playground;
  const { at, hash } = await playground.pause();
  // Not every event changes the hash, but some of these do.
  for (let i = 0; i < 20; i += 1) await page.keyboard.press(',');
  await expect(playground.hash()).not.toHaveText(hash);
  for (let i = 0; i < 20; i += 1) await page.keyboard.press('.');
  await expect(playground.hash()).toHaveText(hash);
  expect(await playground.moment()).toBeLessThanOrEqual(at);
  // The next event is new, so it extends the branch and does not start another one.
  const branches = page.getByRole('group', { name: 'Branches' });
  await page.keyboard.press('.');
  await expect.poll(() => playground.moment()).toBeGreaterThanOrEqual(at);
  await expect(branches).toHaveCount(0);
});

test('an action in the past starts a branch, and the old one remains', async ({ playground, context, watch }) => {
  const { page } = playground;
  const old = await playground.pause();
  await page.keyboard.press('Shift+ArrowLeft');
  await expect(page.getByText('changes here start a branch')).toBeVisible();
  await playground.disc('n4').click();
  await expect(playground.node('n4')).toHaveAttribute('data-state', 'down');
  const branches = page.getByRole('group', { name: 'Branches' }).getByRole('button');
  await expect(branches).toHaveCount(2);
  await expect(branches.nth(1)).toHaveAttribute('aria-pressed', 'true');
  await expect(branches.nth(1)).toHaveAccessibleName(/starts from branch 1 at .*, 3 actions$/);

  // Both branches can be shown by keyboard.
  await branches.nth(0).focus();
  await page.keyboard.press('Enter');
  await expect(playground.node('n4')).toHaveAttribute('data-state', /up|suspected/);
  await playground.timeline().press('End');
  await expect(playground.hash()).toHaveText(old.hash);
  await page.keyboard.press(']');
  await expect(playground.node('n4')).toHaveAttribute('data-state', 'down');

  // A share link contains the branch being viewed.
  await page.getByRole('button', { name: 'Play' }).click();
  await expect.poll(async () => await playground.moment()).toBeGreaterThan(old.at);
  const { url, hash } = await playground.share();
  const copy = await watch(await context.newPage()).open(url);
  await expect(copy.page.getByRole('status').filter({ hasText: 'Reproduced exactly' })).toContainText(hash);
  await expect(copy.node('n4')).toHaveAttribute('data-state', 'down');
  // It also contains the past of that branch.
  await copy.timeline().press('Home');
  await expect(copy.page.getByLabel('Simulated time')).toHaveText('0:00.000');
});

test('the thumb stays at the moment shown after a click beyond the end of the branch', async ({ playground }) => {
  const { page } = playground;
  const { at } = await playground.pause();
  await playground.seek(0.25 * at);
  await playground.disc('n2').click();
  await expect(page.getByRole('group', { name: 'Branches' }).getByRole('button')).toHaveCount(2);
  const here = await playground.moment();
  const box = await playground.timeline().boundingBox();
  await page.mouse.click(box.x + 0.8 * box.width, box.y + box.height / 2);
  await expect.poll(() => playground.moment()).toBe(here);
});

test('the story matches the branch and the moment shown', async ({ playground, context, watch }) => {
  const { page } = playground;
  const story = playground.panel('Cluster').locator('.story p');
  await playground.pause();
  await page.keyboard.press('Shift+ArrowLeft');
  await playground.disc('n3').click();
  await playground.disc('n3').click();
  await expect(story).toContainText('no acknowledged write is lost');
  await page.keyboard.press('[');
  await expect(story).toContainText('Kill one and see who notices');
  await page.keyboard.press(']');
  await expect(story).toContainText('no acknowledged write is lost');
  const { url } = await playground.share();
  const copy = await watch(await context.newPage()).open(url);
  await expect(copy.panel('Cluster').locator('.story p')).toContainText('no acknowledged write is lost');
});

test('a replayed run has the same event log as the shared one', async ({ playground, context, watch }) => {
  for (let i = 0; i < 3; i += 1) await playground.page.getByRole('button', { name: 'Faster' }).click();
  await expect.poll(() => playground.moment(), { timeout: 60_000 }).toBeGreaterThan(40_000_000);
  const { url } = await playground.share();
  const lines = async (shown) => (await shown.panel('Event log').locator('li .text').allTextContents()).join('\n');
  const copy = await watch(await context.newPage()).open(url);
  await expect(copy.panel('Event log')).toContainText('layout of epoch');
  await expect.poll(() => lines(copy)).toBe(await lines(playground));
});

test('a click on a track shows that branch', async ({ playground }) => {
  const { page } = playground;
  const { at } = await playground.pause();
  await playground.seek(0.5 * at);
  await playground.disc('n2').click();
  const branches = page.getByRole('group', { name: 'Branches' }).getByRole('button');
  await expect(branches).toHaveCount(2);
  const box = await branches.nth(0).boundingBox();
  await page.mouse.click(box.x + box.width * 0.8, box.y + box.height / 2);
  await expect(branches.nth(0)).toHaveAttribute('aria-pressed', 'true');
  await expect.poll(async () => await playground.moment()).toBeGreaterThan(0.7 * at);
});

test('actions are marked on the timeline, with a description in the tooltip', async ({ playground }) => {
  const { page } = playground;
  await playground.disc('n3').click();
  await expect(playground.node('n3')).toHaveAttribute('data-state', 'down');
  await playground.pause();
  const path = await page.locator('.line .fault').getAttribute('d');
  // The drawing is 1,000 units wide.
  const share = Number(/^M([\d.]+)/.exec(path)[1]) / 1_000;
  const box = await playground.timeline().boundingBox();
  await page.mouse.move(box.x + 8 + (box.width - 16) * share, box.y + box.height / 2);
  await expect(page.locator('.tip')).toContainText('crash n3');
});
