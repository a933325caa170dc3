/** Keys and clicks do what they seem to. */
import { button, enter, expect, figure, live, more, output, pause, run, shows, test } from './fixtures.js';

const SMALL_RING = '#play/ring/3/2a';
const prompt = (page) => page.getByLabel('Command', { exact: true });
const focusedTag = (page) => page.evaluate(() => document.activeElement.tagName);

test('what is typed in the playground goes to the prompt, and is no key of a presenter', async ({ page, open }) => {
  await open(SMALL_RING);
  await output(page).click();
  await page.keyboard.type('kv put banana 1');
  await expect(prompt(page)).toHaveValue('kv put banana 1');

  await prompt(page).fill('');
  const frame = await pause(page);
  await page.keyboard.type('b.');
  await expect(prompt(page)).toHaveValue('b.');

  await button(page, 'put').press('ArrowLeft');
  await button(page, 'Play').press('PageUp');
  await page.keyboard.press('/');
  await expect(prompt(page)).toBeFocused();
  await expect(prompt(page)).toHaveValue('b.');
  await expect(live(page)).toHaveAttribute('data-frame', frame);
});

test('the arrow keys return to the line that was being typed', async ({ page, open }) => {
  await open(SMALL_RING);
  await enter(page, 'kv get tea');
  await prompt(page).fill('kv put half');
  for (const key of ['ArrowDown', 'ArrowUp']) await page.keyboard.press(key);
  await expect(prompt(page)).toHaveValue('kv get tea');
  await page.keyboard.press('ArrowDown');
  await expect(prompt(page)).toHaveValue('kv put half');
});

test('a long answer that Escape has put away stays away while the run goes on', async ({ page, open }) => {
  await open(SMALL_RING);
  const commandLine = page.getByRole('region', { name: 'Command line' });
  await enter(page, 'kv help');
  await expect(commandLine).toHaveClass(/grown/);
  await page.keyboard.press('Escape');

  const frameNow = async () => Number(await run(page).getAttribute('data-frame'));
  const dismissed = await frameNow();
  await expect.poll(frameNow).toBeGreaterThan(dismissed + 120);
  await expect(commandLine).not.toHaveClass(/grown/);
});

test('the first Tab leads to the command line', async ({ page, open }) => {
  await open(SMALL_RING);
  await page.keyboard.press('Tab');
  await page.keyboard.press('Enter');
  await expect(prompt(page)).toBeFocused();
});

test('the focus stays near a button that goes away, and Escape never leaves the playground', async ({ page, open }) => {
  await open('');
  await page.getByRole('link', { name: 'Playground', exact: true }).first().click();
  await button(page, 'Split').press('Enter');
  await button(page, 'Repair all').press('Enter');
  await expect(button(page, 'Repair all')).toBeHidden();
  await expect.poll(() => focusedTag(page)).not.toMatch(/BODY|DIALOG/);

  for (let press = 0; press < 3; press += 1) await page.keyboard.press('Escape');
  await expect(button(page, 'Split')).toBeVisible();
});

test('Escape closes one thing at a time, the innermost first', async ({ page, open }) => {
  await open('');
  await button(page, 'Enlarge').first().click();
  await button(page, 'Inspect n1').click();
  await expect(page.getByLabel('Inspector')).toBeVisible();
  await more(page);

  await page.keyboard.press('Escape');
  await expect(page.getByRole('region', { name: 'Sharing' })).toBeHidden();
  await expect(button(page, 'Share')).toBeFocused();
  await expect(page.getByLabel('Inspector')).toBeVisible();
  await page.keyboard.press('Escape');
  await expect(page.getByLabel('Inspector')).toBeHidden();
  await expect(page.getByRole('dialog')).toBeVisible();
  await page.keyboard.press('Escape');
  await expect(page.getByRole('dialog')).toBeHidden();
});

test('any key or click ends a black screen, and does nothing else', async ({ page, open }) => {
  await open('#figure/stale/1');
  for (const end of [() => page.keyboard.press('Escape'), () => page.mouse.click(300, 300)]) {
    await page.keyboard.press('b');
    await expect(run(page)).toBeHidden();
    await end();
    await expect(live(page)).toBeVisible();
  }
});

test('a double click crashes a server, and does not start it again', async ({ page, open }) => {
  await open(SMALL_RING);
  await figure(page, 'n2').dblclick({ delay: 80 });
  await pause(page);
  await shows(page, 'n2', 'crashed');
});
