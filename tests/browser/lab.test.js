/** The Lab: values and devices on the stage, "Why?", the twin, and runs that survive Back and a reload. */
import { expect, seriousFindings, startSmallRun, test, weakenQuorums } from './playground.js';

/** The chip of a node. */
const value = (playground, node) => playground.node(node).locator('.value');

async function isolateN3(playground) {
  for (const other of ['n1', 'n2']) {
    await playground.link(other, 'n3').press('Enter');
    await expect(playground.link(other, 'n3')).toHaveAttribute('data-cut', 'both');
  }
}

test('the Lab opens with a wide stage, a value on its owners, and no failed request', async ({ playground }) => {
  const { page } = playground;
  await expect(page.locator('.node.replica .value')).toHaveText(['milk', 'milk', 'milk']);
  await expect(page.locator('[data-device=phone] .told')).toHaveText('“saved”');
  await playground.seek(5_000_000);
  await expect(page.getByText('No answers to check yet.')).toBeVisible();
  for (const width of [1440, 1024, 800]) {
    await page.setViewportSize({ width, height: 720 });
    expect((await page.locator('.stage').boundingBox()).width).toBeGreaterThanOrEqual(0.55 * width);
  }
  await page.getByRole('button', { name: 'Skip to the nodes' }).press('Enter');
  await expect(playground.disc('n1')).toBeFocused();
  await page.keyboard.press('Enter');
  await expect(playground.panel('Inspector').getByRole('button', { name: /^Restart/ })).toBeEnabled();
});

test('an old answer shows on the stage, and "Why?" traces it to the cut', async ({ playground }) => {
  const { page } = playground;
  await startSmallRun(playground);
  await weakenQuorums(playground);
  await isolateN3(playground);
  await playground.ask('n1', 'Put', 'cart', 'eggs');
  await page.getByRole('button', { name: 'Use the laptop' }).click();
  await expect(await playground.ask('n3', 'Get', 'cart')).toHaveAttribute('data-outcome', 'old');
  const sentence =
    /^The laptop got milk: n3 was cut off from n1 at [\d.]+ s, and n3 answered without knowing about eggs/;
  await expect(playground.story()).toHaveText(sentence);
  await expect(value(playground, 'n1')).toHaveText('eggs');
  await expect(playground.node('n3').locator('.value.stale')).toHaveText('milk');
  const laptop = page.locator('[data-device=laptop]');
  await expect(laptop.locator('.told')).toHaveText('“milk” ✕');

  await laptop.getByRole('button', { name: 'Why?' }).click();
  await expect(playground.link('n1', 'n3')).toHaveClass(/lit/);
  await expect(playground.link('n2', 'n3')).not.toHaveClass(/lit/);
  expect(await seriousFindings(page)).toEqual([]);
  await playground.panel('Why').getByRole('button', { name: 'n3 was cut off from n1' }).click();
  await expect(value(playground, 'n1')).toHaveText('milk');
  await page.keyboard.press('Escape');
  await expect(value(playground, 'n1')).toHaveText('eggs');
  await expect(page.getByRole('button', { name: 'Pause' })).toBeVisible();
});

test('the marks of a crash and of the next election explain each other', async ({ playground }) => {
  const { page } = playground;
  await page.getByRole('button', { name: 'Kill the leader' }).click();
  await expect(playground.story()).toContainText('leads in term', { timeout: 60_000 });
  await page.getByRole('button', { name: /^Why\? crash/ }).press('Enter');
  await expect(playground.story()).toHaveText(/lost power at .*; then .*became the leader/);
  await page
    .getByRole('button', { name: /^Why\? n\d wins/ })
    .last()
    .press('Enter');
  await expect(playground.story()).toHaveText(/became the leader of the metadata group in term \d+: n\d lost power/);
});

test('a twin with a smaller read quorum answers where the run refuses', async ({ playground }) => {
  const { page } = playground;
  await startSmallRun(playground);
  await isolateN3(playground);
  await playground.ask('n3', 'Get', 'cart');
  await expect(playground.story()).toContainText('cart needs a quorum among n1, n2 and n3, but n3 was cut off');
  const panel = await playground.show('Twin');
  const compare = async (quorum) => {
    await panel.getByLabel('Value in the twin').fill(quorum);
    await panel.getByRole('button', { name: 'Compare' }).click();
  };
  await compare('5');
  await expect(panel.getByRole('alert')).toContainText('cannot exceed replicas');
  await compare('1');
  await panel.getByRole('button', { name: /get cart refused here, milk in the twin/ }).click();
  const told = page.locator('[data-device=phone] .told');
  await expect(told).toHaveText(['refused ✕', '“milk”']);
  await expect(page.getByRole('button', { name: /^First difference/ })).toBeVisible();
  expect(await seriousFindings(page)).toEqual([]);
  // Both stages follow the timeline, also into a new branch.
  await playground.seek(8_900_000);
  await expect(page.locator('.link.cut')).toHaveCount(0);
  await playground.disc('n2').first().click();
  await expect(page.locator('.node.down')).toHaveCount(2);
  await panel.getByRole('button', { name: 'End the twin' }).click();
  await expect(page.locator('.stage')).toHaveCount(1);
});

test('neither a reload nor Back loses a run or its story', async ({ playground }) => {
  const { page } = playground;
  await page.getByRole('button', { name: 'Kill the leader' }).click();
  await expect(page).toHaveURL(/#run=/);
  await page.reload();
  await expect(playground.story()).toContainText('led the metadata group');
  const hash = await playground.hash().textContent();
  await startSmallRun(playground);
  await page.goBack();
  await expect(playground.hash()).toHaveText(hash);
});

test('a device that has seen a causal write is never shown the value before it', async ({ playground }) => {
  const { page } = playground;
  await startSmallRun(playground);
  await page.getByRole('combobox', { name: 'Keyspace' }).selectOption('causal');
  // The first request starts the keyspace, which may take longer than the request waits.
  await expect.poll(async () => (await playground.ask('n1', 'Put', 'cart', 'milk')).textContent()).toContain('written');
  await expect(value(playground, 'n3')).toHaveText('milk');
  await isolateN3(playground);
  await playground.ask('n1', 'Put', 'cart', 'eggs');
  await expect(page.locator('[data-device=phone]')).toContainText('has seen eggs');
  await expect(playground.node('n3').locator('.value.stale')).toHaveText('milk');
  await expect(await playground.ask('n3', 'Get', 'cart')).toHaveAttribute('data-outcome', 'failed');
  await expect(playground.story()).toContainText('all that the client has seen, but n3 was cut off');
  await page.getByRole('button', { name: 'Use the laptop' }).click();
  await playground.ask('n3', 'Get', 'cart');
  await expect(page.locator('[data-device=laptop] .told')).toHaveText('“milk”');
  await expect(playground.panel('Clients')).toContainText('The laptop has seen milk.');

  // The same key in the strong keyspace has a value of its own.
  await page.getByRole('button', { name: 'Heal the network' }).click();
  await page.getByRole('combobox', { name: 'Keyspace' }).selectOption('strong');
  await expect(value(playground, 'n1')).toHaveText('nothing');
  await playground.ask('n1', 'Put', 'cart', 'tea');
  await expect(page.locator('.node .value:not(.stale)')).toHaveText(['tea', 'tea', 'tea']);
});
