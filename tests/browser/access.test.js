/** The page for everybody: by keyboard, by touch, with a screen reader, in both themes and on small screens. */
import {
  button,
  choose,
  expect,
  figure,
  finish,
  ONE_KEY,
  more,
  pause,
  run,
  save,
  seriousFindings,
  showAll,
  shows,
  test,
  variants,
  VIEWS,
} from './fixtures.js';

const SCREENS = [
  [390, 664, 'dark'],
  [1366, 650, 'light'],
  [390, 664, 'light'],
  [1366, 650, 'dark'],
  [1440, 900, 'light'],
  [1440, 900, 'dark'],
];

async function expectInView(page, selector) {
  for (const part of await run(page).locator(selector).all()) await expect(part).toBeInViewport({ ratio: 0.98 });
}

/** On a phone, the settings and the views take turns. */
async function showView(page, view) {
  const takesTurns = await button(page, 'Views').isVisible();
  if (takesTurns) await button(page, 'Settings').click();
  await choose(page, view);
  if (takesTurns) await button(page, 'Views').click();
}

for (const [width, height, colorScheme] of variants(SCREENS, 5)) {
  test.describe(`${width} by ${height}, ${colorScheme}`, () => {
    test.use({ viewport: { width, height }, colorScheme, reducedMotion: 'reduce' });

    test('the stage, its sentence and its controls are in view together', async ({ page, open }) => {
      for (const address of ['', '#figure/overlap/1']) {
        await open(address);
        await expectInView(page, '.server, .client, .sentence, .sliders, .bar');
      }
    });

    test('the stage and the view are visible together', async ({ page, open }) => {
      for (const address of ['#figure/cut-off/1', '#challenge/figure-8', ONE_KEY]) {
        await open(address);
        if (address === ONE_KEY) await showView(page, 'Storage');
        await run(page).evaluate((element) => element.scrollTo(0, 0));
        await expect(page.getByRole('group', { name: 'Diagram' })).toBeInViewport({ ratio: 0.98 });
        await expectInView(page, '.server, .client');
      }
    });

    test('the stage stays in view while any slider of the playground moves', async ({ page, open }) => {
      await open(ONE_KEY);
      await showAll(page);
      await page.getByRole('region', { name: 'Storage' }).getByRole('slider').last().press('End');
      await expectInView(page, '.server, .client');
    });

    test('axe finds nothing serious in lessons', async ({ page, open }) => {
      for (const change of [
        () => open(),
        () => open('?embed#figure/election/1'),
        () => open('#figure/election/1'),
        () => open('#figure/stale/1').then(() => finish(page)),
        () => more(page),
        () =>
          button(page, 'Edit a copy')
            .click()
            .then(() => page.getByLabel('Text of the lesson').waitFor()),
      ]) {
        await change();
        expect(await seriousFindings(page)).toEqual([]);
      }
    });

    test('axe finds nothing serious in any view or panel of the playground', async ({ page, open }) => {
      await open(ONE_KEY);
      await save(page);
      await shows(page, 'n2', 'has eggs');
      await pause(page);
      await showAll(page);
      for (const name of ['Events', 'Checks']) await page.getByText(name, { exact: true }).click();
      expect(await seriousFindings(page)).toEqual([]);
      for (const view of VIEWS) {
        await showView(page, view);
        await page.locator('.view').getByRole('region', { name: view }).waitFor();
        expect(await seriousFindings(page), view).toEqual([]);
      }
    });
  });
}

test('Tab reaches every control of the playground, and Enter uses it', async ({ page, open }) => {
  await open('#play/ring/5/5eed');
  await pause(page);
  const controls = run(page).locator('a[href], button:not(.message), input, select, summary').filter({ visible: true });
  await page.evaluate(() => document.addEventListener('focusin', ({ target }) => (target.wasReached = true)));
  await controls.first().focus();
  // A card that gets the focus shows its view, so the number of controls changes on the way.
  const last = await controls.last().elementHandle();
  while (!(await last.evaluate((control) => control.wasReached))) await page.keyboard.press('Tab');
  const unreached = await controls.evaluateAll((all) =>
    all.filter((control) => !control.wasReached).map((control) => control.outerHTML),
  );
  expect(unreached).toEqual([]);
  await figure(page, 'n2').press('Enter');
  await shows(page, 'n2', 'crashed');
  await button(page, 'Inspect n2').press('Enter');
  await page.getByLabel('Inspector').press('Escape');
  await expect(button(page, 'Inspect n2')).toBeFocused();
});

test('the theme can be switched, and the choice is remembered', async ({ page, open }) => {
  await open();
  await button(page, 'Theme').click();
  await open();
  await expect(page.locator('.app')).toHaveCSS('color-scheme', 'dark');
});

test.describe('by touch', () => {
  test.use({ hasTouch: true, viewport: { width: 390, height: 664 } });

  test('a node can be crashed', async ({ page, open }) => {
    await open(ONE_KEY);
    await figure(page, 'n3').tap();
    await shows(page, 'n3', 'crashed');
  });
});
