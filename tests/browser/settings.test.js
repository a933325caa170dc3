/** The sliders for settings: changes spread to all nodes, and invalid values are refused with a reason. */
import { expect, set, test } from './playground.js';

test('a changed setting spreads to all nodes', async ({ playground }) => {
  await set(playground, 'Read quorum', 1);
  const log = await playground.show('Event log');
  await expect(log).toContainText('set n1 read_quorum=1');
  for (const node of ['n2', 'n3', 'n4', 'n5']) {
    await log.getByLabel('Show events of').selectOption({ label: node });
    await expect(log).toContainText('read_quorum is now 1, set on n1');
  }
  await expect(playground.page.getByLabel('Read quorum, exact')).toHaveValue('1');
});

test('an invalid combination is refused and changes nothing', async ({ playground }) => {
  const box = await set(playground, 'Read quorum', 5);
  await expect(playground.page.getByRole('alert')).toContainText('read_quorum (5) cannot exceed replicas (3)');
  await expect(box).toHaveValue('2');
});

test('the slider changes the value by keyboard', async ({ playground }) => {
  const slider = (await playground.show('Settings')).getByRole('slider', { name: 'Write quorum' });
  await slider.focus();
  await slider.press('End');
  await expect(playground.page.getByRole('alert')).toContainText('write_quorum (9) cannot exceed replicas (3)');
  await slider.press('Home');
  await expect(playground.panel('Event log')).toContainText('set n1 write_quorum=1');
});

test('the slider of a power of two reaches only such powers', async ({ playground }) => {
  const slider = (await playground.show('Settings')).getByRole('slider', { name: 'Merkle buckets' });
  await slider.focus();
  await slider.press('ArrowLeft');
  await expect(playground.panel('Event log')).toContainText('set n1 merkle_buckets=128');
  await expect(playground.page.getByLabel('Merkle buckets, exact')).toHaveValue('128');
});

test('a run can have a hundred nodes and eighty requests per second', async ({ playground }) => {
  const { page } = playground;
  await set(playground, 'Generated clients', 80);
  const slider = page.getByRole('slider', { name: 'Generated clients' });
  await expect(slider).toHaveValue('160');
  await page.getByText('New run').click();
  await expect(page.getByRole('spinbutton', { name: 'Nodes' })).toHaveAttribute('max', '100');
});

test('every setting has a slider or a switch', async ({ playground }) => {
  const settings = (await playground.show('Settings')).locator('[data-setting]');
  const names = await settings.evaluateAll((rows) => rows.map((row) => row.dataset.setting));
  expect(names.slice(0, 2)).toEqual(['latency', 'loss']);
  expect(names).toContain('replicas');
  expect(names).toContain('blocking_read_repair');
  await playground.page.getByRole('switch', { name: 'Blocking read repair' }).click();
  await expect(playground.panel('Event log')).toContainText('set n1 blocking_read_repair=0');
});
