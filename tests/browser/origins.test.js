/** The example `flags.html`, which calls a real node from another origin. */
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { test as base, expect } from '@playwright/test';
import { Machine } from './nodes.js';

const EXAMPLE = readFileSync(new URL('../../examples/flags.html', import.meta.url));

// The test of `nodes.js` would fail for the error that the browser logs about a refused origin.
const test = base.extend({
  machine: async ({}, use) => {
    const machine = new Machine();
    await use(machine);
    await machine.clear();
  },
  origin: async ({}, use) => {
    const server = createServer((_, response) => response.writeHead(200, { 'content-type': 'text/html' }).end(EXAMPLE));
    await once(server.listen(0, '127.0.0.1'), 'listening');
    await use(`http://127.0.0.1:${server.address().port}`);
    server.close().closeAllConnections();
  },
});

async function setFlag(page, flag, value) {
  await page.getByLabel('Flag').fill(flag);
  await page.getByLabel('Value').fill(value);
  await page.getByRole('button', { name: 'Set' }).click();
}

test('a page from an allowed origin sets flags, and follows them', async ({ page, machine, origin }) => {
  const node = await machine.node('db1', ['--allow-origin', origin]);
  node.kv(['put', '--keyspace', 'strong', 'flags/dark', 'on']);
  await page.goto(`${origin}/?node=${node.url}`);
  await expect(page.locator('pre')).toHaveText('flags/dark = on');

  await setFlag(page, 'café', 'fermé');
  await expect(page.locator('output')).toHaveText('Saved.');
  await expect(page.locator('pre')).toHaveText('flags/dark = on\nflags/café = fermé');
  await fetch(`${node.url}/v1/strong/keys/flags/dark`, { method: 'DELETE' });
  await expect(page.locator('pre')).toHaveText('flags/café = fermé');
});

test('a page from another origin can neither read nor write', async ({ page, machine, origin }) => {
  for (const [name, options] of [
    ['closed', []],
    ['other', ['--allow-origin', 'https://shop.example']],
  ]) {
    const node = await machine.node(name, options);
    node.kv(['put', '--keyspace', 'strong', 'flags/dark', 'on']);
    await page.goto(`${origin}/?node=${node.url}`);
    await expect(page.locator('pre')).toHaveText('The node has refused the watch.');
    await setFlag(page, 'dark', 'off');
    await expect(page.locator('output')).toContainText('No response');
    expect(await (await fetch(`${node.url}/v1/strong/keys/flags/dark`)).text()).toBe('on');
  }
});
