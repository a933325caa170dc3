/** The Lab's clients with a purpose, and its regions. */
import { button, expect, figure, LAB, seriousFindings, shows, test } from './fixtures.js';

test.beforeEach(({ open }) => open(LAB));

const figures = (page) => page.locator('.stage .figures');

for (const [fencing, result] of [
  [false, 'accepted'],
  [true, 'refused'],
]) {
  test(`the write of a frozen holder is ${result}`, async ({ page }) => {
    test.slow();
    await button(page, 'Clients').click();
    await page.getByLabel('Purpose').selectOption('Lock');
    await page.getByRole('switch', { name: 'Fencing' }).setChecked(fencing);
    await button(page, 'Start').click();
    const holder = page.locator('.stage .client', { hasText: 'holds the lock' });
    const [name] = /phone|laptop/.exec(await holder.textContent());
    await button(page, `Freeze ${name}`).click();
    await shows(page, name, 'frozen');
    await expect(figures(page)).toContainText('two holders');
    await expect(figure(page, name === 'phone' ? 'laptop' : 'phone')).toHaveAccessibleName(/told saved/);
    await button(page, `Wake ${name}`).click();
    await expect(figures(page)).toContainText(`1 stale write ${result}`);
  });
}

test('regions get their latencies, and can be cut off', async ({ page }) => {
  await button(page, 'Cluster').click();
  await page.getByLabel('Regions').selectOption('3');
  await shows(page, 'n5', 'south');
  await page.getByLabel('Between east and west').fill('80');
  await page.keyboard.press('Enter');
  await expect(figures(page)).toContainText('east–west 80 ms · east–south 200 ms');
  await button(page, 'Cut off east').click();
  await expect(button(page, 'Repair the cable between n2 and n3')).toBeAttached();
  expect(await seriousFindings(page)).toEqual([]);
});
