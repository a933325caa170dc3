/** The book: its static pages, its live figures, its search, and addresses that nothing has. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { chromium } from '@playwright/test';
import { CHAPTERS, LAUNCH, PAGE, servePage } from './browser.js';
import { button, expect, figure, live, save, sentence, seriousFindings, shows, test, variants } from './fixtures.js';

/** The running figure of a section. */
const running = (page, section, step = 0) => page.locator(`#${section} .window`).nth(step).locator('> .run');

/** A section that was never in view has only an estimated height, so its content seems to lie on the next one. */
const layOutAll = (page) => page.addStyleTag({ content: 'section { content-visibility: visible !important }' });

async function showFigure(page, section, step = 0) {
  await page
    .locator(`#${section} .window`)
    .nth(step)
    .evaluate((element) => element.scrollIntoView({ block: 'center' }));
  await expect(running(page, section, step)).toHaveAttribute('data-live', 'true');
  return running(page, section, step);
}

test.describe('without scripts', () => {
  test.use({ javaScriptEnabled: false });

  test('each page has its own title and preview, a picture of each figure, and links that lead somewhere', async ({
    page,
    server,
  }) => {
    const titles = new Set();
    const addresses = new Set();
    const links = new Set();
    for (const folder of ['book', ...CHAPTERS]) {
      await page.goto(`${server.url}${folder}/`);
      titles.add(await page.title());
      expect(existsSync(join(PAGE, folder, await page.locator('[property="og:image"]').getAttribute('content')))).toBe(
        true,
      );
      await expect(page.locator('.figure .ending:visible:has(.server, .diagram)')).toHaveCount(
        await page.locator('.figure').count(),
      );
      await expect(page.locator('main')).not.toContainText(/[{}]|\*\*/, { useInnerText: true });
      const ids = await page.locator('[id]').evaluateAll((all) => all.map(({ id }) => id));
      expect(new Set(ids).size, folder).toBe(ids.length);
      for (const id of ['', ...ids]) addresses.add(page.url() + (id && `#${id}`));
      for (const link of await page.locator('a').evaluateAll((all) => all.map(({ href }) => href))) links.add(link);
    }
    expect(titles.size).toBe(CHAPTERS.length + 1);
    const inBook = [...links].filter(
      (link) =>
        link.startsWith(server.url)
        && !link.startsWith(`${server.url}#`)
        && link !== server.url
        // The tests of the manual follow these.
        && !link.startsWith(`${server.url}manual/`)
        && !/#(play$|challenge\/)/.test(link),
    );
    expect(inBook.filter((link) => !addresses.has(link))).toEqual([]);
  });

  test('a guess is answered', async ({ page, server }) => {
    await page.goto(`${server.url}raft/#tie`);
    const guess = page.locator('#tie .guess').first();
    await expect(guess.getByText('Right')).toBeHidden();
    await guess.getByLabel('Neither').check();
    await expect(guess.getByText('Right')).toBeVisible();
  });
});

test('figures run only in view, move nothing, and give their workers back', async ({ page, server }) => {
  await page.goto(`${server.url}replication/`);
  const places = () =>
    page.locator('h2').evaluateAll((all) => all.map((heading) => heading.getBoundingClientRect().top + scrollY));
  await layOutAll(page);
  await page.evaluate(() => document.fonts.ready);
  const before = await places();

  const endless = await showFigure(page, 'plug');
  await expect(endless).toHaveAttribute('data-running', 'false');
  await figure(endless, 'n1').click();
  const next = await showFigure(page, 'join');
  await button(next, 'Add a server').click();
  const frame = await endless.getAttribute('data-frame');
  await expect(next).toHaveAttribute('data-phase', 'done');
  await expect(endless).toHaveAttribute('data-frame', frame);
  for (const section of ['quorum', 'stale', 'overlap']) await showFigure(page, section);
  await expect(endless).toHaveCount(0);
  await expect.poll(() => page.workers().length).toBeLessThanOrEqual(4);
  expect(await places()).toEqual(before);
  await shows(await showFigure(page, 'plug'), 'n1', 'crashed');
});

test('Enlarge keeps the run, and Back returns to the same place in the text @quick', async ({ page, server }) => {
  await page.goto(`${server.url}replication/`);
  const small = await showFigure(page, 'one-copy');
  await figure(small, 'n3').click();
  await expect(small).toContainText('n3 crashed. The phone got an error');
  const place = await page.evaluate(() => scrollY);
  await button(small, 'Enlarge').click();
  await page.getByRole('dialog').getByLabel('N, copies').press('End');
  await page.goBack();
  await expect(small).toContainText('N = 3: n3 crashed. The phone got “milk”');
  await expect(button(small, 'Enlarge')).toBeFocused();
  expect(await page.evaluate(() => scrollY)).toBe(place);
});

for (const way of ['the browser', 'the page', 'the page, after a reload']) {
  test(`Back of ${way} returns to the figure, although the address has an anchor`, async ({ page, server }) => {
    await page.goto(`${server.url}raft/`);
    await page.getByRole('navigation', { name: 'Sections' }).getByRole('link', { name: 'Consensus' }).click();
    const small = await showFigure(page, 'cut-off');
    const top = () =>
      page
        .locator('#cut-off .window')
        .first()
        .evaluate((element) => Math.round(element.getBoundingClientRect().top));
    const before = await top();

    await button(small, 'Enlarge').click();
    await expect(live(page.getByRole('dialog'))).toBeVisible();
    if (way.endsWith('reload')) await page.reload();
    if (way === 'the browser') await page.goBack();
    else await button(page, '← Back').click();

    await expect(page).toHaveURL(/#coupon$/);
    await expect(live(page.locator('#cut-off')).first()).toBeInViewport();
    if (!way.endsWith('reload')) expect(await top()).toBe(before);
  });
}

test('Enlarge makes the servers and the text of a diagram larger', async ({ page, server }) => {
  const sizesOf = (figure) =>
    figure.evaluate((run) => {
      const diagram = run.querySelector('.diagram');
      const text = diagram ? [parseFloat(getComputedStyle(diagram).fontSize)] : [];
      return [...[...run.querySelectorAll('.server')].slice(0, 1).map(({ offsetWidth }) => offsetWidth), ...text];
    });
  await page.setViewportSize({ width: 1440, height: 900 });

  for (const address of [
    '',
    'replication/#stale',
    'repair/#merkle',
    'raft/#log',
    'storage/#tables',
    'failures/#lock',
  ]) {
    await page.goto(server.url + address);
    const small = address ? await showFigure(page, address.split('#')[1]) : live(page);
    const before = await sizesOf(small);

    await button(small, 'Enlarge').click();
    const after = await sizesOf(live(page.getByRole('dialog')));
    for (const [index, size] of before.entries()) expect(after[index], address).toBeGreaterThan(1.1 * size);
  }
});

test('the home page is drawn before any script has loaded, and nothing done to it is lost', async ({
  page,
  server,
}) => {
  let release;
  const released = new Promise((resolve) => (release = resolve));
  await page.route('**/*.{js,wasm}', (route) => released.then(() => route.continue()));
  await page.goto(server.url, { waitUntil: 'commit' });
  await figure(page, 'n2').click();
  await page.getByLabel('R, copies').press('End');
  release();
  await expect(sentence(page)).toContainText(/R = 3: n2 crashed. Bob got an error/);
});

test('on paper, each figure shows how it ends', async ({ page, open }) => {
  await open('raft/');
  await page.pdf();
  await page.emulateMedia({ media: 'print' });
  await expect(page.locator('.ending:visible:has(.server)')).toHaveCount(await page.locator('.figure').count());
});

test('a host that does not know the type of WebAssembly can serve the page', async ({ page, open }) => {
  await page.route('**/*.wasm', async (route) =>
    route.fulfill({ body: await (await route.fetch()).body(), contentType: 'application/octet-stream' }),
  );
  await open();
  await figure(page, 'n2').click();
  await expect(sentence(page)).toContainText('n2 crashed');
});

test('old addresses lead to their sections', async ({ page, server }) => {
  for (const [old, now] of [
    ['replication/#stale-2', 'replication/#stale'],
    ['order/#causality-3', 'order/#causality-2'],
    ['failures/#overwritten', 'raft/#overwritten'],
    ['raft/#fencing-token', 'failures/#lock'],
  ]) {
    await page.goto(server.url + old, { waitUntil: 'commit' });
    await expect(page).toHaveURL(server.url + now);
    await expect(page.locator(':target')).toBeAttached();
  }
});

test('in the playground, a write is replicated, a timer runs out, and a message is dropped', async ({
  page,
  server,
}) => {
  await page.goto(`${server.url}raft/#playground`);
  const figure = await showFigure(page, 'playground');
  await save(figure);
  await expect(figure.locator('td', { hasText: 'eggs' })).toHaveCount(5);
  await button(figure, 'Pause').click();
  await button(figure, 'Inspect n3').press('Enter');
  await expect(figure.getByLabel('Inspector')).toContainText('currentTerm');
  await button(figure, 'Time out now').click();
  await expect(figure.getByRole('heading')).toContainText('Vote');
  await button(figure, 'Drop').click();
  await expect(button(figure, 'Drop')).toHaveCount(0);
  await figure.getByRole('switch', { name: 'Pre-vote' }).click();
  await button(figure, 'Inspect n4').press('Enter');
  await button(figure, 'Time out now').click();
  await expect(figure.getByRole('row', { name: /^n4/ })).toContainText('term 3');
});

test('a term is two actions away, from the home page and from the book', async ({ page, open }) => {
  await open();
  for (const [query, heading] of [
    ['merkle', 'Merkle tree'],
    ['fencing', 'Lease'],
  ]) {
    await page.locator('[data-screen]').getByLabel('Find a topic').fill(query);
    await page.keyboard.press('Enter');
    await expect(page.getByRole('heading', { name: heading, exact: true })).toBeInViewport();
  }
});

test('an address that nothing has offers the search', async ({ server }) => {
  // The shared context allows no failed requests.
  const browser = await chromium.launch(LAUNCH);
  const page = await browser.newPage();
  for (const address of ['bloom-filters/', 'storage/bloom/filter', 'raft/#blom', '#bloom-filters']) {
    await page.goto('about:blank');
    await page.goto(server.url + address, { waitUntil: 'commit' });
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
      await layOutAll(page);
      if (folder !== 'book') await showFigure(page, await page.locator('main > section').nth(1).getAttribute('id'));
      expect(await page.evaluate(() => document.documentElement.scrollWidth), folder).toBe(width);
      expect(await seriousFindings(page), folder).toEqual([]);
    }
  });
}
