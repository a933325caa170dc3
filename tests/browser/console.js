/** What the tests of the console share. */
import { button, expect, output } from './fixtures.js';

export const finds = (page, text) => expect(page.locator('.verdict')).toContainText(text);
export const field = (page, label) => page.getByLabel(label, { exact: true });
export const slider = (page, name) => page.locator(`input[name=${name}]`);
export const answered = (page, text) => expect(page.getByRole('heading', { name: text })).toBeVisible();

export async function openKey(page, key) {
  await field(page, 'Prefix or key').fill(key);
  await field(page, 'Prefix or key').press('Enter');
  await expect(field(page, 'Editor').getByRole('heading', { name: key, exact: true })).toBeVisible();
  await expect(button(page, 'Put')).toBeEnabled();
}

export async function put(page, value) {
  await field(page, 'Value').fill(value);
  await button(page, 'Put').click();
}

export async function logIn(page, user, password) {
  await page.getByLabel('User').fill(user);
  await page.getByLabel('Password').fill(password);
  await button(page, 'Log in').click();
}

/** Opens the playground of `kv play`, and switches to the real nodes. */
export async function openRealNodes(page, machine, tab = 'ring') {
  await page.goto(`${await machine.play()}#play/${tab}`);
  await page.getByRole('link', { name: 'Real nodes' }).click();
  await finds(page, 'All 3 members are healthy');
}

/** The lines that the last command has printed, marked as in the transcript. Remarks are left out. */
export function printedLast(page) {
  return output(page).evaluate((screen) => {
    const lines = [...screen.children];
    const own = lines.slice(lines.findLastIndex((line) => line.matches('.command')) + 1);
    const mark = (line) => (line.matches('.error') ? line.textContent.replace('kv:', '!') : `> ${line.textContent}`);
    return own.filter((line) => !line.matches('.remark')).map(mark);
  });
}
