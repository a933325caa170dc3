/** The Lab's switches for the rules of the core. */
import { button, expect, LAB, linkOf, pause, sentence, seriousFindings, test } from './fixtures.js';

test('a switch starts a twin, the runs part where the rule matters, and a link keeps it off', async ({
  page,
  open,
}) => {
  await open(LAB);
  await button(page, 'Rules').click();
  const siblings = page.getByRole('switch', { name: 'Siblings' });
  await siblings.press('Space');
  await expect(siblings).not.toBeChecked();
  await expect(page.locator('.pictures figcaption')).toHaveText([/^Without siblings/, /^With all rules/]);
  await page.getByLabel('Source: Siblings').press('Enter');
  await expect(page.getByText('fn resolve_conflicts')).toBeVisible();
  expect(await seriousFindings(page)).toEqual([]);

  await pause(page);
  await button(page, 'Save with the phone').click();
  await page.getByLabel('Value').fill('tea');
  await button(page, 'Save with the laptop').click();
  await button(page, 'Play').click();
  await expect(sentence(page)).toContainText(/Without siblings: .* With all rules: /);

  await page.goto(await linkOf(page));
  await expect(page.locator('.pictures figcaption').first()).toContainText('Without siblings');
});
