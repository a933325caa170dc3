/** The console, against real nodes. */
import { execFileSync } from 'node:child_process';
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { servePage } from './browser.js';
import { answered, field, finds, openKey, openRealNodes, printedLast, put, slider } from './console.js';
import { button, enter, expect, figure, finish, live, output, seriousFindings, shows, timeline } from './fixtures.js';
import { test } from './nodes.js';

const HOSTILE = '<img src=x onerror=alert(1)>';
const card = (page, title) => page.getByRole('region', { name: title, exact: true });
const headline = (page) => page.locator('.headline');

test('the console of kv play produces a stale read on real processes, and a model of its outage', async ({
  page,
  machine,
}) => {
  await page.goto(await machine.play());
  await page.getByRole('link', { name: 'the console' }).click();
  await button(page, 'Members').click();
  await expect(page.getByRole('cell', { name: /^Yes/ })).toHaveCount(3);
  await expect(page.locator('.verdict')).not.toContainText('moving');

  await slider(page, 'read_quorum').press('ArrowLeft');
  await finds(page, 'A read may miss the latest write');
  await expect(field(page, 'Acts')).toContainText('R = 1');

  await button(page, 'Keys').click();
  await openKey(page, 'cart');
  await field(page, 'Node to ask').selectOption('n3');
  await put(page, 'milk');
  await answered(page, 'n3 answered “saved”');
  for (const name of ['Cut the cable between n1 and n3', 'Cut the cable between n2 and n3'])
    await button(page, name).click();
  await shows(page, 'n3', 'silent');

  await enter(page, 'kv put cart eggs --addr n1');
  await shows(page, 'n1', 'wrote cart');
  await enter(page, 'kv get cart --addr n3');
  expect(await printedLast(page)).toEqual(['> milk']);
  await button(page, 'Ring').click();
  await expect(page.getByRole('img', { name: /^cart is in partition \d+, on n., n., n.$/ })).toBeVisible();

  for (const name of [/^Repair.*n1 and n3/, /^Repair.*n2 and n3/, /^n1.*Crash$/]) await button(page, name).click();
  await finds(page, /n1 (is|has been) silent.*Keep n2 and n3 running/s);
  await button(page, 'Simulate it…').click();
  const model = await page.getByRole('link', { name: 'Open the model' }).getAttribute('href');
  await button(page, 'Close').click();
  await button(page, /^n1.*Start$/).click();
  await button(page, 'Members').click();
  await expect(page.getByText('3 of 3 have reported')).toBeVisible();

  await page.goto(model);
  await expect(page.getByText('a model, not a replay')).toBeVisible();
  await finish(page);
  for (const name of ['Next', 'Playground']) await button(page, name).click();
  for (const name of ['All settings, rules and faults', 'Checks']) await page.getByText(name, { exact: true }).click();
  await expect(page.locator('.causes')).toContainText(/n1 (is|has been) silent.*need not overlap/s);
});

test('one switch leads from the playground to real nodes, where a click adds one or kills one @quick', async ({
  page,
  machine,
}) => {
  await openRealNodes(page, machine, 'raft');
  await expect(button(page, 'Raft')).toHaveAttribute('aria-current', 'true');
  await expect(card(page, 'Elections')).toContainText(/n\d leads in term/);

  await button(page, 'Add a server').click();
  await finds(page, 'All 4 members are healthy');
  await figure(page, 'n4').click();
  await finds(page, /n4 (is|has been) silent/);

  await button(page, 'Causal shards').click();
  await page.reload();
  await page.getByRole('link', { name: 'Simulated' }).click();
  await expect(live(page)).toBeVisible();
  await expect(button(page, 'Causal shards')).toHaveAttribute('aria-current', 'true');
});

test('the switch keeps the simulated run and the theme', async ({ page, machine }) => {
  await page.goto(`${await machine.play()}#play`);
  await button(page, 'Theme').click();
  await figure(page, 'n4').click();
  await shows(page, 'n4', 'crashed');

  await page.getByRole('link', { name: 'Real nodes' }).click();
  await finds(page, 'healthy');
  await expect(page.locator('html')).toHaveAttribute('data-theme', 'dark');

  await page.getByRole('link', { name: 'Simulated' }).click();
  await shows(page, 'n4', 'crashed');
});

test('the sliders of kv play send load, slow the real links, and cause and cure stale reads', async ({
  page,
  machine,
}) => {
  const number = (name) => page.getByRole('status', { name });
  await openRealNodes(page, machine);
  await expect(slider(page, 'loss')).toHaveCount(0);

  await slider(page, 'requests').fill('6');
  await expect(card(page, 'Load')).toContainText(/Load, last 3 s: [45]\d answers\/s/);
  await expect(number('Requests that succeed')).toHaveText('100 %');

  await slider(page, 'latency').fill('6');
  await expect(card(page, 'Network')).toContainText('100 ms');
  await expect.poll(async () => parseFloat(await number('Latency, p99').textContent())).toBeGreaterThan(200);
  await expect(number('Stale reads')).toHaveText('0 %');

  for (const quorum of ['write_quorum', 'read_quorum']) await slider(page, quorum).press('Home');
  await expect(card(page, 'Quorum')).toContainText(/Load, last 3 s: \d+ of \d+ reads stale/);
  await slider(page, 'read_quorum').press('End');
  await expect(number('Stale reads')).toHaveText('0 %');

  // The members that report do not see the requests that fail at one which is cut off.
  for (const name of ['Inspect n3', 'Cut off']) await button(page, name).click();
  await finds(page, /In the last 3\ss, .* of the load failed/);
});

test('the console of kv play uses neither a removed node nor one that is cut off', async ({ page, machine }) => {
  await openRealNodes(page, machine);
  await button(page, 'Add a server').click();
  await finds(page, 'All 4 members are healthy');
  await slider(page, 'requests').fill('6');

  for (const name of ['Remove a server', 'Remove n4']) await button(page, name).click();
  await expect(page.getByText('The change is complete.')).toBeVisible();
  await button(page, 'Close').click();
  await finds(page, /All 3 members are healthy.*every request of the load succeeded/s);

  for (const name of ['Inspect n1', 'Cut off']) await button(page, name).click();
  await finds(page, /n1 (is|has been) silent/);

  for (const name of ['n1', 'n2', 'n3']) await figure(page, name).click();
  await expect(page.locator('.dated')).toContainText('No member is running');
  await expect(headline(page)).toHaveText('The present state is unknown.');
  await expect(page.getByRole('status', { name: 'Requests that succeed' })).toHaveText('–');
});

test('the slider of shards reshards real nodes', async ({ page, machine }) => {
  await openRealNodes(page, machine, 'causal');
  await enter(page, 'kv put tea green');
  await expect(slider(page, 'shards')).toHaveAttribute('aria-disabled', 'true');

  await button(page, 'Add a server').click();
  await finds(page, 'All 4 members are healthy');
  await slider(page, 'shards').press('End');
  await expect(page.getByText('Shard 1', { exact: true })).toBeVisible();
  await expect(page.locator('.verdict')).not.toContainText('moving');

  await enter(page, 'kv get tea');
  expect(await printedLast(page)).toEqual(['> green']);
});

test('the command line of the console repeats the transcript of the real program', async ({ page, machine }) => {
  const [node] = await machine.cluster(3);
  await page.goto(node.url);

  const transcript = readFileSync(new URL('../../kv-stage/tests/transcript.txt', import.meta.url), 'utf8');
  for (const exchange of transcript.split('\n$ ').slice(1)) {
    const [command, ...expected] = exchange.trim().split('\n');
    await enter(page, command);
    expect((await printedLast(page)).sort(), command).toEqual(expected.sort());
  }

  for (const [command, message] of [
    ['kv put tea', 'takes a key and a value'],
    ['kv put "tea green', 'a quote is not closed'],
    ['kv constructor', 'has no command "constructor"'],
    ['kv get tea --quorum many', 'needs a number'],
    ['kv get tea --addr db2', 'asks only db1'],
    ['kv get ..', 'cannot name this key'],
    ['kv settings read_quorum 2 history_ms', 'history_ms needs a value'],
    ['kv scan --count=false', '--count takes no value'],
    ['kv settings history_ms 3MiB', 'cannot be "3MiB"'],
    ['kv put seat bob --keyspace strong --if-match 999', 'nothing was changed'],
    ['kv status', 'All 3 members are healthy'],
  ]) {
    await enter(page, command);
    expect((await printedLast(page)).join('\n'), command).toContain(message);
  }
});

test('any other cluster has no faults and no load, and its changes wait for Apply', async ({ page, machine }) => {
  const [node] = await machine.cluster(3);
  const requested = [];
  page.on('request', (request) => requested.push(request.url()));
  await page.goto(node.url);
  await finds(page, 'All 3 members are healthy');

  await expect(button(page, /Crash$|^Cut /)).toHaveCount(0);
  for (const name of ['requests', 'latency']) await expect(slider(page, name)).toHaveCount(0);
  await figure(page, 'db2').click();
  await expect(field(page, 'Inspector').getByRole('button')).toHaveText(['Close', 'Replace…', 'Remove…']);
  await page.keyboard.press('Escape');

  await slider(page, 'read_quorum').press('ArrowLeft');
  await expect(field(page, 'Consequences')).toContainText(/may miss the latest write.*kv settings read_quorum 1/s);
  await button(page, 'Cancel').click();
  await expect(slider(page, 'read_quorum')).toHaveAttribute('aria-valuetext', '2');

  await enter(page, 'kv settings read_quorum 1 history_ms 90s');
  await expect(field(page, 'Consequences')).toContainText('kv settings read_quorum 1 history_ms 90000');
  expect(node.kv(['settings', 'read_quorum'])).toContain('2');
  await button(page, 'Apply').click();
  await finds(page, 'A read may miss the latest write');

  await button(page, 'All settings').click();
  await expect(slider(page, 'history_ms')).toHaveAttribute('aria-valuetext', '90,000 ms');
  await expect(slider(page, 'history_bytes')).toHaveAttribute('aria-valuetext', /^\d+ [MG]iB$/);
  await page.getByRole('switch', { name: 'Repair before answering' }).click();
  await button(page, 'Apply').click();
  await expect.poll(() => node.kv(['settings', 'blocking_read_repair'])).toContain('true');
  expect(requested.filter((url) => /wasm|\/play/.test(url))).toEqual([]);
});

test('the console shows an outage as one finding, and zooms into its recording', async ({ page, machine }) => {
  const [first, ...others] = await machine.cluster(3);
  await page.goto(first.url);
  await finds(page, 'All 3 members are healthy');
  for (const { child } of others) child.kill('SIGKILL');
  const outage = /db2 and db3 are silent. At db1, all reads and writes fail in eventual and strong/;
  await expect(headline(page)).toHaveText(outage);
  await expect(field(page, 'Findings').getByRole('listitem')).toHaveCount(1);
  const effect = page.getByText('There is no quorum for the metadata group');
  await expect(effect).toBeHidden();
  await page.getByText('effects, and why').click();
  await expect(effect).toBeVisible();
  await button(page, 'Events').click();
  await expect(field(page, 'Events').locator('strong').first()).toHaveText(outage);
  await expect(field(page, 'Acts')).toContainText('silent');

  const report = await (await fetch(`${first.url}/v1/cluster/recording`)).json();
  const at = (index) => ({ ...report.moments[0], at_ms: report.latest.at_ms - (600 - index) * 5_000 });
  const moments = Array.from({ length: 600 }, (_, index) => at(index));
  const buffer = Buffer.from(JSON.stringify({ ...report, moments }));
  await page.locator('[type=file]').setInputFiles({ name: 'long.json', mimeType: 'application/json', buffer });
  await expect(field(page, 'Period')).toHaveValue('60');

  const minute = 3_600;
  const axis = () => timeline(page).evaluate(({ min, max, value }) => ({ before: value - min, after: max - value }));
  await timeline(page).fill(String((await timeline(page).getAttribute('max')) - 30 * minute));
  await field(page, 'Period').selectOption('5');
  await expect.poll(axis).toEqual({ before: 2.5 * minute, after: 2.5 * minute });
});

test('the console never overwrites a concurrent edit, and runs no hostile text', async ({ page, machine }) => {
  const [node] = await machine.cluster(1);
  const key = `../../${HOSTILE}?#%`;
  await page.goto(node.url);
  await button(page, 'Keys').click();
  for (const [keyspace, tab] of Object.entries({ causal: 'Causal shards', strong: 'Raft', eventual: 'Dynamo ring' })) {
    await button(page, tab).click();
    await openKey(page, key);
    await put(page, HOSTILE);
    await answered(page, '“saved”');
    await field(page, 'Keys found').getByRole('button', { name: key }).click();
    await answered(page, '“read”');
    await put(page, 'second');
    await answered(page, '“saved”');
    node.kv(['put', '--keyspace', keyspace, key, `theirs ${HOSTILE}`]);
    await put(page, 'mine');
    await expect(field(page, 'Keys').getByRole('alert')).toContainText(/has changed.*nothing was stored.*theirs/s);
    expect(node.kv(['get', '--keyspace', keyspace, key])).toContain('theirs');
  }
  await expect(page.locator('img')).toHaveCount(0);
  await figure(page, 'db1').press('Enter');
  await expect(field(page, 'Inspector')).toContainText(node.address);

  for (const [width, colorScheme] of [
    [1366, 'light'],
    [390, 'dark'],
  ]) {
    await page.setViewportSize({ width, height: 700 });
    await page.emulateMedia({ colorScheme });
    expect(await seriousFindings(page)).toEqual([]);
    expect(
      await page
        .locator('.page, .banner')
        .evaluateAll((all) => all.every((part) => part.scrollWidth <= part.clientWidth)),
    ).toBe(true);
  }
});

test('the console respects roles, and works below a path in 150 kB', async ({ page, machine }) => {
  machine.kv(['secret', 'secret']);
  const [node] = await machine.cluster(1, () => ['--secret-file', 'secret']);
  const password = 'a long enough password';
  node.kv(['put', 'private', 'value']);
  node.kv(['auth', 'user', 'admin', '--role', 'root', '--password'], password);
  node.kv(['auth', 'user', 'viewer', '--role', 'view', '--password'], password);
  node.kv(['auth', 'enable']);
  let bytes = 0;
  await page.route('**', async (route) => {
    const [, path] = route.request().url().split('/below');
    const response = await route.fetch({ url: node.url + path });
    bytes += path.startsWith('/console/') ? Number(response.headers()['content-length']) : 0;
    await route.fulfill({ response });
  });
  await page.goto(`${node.url}/below/console/`);
  await page.getByLabel('User').fill('viewer');
  await page.getByLabel('Password').fill(password);
  await button(page, 'Log in').click();
  await button(page, 'Keys').click();
  await expect(field(page, 'Keys').getByRole('alert')).toContainText('may not read all keys');
  await enter(page, 'kv scan');
  await expect(output(page).locator('.error')).toContainText('may not read');
  await expect(page.getByText('private')).toHaveCount(0);
  await slider(page, 'gossip_interval_ms').press('ArrowLeft');
  await button(page, 'Apply').click();
  await expect(field(page, 'Consequences').getByRole('alert')).toContainText('has no role');
  await button(page, 'Log out').click();

  // Nothing of the previous user stays.
  await page.getByLabel('User').fill('admin');
  await page.getByLabel('Password').fill(password);
  await button(page, 'Log in').click();
  await finds(page, 'member');
  await expect(output(page)).toBeEmpty();
  await expect(field(page, 'Consequences')).toHaveCount(0);
  expect(bytes).toBeLessThan(150_000);
  await page.unrouteAll({ behavior: 'ignoreErrors' });
});

test('the console replaces a dead member, marks old data, and opens its report offline', async ({
  page,
  context,
  machine,
}) => {
  const [first, , dead] = await machine.cluster(3);
  await page.goto(first.url);
  await expect(page.getByRole('cell', { name: /^Yes/ })).toHaveCount(3);
  dead.child.kill('SIGKILL');
  await button(page, 'Events').click();
  await expect(field(page, 'Events')).toContainText('db3 is suspected');
  await figure(page, 'db3').click();
  await button(page, 'Replace…').click();
  await field(page, 'Address').fill((await machine.node('new')).address);
  for (const name of ['Show the plan', 'Add it']) await button(page, name).click();
  await expect(page.getByRole('dialog')).toContainText('kv members remove db3 --force');
  await expect(button(page, 'Remove db3')).toBeDisabled();
  await page.getByLabel('Type its name').fill('db3');
  await button(page, 'Remove db3').click();
  await expect(page.getByRole('dialog')).toContainText('The change is complete');
  await button(page, 'Close').click();

  const [download] = await Promise.all([page.waitForEvent('download'), button(page, 'Save report').click()]);
  const report = readFileSync(await download.path(), 'utf8');
  first.child.kill('SIGSTOP');
  await expect(page.locator('.dated')).toContainText(/as it was at .* does not answer/s);
  await expect(figure(page, 'new')).toBeVisible();

  const site = await servePage();
  await page.goto(`${site.url}console/`);
  await expect(page.getByRole('heading')).toHaveText('See a real cluster');
  site.close();
  await context.setOffline(true);
  const open = (text) =>
    page
      .locator('[type=file]')
      .setInputFiles({ name: 'report.json', mimeType: 'application/json', buffer: Buffer.from(text) });
  for (const [text, message] of [
    [report.slice(0, -9), 'damaged or incomplete'],
    [report.replace('"owners":[[', '"owners":[null,['), 'damaged or incomplete'],
    [report.replace('"kv_report":1', '"kv_report":2'), 'Another release'],
    [HOSTILE, 'not a report of kv'],
  ]) {
    await open(text);
    await expect(page.getByRole('alert')).toContainText(message);
    await button(page, 'Close').click();
  }
  // Nodes refuse such names and zones, but a file may contain anything.
  await open(report.replaceAll('db2', HOSTILE).replaceAll('"zone":""', `"zone":"${HOSTILE}"`));
  await button(page, HOSTILE).click();
  await expect(page.locator('img')).toHaveCount(0);
  await expect(async () => {
    await timeline(page).press('ArrowLeft');
    expect(await headline(page).textContent()).toMatch(/db3 .* silent/);
  }).toPass({ intervals: [0] });
  await expect(page.locator('.dated')).toContainText('as it was at');
});

if (process.platform === 'linux') {
  test('the console explains the faults of a machine', async ({ page, machine }) => {
    const LD_PRELOAD = join(machine.folder, 'machine.so');
    const source = fileURLToPath(new URL('../tests/incidents/machine.c', import.meta.url));
    execFileSync('cc', ['-shared', '-fPIC', source, '-ldl', '-o', LD_PRELOAD]);
    const [first, , faulty] = await machine.cluster(3, () => [], { LD_PRELOAD });
    await page.goto(first.url);
    for (const [fault, finding] of [
      ['clock-ahead', 'The clock of db3 is 60 minutes ahead.'],
      ['slow-disk', 'The disk of db3 is slow.'],
      ['hung-disk', 'The disk of db3 hangs.'],
    ]) {
      writeFileSync(join(faulty.faults, fault), '');
      first.kv(['put', 'key', fault]);
      await finds(page, finding);
      rmSync(join(faulty.faults, fault));
    }
  });
}
