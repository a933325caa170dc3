/** The playground with one key and named clients: scenes, requests, faults, sliders, rules, time and checks. */
import {
  button,
  choose,
  client,
  expect,
  figure,
  find,
  finish,
  ONE_KEY,
  linkOf,
  live,
  pause,
  run,
  save,
  screenOf,
  sentence,
  showAll,
  shows,
  slider,
  speed,
  test,
  timeline,
} from './fixtures.js';

test.beforeEach(({ open }) => open(ONE_KEY));

async function openChecks(page) {
  await showAll(page);
  await page.getByText('Checks', { exact: true }).click();
}

test('a second press does not take the place of a write that is under way', async ({ page }) => {
  await pause(page);
  await save(page);
  await expect(client(page, 'phone')).toContainText(/eggs\s+waiting/);
  await button(client(page, 'phone'), /^Save/).click({ force: true });
  await button(page, 'Play').click();
  await expect(client(page, 'phone')).toContainText(/eggs\s+saved/);
});

test('each step of a scene can be chosen, and both logs fit a low screen', async ({ page }) => {
  await page.setViewportSize({ width: 1366, height: 650 });
  await showAll(page);
  await page.getByLabel('Scene').selectOption('overwritten');
  await page.getByLabel('Step', { exact: true }).selectOption({ index: 3 });
  await expect(button(page, /^\(d\)/)).toBeVisible();
  await expect(page.getByRole('list', { name: 'Legend' }).last()).toBeInViewport({ ratio: 0.9 });
});

test('a click while a new twin catches up counts at the present moment', async ({ page }) => {
  await speed(page, 64);
  await page.waitForFunction(() => document.querySelector('.full').dataset.frame > 20_000);
  const frame = await pause(page);
  await find(page, 'rules siblings');
  await button(page, /^Twin/).evaluate((twin) => {
    twin.click();
    document.querySelector('.full [data-move="crash n2"]').click();
  });
  await shows(page, 'n2', 'crashed');
  await expect(live(page)).toHaveAttribute('data-frame', frame);
});

test('a value is saved at one node and read at another', async ({ page }) => {
  await choose(page, 'Connect', 'laptop', 'n5');
  await save(page);
  await expect(client(page, 'laptop').locator('li').last()).toHaveText(/eggs\s+read/);
});

test('a node that was down gets what it missed', async ({ page }) => {
  await figure(page, 'n4').click();
  await save(page);
  await shows(page, 'n2', 'hints? for n4');
  await figure(page, 'n4').click();
  await shows(page, 'n4', 'has eggs');
});

test('a line across the stage splits the cluster', async ({ page }) => {
  await page.setViewportSize({ width: 1366, height: 650 });
  const { x, y, width, height } = await figure(page, 'n1').boundingBox();
  await page.mouse.move(x + width - 10, y - height);
  await page.mouse.down();
  await page.mouse.move(x + width - 10, y + 2 * height);
  await page.mouse.up();
  await expect(button(page, /^Repair the cable between n[12] and n[345]/)).toHaveCount(6);
  await expect(run(page).locator('.wide .crack')).toHaveCount(2);
  await button(page, 'Repair all').click();
  await expect(button(page, /^Repair the cable/)).toHaveCount(0);
});

test('a slider gets an answer, and traffic and its charts come only on request', async ({ page }) => {
  await slider(page, 'read_quorum').press('End');
  await expect(sentence(page)).toContainText('R was set to 3. The laptop got “milk” after answers from n2, n3 and n4.');
  await expect(page.getByLabel('Requests that succeed')).toHaveCount(0);
  await slider(page, 'requests').fill('4');
  await expect(page.getByLabel('Requests that succeed')).toHaveText('100 %');
});

test('a reload and an example keep the run', async ({ page }) => {
  await figure(page, 'n5').click();
  await shows(page, 'n5', 'crashed');
  await page.reload();
  await find(page, 'read quorum');
  await page.getByRole('link', { name: 'Example of R', exact: true }).click();
  await finish(page);
  await expect(run(page).locator('.verdict')).toHaveText([/R = 2:.*error/, /R = 1:.*milk/]);
  await button(page, '← Back').click();
  await shows(page, 'n5', 'crashed');
});

test('a handle opens the other faults, and breaks nothing', async ({ page }) => {
  for (const name of ['Inspect n1', 'Full disk', 'Inspect n1']) await button(page, name).click();
  await page.getByText('Cables', { exact: true }).click();
  for (const name of ['Cable to n3…', 'Slow cable']) await button(page, name).click();
  await shows(page, 'n1', 'full disk. Crash');
  await expect(run(page).locator('.ground > small')).toHaveText('500 ms');
  for (const name of [/200 kB to n1/, 'Repair all']) await button(page, name).click();
  await expect(figure(page, 'n1')).not.toHaveAccessibleName(/full/);
});

test('a command that is refused says why, until the next one', async ({ page, open }) => {
  await choose(await open('#scene/1/5eed'), 'Remove');
  await expect(sentence(page)).toContainText('No other node');
  await choose(page, 'Freeze');
  await expect(sentence(page)).toContainText('n1 froze.');
});

test('a rule is switched off, and a link keeps it off', async ({ page, open }) => {
  await find(page, 'rules siblings');
  await slider(page, 'siblings').press('Space');
  await expect(page.getByText('Siblings: off')).toBeVisible();
  await open(await linkOf(page));
  await expect(page.getByText('Without siblings')).toBeVisible();
});

test('a click in the past starts a branch, and the old one can be seen again', async ({ page }) => {
  await expect(live(page)).toHaveAttribute('data-frame', /\d\d/);
  await figure(page, 'n1').click();
  const frame = await pause(page);
  const before = await screenOf(page);
  await timeline(page).fill('2');
  await shows(page, 'n1', 'Crash');
  await figure(page, 'n5').click();
  await shows(page, 'n5', 'crashed');
  await page.getByLabel('Branch').selectOption('Branch 1');
  await shows(page, 'n5', 'Crash');
  await timeline(page).fill(frame);
  await expect.poll(() => screenOf(page)).toEqual(before);
});

test('clients with a purpose and regions are in the list', async ({ page }) => {
  await choose(page, 'Three regions');
  await shows(page, 'n5', 'south');
  await choose(page, 'Fill a cart');
  await expect(client(page, 'phone')).toContainText(/\w+, \w+\s+saved/);
  await choose(page, 'Freeze a client', 'laptop');
  await expect(client(page, 'laptop')).toContainText('frozen');
});

test('"Break it for me" ends with a stale read after a fault, which a checker confirms', async ({ page }) => {
  await openChecks(page);
  await button(page, 'With R = 1, W = 1').click();
  await expect(run(page).locator('.harmed')).toBeVisible();
  await expect(page.locator('b.broken')).toContainText('latest write');
});

test('a thorough search finds a failing run, and plays it', async ({ page }) => {
  for (const name of ['read_quorum', 'write_quorum']) await slider(page, name).press('Home');
  await expect(sentence(page)).toContainText('W was set to 1');
  await openChecks(page);
  await button(page, 'Search').click();
  await page.getByRole('link', { name: 'Watch it' }).click();
  await expect(live(page)).toHaveAttribute('data-phase', 'done');
  await expect(page.getByRole('alert')).toHaveCount(0);
});
