/** The repair of copies: what the inspector and the stage show until all owners of a key have the same value. */
import { expect, seriousFindings, startSmallRun, test } from './playground.js';

const AGREE = { name: 'all copies agree' };

test('a node that was down gets the writes that it missed', async ({ playground }) => {
  const { page } = playground;
  const inspector = playground.panel('Inspector');
  const kept = inspector.getByText('Writes kept for owners that missed them');
  const envelope = page.getByRole('img', { name: /^n1 keeps \d+ writes? for n3$/ });
  await startSmallRun(playground);
  await playground.disc('n3').click();
  await expect(playground.node('n3')).toHaveAttribute('data-state', 'down');
  // n1 keeps a write only once it has noticed that n3 is down.
  await expect(async () => {
    await expect(await playground.ask('n1', 'Put', 'ours', 'kept')).toContainText('written', { timeout: 1_000 });
    await expect(envelope).toBeVisible({ timeout: 1_000 });
  }).toPass();
  await expect(envelope).toHaveText(/^n3 · \d+$/);
  await playground.inspect('n1');
  await expect(kept).toBeVisible();

  // The restarted node does not have the write yet.
  await playground.pause();
  await playground.disc('n3').click();
  await playground.inspect('n1');
  const replicas = (await playground.show('Clients')).locator('.replicas');
  await expect(replicas.getByRole('listitem').filter({ hasText: 'kept' })).toHaveCount(2);
  await expect(playground.node('n1')).toHaveAttribute('data-copy', 'current');
  await expect(playground.node('n3')).toHaveAttribute('data-copy', 'missing');
  await expect(envelope).toBeVisible();
  await expect(page.getByRole('meter')).not.toHaveJSProperty('value', 1);
  await replicas.getByRole('button', { name: 'Deselect the key' }).click();
  await page.getByRole('button', { name: /^copies of \d+ keys? differ$/ }).click();
  await expect(page.locator('.node.replica')).toHaveCount(3);

  await page.getByRole('button', { name: 'Play' }).click();
  await expect(page.getByRole('button', AGREE)).toBeVisible();
  await expect(envelope).toBeHidden();
  await expect(kept).toHaveCount(0);
});

test('the owners of a key are marked as soon as it is typed', async ({ playground }) => {
  await playground.panel('Clients').getByRole('textbox', { name: 'Key' }).fill('new');
  await expect(playground.page.locator('.node.replica .value')).toHaveText(['nothing', 'nothing', 'nothing']);
  await expect(playground.page.locator('.node.replica')).toHaveCount(3);
  await playground.panel('Clients').getByRole('textbox', { name: 'Key' }).fill('');
  await expect(playground.page.locator('.node.replica')).toHaveCount(0);
});

test('the inspector shows where the copies of two owners differ', async ({ playground }) => {
  const { page } = playground;
  const inspector = playground.panel('Inspector');
  await startSmallRun(playground);
  // Nobody remembers what n3 misses, so the owners have to find it.
  await playground.show('Settings');
  await page.getByRole('switch', { name: 'Hinted handoff' }).click();
  await expect(playground.panel('Event log')).toContainText('set n1 hinted_handoff=0');
  // They repair a difference half a second after they have found it, so it is visible only in slow motion.
  const slower = page.getByRole('button', { name: 'Slower' });
  while (await slower.isEnabled()) await slower.click();
  await playground.disc('n3').click();
  await expect(playground.node('n3')).toHaveAttribute('data-state', 'down');
  await expect(await playground.ask('n1', 'Put', 'ours', 'new')).toContainText('written');
  await playground.disc('n3').click();
  await playground.inspect('n1');
  const comparison = inspector.getByRole('button', { name: /^Partition \d+ with n3: the trees differ in bucket \d+/ });
  await expect(comparison).toBeVisible({ timeout: 60_000 });
  await playground.pause();
  await expect(inspector.getByRole('list', { name: 'Keys that differ' })).toContainText('ours');
  expect(await seriousFindings(page)).toEqual([]);

  await page.getByRole('button', { name: 'Play' }).click();
  await expect(page.getByRole('button', AGREE)).toBeVisible();
  await expect(comparison).toBeHidden();
});
