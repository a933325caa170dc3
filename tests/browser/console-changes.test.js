/** The console changes only what it was told to, and loses nothing that the user has typed. */
import { answered, field, finds, openKey, openRealNodes, printedLast, put, slider } from './console.js';
import { button, enter, expect, figure, output, shows } from './fixtures.js';
import { test } from './nodes.js';

const TABS = { eventual: 'Dynamo ring', causal: 'Causal shards', strong: 'Raft' };
const dialog = (page) => page.getByRole('dialog');
const hasFocus = (page) => expect.poll(() => page.evaluate(() => document.activeElement.tagName)).not.toBe('BODY');

/** Starts one node, and opens its view of the keys. `stored` fetches a key from that node. */
async function openKeys(page, machine) {
  const [node] = await machine.cluster(1);
  await page.goto(node.url);
  await button(page, 'Keys').click();

  const stored = (keyspace, key, options) => fetch(`${node.url}/v1/${keyspace}/keys/${key}`, options);
  return { node, stored };
}

async function paste(page, text) {
  await page.evaluate((copied) => navigator.clipboard.writeText(copied), text);
  await field(page, 'Command').press('ControlOrMeta+v');
}

test('the command line stores a pasted line whole', async ({ page, machine }) => {
  const { node } = await openKeys(page, machine);
  const value = 'c'.repeat(5_000);

  await paste(page, `kv put cert ${value}`);
  await page.keyboard.press('Enter');
  await expect(output(page)).toContainText('on the disk');
  expect(node.kv(['get', 'cert']).trim()).toBe(value);
});

test('the command line cuts and changes no value without saying so', async ({ page, machine }) => {
  const { stored } = await openKeys(page, machine);
  for (const [body, printed] of [
    ['a'.repeat(1_503), 'a'.repeat(1_503)],
    [new Uint8Array(200), `0x${'00'.repeat(200)}`],
    [`first${'\nline'.repeat(300)}`, `first${'\nline'.repeat(300)}`],
    ['a'.repeat(70_000), `${'a'.repeat(65_536)}… (70,000 bytes in all)`],
  ]) {
    await stored('eventual', 'value', { method: 'PUT', body });
    await enter(page, 'kv get value');
    expect(await printedLast(page)).toEqual([`> ${printed}`]);
  }

  await paste(page, 'kv put cert "one\ntwo"');
  await expect(output(page)).toContainText('nothing was pasted');
  await expect(field(page, 'Command')).toHaveValue('');

  for (const [command, message] of [
    ["kv put cert $'\\xff'", 'cannot name a byte'],
    ['kv put cert {"a":1}', 'in single quotes'],
    ['kv settings replicas true', 'cannot be "true"'],
  ]) {
    await enter(page, command);
    expect((await printedLast(page)).join(), command).toContain(message);
  }
  expect((await stored('eventual', 'cert')).status).toBe(404);
});

test('the editor shows, keeps and changes lifetimes', async ({ page, machine }) => {
  const { node, stored } = await openKeys(page, machine);
  const header = async (keyspace, key, name) => (await stored(keyspace, key)).headers.get(name);
  const minutesLeft = async (keyspace, key) => Math.ceil((await header(keyspace, key, 'kv-ttl')) / 60_000);
  const putAndWait = async (value) => {
    await put(page, value);
    await answered(page, '“saved”');
  };

  for (const [context, ttl] of Object.entries({ ann: '1h', bob: '2h' })) {
    node.kv(['put', 'cart', context, '--context', context, '--ttl', ttl]);
  }
  await openKey(page, 'cart');
  await putAndWait('both');
  expect(await minutesLeft('eventual', 'cart')).toBeGreaterThan(110);

  for (const keyspace of ['eventual', 'strong']) {
    node.kv(['put', '--keyspace', keyspace, 'session', 'old', '--ttl', '1h']);
    await button(page, TABS[keyspace]).click();
    await openKey(page, 'session');
    await expect(field(page, 'Lifetime').locator(':checked')).toContainText('expires at');
    await expect(field(page, 'Lifetime')).toBeInViewport();
    await putAndWait('kept');
    expect(Math.round((await minutesLeft(keyspace, 'session')) / 10)).toBe(6);

    await field(page, 'Lifetime').selectOption('typed');
    await field(page, 'New lifetime').fill('3h');
    await putAndWait('longer');
    expect(await minutesLeft(keyspace, 'session')).toBeGreaterThan(170);

    await field(page, 'Lifetime').selectOption('unlimited');
    await putAndWait('for ever');
    expect(await header(keyspace, 'session', 'kv-ttl')).toBe(null);
  }

  const lease = node.kv(['lease', 'grant', '3600']).trim();
  node.kv(['put', '--keyspace', 'strong', '--lease', lease, 'worker', 'ready']);
  await openKey(page, 'worker');
  await putAndWait('busy');
  expect(await header('strong', 'worker', 'kv-lease')).toBe(lease);

  // A key that has ended meanwhile does not come back without a lifetime.
  node.kv(['lease', 'revoke', lease]);
  await put(page, 'late');
  await button(page, 'Put mine anyway').click();
  await expect(page.getByText('Write the lifetime as a whole number')).toBeVisible();
  expect((await stored('strong', 'worker')).status).toBe(404);
});

test('Put and Delete notice a change in every keyspace', async ({ page, machine }) => {
  const { node, stored } = await openKeys(page, machine);
  const alert = field(page, 'Keys').getByRole('alert');

  for (const keyspace of ['causal', 'strong', 'eventual']) {
    const write = (value) => node.kv(['put', '--keyspace', keyspace, 'tea', value]);
    const read = async () => (await stored(keyspace, 'tea')).text();
    write('first');
    await button(page, TABS[keyspace]).click();
    await openKey(page, 'tea');

    write('second');
    await put(page, 'mine');
    await expect(alert).toContainText(/nothing was stored.*second/s);
    expect(await read()).toBe('second');
    await button(page, 'Put mine anyway').click();
    await answered(page, '“saved”');
    expect(await read()).toBe('mine');

    write('third');
    for (const name of ['Delete…', 'Delete']) await button(page, name).click();
    await expect(alert).toContainText(/nothing was deleted.*third/s);
    expect(await read()).toBe('third');
    for (const name of ['Show it', 'Delete…', 'Delete']) await button(page, name).click();
    await answered(page, '“deleted”');
    await hasFocus(page);
  }

  node.kv(['put', 'tea', 'theirs']);
  await put(page, 'mine');
  await button(page, 'Keep both').click();
  await expect(field(page, 'Editor')).toContainText('2 siblings');
});

test('a look at JSON changes no byte', async ({ page, machine }) => {
  const { node, stored } = await openKeys(page, machine);
  const json = '{"a":[1, 2]}';
  node.kv(['put', 'config', json]);
  await openKey(page, 'config');

  for (const views of [['JSON', 'text'], ['JSON']]) {
    for (const name of [...views, 'Put']) await button(page, name).click();
    await answered(page, '“saved”');
    expect(await (await stored('eventual', 'config')).text()).toBe(json);
  }
});

test('an edit is not lost without a question, and never reaches the storage', async ({ page, machine }) => {
  const { node } = await openKeys(page, machine);
  for (const key of ['a1', 'a2']) node.kv(['put', key, 'stored']);
  await field(page, 'Prefix or key').fill('a');
  const row = (key) => field(page, 'Keys found').getByRole('button', { name: key });
  await row('a1').click();
  await answered(page, '“read”');
  await field(page, 'Value').fill('my draft');

  for (const act of [
    () => row('a2').click(),
    () => field(page, 'Prefix or key').press('Enter'),
    () => button(page, 'Get').click(),
    () => field(page, 'Value').press('Escape'),
  ]) {
    await act();
    await expect(dialog(page)).toContainText('Discard your edit?');
    await page.keyboard.press('Escape');
    await expect(dialog(page)).toHaveCount(0);
    await expect(field(page, 'Value')).toHaveValue('my draft');
  }
  await expect(field(page, 'Value')).toBeFocused();

  for (const name of ['Raft', 'Members', 'Dynamo ring', 'Keys']) await button(page, name).click();
  await expect(field(page, 'Value')).toHaveValue('my draft');
  expect(await page.evaluate(() => JSON.stringify([localStorage, sessionStorage]))).not.toMatch(/draft|stored/);

  const leaving = page.waitForEvent('dialog');
  await page.close({ runBeforeUnload: true });
  await (await leaving).dismiss();

  for (const name of ['Close the editor', 'Discard']) await button(page, name).click();
  await expect(field(page, 'Editor')).toHaveCount(0);
  await hasFocus(page);
});

test('a double click passes no confirmation, and the focus is never lost', async ({ page, machine }) => {
  const { node, stored } = await openKeys(page, machine);
  node.kv(['put', 'tea', 'green']);
  await openKey(page, 'tea');

  await button(page, 'Delete…').dblclick();
  await expect(button(dialog(page), 'Cancel')).toBeFocused();

  // In some window, the button of the question lies where Delete… was.
  const { x, y } = await button(dialog(page), 'Delete').boundingBox();
  await page.mouse.move(x + 5, y + 5);
  await page.mouse.down({ clickCount: 2 });
  await page.mouse.up({ clickCount: 2 });
  await page.keyboard.press('Escape');
  await expect(button(page, 'Delete…')).toBeFocused();
  expect((await stored('eventual', 'tea')).status).toBe(200);

  await button(page, 'Put').press('Enter');
  await answered(page, '“saved”');
  await expect(button(page, 'Put')).toBeFocused();

  // Escape closes a dialog, the panel that has opened it, and then the editor.
  await figure(page, 'db1').press('Enter');
  await button(page, 'Replace…').press('Enter');
  for (const [closed, focused] of [
    [dialog(page), button(page, 'Replace…')],
    [field(page, 'Inspector'), figure(page, 'db1')],
    [field(page, 'Editor'), figure(page, 'db1')],
  ]) {
    await expect(closed).toBeVisible();
    await page.keyboard.press('Escape');
    await expect(closed).toHaveCount(0);
    await expect(focused).toBeFocused();
  }

  await field(page, 'Keys found').getByRole('button').focus();
  node.kv(['delete', 'tea']);
  await button(page, 'Refresh').dispatchEvent('click');
  await expect(page.getByText('No key found')).toBeVisible();
  await hasFocus(page);
});

test('changes of settings add up, and say what is lost, as removals do', async ({ page, machine }) => {
  const [node] = await machine.cluster(3);
  await page.goto(node.url);
  const consequences = field(page, 'Consequences');

  await slider(page, 'replicas').press('Home');
  await expect(consequences).toContainText(/one copy instead of 3.*lost for good.*If you apply.*replicas 1$/s);
  await page.keyboard.press('Escape');
  await expect(slider(page, 'replicas')).toHaveAttribute('aria-valuetext', '3');

  await slider(page, 'read_quorum').press('Home');
  await slider(page, 'write_quorum').press('End');
  await expect(consequences).toContainText('kv settings read_quorum 1 write_quorum 3');
  await button(page, 'Apply').click();
  await expect(consequences).toHaveCount(0);
  await hasFocus(page);
  expect(node.kv(['settings'])).toMatch(/read_quorum\W+1.*write_quorum\W+3/s);

  await button(page, 'Remove a server').dblclick();
  await expect(dialog(page)).toContainText('2 copies instead of 3');
  await button(page, 'Remove db3').click();
  await expect(dialog(page)).toContainText('The change is complete');
  await hasFocus(page);
  await page.keyboard.press('Escape');

  await button(page, 'Remove a server').click();
  await expect(dialog(page)).toContainText('Only db1 will be left, with the only copy of every key');
});

test('each click on + starts a node, and a double click kills one only once', async ({ page, machine }) => {
  await openRealNodes(page, machine, 'causal');
  await enter(page, 'kv put tea green');

  await button(page, 'Add a server').click();
  await finds(page, 'All 4 members are healthy');
  await slider(page, 'shards').press('End');
  await expect(page.getByText('Shard 1', { exact: true })).toBeVisible();

  await button(page, 'Add a server').click({ clickCount: 3 });
  await expect(field(page, 'Servers')).toContainText('7');
  await finds(page, 'n5, n6 and n7 are in no shard');
  await shows(page, 'n7', 'in no shard');

  await figure(page, 'n7').dblclick({ delay: 150 });
  await finds(page, /n7 (is|has been) silent/);
  await expect(field(page, 'Acts')).not.toContainText('started');
});
