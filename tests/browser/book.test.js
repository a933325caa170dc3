/** The book: its static pages, its live figures, its search, and addresses that nothing has. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { chromium } from '@playwright/test';
import { CHAPTERS, LAUNCH, PAGE, servePage } from './browser.js';
import { button, expect, seriousFindings, test, variants } from './fixtures.js';

/** The running figure of a section. */
const run = (page, section, step = 0) => page.locator(`#${section} .window`).nth(step).locator('> .run');

async function showFigure(page, section, step = 0) {
  await page
    .locator(`#${section} .window`)
    .nth(step)
    .evaluate((it) => it.scrollIntoView({ block: 'center' }));
  await expect(run(page, section, step)).toHaveAttribute('data-live', 'true');
  return run(page, section, step);
}

test.describe('without scripts', () => {
  test.use({ javaScriptEnabled: false });

  test('each page has its own title and preview, a picture of each figure, and links that lead somewhere', async ({
    page,
    server,
  }) => {
    const [titles, addresses, links] = [new Set(), new Set(), new Set()];
    for (const folder of ['book', ...CHAPTERS]) {
      await page.goto(`${server.url}${folder}/`);
      titles.add(await page.title());
      expect(existsSync(join(PAGE, folder, await page.locator('[property="og:image"]').getAttribute('content')))).toBe(
        true,
      );
      await expect(page.locator('.window:has(.server)')).toHaveCount(await page.locator('.figure').count());
      await expect(page.locator('main')).not.toContainText(/[{}]|\*\*/, { useInnerText: true });
      const ids = await page.locator('[id]').evaluateAll((all) => all.map(({ id }) => id));
      expect(new Set(ids).size, folder).toBe(ids.length);
      for (const id of ['', ...ids]) addresses.add(page.url() + (id && `#${id}`));
      for (const link of await page.locator('a').evaluateAll((all) => all.map(({ href }) => href))) links.add(link);
    }
    expect(titles.size).toBe(CHAPTERS.length + 1);
    const inBook = [...links].filter(
      (it) => it.startsWith(server.url) && !it.startsWith(`${server.url}#`) && it !== server.url,
    );
    expect(inBook.filter((it) => !addresses.has(it))).toEqual([]);
  });

  test('a guess is answered', async ({ page, server }) => {
    await page.goto(`${server.url}raft/#election`);
    const guess = page.locator('#election .guess').first();
    await expect(guess.getByText('Yes')).toBeHidden();
    await guess.getByLabel('The write has to wait').check();
    await expect(guess.getByText('Yes')).toBeVisible();
  });
});

test('figures run only in view, move nothing, and give their workers back', async ({ page, server }) => {
  await page.goto(`${server.url}replication/`);
  const places = () =>
    page.locator('h2').evaluateAll((all) => all.map((it) => it.getBoundingClientRect().top + scrollY));
  await page.evaluate(() => document.fonts.ready);
  const before = await places();
  // The phone of this figure never stops asking.
  const endless = await showFigure(page, 'plug');
  await expect(endless).toHaveAttribute('data-phase', 'done');
  const next = await showFigure(page, 'join');
  const frame = await endless.getAttribute('data-frame');
  await expect(next).toHaveAttribute('data-phase', 'done');
  await expect(endless).toHaveAttribute('data-frame', frame);
  for (const section of ['quorum', 'stale', 'overlap']) await showFigure(page, section);
  await expect(endless).toHaveCount(0);
  await expect.poll(() => page.workers().length).toBeLessThanOrEqual(4);
  expect(await places()).toEqual(before);
});

test('a slider changes the outcome, and the figure says that the text no longer applies @quick', async ({
  page,
  server,
}) => {
  await page.goto(`${server.url}replication/#stale-read`);
  const figure = await showFigure(page, 'stale', 1);
  await figure.locator('[name=read_quorum]').press('End');
  await expect(figure.locator('.remark')).toContainText('because you set R = 3');
  await button(figure, 'Reset').click();
  await expect(figure.locator('.sentence')).toContainText('although there was a newer value');
  await expect(figure.locator('.remark')).toHaveText('');
  await expect(page).toHaveURL(/#stale-read$/);
});

test('in the playground, a write is replicated, a timer runs out, and a message is dropped', async ({
  page,
  server,
}) => {
  await page.goto(`${server.url}raft/#playground`);
  const figure = await showFigure(page, 'playground');
  await figure.getByLabel('Speed').selectOption('4');
  await button(figure, 'Write eggs').click();
  await expect(figure.locator('td', { hasText: 'eggs' })).toHaveCount(5);
  await button(figure, 'Pause').click();
  await button(figure, /^n3[,.]/).press('Enter');
  await expect(figure.getByLabel('Inspector')).toContainText('currentTerm');
  await button(figure, 'Time out now').click();
  await expect(figure.getByRole('heading')).toContainText('→');
  await button(figure, 'Drop it').click();
  await expect(figure.locator('.sentence')).toContainText('dropped');
  await figure.getByRole('switch', { name: 'Pre-vote' }).click();
  await button(figure, /^n4[,.]/).press('Enter');
  await button(figure, 'Time out now').click();
  await expect(figure.getByRole('row', { name: /^n4/ })).toContainText('term 3');
});

test('a term is two actions away, from the course and from the book', async ({ page, open }) => {
  await open();
  await button(page, /^Lessons/).click();
  await expect(page.getByRole('link', { name: /^Merkle tree · Two servers/ })).toBeVisible();
  for (const [query, heading] of [
    ['merkle', 'Merkle tree'],
    ['fencing', 'Lease'],
  ]) {
    await page.locator('.scripted, .app.page').getByLabel('Find a topic').fill(query);
    await page.keyboard.press('Enter');
    await expect(page.getByRole('heading', { name: heading, exact: true })).toBeInViewport();
  }
});

test('an address that nothing has offers the search', async ({ server }) => {
  // The shared context allows no failed requests.
  const browser = await chromium.launch(LAUNCH);
  const page = await browser.newPage();
  for (const address of [
    'bloom-filters/',
    'storage/bloom/filter',
    'raft/#bloom',
    '#learn/bloomfilter/1',
    '#bloom-filter',
  ]) {
    await page.goto('about:blank');
    await page.goto(server.url + address);
    if (address.startsWith('#')) await page.getByRole('link', { name: 'Search the book' }).click();
    await expect(page.getByRole('search'), address).toContainText(/Nothing has the address.*(Bloom filter|the index)/);
  }
  await browser.close();
});

test.describe('offline', () => {
  test.use({ serviceWorkers: 'allow' });

  test('after one chapter has loaded, the others run without the server', async ({ page }) => {
    const server = await servePage();
    await page.goto(`${server.url}storage/`);
    await page.waitForFunction(() => navigator.serviceWorker.controller !== null);
    server.close();
    await page.goto(`${server.url}order/`);
    await showFigure(page, 'siblings');
  });
});

const SCREENS = [
  [390, 'dark'],
  [1366, 'light'],
  [390, 'light'],
  [1366, 'dark'],
];

for (const [width, colorScheme] of variants(SCREENS, 3)) {
  test(`the pages fit a width of ${width}, and axe finds nothing serious in ${colorScheme}`, async ({
    page,
    server,
  }) => {
    await page.setViewportSize({ width, height: 664 });
    await page.emulateMedia({ colorScheme, reducedMotion: 'reduce' });
    for (const folder of variants(['book', ...CHAPTERS], 4)) {
      await page.goto(`${server.url}${folder}/`);
      if (folder !== 'book') await showFigure(page, await page.locator('main > section').nth(1).getAttribute('id'));
      expect(await page.evaluate(() => document.documentElement.scrollWidth), folder).toBe(width);
      expect(await seriousFindings(page), folder).toEqual([]);
    }
  });
}
