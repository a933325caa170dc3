/**
 * Partitions of the network, and the latency and loss of single links. Each change is logged, is part of the share
 * link, and can be made by keyboard.
 */
import { expect, seriousFindings, set, test, variants } from './playground.js';

const settings = (playground) => playground.panel('Settings');
const picker = (playground) => playground.page.getByRole('group', { name: 'Partition the network' });
const cutOff = (playground) => picker(playground).getByRole('button', { name: /^Cut/ });

/** Opens the controls for partitions. */
async function openPartition(playground) {
  await playground.show('Settings');
  await settings(playground).getByRole('button', { name: 'Partition…' }).click();
  await expect(picker(playground)).toBeVisible();
}

/** The controls of the selected link. */
const link = (playground, a, b) => playground.page.getByRole('group', { name: `Link ${a} to ${b}`, exact: true });

/** Selects a link in the inspector, without cutting it, and opens its latency and loss. */
async function openTuner(playground, a, b) {
  const inspector = await playground.show('Inspector');
  await inspector.getByRole('combobox', { name: 'Node to inspect' }).selectOption(a);
  await inspector.getByRole('button', { name: new RegExp(`^${b} (alive|suspected)$`) }).click();
  await expect(link(playground, a, b).getByRole('button', { name: 'Cut both' })).toBeFocused();
  await link(playground, a, b).getByRole('button', { name: 'Slow or lossy…' }).click();
  return playground.page.getByRole('group', { name: `Latency and loss of ${a} – ${b}` });
}

/** Shares the run and opens the link in another tab. */
async function openCopy({ playground, context, watch }) {
  const { url, hash } = await playground.share();
  const copy = await watch(await context.newPage()).open(url);
  await expect(copy.page.getByRole('status').filter({ hasText: 'Reproduced exactly' })).toContainText(hash);
  return copy;
}

test('the network can be partitioned and healed by keyboard', async ({ playground, context, watch }) => {
  const { page } = playground;
  await playground.show('Settings');
  await settings(playground).getByRole('button', { name: 'Partition…' }).focus();
  await page.keyboard.press('Enter');
  await expect(cutOff(playground)).toBeDisabled();
  const n1 = picker(playground).getByRole('button', { name: 'n1', exact: true });
  await n1.focus();
  await page.keyboard.press('Enter');
  await page.keyboard.press('Tab');
  await page.keyboard.press('Space');
  await expect(n1).toHaveAttribute('aria-pressed', 'true');
  // The stage shows the selected side before anything is cut.
  await expect(playground.node('n2')).toHaveAttribute('data-side', '1');
  await expect(playground.link('n1', 'n3')).toHaveAttribute('data-cut', 'none');
  await expect(cutOff(playground)).toHaveText('Cut off 2 of 5 nodes');
  await cutOff(playground).focus();
  await page.keyboard.press('Enter');

  await expect(playground.panel('Event log')).toContainText('partition n1-n2 n3-n4-n5');
  for (const [a, b, cut] of [
    ['n1', 'n2', 'none'],
    ['n3', 'n5', 'none'],
    ['n1', 'n3', 'both'],
    ['n2', 'n5', 'both'],
  ]) {
    await expect(playground.link(a, b)).toHaveAttribute('data-cut', cut);
  }
  await expect(playground.panel('Cluster')).toContainText('n1 and n2 cannot reach the other 3 nodes');
  await expect(playground.disc('n1')).toHaveAttribute('aria-label', /cut off from most others/);
  await expect(playground.disc('n3')).not.toHaveAttribute('aria-label', /cut off/);

  const copy = await openCopy({ playground, context, watch });
  await expect(copy.link('n2', 'n4')).toHaveAttribute('data-cut', 'both');

  await picker(playground).getByRole('button', { name: 'Heal' }).click();
  await expect(playground.link('n1', 'n3')).toHaveAttribute('data-cut', 'none');
  await expect(playground.node('n1')).toHaveAttribute('data-side', '0');
  await expect(picker(playground).getByRole('button', { name: 'Heal' })).toBeDisabled();
});

test('partitions and links can be changed in clusters that are too large to draw links', async ({ playground }) => {
  const { page } = playground;
  await page.getByText('New run').click();
  await page.getByRole('spinbutton', { name: 'Nodes' }).fill('20');
  await page.getByRole('button', { name: 'Start' }).click();
  await expect(playground.node('n20')).toHaveAttribute('data-state', /up|suspected/);
  await openPartition(playground);
  await picker(playground).getByRole('button', { name: 'Half of the nodes' }).click();
  await expect(cutOff(playground)).toHaveText('Cut off 10 of 20 nodes');
  await cutOff(playground).click();
  await expect(playground.panel('Cluster')).toContainText('10 nodes cannot reach the other 10 nodes');
  await expect(page.locator('.node[data-side="1"]')).toHaveCount(10);

  await openTuner(playground, 'n1', 'n7');
  await set(playground, 'Link loss', 100);
  await expect(playground.panel('Event log')).toContainText('link n1 n7 latency=120ms..320ms lose=1');
});

test('a link can have its own latency and loss in each direction', async ({ playground, context, watch }) => {
  const { page } = playground;
  const log = playground.panel('Event log');
  const tuner = await openTuner(playground, 'n1', 'n2');
  await expect(playground.link('n1', 'n2')).toHaveAttribute('data-cut', 'none');
  const latency = await set(playground, 'Link latency', 900);
  for (const direction of ['n1 n2', 'n2 n1']) {
    await expect(log).toContainText(`link ${direction} latency=450ms..1350ms lose=0`);
  }
  await expect(playground.link('n1', 'n2')).toHaveClass(/own/);
  await expect(playground.link('n1', 'n2')).toHaveAttribute('aria-label', /custom settings/);

  await tuner.getByRole('button', { name: 'n2 → n1' }).click();
  const loss = await set(playground, 'Link loss', 50);
  await expect(log).toContainText('link n2 n1 latency=450ms..1350ms lose=0.5');
  await expect(loss).toHaveValue('50');
  await tuner.getByRole('button', { name: 'n1 → n2' }).click();
  await expect(loss).toHaveValue('0');
  await expect(latency).toHaveValue('900');
  expect(await seriousFindings(page)).toEqual([]);

  const copy = await openCopy({ playground, context, watch });
  await openTuner(copy, 'n1', 'n2');
  await expect(copy.page.getByLabel('Link latency, exact')).toHaveValue('900');

  await tuner.getByRole('button', { name: 'Both directions' }).click();
  await tuner.getByRole('button', { name: 'Reset' }).click();
  await expect(playground.link('n1', 'n2')).not.toHaveClass(/own/);
  await expect(latency).toHaveValue('220');
  await expect(loss).toHaveValue('0');
  await expect(tuner.getByRole('button', { name: 'Reset' })).toBeDisabled();
  await page.keyboard.press('Escape');
  await expect(tuner).toBeHidden();
  await expect(link(playground, 'n1', 'n2').getByRole('button', { name: 'Slow or lossy…' })).toBeFocused();
});

test('a copy of a run with stragglers shows their settings', async ({ playground, context, watch }) => {
  await playground.show('Settings');
  const rareFaults = playground.page.getByText('Duplicates, reordering, stragglers');
  await expect(playground.page.getByLabel('Stragglers, exact')).toBeHidden();
  await rareFaults.click();
  await set(playground, 'Stragglers', 7);
  await set(playground, 'Straggler delay', 50);
  await expect(playground.panel('Event log')).toContainText('late=0.07 times=50');
  const copy = await openCopy({ playground, context, watch });
  await copy.show('Settings');
  await expect(copy.page.getByLabel('Stragglers, exact')).toBeVisible();
  await expect(copy.page.getByLabel('Stragglers, exact')).toHaveValue('7');
  await expect(copy.page.getByLabel('Straggler delay, exact')).toHaveValue('50');
});

for (const width of variants([360, 390, 768])) {
  test.describe(`by touch on a screen of ${width} pixels`, () => {
    test.use({ viewport: { width, height: 844 }, hasTouch: true, isMobile: true });

    test('the leader can be cut off, and a link can be slowed down', async ({ playground }) => {
      const { page } = playground;
      const tab = (name) => page.getByRole('group', { name: 'Panels' }).getByRole('button', { name });
      const fits = async () => {
        expect(
          await page.evaluate(() => document.documentElement.scrollWidth - document.documentElement.clientWidth),
        ).toBe(0);
        expect(await seriousFindings(page)).toEqual([]);
      };
      await tab('Settings').tap();
      await openPartition(playground);
      await picker(playground).getByRole('button', { name: 'Only the leader' }).tap();
      await expect(cutOff(playground)).toHaveText('Cut off 1 of 5 nodes');
      await fits();
      await cutOff(playground).tap();
      await expect(playground.panel('Cluster')).toContainText(/n\d is cut off from all others/);
      await tab('Inspector').tap();
      const tuner = await openTuner(playground, 'n1', 'n2');
      // The controls scroll into view, although the inspector is far below the stage.
      await expect(link(playground, 'n1', 'n2')).toBeInViewport();
      const overflow = (card) => [card.scrollLeft, card.scrollWidth - card.clientWidth];
      expect(await playground.panel('Cluster').evaluate(overflow)).toEqual([0, 0]);
      await tuner.getByRole('button', { name: 'n1 → n2' }).tap();
      await fits();
      await set(playground, 'Link latency', 600);
      await tab('Log').tap();
      await expect(playground.panel('Event log')).toContainText('link n1 n2 latency=300ms..900ms');
      await expect(playground.panel('Event log')).not.toContainText('link n2 n1');
    });
  });
}
