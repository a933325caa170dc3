/** The console, against real nodes. */
import { execFileSync } from 'node:child_process';
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { servePage } from './browser.js';
import { button, expect, figure, finish, seriousFindings, shows } from './fixtures.js';
import { test } from './nodes.js';

const HOSTILE = '<img src=x onerror=alert(1)>';
const finds = (page, text) => expect(page.locator('.verdict')).toContainText(text);
const field = (page, label) => page.getByLabel(label, { exact: true });
const answered = (page, text) => expect(page.getByRole('heading', { name: text })).toBeVisible();

async function openKey(page, key) {
  await field(page, 'Prefix or key').fill(key);
  await field(page, 'Prefix or key').press('Enter');
  await expect(button(page, 'Put')).toBeEnabled();
}

async function put(page, value) {
  await field(page, 'Value').fill(value);
  await button(page, 'Put').click();
}

test('the console of kv play produces a stale read on real processes, and a model of its outage', async ({
  page,
  machine,
}) => {
  await page.goto(await machine.play());
  await page.getByRole('link', { name: 'the console' }).click();
  await expect(page.getByRole('cell', { name: /^Yes/ })).toHaveCount(3);
  await expect(page.locator('.verdict')).not.toContainText('moving');

  await button(page, 'Settings').click();
  await field(page, 'read_quorum').press('ArrowLeft');
  await expect(field(page, 'Consequences')).toContainText(/may miss the latest write.*kv settings read_quorum 1/s);
  await expect(page.locator('.verdict')).not.toContainText('may miss');
  await button(page, 'Apply').click();
  await finds(page, 'A read may miss the latest write');
  await expect(page.getByText('All members have these settings')).toBeVisible();

  await button(page, 'Keys').click();
  await openKey(page, 'cart');
  await field(page, 'Node to ask').selectOption('n3');
  await put(page, 'milk');
  await answered(page, 'n3 answered “saved”');
  for (const name of ['Cut the cable between n1 and n3', 'Cut the cable between n2 and n3'])
    await button(page, name).click();
  await shows(page, 'n3', 'silent');
  await field(page, 'Node to ask').selectOption('n1');
  await put(page, 'eggs');
  await answered(page, 'n1 answered “saved”');
  await shows(page, 'n1', 'written');
  await field(page, 'Node to ask').selectOption('n3');
  await button(page, 'Get').click();
  await expect(field(page, 'Value')).toHaveValue('milk');

  for (const name of [/^Repair.*n1 and n3/, /^Repair.*n2 and n3/, /^n1.*Crash$/]) await button(page, name).click();
  await finds(page, /n1 (is|has been) silent.*Keep n2 and n3 running/s);
  await button(page, 'Try it in the playground').click();
  const model = await page.getByRole('link', { name: 'Open the model' }).getAttribute('href');
  await button(page, 'Close').click();
  await button(page, /^n1.*Start$/).click();
  await expect(page.getByText('3 of 3 have reported')).toBeVisible();

  await page.goto(model);
  await expect(page.getByText('a model, not a replay')).toBeVisible();
  await finish(page);
  for (const name of ['Next', 'Playground']) await button(page, name).click();
  for (const name of ['All settings, rules and faults', 'Checks']) await page.getByText(name, { exact: true }).click();
  await expect(page.locator('.causes')).toContainText(/n1 (is|has been) silent.*need not overlap/s);
});

test('one click in the console of kv play adds a node, which can be broken @quick', async ({ page, machine }) => {
  await page.goto(await machine.play());
  await page.getByRole('link', { name: 'the console' }).click();
  for (const name of ['Add…', 'Start a node and add it']) await button(page, name).click();
  await expect(page.getByText('The change is complete.')).toBeVisible();
  await button(page, 'Close').click();
  await expect(page.getByText('4 of 4 have reported')).toBeVisible();
  await figure(page, 'n4').click();
  await finds(page, /n4 (is|has been) silent/);
});

test('the console shows an outage as one finding, and zooms into its recording', async ({ page, machine }) => {
  const [first, ...others] = await machine.cluster(3);
  await page.goto(first.url);
  await finds(page, 'All 3 members are healthy');
  for (const { child } of others) child.kill('SIGKILL');
  const headline = /db2 and db3 are silent. At db1, all reads and writes fail in eventual and strong/;
  await expect(page.locator('h1')).toHaveText(headline);
  await expect(field(page, 'Findings').getByRole('listitem')).toHaveCount(1);
  const effect = page.getByText('There is no quorum for the metadata group');
  await expect(effect).toBeHidden();
  await page.getByText('effects, and why').click();
  await expect(effect).toBeVisible();
  await button(page, 'Events').click();
  await expect(field(page, 'Events').locator('strong').first()).toHaveText(headline);
  await expect(button(page, '5 min')).toHaveAttribute('aria-pressed', 'true');

  const report = await (await fetch(`${first.url}/v1/cluster/recording`)).json();
  const at = (index) => ({ ...report.moments[0], at_ms: report.latest.at_ms - (600 - index) * 5_000 });
  const buffer = Buffer.from(JSON.stringify({ ...report, moments: Array.from({ length: 600 }, (_, it) => at(it)) }));
  await page.locator('[type=file]').setInputFiles({ name: 'long.json', mimeType: 'application/json', buffer });
  await expect(field(page, 'Time')).toHaveAttribute('max', '600');
  await field(page, 'Time').fill('100');
  await button(page, '5 min').click();
  await expect(field(page, 'Time')).toHaveAttribute('max', '60');
  await expect(field(page, 'Time')).toHaveValue('30');
});

test('the console never overwrites a concurrent edit, and runs no hostile text', async ({ page, machine }) => {
  const [node] = await machine.cluster(1);
  const key = `../../${HOSTILE}?#%`;
  await page.goto(node.url);
  for (const keyspace of ['causal', 'strong', 'eventual']) {
    await button(page, keyspace).click();
    await openKey(page, key);
    await put(page, HOSTILE);
    await answered(page, '“saved”');
    await field(page, 'Keys found').getByRole('button', { name: key }).click();
    await answered(page, '“read”');
    await put(page, 'second');
    await answered(page, '“saved”');
    if (keyspace === 'causal') continue;
    node.kv(['put', '--keyspace', keyspace, key, 'theirs']);
    await put(page, 'mine');
    await expect(page.locator('aside .problem')).toContainText(
      keyspace === 'strong' ? 'Somebody has changed' : /2 siblings.*theirs/s,
    );
  }
  expect(node.kv(['get', '--keyspace', 'strong', key])).toContain('theirs');
  await expect(page.locator('img')).toHaveCount(0);
  await figure(page, 'db1').press('Enter');
  await expect(field(page, 'Inspector')).toContainText(node.address);

  await button(page, 'Keys').click();
  for (const [width, colorScheme] of [
    [1366, 'light'],
    [390, 'dark'],
  ]) {
    await page.setViewportSize({ width, height: 700 });
    await page.emulateMedia({ colorScheme });
    expect(await seriousFindings(page)).toEqual([]);
    expect(
      await page.locator('.columns, main').evaluateAll((all) => all.every((it) => it.scrollWidth <= it.clientWidth)),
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
  await expect(field(page, 'Keys').getByRole('alert')).toContainText('may not read all keys');
  await expect(page.getByText('private')).toHaveCount(0);
  await button(page, 'Settings').click();
  await field(page, 'read_quorum').press('ArrowLeft');
  await button(page, 'Apply').click();
  await expect(field(page, 'Consequences').getByRole('alert')).toContainText('has no role');
  await button(page, 'Log out').click();
  await expect(button(page, 'Log in')).toBeVisible();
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
  await expect(page.getByRole('status')).toContainText(/as it was at .* does not answer/s);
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
    await field(page, 'Time').press('ArrowLeft');
    expect(await page.locator('h1').textContent()).toMatch(/db3 .* silent/);
  }).toPass({ intervals: [0] });
  await expect(page.getByRole('status')).toContainText('as it was at');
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
