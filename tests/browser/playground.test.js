/** The tabs of the playground: what a newcomer wants to try, on every screen, and from a shared link. */
import {
  button,
  enter,
  expect,
  figure,
  linkOf,
  live,
  output,
  pause,
  run,
  sentence,
  seriousFindings,
  shows,
  slider,
  speed,
  test,
  timeline,
  variants,
} from './fixtures.js';

const RING = '#play/ring/5/5eed';
const CAUSAL = '#play/causal/6/5eed';
const RAFT = '#play/raft/5/5eed';

const card = (page, title) => page.getByRole('region', { name: title, exact: true });
const number = (page, name) => card(page, 'Charts').getByLabel(name, { exact: true });
const acts = (page) => page.getByRole('list', { name: 'Acts' });
const diagram = (page) => page.getByRole('group', { name: 'Diagram' });
const example = (page, name) => button(page.getByRole('group', { name: 'Examples' }), name);

async function expectInView(parts) {
  expect(await parts.count()).toBeGreaterThan(0);
  for (const part of await parts.all()) await expect(part).toBeInViewport({ ratio: 0.98 });
}

test('it is one click from the home page, runs, and follows a key that is typed @quick', async ({ page, open }) => {
  await open();
  await page.getByRole('link', { name: 'Open the playground' }).click();
  await expect(number(page, 'Requests that succeed')).toHaveText('100 %');
  await expect(number(page, 'Keys short of a copy')).toHaveText('0 of 601');

  await enter(page, 'kv put hat red');
  await expect(button(run(page), /has red/)).toHaveCount(3);
  const holders = await button(run(page), /has red/).evaluateAll((all) => all.map((one) => one.ariaLabel.slice(0, 2)));
  for (const name of holders)
    await expect(diagram(page).getByRole('img')).toHaveAccessibleName(new RegExp(`^hat .*${name}`));
});

test('small quorums cause stale reads, and larger ones cure them', async ({ page, open }) => {
  await open(RING);
  await speed(page, 4);
  for (const name of ['write_quorum', 'read_quorum']) await slider(page, name).press('Home');
  await expect(sentence(page)).toContainText('of reads were stale');
  await expect(acts(page)).toContainText('R = 1');

  await slider(page, 'read_quorum').press('End');
  await expect(sentence(page)).toContainText(/R was set to 3\.\s+In the last 5\ss, all of .* succeeded\./);
  await expect(number(page, 'Stale reads')).toHaveText('0 %');
});

test('a thumb that is put beyond the accepted values returns to the nearest one', async ({ page, open }) => {
  await open(RING);
  const writes = slider(page, 'write_quorum');
  const { width, height } = await writes.boundingBox();

  await writes.click({ position: { x: width - 2, y: height / 2 } });
  await expect(sentence(page)).toContainText('W was set to 3');
  await expect(writes).toHaveValue('2');

  await writes.press('End');
  await expect(writes).toHaveValue('2');
});

test('with little patience and a lossy network, a healthy server is suspected', async ({ page, open }) => {
  await open(RING);
  await slider(page, 'gossip_allowed_ms').press('Home');
  await expect(diagram(page)).toContainText('has sent heartbeat');
  await slider(page, 'loss').press('End');
  await expect(card(page, 'Gossip').first()).toContainText(/Healthy n\d was suspected after/);
});

test('a crashed server falls behind, and catches up @quick', async ({ page, open }) => {
  await open(RING);
  await figure(page, 'n4').click();
  await shows(page, 'n4', 'crashed.* \\d+ behind');
  await expect(button(run(page), /hints for n4/).first()).toBeVisible();

  await figure(page, 'n4').click();
  await expect(number(page, 'Keys short of a copy')).toHaveText('0 of 601');
});

test('with reduced motion, no dots move, and the numbers still tell what happens', async ({ page, open }) => {
  await page.emulateMedia({ reducedMotion: 'reduce' });
  await open(RING);
  await figure(page, 'n4').click();
  await shows(page, 'n4', 'crashed.* \\d+ behind');
  await expect(run(page).locator('canvas')).toHaveCount(0);
  await expect(page.getByRole('list', { name: 'What the dots are' })).toBeHidden();

  await enter(page, 'kv put hat red');
  await expect(button(run(page), /has red/).first()).toBeVisible();
});

test('the examples make siblings, and resolve them', async ({ page, open }) => {
  await open(RING);
  for (const [name, printed] of [
    ['sibling', 'The key has 2 siblings'],
    ['get', 'concurrent writes left 2 values'],
    ['put', /kv put tea mint\s*on 2 of 3 disks[^.]*$/],
  ]) {
    await example(page, name).click();
    await button(page, 'Run').click();
    await expect(output(page)).toContainText(printed);
    await expect(page.getByLabel('Command', { exact: true })).toBeFocused();
  }
  await expect(button(run(page), /has mint, \d+ keys/)).toHaveCount(3);
});

test('the causal keys are resharded under load', async ({ page, open }) => {
  await open(CAUSAL);
  await expect(slider(page, 'read_quorum')).toHaveCount(0);
  await slider(page, 'shards').press('End');
  await expect(run(page).locator('.shard')).toHaveCount(3);
  await expect(card(page, 'Shards')).toContainText(/up to 2\d\d keys/);
  await expect(sentence(page)).toContainText('of 601 keys moved');
});

test('the crash of the leader leaves a gap in the chart', async ({ page, open }) => {
  await open(RAFT);
  const term = await number(page, 'Term').textContent();
  await button(page, 'Crash the leader').click();
  await expect(number(page, 'Time without a leader')).not.toHaveText(/^0.0/);
  await expect(card(page, 'Elections')).toContainText(/leads, after a gap of/);
  await expect(number(page, 'Term')).not.toHaveText(term);
});

test('a split and a fault take two clicks at most, and move no server', async ({ page, open }) => {
  await open(RING);
  const places = () =>
    run(page)
      .locator('.place')
      .evaluateAll((all) => all.map((one) => one.style.cssText));
  const before = await places();

  await button(page, 'Split').click();
  await expect(sentence(page)).toContainText('n1 and n2 were cut off');
  for (const name of ['Inspect n3', 'Clock ahead', 'Inspect n5', 'Cut off']) await button(page, name).click();
  await shows(page, 'n3', 'clock ahead');
  expect(await places()).toEqual(before);
});

test('each tab keeps its run while another is shown', async ({ page, open }) => {
  await open('#play');
  await figure(page, 'n2').click();
  await shows(page, 'n2', 'crashed');

  await button(page, 'Raft').click();
  await expect(card(page, 'Elections')).toBeVisible();
  await button(page, 'Dynamo ring').click();
  await shows(page, 'n2', 'crashed');

  await button(page, 'Start over').click();
  await shows(page, 'n2', 'Crash');
});

test('a link carries traffic, commands, sliders and charts', async ({ page, open }) => {
  await open(RING);
  await slider(page, 'write_quorum').press('Home');
  await enter(page, 'kv put "<img src=x> 🍵" hot');
  await figure(page, 'n1').click();
  await shows(page, 'n1', 'behind');

  const screen = async () => ({
    texts: await live(page).locator('.cluster, .causes, .effects, .closer, .commands').allTextContents(),
    lines: await live(page)
      .locator('.plot path')
      .evaluateAll((all) => all.map((one) => one.getAttribute('d'))),
  });
  await pause(page);
  const link = await linkOf(page);
  const sent = await screen();
  await open(link);
  await expect.poll(screen).toEqual(sent);
  await expect(run(page).locator('img')).toHaveCount(0);
});

test('the axis of the charts goes back in time', async ({ page, open }) => {
  await open(RING);
  await figure(page, 'n4').click();
  await shows(page, 'n4', 'behind');
  await timeline(page).fill('0');
  await shows(page, 'n4', 'Crash');
  await expect(number(page, 'Keys short of a copy')).toHaveText('0 of 601');
  await expect(acts(page)).toContainText('n4 crashed');
});

test('all of a hundred servers are in the picture, and a machine that is too slow says so', async ({ page, open }) => {
  await open('#play/ring/100/5eed');
  await expect(run(page).locator('.server')).toHaveCount(100);
  await expectInView(run(page).locator('.place:nth-child(7n) .server'));

  await speed(page, 64);
  await expect(sentence(page)).toContainText('This machine cannot keep up');
  await figure(page, 'n100').click();
  await button(page, 'Crash').click();
  await shows(page, 'n100', 'crashed');
});

test('a figure of the book opens here with its run', async ({ page, open }) => {
  await open('#figure/stale/1');
  await figure(page, 'n1').click();
  await button(page, 'Playground').click();
  await shows(page, 'n1', 'crashed');
  await enter(page, 'kv status');
  await expect(output(page)).toContainText('MEMBER');
});

const SCREENS = [
  [1366, 650, 'dark'],
  [1366, 650, 'light'],
  [390, 664, 'light'],
  [390, 664, 'dark'],
  [1440, 900, 'light'],
  [1440, 900, 'dark'],
];

for (const [width, height, colorScheme] of variants(SCREENS, 2)) {
  test.describe(`${width} by ${height}, ${colorScheme}`, () => {
    const isPhone = width < 1_000;
    test.use({ viewport: { width, height }, colorScheme, hasTouch: isPhone });

    test('each tab is in view without scrolling, and axe finds nothing serious', async ({ page, open }) => {
      for (const address of [RING, CAUSAL, RAFT]) {
        await open(address);
        await figure(page, 'n2')[isPhone ? 'tap' : 'click']();
        await shows(page, 'n2', 'crashed');
        await pause(page);

        await expectInView(run(page).locator('.server, .sentence, output, .bar'));
        if (!isPhone) await expectInView(run(page).locator('.causes :is(input, p, button), .view, .examples'));
        for (const part of isPhone ? ['Settings', 'Views', 'Commands'] : [null]) {
          if (part) await button(page, part).tap();
          expect(await seriousFindings(page), `${address} ${part}`).toEqual([]);
        }
      }
    });
  });
}
