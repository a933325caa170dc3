/** The screen of the playground and the console on a laptop: its charts, its command line, and what a click hits. */
import { button, enter, expect, figure, live, output, sentence, shows, speed, test, timeline } from './fixtures.js';
import { covered } from './legibility.js';
import { test as testWithNodes } from './nodes.js';

const RING = '#play/ring/5/5eed';
const LAPTOPS = [
  { width: 1280, height: 650 },
  { width: 1366, height: 650 },
  { width: 1280, height: 720 },
  { width: 1536, height: 730 },
  { width: 1440, height: 760 },
];
const TALL = { width: 1440, height: 900 };

const charts = (page) => page.getByRole('region', { name: 'Charts' });
const commandLine = (page) => page.getByRole('region', { name: 'Command line' });
const prompt = (page) => page.getByLabel('Command', { exact: true });
const serverCount = (page) => page.getByLabel('Number of servers').locator('option').first();
const heightOf = async (part) => (await part.boundingBox()).height;

/** Runs a check in each of these windows, until the stage has settled there. */
async function inWindows(page, sizes, check) {
  for (const size of sizes) {
    await page.setViewportSize(size);
    await test.step(`${size.width} by ${size.height}`, () => expect(check).toPass({ timeout: 10_000 }));
  }
}

async function expectOneWideAxis(page, time) {
  const axis = await charts(page).locator('.axis').boundingBox();
  expect(axis.width).toBeGreaterThan(600);

  const plots = await charts(page).locator('.plot').all();
  expect(plots).toHaveLength(4);
  for (const plot of plots) {
    expect(await plot.boundingBox()).toMatchObject({ x: axis.x, width: axis.width });
    await expect(plot.locator('small')).toBeInViewport({ ratio: 1 });
  }

  const times = await charts(page).locator('.time').allTextContents();
  expect(times.length).toBeGreaterThanOrEqual(4);
  for (const text of times) expect(text).toMatch(time);
}

/** A message that is paused on its way lies on top of the stage, and is meant to. */
async function expectNoCoveredButton(page) {
  expect(await page.locator(':is(.parts, .banner) button:not(.message):visible').evaluateAll(covered)).toEqual([]);
}

async function expectWholeAnswer(page, command) {
  await enter(page, command);
  await expect(output(page).locator('.command').last()).toBeInViewport({ ratio: 0.95 });
  await expect(output(page).locator('p').last()).toBeInViewport({ ratio: 0.95 });
}

test.use({ viewport: LAPTOPS[0] });

test('the charts share one wide axis with times and scales, and the toolbar has one row', async ({ page, open }) => {
  await open(RING);
  // A second branch adds a control to the toolbar.
  await figure(page, 'n4').click();
  await shows(page, 'n4', 'behind');
  await timeline(page).fill('0');
  await shows(page, 'n4', 'Crash');
  await figure(page, 'n2').click();
  await expect(page.getByLabel('Branch')).toBeVisible();

  await inWindows(page, [...LAPTOPS, TALL], async () => {
    await expectOneWideAxis(page, /^\d:\d\d$/);
    expect(await heightOf(page.locator('.toolbar'))).toBeLessThan(45);
  });
});

for (const address of [RING, '#play/ring/9/5eed', '#play/causal/4/5eed', '#play/causal/9/5eed', '#play/raft/6/5eed']) {
  test(`no two buttons lie on one point in ${address}`, async ({ page, open }) => {
    await open(address);
    await button(page, 'Split').click();
    await expect(sentence(page)).toContainText('cut off');
    await inWindows(page, LAPTOPS, () => expectNoCoveredButton(page));
  });
}

test('the command line grows for its answers, and gives the view back', async ({ page, open }) => {
  await open(RING);
  const restHeight = await heightOf(commandLine(page));
  expect(restHeight).toBeLessThanOrEqual(100);
  const promptAtRest = await prompt(page).boundingBox();

  await prompt(page).click();
  expect(await heightOf(commandLine(page))).toBeGreaterThan(restHeight);
  expect(await prompt(page).boundingBox()).toEqual(promptAtRest);

  for (const command of ['kv status', 'kv help']) await expectWholeAnswer(page, command);
  await page.keyboard.press('Escape');
  expect(await heightOf(commandLine(page))).toBe(restHeight);
  await expect(prompt(page)).toBeFocused();

  await button(page, 'More lines').click();
  await expect(output(page).getByText('--addr')).toBeInViewport();
  await button(page, 'Merkle').click();
  expect(await heightOf(commandLine(page))).toBe(restHeight);
});

test('typing after a click or a selection in the output goes to the prompt', async ({ page, open }) => {
  await open(RING);
  await enter(page, 'kv help');
  const line = output(page).getByText('kv delete KEY');

  await line.click();
  await expect(prompt(page)).toBeFocused();

  await line.dblclick({ position: { x: 40, y: 8 } });
  await page.keyboard.press('Control+c');
  await page.keyboard.type('kv put banana ');
  await line.dblclick({ position: { x: 40, y: 8 } });
  await page.keyboard.press('Control+v');
  await expect(prompt(page)).toHaveValue('kv put banana delete');
});

test('a line that is too long for the simulator is refused, and stays whole', async ({ page, open }) => {
  await open(RING);
  const longest = `kv put cert ${'x'.repeat(4_096 - 'put cert '.length)}`;
  await prompt(page).click();
  await page.keyboard.insertText(`${longest}é`);
  await page.keyboard.press('Enter');
  await expect(commandLine(page).getByRole('alert')).toContainText('nothing was run. Remove 2 bytes');
  await expect(prompt(page)).toHaveValue(`${longest}é`);

  await page.keyboard.press('Backspace');
  await page.keyboard.press('Enter');
  await expect(output(page)).toContainText('on 2 of 3 disks');
  await expect(commandLine(page).getByRole('alert')).toHaveCount(0);
});

test('a double click removes two servers, and another brings both back', async ({ page, open }) => {
  await open(RING);
  await speed(page, 4);
  await button(page, 'Remove a server').dblclick();
  for (const name of ['n4', 'n5']) await shows(page, name, 'removed');

  // Both clicks come before the first has any result.
  await button(page, 'Add a server').evaluate((add) => {
    add.click();
    add.click();
  });
  await expect(serverCount(page)).toHaveText('5');
  await expect(button(page, /^n\d.*Crash$/)).toHaveCount(5);

  await button(page, 'Add a server').dblclick();
  await expect(serverCount(page)).toHaveText('7');
});

test('the second click of a double click neither undoes the first, nor hits something new', async ({ page, open }) => {
  await open(RING);
  await button(page, 'Pause').dblclick();
  await expect(button(page, 'Play')).toBeVisible();

  await figure(page, 'n2').dblclick();
  await button(page, 'Cut the cable between n1 and n3').dblclick();
  await expect(button(page, 'Repair the cable between n1 and n3')).toBeVisible();
  await shows(page, 'n2', 'crashed');

  // The inspector opens on top of n5.
  await button(page, 'Inspect n5').dblclick();
  await button(page, 'Close').dblclick();
  await expect(live(page)).toBeVisible();
  await expect(button(page, /^n\d.*Crash$/)).toHaveCount(4);
  await expect(button(page, /^Repair the cable/)).toHaveCount(1);
});

testWithNodes('the console has the same screen, also with four nodes in two shards', async ({ page, machine }) => {
  await page.goto(`${await machine.play()}#play/causal`);
  await page.getByRole('link', { name: 'Real nodes' }).click();
  await expect(page.locator('.verdict')).toContainText('All 3 members are healthy');

  await prompt(page).click();
  await page.keyboard.insertText(`kv put cert ${'x'.repeat(5_000)}`);
  await page.keyboard.press('Enter');
  await expect(output(page).locator('.remark').last()).not.toHaveText('waiting…');
  expect(await output(page).locator('.error').count()).toBe(0);
  await page.keyboard.press('ArrowUp');
  expect(await prompt(page).inputValue()).toHaveLength(5_012);

  await button(page, 'Add a server').click();
  await expect(page.locator('.verdict')).toContainText('All 4 members are healthy');
  await page.locator('input[name=shards]').press('End');
  await expect(page.getByText('Shard 1', { exact: true })).toBeVisible();
  await button(page, 'Keys').click();
  for (const command of ['kv status', 'kv help']) await expectWholeAnswer(page, command);

  for (const name of ['Inspect n1', 'Cut off']) await button(page, name).click();
  await expect(button(page, /^Repair the cable/)).toHaveCount(3);
  await inWindows(page, LAPTOPS, async () => {
    await expectOneWideAxis(page, /^\d\d:\d\d:\d\d$/);
    await expectNoCoveredButton(page);
  });
});
