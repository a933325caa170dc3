/**
 * `npm run animation`: loses a write in the figure of the home page, and records that for the README. It
 * also takes the preview image of each page of the book.
 */
import { writeFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { chromium } from '@playwright/test';
import gifenc from 'gifenc';
import { PNG } from 'pngjs';
import { CHAPTERS, LAUNCH, servePage } from './browser.js';
import { button, client, live, sentence, timeline } from './fixtures.js';

const FILE = new URL('../../docs/images/home.gif', import.meta.url);
const SIZE = { width: 880, height: 440 };
/** Every fifth frame of the run is kept. A picture stays longer if it has a new sentence, and longest at the end. */
const [STRIDE, PICTURE_MS, SENTENCE_MS, END_MS] = [5, 80, 1_100, 4_000];
/** The index in the palette of pixels that have not changed. */
const UNCHANGED = 127;

const server = await servePage();
const browser = await chromium.launch(LAUNCH);
try {
  const page = await browser.newPage({ viewport: SIZE });
  await loseWrite(page);
  writeFileSync(FILE, encode(await record(page)));
  for (const folder of ['book', ...CHAPTERS]) await takePreview(folder);
} finally {
  await browser.close();
  server.close();
}

/** The title of a page above one of its figures, in the size that sites use for a link. */
async function takePreview(folder) {
  const page = await browser.newPage({ viewport: { width: 1200, height: 630 }, javaScriptEnabled: false });
  await page.goto(`${server.url}${folder}/`);
  const title = await page.locator('h1').textContent();
  if (folder === 'book') await page.goto(`${server.url}raft/#diverge`);
  const wanted = page.locator(folder === 'book' ? '#diverge .ending' : '.double .ending');
  const figure = ((await wanted.count()) > 0 ? wanted : page.locator('.ending')).first();
  await figure.evaluate((window, title) => {
    const heading = Object.assign(document.createElement('h1'), { textContent: title });
    heading.style = 'padding: 36px 0 8px; font-size: 60px; text-align: center';
    window.style = 'width: 830px; --stage: 320px; margin: auto; zoom: 1.35';
    document.body.replaceChildren(heading, window);
  }, title);
  await page.screenshot({ path: fileURLToPath(new URL(`../../web/public/previews/${folder}.png`, import.meta.url)) });
}

async function loseWrite(page) {
  const told = (text) => sentence(page).getByText(text).waitFor();
  await page.goto(`${server.url}#figure/home/1`);
  await page.addStyleTag({ content: '.side { display: none !important }' });
  await told('Bob got');
  await button(page, 'Cut the cable between n1 and n3').click();
  await told('was cut');
  await told('Bob got');
  await button(client(page, 'Ann'), 'Save eggs').click();
  await told('and missed');
  await button(page, 'Pause').click();
}

/** Returns the pictures of the demo, each with its duration. */
async function record(page) {
  await live(page).waitFor();
  const [first, last] = await timeline(page).evaluate(({ min, max }) => [Number(min), Number(max)]);
  const pictures = [];
  let said = '';
  for (let frame = first + ((last - first) % STRIDE); frame <= last; frame += STRIDE) {
    await timeline(page).fill(String(frame));
    await page.locator(`[data-live=true][data-frame="${frame}"]`).waitFor();
    await timeline(page).blur();

    const { data } = PNG.sync.read(await page.screenshot({ animations: 'disabled' }));
    const previous = said;
    said = await sentence(page).textContent();
    pictures.push({ data, delay: frame === last ? END_MS : said === previous ? PICTURE_MS : SENTENCE_MS });
  }
  return pictures;
}

function encode(pictures) {
  const gif = gifenc.GIFEncoder();
  const colours = gifenc.quantize(
    new Uint8Array(Buffer.concat(pictures.filter((_, index) => index % 8 === 0).map(({ data }) => data))),
    UNCHANGED,
  );
  const palette = Array.from({ length: UNCHANGED + 1 }, (_, index) => colours[index] ?? [0, 0, 0]);
  let previous = [];
  for (const { data, delay } of pictures) {
    const indices = gifenc.applyPalette(new Uint8Array(data), colours);
    const changes = indices.map((index, pixel) => (index === previous[pixel] ? UNCHANGED : index));
    gif.writeFrame(changes, SIZE.width, SIZE.height, {
      palette,
      delay,
      transparent: true,
      transparentIndex: UNCHANGED,
      dispose: 1,
    });
    previous = indices;
  }
  gif.finish();
  return gif.bytes();
}
