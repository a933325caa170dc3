/** Real nodes for the tests of the console. A test fails if its page throws, or violates its security policy. */
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test as base, expect } from '@playwright/test';
import { PAGE } from './browser.js';

export const test = base.extend({
  machine: async ({}, use) => {
    const machine = new Machine();
    await use(machine);
    await machine.clear();
  },
  context: async ({ context }, use) => {
    const errors = [];
    // Refused requests are what these tests are about.
    context.on('console', (message) => {
      const isFailedRequest = message.text().startsWith('Failed to load resource');
      if (message.type() === 'error' && !isFailedRequest) errors.push(message.text());
    });
    context.on('weberror', (thrown) => errors.push(thrown.error().message));
    await use(context);
    expect(errors, 'errors in the console').toEqual([]);
  },
});

/** A temporary folder, and the processes that use it. */
export class Machine {
  folder = mkdtempSync(join(tmpdir(), 'kv-console-'));
  #children = [];

  /** Starts a node, and waits until it is a member. Files in its folder `faults` switch on those of `machine.c`. */
  async node(name, options = [], env = {}) {
    const faults = join(this.folder, `${name}.faults`);
    mkdirSync(faults);
    const line = ['node', '--name', name, '--listen', '127.0.0.1:0', '--with-parent', ...options];
    const { child, found: address } = await this.#start(line, /listening on (\S+);/, { ...env, FAULTS: faults });
    const url = `http://${address}`;
    await expect.poll(async () => (await fetch(`${url}/health?serializable=true`)).status).toBe(200);
    const kv = (words, input = '') => this.kv(words, { KV_ADDR: address }, input);
    return { name, address, url, child, faults, kv };
  }

  /** Starts db1, db2, …, and waits until no data moves. */
  async cluster(count, options = () => [], env = {}) {
    const nodes = [await this.node('db1', options(0), env)];
    while (nodes.length < count)
      nodes.push(await this.node(`db${nodes.length + 1}`, ['--join', nodes[0].address, ...options(nodes.length)], env));
    await expect.poll(async () => (await (await fetch(`${nodes[0].url}/v1/members`)).json()).moving).toBe(null);
    return nodes;
  }

  /** Starts `kv play`, and returns the address of its page. */
  async play() {
    // These are below the ports that the system and the other tests choose.
    let port;
    do port = 12_000 + Math.floor(Math.random() * 2_000);
    while ((await Promise.all([0, 1, 2, 3, 4].map((next) => isFree(port + next)))).includes(false));
    return (
      await this.#start(
        ['play', '--port', port, '--nodes', port + 1, '--console', 0],
        /kv is running\.\s+The page +(\S+)/,
      )
    ).found;
  }

  kv(words, env = {}, input = '') {
    return execFileSync(process.env.KV_BIN, words, { cwd: this.folder, env, input, encoding: 'utf8', stdio: 'pipe' });
  }

  async clear() {
    const running = this.#children.filter((child) => child.kill(child.spawnargs[1] === 'play' ? 'SIGTERM' : 'SIGKILL'));
    await Promise.all(running.map((child) => once(child, 'exit')));
    rmSync(this.folder, { recursive: true });
  }

  async #start(words, greeting, env = {}) {
    const child = spawn(process.env.KV_BIN, words.map(String), { cwd: this.folder, env: { KV_PAGE: PAGE, ...env } });
    this.#children.push(child);
    let log = '';
    child.stderr.on('data', (text) => (log += text));
    await expect.poll(() => log).toMatch(greeting);
    return { child, found: greeting.exec(log)[1] };
  }
}

function isFree(port) {
  return new Promise((resolve) => {
    const server = createServer().on('error', () => resolve(false));
    server.listen(port, '127.0.0.1', () => server.close(() => resolve(true)));
  });
}
