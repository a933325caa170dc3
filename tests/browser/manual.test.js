/** The manual on the site: its links, its part in the search, the ways between the tour and the book, and its layout. */
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { CHAPTERS, PAGE, servePage } from './browser.js';
import { expect, live, seriousFindings, test, variants } from './fixtures.js';

const PAGES = readdirSync(join(PAGE, 'manual'), { recursive: true })
  .filter((file) => file.endsWith('index.html'))
  .map((file) => `manual/${file.replace('index.html', '')}`);

async function search(page, query) {
  await page.getByLabel('Find a topic').fill(query);
  await page.keyboard.press('Enter');
}

test.describe('on a phone without scripts', () => {
  test.use({ javaScriptEnabled: false, viewport: { width: 360, height: 664 } });

  test('every page fits and is in the navigation, and all links, anchors and images exist', async ({
    page,
    server,
  }) => {
    const addresses = new Set();
    const links = new Set();
    for (const folder of ['', 'book/', ...CHAPTERS.map((chapter) => `${chapter}/`), ...PAGES]) {
      await page.goto(server.url + folder);
      const found = await page.evaluate(() => ({
        ids: [...document.querySelectorAll('[id]')].map(({ id }) => `#${encodeURI(id)}`),
        links: [...document.querySelectorAll('.manual a, a[href*="manual/"]')].map(({ href }) => href),
        broken: [...document.images].filter((image) => image.naturalWidth === 0).map(({ src }) => src),
        width: document.documentElement.scrollWidth,
        isListed: document.querySelector('.pages [aria-current]') !== null,
      }));
      for (const id of ['', ...found.ids]) addresses.add(page.url() + id);
      for (const link of found.links) links.add(link.replace(/#(figure|challenge|scene)\/.*/, ''));
      const { broken, width, isListed } = found;
      expect
        .soft({ broken, width, isListed }, folder)
        .toEqual({ broken: [], width: 360, isListed: /^manual\/./.test(folder) });
    }
    const { origin } = new URL(server.url);
    expect([...links].filter((link) => link.startsWith(origin) && !addresses.has(link))).toEqual([]);
  });
});

test('the search loads the manual when it is used, and Enter waits for that @quick', async ({ page, open }) => {
  const held = [];
  await page.route('**/manual/**', (route) => held.push(route), { times: 1 });
  await open();
  expect(held).toEqual([]);
  await search(page, 'unknown_path');
  await expect.poll(() => held.length).toBe(1);
  await held[0].continue();
  await page.waitForURL(/manual\/reference\/errors/);
  await expect(page.locator('tr:target', { hasText: 'unknown_path' })).toBeInViewport({ ratio: 0.9 });

  await search(page, 'read_quorum');
  await page.waitForURL(/manual\/reference\/settings\/#read_quorum$/);
  await page.getByLabel('Find a topic').fill('merkle');
  await expect(page.locator('.results a[href*="repair/#merkle"]')).toBeVisible();
  await expect(page.locator('.results a', { hasText: 'Manual' }).first()).toBeVisible();
});

test('the part that the reader is in answers first', async ({ page, server }) => {
  for (const [folder, answer] of [
    ['manual/', /manual\/cluster\/#add-a-node$/],
    ['book/', /replication\/#join$/],
  ]) {
    await page.goto(server.url + folder);
    await page.getByLabel('Find a topic').fill('add a node');
    await expect(page.locator('.results a').first()).toHaveAttribute('href', answer);
  }
});

for (const [from, query] of [
  ['book/', 'are virtual nodes replicas'],
  ['replication/', 'are virtual nodes replicas'],
  ['replication/#virtual-nodes', 'are virtual nodes replicas'],
  ['manual/', 'standby takes over when the primary is killed'],
  ['manual/testing/', 'standby takes over when the primary is killed'],
]) {
  test(`from ${from}, "${query}" lands on the passage that it quotes`, async ({ page, server }) => {
    await page.setViewportSize({ width: 390, height: 664 });
    await page.goto(server.url + from);
    await page.getByLabel('Find a topic').fill(query);
    const quote = await page.locator('.results a:first-of-type q').textContent();
    await page.keyboard.press('Enter');
    await expect(page.locator('main').getByText(quote)).toBeInViewport({ ratio: 0.5 });
  });
}

test('the book leads to the tour, and the tour to the next page and back to the figure', async ({ page, server }) => {
  await page.goto(`${server.url}raft/#election`);
  await page.locator('#election a[href*="manual/tour/raft/"]').click();
  await expect(page.locator('figcaption').first()).toContainText('kv-core/src/');
  await page.locator('[rel=next]').click();
  await page.locator('[rel=prev][href$="tour/raft/"]').click();
  await page.locator('article a[href$="../raft/#election"]').first().click();
  await expect(live(page.locator('#election')).first()).toBeInViewport();
});

test.describe('offline', () => {
  test.use({ serviceWorkers: 'allow' });

  test('the manual is kept once one of its pages was opened', async ({ page }) => {
    const server = await servePage();
    const isKept = () => page.evaluate((url) => caches.match(url).then(Boolean), `${server.url}manual/search.json`);
    await page.goto(`${server.url}book/`);
    await page.waitForFunction(() => navigator.serviceWorker.controller !== null);
    expect(await isKept()).toBe(false);
    await page.goto(`${server.url}manual/`);
    await expect.poll(isKept).toBe(true);
    server.close();
    await search(page, 'kv backup');
    await expect(page.getByRole('heading', { name: 'kv backup', exact: true })).toBeInViewport();
  });
});

for (const [width, colorScheme] of [
  [360, 'dark'],
  [1366, 'light'],
]) {
  test(`the manual fits a width of ${width}, and axe finds nothing serious in ${colorScheme}`, async ({
    page,
    server,
  }) => {
    await page.setViewportSize({ width, height: 664 });
    await page.emulateMedia({ colorScheme });
    for (const folder of ['manual/tour/raft/', ...variants(PAGES, 20)]) {
      await page.goto(server.url + folder);
      expect(await page.evaluate(() => document.documentElement.scrollWidth), folder).toBe(width);
      expect(await seriousFindings(page), folder).toEqual([]);
    }
  });
}
