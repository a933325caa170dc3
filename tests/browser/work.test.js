/** A visitor's work is saved as it changes: no reload, Back, key or button loses it. */
import { make } from './challenges.js';
import { button, enter, expect, figure, linkOf, live, more, output, run, shows, speed, test } from './fixtures.js';
import { changeStored, storedEntries } from './storage.js';

const SMALL_RING = '#play/ring/3/2a';
const frameOf = async (page) => Number(await run(page).getAttribute('data-frame'));
const runsPanel = (page) => page.getByRole('region', { name: 'Saved work' });
const draft = (page) => page.getByLabel(/^Text of the/);
const goal = (page) => page.locator('.goal');

async function crash(page, name) {
  await figure(page, name).click();
  await shows(page, name, 'crashed');
}

async function reload(page) {
  await page.reload();
  await expect(live(page)).toBeVisible();
}

async function giveName(page, name) {
  await page.getByLabel('Your name').fill(name);
  await page.keyboard.press('Enter');
  await expect(page.getByText(`the variant for ${name}`)).toBeVisible();
  await expect(live(page)).toBeVisible();
}

test('each tab keeps its run through a reload, and through a visit to the book', async ({ page, open }) => {
  await open('#play/ring');
  await crash(page, 'n2');
  await button(page, 'Raft').click();
  await expect(button(page, 'Raft')).toHaveAttribute('aria-current', 'true');
  await crash(page, 'n4');

  await reload(page);
  await shows(page, 'n4', 'crashed');
  await button(page, 'Dynamo ring').click();
  await shows(page, 'n2', 'crashed');

  await page.getByRole('link', { name: 'Book', exact: true }).click();
  await page.getByRole('link', { name: 'Playground', exact: true }).click();
  await shows(page, 'n2', 'crashed');
});

test('a reload returns to the moment that was shown, with all branches', async ({ page, open }) => {
  await open(SMALL_RING);
  await crash(page, 'n2');
  const crashed = await frameOf(page);
  await speed(page, 4);
  await expect.poll(() => frameOf(page)).toBeGreaterThan(crashed + 300);

  const shown = await frameOf(page);
  await reload(page);
  expect(await frameOf(page)).toBeGreaterThanOrEqual(shown);
  await expect(live(page)).toHaveAttribute('data-running', 'true');
  await expect(page.getByLabel('Speed', { exact: true })).toHaveValue('4');

  await button(page, 'Pause').click();
  const history = await live(page).locator('.plot .area').first().getAttribute('d');
  await reload(page);
  await expect(live(page).locator('.plot .area').first()).toHaveAttribute('d', history);

  await page.getByRole('slider', { name: 'Position in the run' }).press('Home');
  await expect(live(page)).toHaveAttribute('data-frame', '0');
  await crash(page, 'n3');
  const forked = await live(page).getAttribute('data-frame');

  await reload(page);
  await expect(live(page)).toHaveAttribute('data-frame', forked);
  await expect(page.getByLabel('Branch')).toHaveValue('1');
  await page.getByLabel('Branch').selectOption('0');
  await page.getByRole('slider', { name: 'Position in the run' }).press('End');
  await shows(page, 'n2', 'crashed');
  await shows(page, 'n3', 'Crash');
  await expect(page.getByRole('alert')).toHaveCount(0);
});

test('a reload shows the saved picture before the run has been played again', async ({ page, open }) => {
  await open(SMALL_RING);
  await crash(page, 'n2');
  // This worker never gets to the saved moment.
  await page.addInitScript(() => {
    const { postMessage } = Worker.prototype;
    Worker.prototype.postMessage = function (message) {
      if (message[0] !== 'look') postMessage.call(this, message);
    };
  });
  await page.reload();
  await shows(page, 'n2', 'crashed');
  await expect(run(page)).toHaveAttribute('data-live', 'false');
});

test('Runs brings back a run that Start over has left, and Back returns from it', async ({ page, open }) => {
  await open(SMALL_RING);
  await enter(page, 'kv put plum red');
  await button(page, 'Start over').click();
  await expect(output(page)).not.toContainText('kv put plum red');
  await reload(page);
  await expect(output(page)).not.toContainText('kv put plum red');

  await button(page, 'Runs').click();
  await button(runsPanel(page), 'Remove').click();
  await button(runsPanel(page), 'Undo').click();
  await runsPanel(page).locator('.work').click();
  await expect(output(page)).toContainText('kv put plum red');
  await page.goBack();
  await expect(live(page)).toBeVisible();
  await expect(output(page)).not.toContainText('kv put plum red');
});

test('a shared link neither shows nor replaces the visitor’s own run', async ({ page, open }) => {
  await open('#play/ring');
  await crash(page, 'n1');
  const link = await linkOf(page);
  await button(page, 'Close').click();
  await crash(page, 'n2');

  await open(link);
  await shows(page, 'n2', 'Crash');
  await crash(page, 'n3');
  await reload(page);
  await shows(page, 'n3', 'crashed');

  await open('#play/ring');
  await shows(page, 'n2', 'crashed');
  await shows(page, 'n3', 'Crash');
});

test('two tabs of the browser that continue one run each keep their own version', async ({ page, open, context }) => {
  await open('#play/ring');
  await crash(page, 'n1');
  const other = await open('#play/ring', await context.newPage());
  await shows(other, 'n1', 'crashed');
  await crash(other, 'n2');
  await page.bringToFront();
  await crash(page, 'n3');

  await reload(page);
  await shows(page, 'n3', 'crashed');
  await other.bringToFront();
  await reload(other);
  await shows(other, 'n2', 'crashed');
  await shows(other, 'n3', 'Crash');
});

test('a figure in the text keeps its run through a reload', async ({ page, open }) => {
  await open('');
  await crash(page, 'n2');
  await reload(page);
  await shows(page, 'n2', 'crashed');
});

test('a shared link to a figure leaves one’s own run in the text', async ({ page, open }) => {
  await open('#figure/home/1');
  await crash(page, 'n1');
  const link = await linkOf(page);

  await open('');
  await crash(page, 'n2');
  await page.evaluate((fragment) => void (location.hash = fragment), new URL(link).hash);
  await expect(page.getByRole('dialog')).toBeVisible();
  await shows(page, 'n1', 'crashed');
  await page.goBack();
  await shows(page, 'n2', 'crashed');
  await shows(page, 'n1', 'Crash');
});

test('the cluster that stands in for a wrong address takes no tab', async ({ page, open }) => {
  await open('#play/raft/3/xyz');
  await crash(page, 'n2');
  await open('#play/raft');
  await expect(button(page, 'Raft')).toHaveAttribute('aria-current', 'true');
});

test('a draft survives a reload at once, Back, and Start over', async ({ page, open }) => {
  await open('#figure/stale/1');
  await more(page);
  await button(page, 'Edit a copy').click();
  await draft(page).press('Control+End');
  await page.keyboard.type('# my sentence');
  await page.reload();
  await expect(draft(page)).toHaveValue(/# my sentence$/);

  await page.goBack();
  await expect(live(page)).toBeVisible();
  await more(page);
  await button(page, 'Edit a copy').click();
  await expect(draft(page)).toHaveValue(/# my sentence$/);

  await button(page, 'Start over').click();
  await expect(draft(page)).not.toHaveValue(/my sentence/);
  await page.reload();
  await expect(draft(page)).not.toHaveValue(/my sentence/);
  await button(page, 'Runs').click();
  await runsPanel(page).locator('.work').click();
  await expect(draft(page)).toHaveValue(/# my sentence$/);
});

test('a caption that is being typed survives a reload', async ({ page, open }) => {
  await open('#figure/stale/1');
  await button(page, 'Add caption').click();
  await expect(live(page)).toBeVisible();
  await page.getByLabel('Caption for this moment').fill('Half a');
  await reload(page);
  await button(page, 'Add caption').click();
  await expect(page.getByLabel('Caption for this moment')).toHaveValue('Half a');
});

test('a title or a caption that is being changed survives a reload', async ({ page, open }) => {
  await open('#figure/stale/1');
  await button(page, 'Add caption').click();
  await page.getByLabel('Caption for this moment').fill('Old');
  await button(page, 'Add').click();

  for (const label of ['Title', 'Caption 1']) {
    const field = page.getByLabel(label, { exact: true });
    await field.clear();
    await field.pressSequentially('Two words', { delay: 30 });
    await expect(live(page)).toBeVisible();
    await reload(page);
    await button(page, 'Add caption').click();
    await expect(field).toHaveValue('Two words');
  }
});

test('a paused moment takes a caption for each view', async ({ page, open }) => {
  await open(SMALL_RING);
  for (const [index, view] of ['Ring', 'Versions', 'Merkle'].entries()) {
    await button(page, view).click();
    await button(page, 'Add caption').click();
    await expect(page.getByLabel('Caption for this moment')).toBeFocused();
    await page.keyboard.type(`This is ${view}.\n`);
    await expect(page.getByLabel(`Caption ${index + 1}`, { exact: true })).toHaveValue(`This is ${view}.`);
    await page.keyboard.press('Escape');
  }
  await expect(output(page)).not.toContainText('This is');
});

test('a run that was removed stays away when the tab that shows it is left', async ({ page, open, context }) => {
  await open(SMALL_RING);
  await crash(page, 'n2');
  const other = await open('#play/raft', await context.newPage());
  await button(other, 'Runs').click();
  await button(runsPanel(other), 'Remove').click();
  await expect.poll(() => storedEntries(other)).toEqual([]);

  await page.goto('about:blank');
  expect(await storedEntries(other)).toEqual([]);
});

test('homework stays with its student, whatever they press', async ({ page, open, server }) => {
  const link = `${server.url}book/?homework#challenge/stale-read`;
  await open(link);
  await giveName(page, 'Ann');
  await make(page, 'crash n2');
  await more(page);
  await page.keyboard.press('Escape');
  await expect(page.getByRole('region', { name: 'Sharing' })).toBeHidden();
  await page.keyboard.press('Escape');
  await expect(goal(page)).toContainText('1 move');

  await button(page, 'Give another name').click();
  await giveName(page, 'Bob');
  await expect(goal(page)).toContainText('0 moves');
  await reload(page);
  await expect(page.getByText('the variant for Bob')).toBeVisible();

  await open(link);
  await expect(goal(page)).toContainText('0 moves');
  await page.getByLabel('Your name').fill('ann');
  await page.keyboard.press('Enter');
  await expect(goal(page)).toContainText('1 move');

  await page.goto(`${server.url}manual/`);
  await page.goBack();
  await expect(goal(page)).toContainText('1 move');
});

test('Back returns from the next challenge to the solved homework', async ({ page, open }) => {
  await open('?homework#challenge/stale-read');
  await giveName(page, 'Ann');
  // These moves solve Ann's variant.
  for (const move of ['cut n2 n3', 'write tablet', 'read kiosk']) await make(page, move);

  await button(page, /^Next: /).click();
  await expect(button(page, 'Hand in')).toBeHidden();
  await page.goBack();
  await expect(button(page, 'Hand in')).toBeVisible();
});

test('links and grades are there after a step to another screen', async ({ page, open, server }) => {
  await open('?homework#challenge/stale-read');
  await giveName(page, 'Ann');
  await make(page, 'crash n2');
  const link = await linkOf(page);

  await page.goto(`${server.url}#grade`);
  await page.getByLabel('Links for').fill(`Ann ${link}`);
  await button(page, 'Grade').click();
  await expect(page.locator('tbody tr')).toHaveText([/Ann\s*not solved/]);
  await page.getByRole('link', { name: 'write your own challenge' }).click();
  await expect(draft(page)).toBeVisible();
  await page.goBack();
  await expect(page.getByLabel('Links for')).toHaveValue(`Ann ${link}`);
  await expect(page.locator('tbody tr')).toHaveText([/Ann\s*not solved/]);
});

for (const [cause, refuse] of Object.entries({
  blocks: () => {
    IDBFactory.prototype.open = () => {
      throw new DOMException('denied', 'SecurityError');
    };
  },
  full: () => {
    IDBObjectStore.prototype.put = () => {
      throw new DOMException('no room', 'QuotaExceededError');
    };
  },
})) {
  test(`without storage (${cause}), the page works and says that it cannot save`, async ({ page, open }) => {
    await page.addInitScript(refuse);
    await open(SMALL_RING);
    await expect(page.getByRole('alert')).toHaveCount(0);
    await crash(page, 'n2');
    await expect(page.getByRole('alert')).toContainText(new RegExp(`cannot save.*${cause}`));

    await button(page, 'Start over').click();
    await shows(page, 'n2', 'Crash');
    await button(page, 'Runs').click();
    await runsPanel(page).locator('.work').click();
    await shows(page, 'n2', 'crashed');
  });
}

for (const [what, store, damage] of [
  ['a cut content', 'contents', (text) => text.slice(0, 100)],
  ['a content without its branches', 'contents', (text) => text.replace('"branches":[{', '"twigs":[{')],
  ['an entry of another kind', 'entries', () => 'nonsense'],
]) {
  test(`${what} is set aside with a message`, async ({ page, open, server }) => {
    await open('#play/ring');
    await crash(page, 'n2');
    await page.goto(`${server.url}manual/`);
    await changeStored(page, store, damage);

    await open('#play/ring');
    await expect(page.getByRole('alert')).toContainText('set aside');
    await shows(page, 'n2', 'Crash');
    await expect.poll(async () => (await storedEntries(page)).map(({ kind }) => kind)).toEqual(['damaged']);
    await button(page, 'Runs').click();
    await Promise.all([page.waitForEvent('download'), runsPanel(page).locator('.work').click()]);

    await open('#play/ring');
    await expect(page.getByRole('alert')).toHaveCount(0);
  });
}
