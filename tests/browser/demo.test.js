/** Demos: the recipient sees what the sender saw, as a link, embedded, as slides and as a file. */
import { pathToFileURL } from 'node:url';
import {
  button,
  expect,
  figure,
  finish,
  isReproduced,
  LAB,
  linkOf,
  reaches,
  screenOf,
  sentence,
  shows,
  slider,
  test,
  variants,
  VIEWS,
  watchToEnd,
} from './fixtures.js';
import { makeStaleRead } from './stale-read.js';

/** Shares what the page shows, and compares that with the end of the demo in another tab. */
async function compareScreens({ page, context, open }, view) {
  const link = await linkOf(page);
  const recipient = await open(link, await context.newPage());
  await watchToEnd(recipient);
  await isReproduced(recipient);
  // A demo does not show the hash of its run. Only the Merkle view speaks of hashes, those of its trees.
  await expect(recipient.getByText('hash')).toHaveText(view === 'Merkle' ? [/^Hashes that differ now/] : []);
  await expect(async () => expect(await screenOf(recipient)).toEqual(await screenOf(page))).toPass();
}

test('a captioned demo of a stale read takes fewer than twelve actions', async ({ page, open }) => {
  await open(LAB);
  let actions = 0;
  await makeStaleRead(page, async (action) => (await action(), (actions += 1)));
  expect(actions).toBeLessThan(12);
  await expect(page.getByText('The link was copied.')).toBeVisible();

  await open(await page.getByLabel('Link').inputValue());
  await expect(page.getByRole('log')).toHaveText('The laptop still sees milk.');
  await shows(page, 'laptop', 'was told milk');
});

for (const view of variants(VIEWS, 2)) {
  test(`the recipient sees the same ${view} view`, async ({ page, context, open }) => {
    await open(LAB);
    await page.getByLabel('Keyspace').selectOption({ 'Raft log': 'strong', Time: 'causal' }[view] ?? 'eventual');
    await button(page, view).click();
    await figure(page, 'n5').click();
    await button(page, 'Save with the phone').click();
    await expect(button(page, /has eggs/).first()).toBeVisible();
    await compareScreens({ page, context, open }, view);
  });
}

test('a demo begins with the key that its sender has chosen', async ({ page, open }) => {
  await open(LAB);
  await page.getByLabel('Keyspace').selectOption('strong');
  await button(page, 'Raft log').click();
  await button(page, 'Save with the phone').click();
  await open(await linkOf(page));
  await expect(page.getByRole('region', { name: 'Raft log' })).toContainText(/term \d+\s*leader/);
  await expect(slider(page, 'election_timeout_ms')).toBeVisible();
  await expect(slider(page, 'write_quorum')).toHaveCount(0);
});

test('an embedded demo opens on its result, with the caption above the stage and the view', async ({ page, open }) => {
  await open(LAB);
  await button(page, 'Versions').click();
  await makeStaleRead(page);
  const link = await page.getByLabel('Link').inputValue();
  await page.setViewportSize({ width: 800, height: 480 });
  await open(link.replace('#', '?embed#'));
  await shows(page, 'laptop', 'was told milk');
  for (const part of await page.locator('.latest, .server, .client, .drawing').all())
    await expect(part).toBeInViewport({ ratio: 0.99 });
  const [caption, stage] = await Promise.all(['.latest', '.stage'].map((it) => page.locator(it).boundingBox()));
  expect(caption.y + caption.height).toBeLessThanOrEqual(stage.y);
  await button(page, 'Watch from the start').click();
  await expect(page.getByRole('log')).toBeEmpty();
});

test('a demo waits at its opening and at each caption, which can have bold words and links', async ({ page, open }) => {
  await open(LAB);
  await makeStaleRead(page);
  await page.getByLabel('Opening').fill('Read **this** [paper](https://example.org/a), not [that](javascript:b).');
  await page.getByRole('textbox', { name: 'phone: saved' }).fill('The phone saves eggs.');
  await expect(button(page, 'Copy link')).toBeEnabled();
  await open(await page.getByLabel('Link').inputValue());
  const log = page.getByRole('log');
  await expect(log.locator('strong')).toHaveText('this');
  await expect(log.getByRole('link')).toHaveAttribute('href', 'https://example.org/a');
  await button(page, 'Watch').click();
  await expect(button(page, 'Continue')).toBeVisible();
  await expect(log.locator('.latest')).toHaveText('The phone saves eggs.');
  await button(page, 'Continue').click();
  await expect(log.locator('.latest')).toHaveText('The laptop still sees milk.');
});

test('the recipient sees the same twin', async ({ page, context, open }) => {
  await open(LAB);
  await figure(page, 'n4').click();
  await button(page, 'Settings').click();
  await button(page, 'Compare').click();
  await expect(page.locator('figcaption')).toHaveCount(2);
  await compareScreens({ page, context, open });
});

test('the recipient of a lesson sees the changes of the sender @quick', async ({ page, context, open }) => {
  await open('#learn/cut-off/2');
  await figure(page, 'n3').click();
  await finish(page);
  await compareScreens({ page, context, open });
});

test('the recipient moves a slider, returns to the original, and takes over', async ({ page, open }) => {
  await open(LAB);
  await makeStaleRead(page);
  await open(await page.getByLabel('Link').inputValue());
  await slider(page, 'read_quorum').press('End');
  await expect(page.getByRole('log')).toContainText('the same moves with your sliders');
  await expect(figure(page, 'laptop')).not.toHaveAccessibleName(/was told milk/);
  await button(page, 'Watch the original').click();
  await isReproduced(page);
  await watchToEnd(page);
  await button(page, 'Take over').click();
  await button(page, 'Repair everything').click();
  await shows(page, 'n3', 'has eggs');
});

test('slides wait at each caption, and an embedded demo has its sliders', async ({ page, open }) => {
  await open(LAB);
  await makeStaleRead(page);
  await page.getByRole('textbox', { name: 'phone: saved' }).fill('The phone saves eggs.');
  await page.getByRole('checkbox', { name: 'Loss' }).uncheck();
  await page.getByLabel('Title').fill('Old news');
  await expect(button(page, 'Copy link')).toBeEnabled();
  const slides = await page.getByRole('link', { name: 'Show as slides' }).getAttribute('href');

  await open(slides);
  for (const caption of ['The phone saves eggs.', /still sees milk/]) {
    await page.keyboard.press('PageDown');
    await expect(page.getByRole('log')).toHaveText(caption);
    await expect(button(page, 'Play')).toBeVisible();
  }
  await page.setViewportSize({ width: 800, height: 480 });
  await open(slides.replace('?present', '?embed'));
  await expect(page.getByRole('heading')).toHaveText('Old news');
  await expect(page.locator('.sliders input')).toHaveCount(4);
  for (const part of await page.locator('.server, .client, .sliders, .play').all())
    await expect(part).toBeInViewport({ ratio: 0.99 });
});

test('the HTML file works without a network, and can be passed on', async ({ page, context, open }) => {
  const save = async (name) => {
    const [file] = await Promise.all([
      page.waitForEvent('download'),
      button(page, 'Download as one HTML file').click(),
    ]);
    await file.saveAs(test.info().outputPath(name));
    return pathToFileURL(test.info().outputPath(name)).href;
  };
  await open(LAB);
  await makeStaleRead(page);
  await page.getByLabel('Title').fill('</title></script><script>alert(1)</script>');
  const sent = await screenOf(page);
  const first = await save('first.html');
  const requests = [];
  context.on('request', (request) => request.url().startsWith('http') && requests.push(request.url()));

  await open(first);
  await expect(page.getByRole('heading')).toContainText('alert(1)');
  await watchToEnd(page);
  expect(await screenOf(page)).toEqual(sent);
  await button(page, 'Share').click();
  await open(await save('second.html'));
  await watchToEnd(page);
  expect(await screenOf(page)).toEqual(sent);
  expect(requests).toEqual([]);
});

test('a run of the Lab becomes a lesson', async ({ page, open }) => {
  await open(LAB);
  await makeStaleRead(page);
  await button(page, 'Edit as a lesson').click();
  await button(page, 'Check and play').click();
  await reaches(page, 'asking');
  await finish(page);
  await expect(sentence(page)).toContainText('although there was a newer value');
});
