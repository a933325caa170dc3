/** Demos: a lecturer makes one, presents it, and edits it. Nothing that a reader presses destroys it. */
import { inflateSync } from 'node:zlib';
import {
  button,
  client,
  enter,
  expect,
  figure,
  linkOf,
  live,
  ONE_KEY,
  output,
  pack,
  run,
  sentence,
  shows,
  slider,
  test,
} from './fixtures.js';

const caption = (page) => run(page).locator('.caption');
const rests = (page) => expect(live(page)).toHaveAttribute('data-running', 'false');

async function addCaption(page, text) {
  await button(page, 'Add caption').click();
  await rests(page);
  await page.getByLabel('Caption for this moment').fill(text);
  await page.keyboard.press('Enter');
  await expect(caption(page)).toHaveText(text.replaceAll('**', ''));
  await button(page, 'Close').click();
}

async function next(page, text) {
  await button(page, 'Next').click();
  await expect(caption(page)).toHaveText(text);
  await rests(page);
}

/** Makes a demo of the home figure's stale read, and returns its link. */
async function staleRead(page, open) {
  await open('#figure/home/1');
  await addCaption(page, 'All is **well**.');
  await button(page, 'Play').click();
  await button(page, 'Cut the cable between n1 and n3').click();
  await button(client(page, 'Ann'), 'Save eggs').click();
  await expect(sentence(page)).toContainText('missed “eggs”');
  await addCaption(page, 'Bob is behind.');
  return linkOf(page);
}

test('a demo of the playground is made, embedded, presented twice and edited', async ({ page, open }) => {
  await open('#play/ring/5/5eed');
  await addCaption(page, 'Five servers.');
  await button(page, 'Play').click();
  await slider(page, 'write_quorum').press('Home');
  await enter(page, 'kv put tea black');
  await addCaption(page, 'One copy is enough.');
  await figure(page, 'n2').click();
  await shows(page, 'n2', 'behind');
  await addCaption(page, 'A typo.');

  await button(page, 'Add caption').click();
  await page.getByLabel('Caption 3', { exact: true }).fill('n2 is down.');
  await page.getByLabel('Title').fill('My demo');
  await page.keyboard.press('Enter');
  await expect(page).toHaveTitle('My demo · kv');
  const link = await linkOf(page);

  await open(link.replace('#', '?embed#'));
  for (let round = 0; round < 2; round += 1) {
    await expect(caption(page)).toHaveText('Five servers.');
    await next(page, 'One copy is enough.');
    await next(page, 'n2 is down.');
    await shows(page, 'n2', 'crashed');
    await expect(page.getByRole('status', { name: 'Keys short of a copy' })).toHaveText(/^[1-9]/);
    await button(page, 'Start over').click();
  }
  await expect(caption(page)).toHaveText('Five servers.');
  await page.evaluate(() => postMessage({ kv: 'goto', step: 3 }));
  await expect(caption(page)).toHaveText('n2 is down.');
  await page.keyboard.press('PageUp');
  await expect(caption(page)).toHaveText('One copy is enough.');

  await open(link);
  await expect(page.getByRole('list', { name: 'Acts' })).toContainText('Caption');
  await button(page, 'Share').click();
  await button(page, 'Edit a copy').click();
  const text = page.getByLabel('Text of the lesson');
  await expect(text).toHaveValue(/^title My demo.*slide write_quorum 1.*kv put tea black.*say n2 is down/s);
  await text.fill((await text.inputValue()).replace('One copy', 'A single copy'));
  await button(page, 'Check and play').click();
  await next(page, 'A single copy is enough.');
  await expect(output(page)).toContainText('kv put tea black');
});

test('each caption opens the view that its author had open', async ({ page, open }) => {
  const views = ['Merkle', 'Gossip', 'Versions'];
  const opens = (view) => expect(page.getByRole('region', { name: view }).getByLabel('Diagram')).toBeVisible();

  await open('#play/ring/5/5eed');
  for (const view of views) {
    await button(page, view).click();
    await addCaption(page, `This is ${view}.`);
    const frame = await live(page).getAttribute('data-frame');
    await button(page, 'Play').click();
    await expect(live(page)).not.toHaveAttribute('data-frame', frame);
  }
  await button(page, 'Storage').click();

  await open(await linkOf(page));
  await opens(views[0]);
  for (const view of views.slice(1)) {
    await next(page, `This is ${view}.`);
    await opens(view);
  }
  await button(page, 'Previous').click();
  await opens(views[1]);
});

test('no button destroys a demo', async ({ page, open }) => {
  await open(await staleRead(page, open));
  await expect(caption(page).locator('strong')).toHaveText('well');
  await expect(run(page).locator('.timeline i')).toHaveCount(2);

  const leaveBy = async (press) => {
    const before = page.url();
    await press();
    await expect(page).not.toHaveURL(before);
    await page.goBack();
  };
  for (const press of [
    () => figure(page, 'n2').click(),
    () => slider(page, 'read_quorum').press('End'),
    async () => {
      await slider(page, 'write_quorum').press('End');
      await expect(sentence(page)).toContainText('W = 3');
      await page.reload();
      await expect(sentence(page)).toContainText('W = 3');
    },
    async () => {
      await button(page, 'Playground').click();
      await leaveBy(() => button(page, 'Raft').click());
    },
    async () => {
      await button(page, 'Share').click();
      await leaveBy(() => button(page, 'Edit a copy').click());
    },
    async () => {
      await button(page, '← Back').click();
      await expect(page.getByRole('dialog')).toBeHidden();
      await page.goBack();
    },
  ]) {
    await press();
    await button(page, 'Start over').click();
    await expect(caption(page)).toHaveText('All is well.');
    await rests(page);
    await page.keyboard.press('PageDown');
    await expect(caption(page)).toHaveText('Bob is behind.');
    await expect(sentence(page)).toContainText('missed “eggs”');
    await button(page, 'Previous').click();
    await expect(caption(page)).toHaveText('All is well.');
  }
});

test('after a change, Next returns to the demo, and a caption can be removed', async ({ page, open }) => {
  await open(await staleRead(page, open));
  await figure(page, 'n2').click();
  await expect(page.getByText('You have changed the run.')).toBeVisible();
  await next(page, 'Bob is behind.');
  await shows(page, 'n2', 'Crash');

  await button(page, 'Add caption').click();
  await button(page, 'Remove caption 1').click();
  await expect(page.getByRole('group', { name: 'Demo' })).toContainText('1 of 1');
});

test('an author’s slider is a move of the demo, and keeps the captions before it', async ({ page, open }) => {
  await staleRead(page, open);
  await slider(page, 'read_quorum').press('ArrowRight');
  await expect(sentence(page)).toContainText('Bob got “eggs”');
  await addCaption(page, 'Two copies are enough.');

  await open(await linkOf(page));
  await next(page, 'Bob is behind.');
  await expect(sentence(page)).toContainText('missed “eggs”');
  await next(page, 'Two copies are enough.');
  await expect(sentence(page)).toContainText('Bob got “eggs”');
});

test('Start over keeps the moves of a plain link, and undoes one’s own after a reload', async ({ page, open }) => {
  await open(ONE_KEY);
  await figure(page, 'n1').click();
  const link = await linkOf(page);
  await page.reload();
  await shows(page, 'n1', 'crashed');
  await button(page, 'Start over').click();
  await shows(page, 'n1', 'Crash');
  expect(demoOf(await linkOf(page)).recording.inputs).toEqual([]);

  await open(link);
  await shows(page, 'n1', 'crashed');
  await button(page, 'Start over').click();
  await expect(live(page)).toHaveAttribute('data-frame', '0');
  await button(page, 'Play').click();
  await shows(page, 'n1', 'crashed');
});

test('a link of release 0.4 with captions becomes a demo', async ({ page, open }) => {
  await open(ONE_KEY);
  await figure(page, 'n1').click();
  await shows(page, 'n1', 'suspected|behind|crashed');
  const link = await linkOf(page);
  const demo = demoOf(link);
  const captions = [
    [0, 'Before.'],
    [demo.from, 'After.'],
  ];

  await open(link.replace(/[\w-]+$/, pack(JSON.stringify({ ...demo, title: 'Old', captions }))));
  await expect(page.getByRole('heading')).toHaveText('Old');
  await expect(caption(page)).toHaveText('Before.');
  await next(page, 'After.');
  await shows(page, 'n1', 'crashed');
});

test('a link has the two vectors that were compared', async ({ page, open }) => {
  await open('#figure/vectors/1');
  const unchosen = run(page).locator('.versions button[aria-pressed=false]').first();
  const name = await unchosen.innerText();
  await unchosen.click();
  await expect(run(page).locator('.relation b')).toContainText(name.trim());
  const relation = await run(page).locator('.relation').textContent();

  await open(await linkOf(page));
  await expect(run(page).locator('.relation')).toHaveText(relation);
});

function demoOf(link) {
  return JSON.parse(inflateSync(Buffer.from(/[\w-]+$/.exec(link)[0], 'base64url')));
}
