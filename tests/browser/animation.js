/**
 * `npm run animation`: breaks the cluster of the playground, and records that for the README. It also
 * takes the preview image of each page of the book.
 */
import { writeFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { chromium } from '@playwright/test';
import gifenc from 'gifenc';
import { PNG } from 'pngjs';
import { CHAPTERS, LAUNCH, servePage } from './browser.js';
import { enter, figure, live, pause, run, slider, timeline } from './fixtures.js';

const FILE = new URL('../../docs/images/playground.gif', import.meta.url);
const SIZE = { width: 1280, height: 800 };
/** Every so many frames of the run are kept, and each is shown for so long. The last one stays longer. */
const STRIDE = 10;
const PICTURE_MS = 100;
const END_MS = 3_000;
/** The index in the palette of pixels that have not changed. */
const UNCHANGED = 127;

const server = await servePage();
const browser = await chromium.launch(LAUNCH);
try {
  const page = await browser.newPage({ viewport: SIZE });
  await breakCluster(page);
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

/** Stores a key, crashes a server, lowers the quorums, and lets the server catch up. */
async function breakCluster(page) {
  const wait = async (seconds) => {
    const end = Number(await run(page).getAttribute('data-frame')) + 60 * seconds;
    await page.waitForFunction((frame) => document.querySelector('.full').dataset.frame >= frame, end);
  };
  await page.goto(`${server.url}#play/ring/5/1`);
  await live(page).waitFor();

  await wait(1);
  await enter(page, 'kv put tea black');
  await wait(2);
  await figure(page, 'n4').click();
  await wait(5);
  for (const name of ['write_quorum', 'read_quorum']) await slider(page, name).press('Home');
  await wait(6);
  await figure(page, 'n4').click();
  await wait(5);
}

/** Returns the pictures of the run, each with its duration. */
async function record(page) {
  const last = Number(await pause(page));
  await page.mouse.move(0, 0);

  const pictures = [];
  for (let frame = last % STRIDE; frame <= last; frame += STRIDE) {
    await timeline(page).fill(String(frame));
    await page.locator(`[data-live=true][data-frame="${frame}"]`).waitFor();
    await timeline(page).blur();

    const { data } = PNG.sync.read(await page.screenshot({ animations: 'disabled' }));
    pictures.push({ data, delay: frame === last ? END_MS : PICTURE_MS });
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
