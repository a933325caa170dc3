/** The diagrams: each shows its mechanism at work. */
import { readFile } from 'node:fs/promises';
import {
  button,
  choose,
  client,
  expect,
  figure,
  finish,
  ONE_KEY,
  run,
  save,
  sentence,
  shows,
  slider,
  speed,
  test,
} from './fixtures.js';

const diagram = (page) => page.getByRole('group', { name: 'Diagram' });

test('the Raft log is that of the key, and an eventual key has none', async ({ page, open }) => {
  await open(ONE_KEY);
  await choose(page, 'Raft log');
  await expect(diagram(page)).toContainText('no leader');
  await open('#scene/playground');
  await save(page);
  await expect(diagram(page).getByTitle('committed', { exact: true }).filter({ hasText: 'eggs' })).toHaveCount(5);
});

test('an entry that another leader replaces is struck out', async ({ page, open }) => {
  await open('#figure/diverge/1');
  await expect(diagram(page).getByTitle('not committed').filter({ hasText: 'eggs' })).toHaveCount(1);
  await finish(page);
  await expect(diagram(page).getByRole('deletion').filter({ hasText: 'eggs' })).toHaveCount(1);
});

test('the space-time diagram is saved as an SVG file that stands alone', async ({ page, open }) => {
  await open('#figure/timeout/1');
  await finish(page);
  const [file] = await Promise.all([page.waitForEvent('download'), button(page, 'Save as SVG').click()]);
  const svg = await readFile(await file.path(), 'utf8');
  expect(svg).toMatch(/^<svg [^>]*xmlns=/);
  for (const text of ['phone', 'save eggs', 'not sure', 'cut']) expect(svg).toContain(text);
  expect(svg).not.toContain('var(');
});

test('the Time view of Raft draws the entries of the steady load', async ({ page, open }) => {
  await open('#play/raft/5/2a');
  await button(page, 'Time').click();
  const entry = diagram(page).locator('g', { hasText: /entry \d+/ });
  await expect(entry.locator('path').first()).toHaveCSS('stroke', /^rgb/);
});

test('any two version vectors can be compared', async ({ page, open }) => {
  await open('#figure/vectors/2');
  await finish(page);
  await expect(diagram(page)).toContainText('phone and laptop are concurrent');
  for (const name of ['n1', 'phone']) await button(diagram(page), name).click();
  await expect(diagram(page)).toContainText('phone is before n1');
});

test('the threshold prunes pairs from a vector, and its card says what that costs', async ({ page, open }) => {
  await open('#play/ring/5/2a');
  await slider(page, 'clock_threshold').press('Home');
  await expect(page.getByRole('group', { name: 'Longest vector' }).getByRole('deletion')).toHaveCount(4);
  await expect(page.getByRole('region', { name: 'Vector clocks' })).toContainText('9 → 5 pairs. Costs extra messages.');
});

test('a pruned counter is struck out, and makes no copy older than its writer', async ({ page, open }) => {
  await finish(await open('#figure/threshold/1'));
  await expect(diagram(page).getByRole('deletion')).toHaveCount(3);
  await expect(diagram(page)).toContainText('have seen the same writes');
});

test('a memtable becomes a table with a Bloom filter, and only memory is lost with the power', async ({
  page,
  open,
}) => {
  // Founding a cluster of several servers can already fill a memtable.
  await open('#scene/1/5eed');
  await choose(page, 'Storage');
  await expect(diagram(page)).toContainText('None yet');
  await button(page, 'Fill and flush').click();
  await expect(
    diagram(page)
      .getByRole('img', { name: /Bloom filter/ })
      .first(),
  ).toBeVisible();
  await figure(page, 'n1').click();
  await expect(diagram(page)).toContainText(/Erased.*SSTable 1/s);
});

test('the reader puts, gets and deletes a key of their own in the store', async ({ page, open }) => {
  await open('#figure/tables/1');
  const memtable = diagram(page).getByRole('group', { name: 'Memtable' });

  await diagram(page).getByLabel('Key').fill('plums');
  await diagram(page).getByLabel('Value').fill('7 kg');
  await button(page, 'Put').click();
  await expect(memtable).toContainText(/plums\s+7 kg/);

  await button(page, 'Fill and flush').click();
  await expect(memtable).not.toContainText('plums');
  await button(page, 'Get').click();
  await expect(diagram(page)).toContainText(/plums: 7 kg\.\s+A read opens 1 of 4 tables/);

  await button(page, 'Delete').click();
  await expect(memtable).toContainText(/plums\s+deleted/);
  await expect(diagram(page).getByRole('deletion').filter({ hasText: '7 kg' })).toBeVisible();
});

test('a figure without a stage plays its script if its button is pressed before it has loaded', async ({
  page,
  server,
}) => {
  let release;
  const pressed = new Promise((resolve) => (release = resolve));
  await page.context().route('**/*.wasm', async (route) => {
    await pressed;
    await route.continue();
  });
  await page.goto(`${server.url}storage/`, { waitUntil: 'domcontentloaded' });

  const frame = page.locator('[data-figure="#figure/tables/3"]');
  await button(frame, /Compact, and get rice/).click();
  release();
  await expect(frame).toContainText(/1 table on disk.*The client got nothing/s);
});

test('in the playground, the store sends its requests through the command line', async ({ page, open }) => {
  await open('#play');
  await page.getByText('Storage', { exact: true }).first().click();

  await diagram(page).getByLabel('Value').fill('earl grey');
  await button(page, 'Put').click();
  await expect(page.getByRole('log')).toContainText('earl grey');
  await expect(diagram(page)).toContainText('tea: earl grey.');
});

test('each entry of the Raft log says that its number is a term', async ({ page, open }) => {
  await open('#figure/log/2');
  await expect(
    diagram(page)
      .getByRole('cell', { name: /eggs term \d/ })
      .first(),
  ).toBeVisible();
});

test('nodes join and leave the ring', async ({ page, open }) => {
  await open(ONE_KEY);
  await speed(page, 4);
  await choose(page, 'Ring');
  await button(page, 'Add a server').click();
  await expect(diagram(page)).toContainText(/Keys that move.*hash mod 6/s);
  await button(page, 'Remove a server').click();
  await shows(page, 'n6', 'removed');
});

test('a view of one node opens on a node that has the key', async ({ page, open }) => {
  await open(ONE_KEY);
  await choose(page, 'Merkle');
  await expect(diagram(page)).toContainText(/cart: milk.*cart: milk/s);
  await choose(page, 'Storage');
  await expect(page.getByLabel('Node', { exact: true })).toHaveValue('1');
  await expect(diagram(page).getByRole('group', { name: 'Memtable' })).toContainText(/cart\s+milk/);
});

test('Merkle trees lead to the key that differs', async ({ page, open }) => {
  await open('#figure/merkle/1');
  await expect(diagram(page)).toContainText(/cart: eggs.*cart: milk.*1 of 8 partitions/s);
  await expect(diagram(page)).toContainText('n1 wins');
  await expect(diagram(page).getByRole('link', { name: 'version vectors' })).toHaveAttribute(
    'href',
    /order\/#vectors$/,
  );
  await finish(page);
  await expect(diagram(page)).toContainText('none of 8 partitions');
});

test('the gossip table shows a silent node becoming suspected', async ({ page, open }) => {
  await open(ONE_KEY);
  await choose(page, 'Gossip');
  await figure(page, 'n2').click();
  await expect(diagram(page).getByTitle('suspects n2')).toHaveCount(4);
});

test('the timers follow the server that a card freezes, also after the reader has chosen another', async ({
  page,
  open,
}) => {
  await open('#play/ring/5/5eed');
  await button(page, 'Gossip').click();
  await page.getByLabel('Whose heartbeats').selectOption('n1');
  await button(page, 'Freeze a server').click();
  await expect(diagram(page)).toContainText('is frozen');
  await expect(diagram(page).getByTitle(/^suspects/)).toHaveCount(4);
});

test('a key that is typed gets its place on the ring, and its owners', async ({ page, open }) => {
  await open('#figure/ring/1');
  const owners = diagram(page).getByRole('list', { name: 'Owners' });
  const ofCart = await owners.textContent();
  await page.getByLabel('Type a key').fill('coupon');
  await expect(diagram(page).getByRole('img')).toHaveAccessibleName(/^coupon is in partition/);
  await expect(owners.getByRole('listitem')).toHaveCount(3);
  await expect(owners).not.toHaveText(ofCart);
});

test('a new server lifts out its arcs, and takes from all others if the arcs are small', async ({ page, open }) => {
  await finish(await open('#figure/join/2'));
  await expect(diagram(page).locator('.lifted')).toHaveCount(1);
  await slider(page, 'partitions').press('End');
  await expect(diagram(page)).toContainText('from 5 servers');
});

test('news that starts at any server goes around one that has crashed', async ({ page, open }) => {
  await open('#figure/gossip/1');
  await page.getByLabel('crash it').check();
  await button(page, 'n2 has no news').click();
  await page.getByLabel('start news').check();
  await button(page, 'n30 has no news').click();
  await expect(diagram(page)).toContainText('39 of 39 servers know');
  await expect(button(page, /learned it from n30 in round 1/).first()).toBeVisible();
});

test('a key that is typed is looked up in the Bloom filters', async ({ page, open }) => {
  await open('#figure/bloom/1');
  await finish(page);
  await expect(page.getByLabel('Type a key')).toHaveValue('coupon');
  await expect(diagram(page)).not.toContainText('found');

  await page.getByLabel('Type a key').clear();
  await page.getByLabel('Type a key').pressSequentially('item9');
  await expect(diagram(page)).toContainText(/perhaps: found.*“item9”/s);
});

test('a pause past the end of the lease ends in a stale write, which the twin refuses', async ({ page, open }) => {
  await open('#figure/lock/1');
  await slider(page, 'pause').press('End');
  await expect(page.getByRole('img', { name: /^(stale|refused) write/ })).toHaveCount(2);
  await expect(client(page, 'Bob')).toContainText('overwritten');
  await slider(page, 'pause').press('Home');
  await expect(run(page).locator('.harmed')).toHaveCount(0);
});

test('each twin of Figure 8 has its own logs, and only one has lost a commit', async ({ page, open }) => {
  await finish(await open('#figure/overwritten/4'));
  await expect(diagram(page).getByRole('row', { name: /^n2/ })).toContainText('eggs lost');
  await expect(page.getByLabel('The same for the twin')).not.toContainText('lost');
  await expect(page.getByLabel('The same for the twin').getByRole('deletion')).toHaveText(['eggs', 'eggs']);
  await slider(page, 'own_term').click();
  await expect(run(page).locator('.pane')).toHaveCount(1);
});

test('the buttons of a chat post and read, and a reply before its question is red', async ({ page, open }) => {
  await open('#figure/causality/1');
  await expect(run(page).getByRole('button', { name: /^Save/ })).toHaveCount(0);

  await button(client(page, 'Ann'), 'Post Lunch?').click();
  await expect(figure(page, 'n2')).toHaveAccessibleName(/Lunch/);
  await button(client(page, 'Bob'), 'Read Q').click();
  await expect(client(page, 'Bob')).toContainText('Q: Lunch?');
  await button(client(page, 'Bob'), 'Post Yes!').click();
  await expect(figure(page, 'n3')).toHaveAccessibleName(/Yes!/);
  await expect(run(page).locator('.harmed')).toHaveCount(0);

  await button(client(page, 'Cleo'), 'Read A').click();
  await expect(client(page, 'Cleo')).toContainText('A: Yes!');
  await button(client(page, 'Cleo'), 'Read Q').click();
  await expect(client(page, 'Cleo')).toHaveClass(/harmed/);
});

test('a number on a server stands after its key', async ({ page, open }) => {
  await open('#figure/retry/1');
  await expect(run(page).locator('.disk')).toHaveText(['eggs: 0', 'eggs: 0', 'eggs: 0']);
});
