/** Enlarged figures as slides, and own lessons. */
import { readdirSync, readFileSync } from 'node:fs';

import { button, expect, finish, live, reaches, run, sentence, test, variants } from './fixtures.js';

const FOLDER = new URL('../../web/lessons/', import.meta.url);
const FILES = readdirSync(FOLDER, { recursive: true }).filter((file) => /^(failures\/)?\d.*\.txt$/.test(file));
const EXAMPLE = /```text\n([^`]*)/.exec(readFileSync(new URL('../../docs/lessons.md', import.meta.url), 'utf8'))[1];

for (const file of variants(FILES, 12)) {
  const name = file.replace(/^\D*\d+-|\.txt$/g, '');
  const steps = readFileSync(new URL(file, FOLDER), 'utf8')
    .split(/^take .*/m)
    .slice(0, -1);

  test(`the lesson "${name}" ends each step with its right answer`, async ({ page, open }) => {
    await open(`#figure/${name}/1`);
    for (const [index, step] of steps.entries()) {
      if (index > 0) await page.keyboard.press('PageDown');
      await reaches(page, 'asking');
      const right = step.match(/^[-=]/gm)?.indexOf('=');
      const choice = right === undefined ? null : page.locator('.text button').nth(right);
      await choice?.press('Space');
      await finish(page);
      if (choice) await expect(choice).toContainText('✓');
      await expect(page.locator('.side .conclusion')).toBeVisible();
      await expect(page.locator('.side')).not.toContainText('{', { useInnerText: true });
    }
  });
}

test('an own lesson is checked, and then plays from its link', async ({ page, server }) => {
  await page.goto(`${server.url}#write`);
  await page.getByLabel('Text of the lesson').fill(EXAMPLE.replace('show', 'shout'));
  await button(page, 'Check and play').click();
  await expect(page.getByRole('alert')).toContainText(/Line \d+: shout is not a command/);
  await page.getByLabel('Text of the lesson').fill(EXAMPLE.replace('title ', 'title <img src=x>'));
  await expect(page.getByRole('alert')).toBeEmpty();
  await button(page, 'Check and play').click();
  await expect(page).toHaveURL(/#own=/);
  await page.reload();
  await reaches(page, 'asking');
  await expect(page.getByRole('heading')).toContainText('<img src=x>');
  await finish(page);
  await expect(button(page, /^An error/)).toContainText('✓');
});

test('a clicker walks from event to event, and through the book in its order @quick', async ({ page, open }) => {
  await open('#figure/one-copy/1');
  for (const [key, text] of [
    ['PageDown', /^\s*n3 crashed.\s*$/],
    ['PageDown', /got an error/],
    ['PageUp', /^\s*n3 crashed.\s*$/],
  ]) {
    await page.keyboard.press(key);
    await expect(sentence(page)).toHaveText(text);
    await expect(live(page)).toHaveAttribute('data-running', 'false');
  }
  await finish(await open('#figure/cut-off/1'));
  await page.keyboard.press('ArrowRight');
  await expect(page.getByRole('heading')).toHaveText('The logs differ. How are they repaired?');
  await page.keyboard.press('ArrowLeft');
  await expect(page).toHaveURL(/cut-off\/1$/);
  await page.keyboard.press('b');
  await expect(run(page)).toBeHidden();
});
