/** Attacks by websites on a node that runs on the machine of their visitor. */
import { spawn } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { createServer } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { chromium, expect, test as base } from '@playwright/test';
import { LAUNCH } from './browser.js';

const LISTENING = /listening on (\S+);/;

const test = base.extend({
  /** A node on this machine, with a secret value. */
  node: async ({}, use) => {
    const folder = mkdtempSync(join(tmpdir(), 'kv-test-'));
    const node = spawn(process.env.KV_BIN, ['node', '--listen', '127.0.0.1:0', '--data', join(folder, 'data')]);
    let log = '';
    node.stderr.on('data', (text) => (log += text));
    await expect.poll(() => log).toMatch(LISTENING);
    const address = LISTENING.exec(log)[1];
    const url = `http://${address}`;
    await expect.poll(async () => (await fetch(`${url}/health`).catch(() => ({}))).status).toBe(200);
    await fetch(`${url}/v1/eventual/keys/secret`, { method: 'PUT', body: 'alert("read")' });
    await use({ url, address });
    const ended = new Promise((resolve) => node.once('exit', resolve));
    node.kill();
    await ended;
    rmSync(folder, { recursive: true });
  },
  /** A browser for which the attacker's host name leads to this machine, as after DNS rebinding. */
  browser: async ({}, use) => {
    const args = [...LAUNCH.args, '--host-resolver-rules=MAP evil.example 127.0.0.1'];
    const browser = await chromium.launch({ ...LAUNCH, args });
    await use(browser);
    await browser.close();
  },
  /** The attacker's page. */
  page: async ({ browser }, use) => {
    const server = createServer((_, response) => {
      response.writeHead(200, { 'content-type': 'text/html' }).end('<title>cats</title>');
    });
    await new Promise((resolve) => server.listen(0, '127.0.0.1', resolve));
    const page = await browser.newPage();
    await page.goto(`http://evil.example:${server.address().port}/`);
    await use(page);
    server.close();
  },
});

test('a page of another origin cannot read, write or open a peer link', async ({ node, page }) => {
  const seen = await page.evaluate(async ({ url, address }) => {
    const outcome = (promise) =>
      promise.then(
        (answer) => answer.type ?? answer,
        () => 'refused',
      );
    const script = new Promise((resolve) => {
      window.alert = () => resolve('executed');
      const element = document.createElement('script');
      element.onerror = () => resolve('refused');
      element.onload = () => resolve('loaded');
      element.src = `${url}/v1/eventual/keys/secret`;
      document.head.append(element);
    });
    const socket = new Promise((resolve) => {
      const link = new WebSocket(`ws://${address}/ws/peer`);
      link.onopen = () => resolve('open');
      link.onerror = () => resolve('refused');
    });
    const body = '{"peer_url":"http://127.0.0.1:1"}';
    return {
      read: await outcome(fetch(`${url}/v1/eventual/keys/secret`)),
      // The page cannot see the answer. Whether the write was carried out is checked below.
      write: await outcome(fetch(`${url}/items/forged`, { method: 'POST', mode: 'no-cors', body })),
      script: await script,
      socket: await socket,
    };
  }, node);
  expect(seen).toMatchObject({ read: 'refused', script: 'refused', socket: 'refused' });
  expect((await fetch(`${node.url}/items/forged`)).status).toBe(404);
});

test('a form that submits itself cannot add a member', async ({ node, page }) => {
  const [answer] = await Promise.all([
    page.waitForResponse((response) => response.url().startsWith(node.url)),
    page.evaluate(({ url }) => {
      const form = document.createElement('form');
      Object.assign(form, { method: 'POST', enctype: 'text/plain', action: `${url}/peers` });
      const field = document.createElement('input');
      Object.assign(field, { name: '{"peer_url":"http://127.0.0.1:1","x":"', value: '"}' });
      form.append(field);
      document.body.append(form);
      form.submit();
    }, node),
  ]);
  expect(answer.status()).toBe(403);
  expect(await answer.text()).toContain('from web pages of http://evil.example');
});

test('a page cannot read from the node by DNS rebinding', async ({ node, page }) => {
  const port = new URL(node.url).port;
  const answer = await page.goto(`http://evil.example:${port}/v1/eventual/keys/secret`);
  expect(answer.status()).toBe(403);
  expect(await answer.text()).toContain('not a known name of this node');
});

test('the pages of the node itself can read and write', async ({ node, page }) => {
  await page.goto(`${node.url}/docs`);
  const value = await page.evaluate(async () => {
    await fetch('/v1/eventual/keys/own', { method: 'PUT', body: 'mine' });
    return (await fetch('/v1/eventual/keys/own')).text();
  });
  expect(value).toBe('mine');
});
