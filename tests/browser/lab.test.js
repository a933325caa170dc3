/** The Lab: requests, faults, sliders, time and checks. */
import {
  button,
  expect,
  figure,
  finish,
  LAB,
  live,
  pause,
  reaches,
  screenOf,
  sentence,
  shows,
  slider,
  test,
  timeline,
} from './fixtures.js';

test.beforeEach(({ open }) => open(LAB));

const chart = (page, name) => page.getByRole('group', { name: 'Charts' }).getByLabel(name, { exact: true });

for (const keyspace of ['eventual', 'causal', 'strong']) {
  test(`a value is saved at one node and read at another: ${keyspace}`, async ({ page }) => {
    await page.getByLabel('Keyspace').selectOption(keyspace);
    await page.getByLabel('Value').fill('a "b"');
    await button(page, 'Save with the phone').click();
    await expect(button(page, /has a "b"/).nth(1)).toBeVisible();
    // The laptop has no causal context, so n5 may rightly answer without the write until it has it.
    if (keyspace === 'causal') await shows(page, 'n5', 'has a "b"');
    await page.getByLabel('Node of the laptop').selectOption('at n5');
    await button(page, 'Read with the laptop').click();
    await shows(page, 'laptop', 'at n5, was told a "b"');
  });
}

test('a node that was down gets what it missed @quick', async ({ page }) => {
  await figure(page, 'n4').click();
  await shows(page, 'n4', 'no power');
  await button(page, 'Save with the phone').click();
  await shows(page, 'n2', 'hints? for n4');
  await figure(page, 'n4').click();
  await shows(page, 'n4', 'has eggs');
});

test('"Why?" names the faults that together were too many', async ({ page }) => {
  for (const name of ['n1', 'n3', 'n4']) await figure(page, name).click();
  await button(page, 'Read with the phone').click();
  // Marks of the failures of other clients follow at once, and must not displace this one.
  await button(page, /^Why\? phone: error/).press('Enter');
  await expect(sentence(page)).toContainText(/n3.*n4/);
  await expect(sentence(page)).not.toContainText('n1');
});

test('a line across the stage splits the cluster', async ({ page }) => {
  const { x, y, width, height } = await figure(page, 'n1').boundingBox();
  await page.mouse.move(x - 2 * width, y + height + 4);
  await page.mouse.down();
  await page.mouse.move(x + 3 * width, y + height + 4);
  await page.mouse.up();
  await expect(button(page, /^Repair the cable between n1/)).toHaveCount(4);
  await button(page, 'Repair everything').click();
  await expect(button(page, /^Repair the cable/)).toHaveCount(0);
});

test('a slider offers only what is accepted, marks the timeline and states its effect @quick', async ({ page }) => {
  await slider(page, 'write_quorum').press('End');
  await expect(page.locator('.screen .sliders')).toContainText('W = 3');
  await expect(button(page, 'Why? W = 3')).toBeVisible();
  await expect(sentence(page)).toContainText(/W.*2.*3.*writes/);
  await expect(chart(page, 'Latency')).toContainText('ms');
  await slider(page, 'loss').press('End');
  await expect(chart(page, 'Success')).not.toHaveText('100 %');
});

test('"Show me" plays two runs that differ in one setting, and leads back', async ({ page }) => {
  await figure(page, 'n5').click();
  await pause(page);
  await button(page, 'Settings').click();
  await button(page, 'All settings').click();
  await page.getByRole('link', { name: 'Show me: R', exact: true }).click();
  await reaches(page, 'asking');
  await finish(page);
  await expect(page.locator('figcaption')).toHaveText([/^R = \d/, /^R = \d/]);
  await button(page, 'Back to the Lab').click();
  await shows(page, 'n5', 'no power');
});

test('a fault of a disk shows at once, and can be provoked and repaired', async ({ page }) => {
  await button(page, 'More faults').click();
  await button(page, /full/).click();
  await shows(page, 'n1', 'full');
  await expect(page.locator('.main')).toContainText('n1');
  await button(page, 'Repair').click();
  await expect(figure(page, 'n1')).not.toHaveAccessibleName(/full/);
});

test('a command that is refused says why, until the next one', async ({ page, open }) => {
  await open('#lab/1/5eed');
  await button(page, 'More faults').click();
  await button(page, 'Remove').click();
  await expect(page.locator('.refused')).toContainText('No other node');
  await button(page, 'Freeze').click();
  await expect(page.locator('.refused')).toHaveCount(0);
});

test('with "More faults", a click chooses a server or a cable and breaks nothing @quick', async ({ page }) => {
  await button(page, 'More faults').click();
  await figure(page, 'n5').click();
  await button(page, 'Cut off').click();
  await button(page, 'Select the cable between n2 and n3').press('Enter');
  await page.getByLabel('Direction').selectOption('From n3 to n2');
  await button(page, 'Take 500 ms').click();
  await expect(page.locator('.stage .badge')).toHaveText('500 ms');
  await expect(sentence(page)).toContainText(/n3.*n2/);
  await button(page, 'Done').click();
  await shows(page, 'n5', 'Pull the plug');
  await expect(button(page, /^Repair the cable between n\d and n5/)).toHaveCount(4);
  await expect(button(page, /^Repair the cable/)).toHaveCount(4);
});

test('the keyspace chooses the sliders, and a setting that is on or off is a switch', async ({ page }) => {
  await button(page, 'Settings').click();
  await page.getByRole('switch', { name: 'Read repair' }).press('Space');
  await expect(button(page, 'Why? Read repair = off')).toBeVisible();
  await page.getByLabel('Keyspace').selectOption('strong');
  await expect(page.locator('.screen .sliders label')).toHaveText([/election/, /heartbeat/, /latency/, /loss/]);
  await expect(page.getByRole('switch', { name: 'Read repair' })).toHaveCount(0);
});

test('a click in the past starts a branch, and the old one can be seen again', async ({ page }) => {
  await expect(live(page)).toHaveAttribute('data-frame', /\d\d/);
  await figure(page, 'n1').click();
  const frame = await pause(page);
  const before = await screenOf(page);
  await timeline(page).fill('2');
  await expect(figure(page, 'n1')).not.toHaveAccessibleName(/no power/);
  await figure(page, 'n5').click();
  await button(page, 'Pull the plug').click();
  await shows(page, 'n5', 'no power');
  await page.getByLabel('Branch').selectOption('Branch 1');
  await expect(figure(page, 'n5')).not.toHaveAccessibleName(/no power/);
  await button(page, 'Close').click();
  await timeline(page).fill(String(frame));
  await expect.poll(() => screenOf(page)).toEqual(before);
});

test('a reload keeps the run @quick', async ({ page }) => {
  await button(page, 'Cut the cable between n1 and n2').press('Enter');
  await pause(page);
  await page.reload();
  await expect(button(page, 'Repair the cable between n1 and n2')).toBeAttached();
});

test('"Break it for me" ends with a stale read after a fault, which a checker confirms', async ({ page }) => {
  await button(page, 'Checks').click();
  await button(page, 'With R = 1, W = 1').click();
  await expect(page.locator('.told.old')).toBeVisible();
  await expect(page.locator('b.broken')).toContainText('latest write');
});

test('a thorough search finds a failing run, and plays it', async ({ page }) => {
  test.slow();
  for (const name of ['read_quorum', 'write_quorum']) await slider(page, name).press('Home');
  await expect(button(page, 'Why? W = 1')).toBeVisible();
  await button(page, 'Checks').click();
  await button(page, 'Search').click();
  await page.getByRole('link', { name: 'Watch it' }).click();
  await reaches(page, 'playing');
  await button(page, 'Skip to the result').click();
  await expect(page.getByText('Reproduced exactly')).toBeVisible();
});

test('a cluster of a hundred nodes answers, and each can be crashed', async ({ page }) => {
  test.slow();
  await button(page, 'Cluster').click();
  await page.getByLabel('Nodes').fill('100');
  await button(page, 'New run').click();
  await figure(page, 'n100').click();
  await shows(page, 'n100', 'no power');
  await button(page, 'Save with the phone').click();
  await expect(button(page, /has eggs/).first()).toBeVisible();
});
