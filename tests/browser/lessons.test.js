/** The lessons: each from beginning to end, with the reader's changes, own lessons, and embedded or projected. */
import { readdirSync, readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import {
  button,
  expect,
  figure,
  finish,
  reaches,
  sentence,
  shows,
  slider,
  test,
  timeline,
  variants,
} from './fixtures.js';

const FOLDER = new URL('../../web/lessons/', import.meta.url);
const FILES = readdirSync(FOLDER, { recursive: true }).filter((file) => /^(failures\/)?\d.*\.txt$/.test(file));
const EXAMPLE = /```text\n([^`]*)/.exec(readFileSync(new URL('../../docs/lessons.md', import.meta.url), 'utf8'))[1];

for (const file of variants(FILES, 12)) {
  const name = file.replace(/^\D*\d+-|\.txt$/g, '');
  const steps = readFileSync(new URL(file, FOLDER), 'utf8')
    .split(/^take .*/m)
    .slice(0, -1);

  test(`the lesson "${name}" ends each step with its right answer`, async ({ page, open }) => {
    await open(`#learn/${name}/1`);
    for (const [index, step] of steps.entries()) {
      if (index > 0) await page.keyboard.press('Enter');
      await reaches(page, 'asking');
      const right = step.match(/^[-=]/gm)?.indexOf('=');
      const choice = right === undefined ? null : page.locator('.choices button').nth(right);
      await choice?.press('Space');
      await finish(page);
      if (choice) await expect(choice).toContainText('as you guessed');
      await expect(page.locator('.takeaway')).toBeVisible();
      await expect(page.getByRole('article')).not.toContainText('{', { useInnerText: true });
    }
    for (let step = steps.length - 1; step > 0; step -= 1) {
      await page.goBack();
      await expect(page.getByText(`Step ${step} of`)).toBeVisible();
    }
  });
}

test('a step that has moved keeps its address, and a lesson ends with its references', async ({ page, open }) => {
  await open('#learn/overlap/4');
  await expect(page.getByRole('heading')).toHaveText('Can one coupon be spent twice?');
  await finish(page);
  await page.getByRole('link', { name: 'Read on, with sources' }).click();
  await expect(page.locator('#coupon')).toContainText(/kv-core\/src.*kv sandbox start/s);
});

test('a phone shows what the text names, and the button follows the answers', async ({ page, open }) => {
  await page.setViewportSize({ width: 390, height: 664 });
  await open('#learn/gossip/1');
  await expect(page.getByRole('table')).toBeInViewport();
  await button(page, /^Alive/).press('Tab');
  await expect(page.locator('.main:visible')).toBeFocused();
  await finish(page);
  for (const part of ['.explanation', '.takeaway']) await expect(page.locator(part)).toBeInViewport({ ratio: 0.99 });
});

test('the stage is drawn before the core has loaded, and a click on it is not lost', async ({ page, server }) => {
  let release;
  const released = new Promise((resolve) => (release = resolve));
  await page.route('**/*.wasm', (route) => released.then(() => route.continue()));
  await page.goto(server.url, { waitUntil: 'commit' });
  await expect(page.getByRole('heading')).toHaveText('Pull a plug. Does anybody notice?');
  await expect(button(page, /has milk/)).toHaveCount(3);
  await figure(page, 'n2').click();
  release();
  await shows(page, 'n2', 'no power');
});

test('the first click does not disprove the first lesson', async ({ page, open }) => {
  await open();
  await figure(page, 'n1').click();
  await finish(page);
  await expect(button(page, /^Milk/)).toContainText('what happened');
  await expect(page.locator('.takeaway')).toContainText('nobody notices');
});

test('a slider shows the outcome, and a conclusion that failed is withheld', async ({ page, open }) => {
  await open();
  await slider(page, 'read_quorum').press('ArrowRight');
  await expect(button(page, /^An error/)).toContainText('what happened');
  await expect(page.locator('.takeaway')).toHaveCount(0);
  await expect(page.locator('.difference')).toContainText('R');
  await button(page, 'Watch it without your changes').click();
  await expect(button(page, /^Milk/)).toContainText('what happened');
  await expect(page.getByText('R = 2')).toBeVisible();
});

test('an old answer is shown, explained, rewound and remembered as finished @quick', async ({ page, open }) => {
  await open('#learn/stale/2');
  await finish(page);
  await expect(button(page, /has milk \(old\)/)).toHaveCount(2);
  await button(page, 'Why “milk”?').click();
  await expect(sentence(page)).toContainText(/n3.*eggs/);
  await timeline(page).fill('10');
  await expect(page.locator('.stage .message')).toHaveText('cart?');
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
  await expect(sentence(page)).toContainText(/has been waiting .* n\d lost power/);
  await expect(button(page, 'Close')).toBeFocused();
  await button(page, 'Continue').click();
  await reaches(page, 'asking');
  await finish(page);
  await button(page, 'Why so slow?').click();
  await expect(sentence(page)).toContainText(/The phone waited .* became the leader/);
  await button(page, /^Why\? n\d stands/).click();
  await expect(sentence(page)).toContainText('timer ran out');
  await expect(button(page, /has milk/)).toHaveCount(2);
  await button(page, 'Later').click();
  await expect(sentence(page)).toContainText('a majority of the voters chose');
  await page.keyboard.press('Escape');
  await expect(button(page, /has eggs/)).toHaveCount(2);
  await expect(page.locator('.dim')).toHaveCount(0);
});

test('an own lesson is checked, and then plays from its link', async ({ page, server }) => {
  await page.goto(`${server.url}#write`);
  await page.getByLabel('Text of the lesson').fill(EXAMPLE.replace('show', 'shout'));
  await button(page, 'Check and play').click();
  await expect(page.getByRole('alert')).toContainText(/Line \d+: shout is not a command/);
  await page.getByLabel('Text of the lesson').fill(EXAMPLE.replace('title ', 'title <img src=x>'));
  await expect(page.getByRole('alert')).toBeEmpty();
  await button(page, 'Check and play').click();
  await expect(page).toHaveURL(/#own=/);
  await page.reload();
  await reaches(page, 'asking');
  await expect(page.getByRole('heading')).toContainText('<img src=x>');
  await finish(page);
  await expect(button(page, /^An error/)).toContainText('what happened');
});

test('the snippet embeds a lesson in a page of another origin, down to 320 by 240', async ({ page, open }) => {
  await open('#learn/stale/1');
  await button(page, 'Share').click();
  await button(page, 'Copy HTML to embed').click();
  await expect(page.getByText('The HTML was copied.')).toBeVisible();
  const snippet = (await page.evaluate(() => navigator.clipboard.readText()))
    .replace('"800"', '"320"')
    .replace('"480"', '"240"');
  const host = createServer((_, response) => response.setHeader('content-type', 'text/html').end(snippet));
  await new Promise((resolve) => host.listen(0, '127.0.0.1', resolve));
  try {
    await page.goto(`http://localhost:${host.address().port}/`);
    const frame = page.frameLocator('iframe');
    await reaches(frame, 'asking');
    await page.evaluate(() => frames[0].postMessage({ kv: 'goto', step: 2 }, '*'));
    await expect(frame.getByText('What will you see?')).toBeInViewport({ ratio: 0.99 });
    await finish(frame);
    for (const part of await frame.locator('.server, .client, .main, .takeaway, .sliders').all()) {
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

test('a clicker drives the projected form, which has its premises and sliders', async ({ page, open }) => {
  await page.setViewportSize({ width: 1280, height: 720 });
  await open('?present#learn/stale/2');
  await expect(slider(page, 'read_quorum')).toBeInViewport({ ratio: 1 });
  await expect(button(page, /^Eggs/)).toBeHidden();
  await page.keyboard.press('Enter');
  await expect(button(page, /^An error/)).toBeInViewport({ ratio: 1 });
  await page.keyboard.press('PageDown');
  await expect(page.locator('.takeaway')).toBeInViewport({ ratio: 1 });
  await page.keyboard.press('PageDown');
  await expect(page.getByRole('heading')).toHaveText('Are two out of three enough?');
  await page.keyboard.press('PageUp');
  await expect(page.getByRole('heading')).toHaveText('Can a read be wrong?');
  await page.keyboard.press('b');
  await expect(page.locator('.black')).toBeVisible();
});
