/**
 * Random clicks, double clicks, keys, reloads and steps back, on every screen.
 *
 * `SEED` chooses other sequences, and `SEQUENCES` their number for each screen.
 */
import fc from 'fast-check';
import { ONE_KEY, pack, test } from './fixtures.js';
import { test as testWithNodes } from './nodes.js';
import { sequences, useAtRandom } from './random-use.js';

const DEMO =
  'title A demo\ncluster nodes=3\nclients phone@n1\nshow cart\nat 0s say One.\nat 0.5s crash n2\nat 1s say Two.\nlab';
const SCREENS = {
  'Dynamo ring': '#play/ring/3/2a',
  'Causal shards': '#play/causal/4/2a',
  Raft: '#play/raft/3/2a',
  'a single key': ONE_KEY,
  'an enlarged figure': '#figure/stale/1',
  'the home page': '',
  'a demo': `#own=${pack(DEMO)}/1`,
  'a challenge': '#challenge/two-crashes',
  homework: '?homework#challenge/stale-read',
  'the editor': '#write',
  'the grading page': '#grade',
};
const VIEWPORTS = [
  { width: 1280, height: 650 },
  { width: 1280, height: 820 },
  { width: 390, height: 740 },
];

const STEPS = 10;
const SEED = Number(process.env.SEED ?? 1);
const SEQUENCES = Number(process.env.SEQUENCES ?? (process.env.KV_SOAK ? 100 : 3));

// A random click may lead there.
test.use({ visitsConsole: true });

/** Tries sequences on the screens at these addresses. Each begins in a browser without saved work. */
async function trySequences(page, urls, { seed, numRuns }) {
  const devtools = await page.context().newCDPSession(page);
  const errors = [];
  page.on('pageerror', (thrown) => errors.push(thrown.stack));
  page.on('dialog', (dialog) => dialog.accept());

  const use = async (url, viewport, steps) => {
    await page.goto('about:blank');
    await devtools.send('Storage.clearDataForOrigin', { origin: new URL(url).origin, storageTypes: 'indexeddb' });
    await page.setViewportSize(viewport);
    await page.goto(url);
    await useAtRandom(page, steps, errors);
  };

  const property = fc.asyncProperty(fc.constantFrom(...urls), fc.constantFrom(...VIEWPORTS), sequences(STEPS), use);
  // The message has the steps up to the failure, and timing would make a smaller sequence unreliable.
  await fc.assert(property, { seed, numRuns, unbiased: true, endOnFailure: true, includeErrorInReport: true });
}

test('a few random sequences do no harm @quick', async ({ page, server }) => {
  const urls = Object.values(SCREENS).map((address) => server.url + address);
  await trySequences(page, urls, { seed: SEED, numRuns: 5 });
});

for (const [index, [name, address]] of Object.entries(SCREENS).entries()) {
  test(`random sequences do no harm in ${name}`, async ({ page, server }) => {
    test.setTimeout(SEQUENCES * 120_000);
    await trySequences(page, [server.url + address], { seed: SEED * 100 + index, numRuns: SEQUENCES });
  });
}

testWithNodes('random sequences do no harm in the console', async ({ page, machine }) => {
  test.setTimeout(SEQUENCES * 120_000);
  await page.goto(`${await machine.play()}#play`);
  const url = await page.getByRole('link', { name: 'Real nodes' }).evaluate((link) => link.href);
  await trySequences(page, [url], { seed: SEED, numRuns: SEQUENCES });
});
