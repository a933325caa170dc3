/** The lessons: each from beginning to end, their addresses, own lessons, and the embedded and projected forms. */
import { readdirSync, readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { deflateSync } from 'node:zlib';
import { test as base, expect, seriousFindings, variants } from './playground.js';

const FOLDER = new URL('../../web/lessons/', import.meta.url);
const EXAMPLE = /```text\n([^`]*)/.exec(readFileSync(new URL('../../docs/lessons.md', import.meta.url), 'utf8'))[1];

const test = base.extend({
  /** Opens an address of the page, and waits until the core plays it. */
  open: async ({ page, server, watch }, use) => {
    watch(page);
    await use(async (address = '') => {
      await page.goto(server.url + address);
      await reaches(page, 'asking');
    });
  },
});

const button = (page, name) => page.getByRole('button', { name });
const sentence = (page) => page.locator('.sentence');
const own = (text) => `#own=${deflateSync(text).toString('base64url')}`;
const reaches = (page, phase) => expect(page.locator('.lessons[data-live=true]')).toHaveAttribute('data-phase', phase);

/** Starts the step by keyboard, and skips to its result. */
async function finish(page) {
  await page.locator('.main').press('Enter');
  await expect(page.locator('.lessons')).not.toHaveAttribute('data-phase', 'asking');
  // On a busy machine the step may end by itself first, and another press would leave it.
  await page.locator('.main').evaluate((main) => main.matches('.quiet') && main.click());
  await reaches(page, 'done');
}

for (const file of variants(readdirSync(FOLDER), 6)) {
  const name = file.replace(/^\d+-|\.txt$/g, '');
  const steps = readFileSync(new URL(file, FOLDER), 'utf8')
    .split(/^take .*/m)
    .slice(0, -1);

  test(`the lesson "${name}" ends each step with its right answer`, async ({ page, open }) => {
    await open(`#learn/${name}/1`);
    for (const [index, step] of steps.entries()) {
      if (index > 0) {
        await page.keyboard.press('Enter');
        await reaches(page, 'asking');
        const question = await page.getByRole('main').ariaSnapshot();
        await page.reload();
        await reaches(page, 'asking');
        expect(await page.getByRole('main').ariaSnapshot()).toBe(question);
      }
      const right = step.match(/^[-=]/gm)?.indexOf('=');
      const choice = right === undefined ? null : page.locator('.choices button').nth(right);
      await choice?.press('Space');
      await finish(page);
      if (choice) await expect(choice).toContainText('as you guessed');
      await expect(page.getByRole('article')).not.toContainText('{');
    }
    for (let step = steps.length - 1; step > 0; step -= 1) {
      await page.goBack();
      await expect(page.getByText(`Step ${step} of`)).toBeVisible();
    }
  });
}

test('the first screen stands before the core has loaded, and then moves by itself', async ({
  page,
  context,
  server,
}) => {
  let release;
  const released = new Promise((resolve) => (release = resolve));
  await context.route('**/*.wasm', (route) => released.then(() => route.continue()));
  await page.goto(server.url, { waitUntil: 'commit' });
  await expect(page.getByRole('heading')).toHaveText('Pull a plug. Does anybody notice?');
  await expect(button(page, /has milk/)).toHaveCount(3);
  await expect(page.locator('.lessons')).toHaveAttribute('data-live', 'false');
  await expect(page.locator('.lessons')).toHaveAttribute('data-started', 'true');
  release();
  await expect(sentence(page)).toContainText(/The phone got .*“milk”/);
});

test('the core is not requested before the first lesson has moved', async ({ page, open }) => {
  await page.addInitScript(() => {
    globalThis.Worker = class extends Worker {
      constructor(...parameters) {
        super(...parameters);
        globalThis.hadMoved ??= document.querySelector('.lessons[data-started=true]') !== null;
      }
    };
  });
  await open();
  expect(await page.evaluate(() => globalThis.hadMoved)).toBe(true);
});

test('servers, cables and sliders can be used on the first screen, and Replay undoes that', async ({ page, open }) => {
  await open();
  await button(page, /^Cut the cable between n1 and n2/).click();
  await button(page, /^Repair the cable/).click();
  await page.getByRole('slider', { name: /^R =/ }).fill('3');
  await page.getByRole('slider', { name: /latency/ }).press('ArrowLeft');
  await expect(page.getByText('10 ms latency')).toBeVisible();
  await button(page, /has milk/)
    .first()
    .click();
  await expect(button(page, /no power/)).toHaveCount(1);
  await finish(page);
  await expect(button(page, /^An error/)).toContainText('what happened');
  await button(page, 'Replay').click();
  await expect(button(page, /^Milk/)).toContainText('what happened');
});

test('an old answer is shown, explained, rewound and remembered as finished', async ({ page, open }) => {
  await open('#learn/stale/2');
  await finish(page);
  await expect(button(page, /has milk \(old\)/)).toHaveCount(2);
  await button(page, 'Why “milk”?').click();
  await expect(sentence(page)).toContainText(/n3.*eggs/);
  await page.getByRole('slider', { name: 'Position' }).fill('10');
  await expect(page.locator('.message')).toHaveText('cart?');
  await button(page, 'Back').click();
  await expect(page).toHaveURL(/stale\/1$/);
  await page.reload();
  await button(page, /^Lessons/).click();
  await expect(page.getByRole('link', { name: /finished/ })).toContainText('Can a read be wrong?');
});

test('"Why?" explains a missing answer, a late one, and each mark at its moment', async ({ page, open }) => {
  await open('#learn/election/1');
  await finish(page);
  await page.keyboard.press('Tab');
  await expect(button(page, 'Why no answer?')).toBeFocused();
  await page.keyboard.press('Enter');
  await expect(sentence(page)).toContainText(/has been waiting .* needs its leader, but n\d lost power/);
  await expect(button(page, 'Close')).toBeFocused();
  await button(page, 'Continue').click();
  await reaches(page, 'asking');
  await finish(page);
  await button(page, 'Why so slow?').click();
  await expect(sentence(page)).toContainText(/The phone waited .* became the leader/);
  await button(page, /^Why\? n\d stands/).click();
  await expect(sentence(page)).toContainText('timer ran out');
  await expect(button(page, /has milk/)).toHaveCount(2);
  await expect(page.locator('.lit')).toHaveCount(2);
  await expect(page.locator('.dim')).toHaveCount(1);
  expect(await seriousFindings(page)).toEqual([]);
  await button(page, 'Later').click();
  await expect(sentence(page)).toContainText('a majority of the voters chose');
  await page.keyboard.press('Escape');
  await expect(button(page, /has eggs/)).toHaveCount(2);
  await expect(page.locator('.dim')).toHaveCount(0);
});

test('a moment of a lesson opens in the Lab, and becomes a lesson again', async ({ page, open }) => {
  await open('#learn/stale/2');
  await finish(page);
  await button(page, 'Share').click();
  await button(page, 'Copy link').click();
  await expect.poll(() => page.evaluate(() => navigator.clipboard.readText())).toBe(page.url());
  await button(page, 'Open this moment in the Lab').click();
  await expect(page.getByText(/Reproduced exactly/)).toBeVisible();
  await button(page, 'Make a lesson of this run').click();
  await expect(page.getByLabel('Text of the lesson')).toHaveValue(/partition n1 n2-n3/);
  await button(page, 'Check and play').click();
  await reaches(page, 'asking');
  await finish(page);
  await expect(sentence(page)).toContainText('although a newer value was saved');
});

test('an own lesson is checked, and then plays from its link', async ({ page, server }) => {
  await page.goto(`${server.url}#write`);
  await page.getByLabel('Text of the lesson').fill(EXAMPLE.replace('write_quorum=3', ''));
  await button(page, 'Check and play').click();
  await expect(page.getByRole('alert')).toContainText('Line 10: this answer is marked as wrong');
  await page.getByLabel('Text of the lesson').fill(EXAMPLE.replace('title ', 'title <img src=x>'));
  await button(page, 'Check and play').click();
  await expect(page).toHaveURL(/#own=/);
  await page.reload();
  await reaches(page, 'asking');
  await expect(page.getByRole('heading')).toContainText('<img src=x>');
  await finish(page);
  await expect(button(page, /^An error/)).toContainText('what happened');
});

test('a damaged lesson says what is wrong', async ({ page, server }) => {
  for (const [address, message] of [
    [own(EXAMPLE).slice(0, -12), 'The link is damaged or incomplete'],
    [own(EXAMPLE.replace('show', 'shout')), 'Line 4: shout is not a command'],
    ['#learn/nothing/1', 'There is no lesson named “nothing”'],
    ['#learn/stale/9', 'The lesson ends with step 2'],
  ]) {
    await page.goto(server.url + address);
    await expect(page.getByRole('alert')).toContainText(message);
  }
  await button(page, 'Go to the first lesson').click();
  await reaches(page, 'asking');
});

test('the snippet embeds a lesson in a page of another origin, down to 320 by 240', async ({ page, open }) => {
  await open('#learn/stale/1');
  await button(page, 'Share').click();
  const snippet = (await page.getByLabel('Embed it').inputValue()).replace('"800"', '"320"').replace('"480"', '"240"');
  const host = createServer((_, response) => response.setHeader('content-type', 'text/html').end(snippet));
  await new Promise((resolve) => host.listen(0, '127.0.0.1', resolve));
  try {
    await page.goto(`http://localhost:${host.address().port}/`);
    const frame = page.frameLocator('iframe');
    await reaches(frame, 'asking');
    await page.evaluate(() => frames[0].postMessage({ kv: 'goto', step: 2 }, '*'));
    await button(frame, 'Open it on the laptop').click();
    await expect(sentence(frame)).toContainText('The laptop got “milk”');
    for (const part of await frame.locator('.server, .client, .main, a').all()) {
      await expect(part).toBeInViewport({ ratio: 0.99 });
    }
    // A wider frame shows the text too, and asks for the height that it needs.
    await page.locator('iframe').evaluate((iframe) => {
      addEventListener('message', ({ data }) => data.kv === 'height' && (iframe.height = data.height));
      iframe.width = 600;
    });
    for (const part of ['h1', '.takeaway']) await expect(frame.locator(part)).toBeInViewport({ ratio: 0.99 });
  } finally {
    host.close();
  }
});

test('a clicker drives the projected form', async ({ page, open }) => {
  await page.setViewportSize({ width: 1280, height: 720 });
  await open('?present#learn/stale/2');
  await expect(button(page, /^Eggs/)).toBeHidden();
  await page.keyboard.press('Enter');
  await expect(button(page, /^An error/)).toBeInViewport({ ratio: 1 });
  await page.keyboard.press('PageDown');
  await expect(page.locator('.takeaway')).toBeInViewport({ ratio: 1 });
  expect(await seriousFindings(page)).toEqual([]);
  await page.keyboard.press('PageDown');
  await expect(page.getByRole('heading')).toHaveText('Are two out of three enough?');
  await page.keyboard.press('PageUp');
  await expect(page.getByRole('heading')).toHaveText('Can a read be wrong?');
  await page.keyboard.press('b');
  await expect(page.locator('.black')).toBeVisible();
});

for (const [colorScheme, width] of variants([
  ['light', 1440],
  ['dark', 390],
])) {
  test(`axe finds nothing serious in ${colorScheme} lessons, ${width} pixels wide`, async ({ page, open }) => {
    await page.emulateMedia({ colorScheme });
    await page.setViewportSize({ width, height: 844 });
    for (const change of [
      () => open().then(() => button(page, 'Pause').click()),
      () => open('?embed#learn/election/1'),
      () => open('#learn/stale/2').then(() => finish(page)),
      () => button(page, /^Lessons/).click(),
      () => button(page, 'Share').click(),
      () =>
        button(page, 'Edit a copy')
          .click()
          .then(() => page.getByLabel('Text of the lesson').waitFor()),
    ]) {
      await change();
      expect(await seriousFindings(page)).toEqual([]);
    }
  });
}
