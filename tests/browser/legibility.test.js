/** Every label of every figure can be read: on a phone, on a laptop and on a large screen. */
import { CHAPTERS, FIGURES } from './browser.js';
import { expect, finish, live, pack, pause, run, test, variants } from './fixtures.js';
import { covered, illegible, SIZES } from './legibility.js';

/** What is out of view is not laid out otherwise. */
const ALL_LAID_OUT = '* { content-visibility: visible !important; animation: none !important }';

async function atAllSizes(page, figures) {
  const problems = [];
  for (const size of SIZES) {
    await page.setViewportSize(size);
    problems.push(...(await figures.evaluateAll(illegible)).map((problem) => `${size.width}: ${problem}`));
  }
  return problems;
}

test.use({ reducedMotion: 'reduce' });

test('in the text, at the beginning and at the end of each figure', async ({ page, server }) => {
  // The pictures of the static page have the markup of the live ones.
  await page.route('**/*.js', (route) => route.fulfill({ contentType: 'text/javascript', body: '' }));
  const problems = [];
  for (const folder of ['.', ...CHAPTERS]) {
    await page.goto(`${server.url}${folder}/`);
    await page
      .locator('noscript')
      .evaluateAll((all) => all.forEach((ending) => (ending.outerHTML = ending.textContent)));
    await page.addStyleTag({ content: `${ALL_LAID_OUT} .ending { display: block !important }` });
    await page.evaluate(() => document.fonts.ready);
    problems.push(...(await atAllSizes(page, page.locator('.still .screen, .ending'))));
  }
  expect(problems).toEqual([]);
});

test('enlarged, at the beginning and at the end of each figure', async ({ page, open }) => {
  test.slow();
  const problems = [];
  for (const address of FIGURES) {
    await open(address);
    if ((await run(page).locator('.story').count()) === 0) continue;
    problems.push(...(await atAllSizes(page, run(page).locator('.screen'))));
    await finish(page);
    problems.push(...(await atAllSizes(page, run(page).locator('.screen'))));
  }
  expect(problems).toEqual([]);
});

const LONG = 'WWWWWWWWmmmmmmmmmmmmmmmmmmmmmm';
/** Each server gets a sibling of its own, and then all of them. */
const siblings = (nodes) => [
  ...Array.from({ length: nodes }, (_, at) => `put n${at + 1} cart ${at % 2 ? LONG : 'tea'}${at}`),
  'run 3s',
  'Ann: look',
];

for (const nodes of variants([9, 1, 5, 2, 4, 3, 7, 6, 8], 2)) {
  test(`${nodes} servers with long values, many siblings and any cuts`, async ({ page, open }) => {
    const pairs = [...Array(nodes).keys()].flatMap((a) => [...Array(a).keys()].map((b) => `n${a + 1} n${b + 1}`));
    const problems = [];
    for (const share of [0, 3, 6, 10]) {
      const script = [
        `title Test\ncluster nodes=${nodes} replicas=${nodes} read_quorum=1 write_quorum=1 clock_threshold=12\nshow cart`,
        `clients Ann@n1 laptop@n${nodes}`,
        ...siblings(nodes),
        `until quiet\nlaptop: save ${LONG}\nuntil quiet`,
        ...pairs.filter((_, at) => (7 * at) % 10 < share).map((pair) => `toggle ${pair}`),
        'lab',
      ];
      await pause(await open(`#own=${pack(script.join('\n'))}/1`));
      await expect(live(page).locator('.server')).toHaveCount(nodes);
      problems.push(
        ...(await atAllSizes(page, run(page).locator('.screen'))).map(
          (problem) => `${nodes} servers, ${share}0 % cut, ${problem}`,
        ),
      );
      for (const size of SIZES) {
        await page.setViewportSize(size);
        problems.push(...(await run(page).locator('.knob, .server button').evaluateAll(covered)));
      }
    }
    expect(problems).toEqual([]);
  });
}
