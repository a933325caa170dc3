/** The ways to a node from a browser: over TLS, through a reverse proxy, and with a login that goes wrong. */
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { request } from 'node:http';
import { createServer } from 'node:https';
import { connect } from 'node:net';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { serveFiles } from './browser.js';
import { answered, field, finds, logIn, openKey, printedLast, put, slider } from './console.js';
import { button, enter, expect } from './fixtures.js';
import { test as base } from './nodes.js';

const PASSWORD = 'пароль, and long enough';
const CLIENT = fileURLToPath(new URL('../../clients/javascript', import.meta.url));

const test = base.extend({
  /** Another origin, with the files of the JavaScript client. */
  application: async ({}, use) => {
    const server = await serveFiles(CLIENT);
    await use(server);
    server.close();
  },
  /** A node with a certificate, and with the user `admin`. */
  node: async ({ machine, application }, use) => {
    const subject = '-subj /CN=db1 -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:false';
    const words = `req -x509 -newkey rsa:2048 -nodes -days 365 -keyout node.key -out node.pem ${subject}`;
    execFileSync('openssl', words.split(' '), { cwd: machine.folder, stdio: 'pipe' });
    machine.kv(['secret', 'secret']);

    const tls = ['--tls-cert', 'node.pem', '--tls-key', 'node.key'];
    const [node] = await machine.cluster(1, () => [
      ...tls,
      '--secret-file',
      'secret',
      '--allow-origin',
      application.origin,
    ]);
    node.kv(['auth', 'user', 'admin', '--role', 'root', '--password'], PASSWORD);
    node.kv(['auth', 'enable']);
    await use(node);
  },
  /** The origin of a reverse proxy. It ends TLS, and serves the node below `/kv/`, and its socket at `/v1/socket`. */
  reverseProxy: async ({ machine, node }, use) => {
    const file = (name) => readFileSync(join(machine.folder, name));
    const server = createServer({ cert: file('node.pem'), key: file('node.key') });
    server.on('request', (incoming, outgoing) => forwardRequest(node, incoming, outgoing));
    server.on('upgrade', (incoming, socket) => forwardSocket(node, incoming, socket));

    await once(server.listen(0, '127.0.0.1'), 'listening');
    await use(`https://127.0.0.1:${server.address().port}`);
    server.close().closeAllConnections();
  },
});
// No authority has signed the certificate.
test.use({ ignoreHTTPSErrors: true });

function forwardRequest(node, incoming, outgoing) {
  if (!incoming.url.startsWith('/kv/')) return outgoing.writeHead(404).end();

  const path = incoming.url.slice('/kv'.length);
  const headers = { ...incoming.headers, 'x-forwarded-for': incoming.socket.remoteAddress };
  const forwarded = request(node.url, { method: incoming.method, path, headers }, (response) => {
    response.pipe(outgoing.writeHead(response.statusCode, response.headers));
  });
  forwarded.on('error', () => outgoing.destroy());
  incoming.pipe(forwarded);
}

function forwardSocket(node, incoming, socket) {
  const { hostname, port } = new URL(node.url);
  const upstream = connect(port, hostname);
  const headers = Object.entries(incoming.headers).map(([name, value]) => `${name}: ${value}\r\n`);
  upstream.write(`GET ${incoming.url} HTTP/1.1\r\n${headers.join('')}\r\n`);

  socket.on('error', () => upstream.destroy());
  upstream.on('error', () => socket.destroy());
  socket.pipe(upstream).pipe(socket);
}

/** Logs in, writes and reads a key in each keyspace, and changes a setting. */
async function useConsole(page, address) {
  await page.goto(address);
  await logIn(page, 'admin', PASSWORD);
  await button(page, 'Keys').click();

  const key = 'a//../b ü?';
  for (const tab of ['Dynamo ring', 'Causal shards', 'Raft']) {
    await button(page, tab).click();
    await openKey(page, key);
    for (const value of ['first', tab]) {
      await put(page, value);
      await answered(page, '“saved”');
    }
    await enter(page, `kv get "${key}"`);
    expect(await printedLast(page)).toEqual([`> ${tab}`]);
  }

  await slider(page, 'election_timeout_ms').press('ArrowRight');
  await button(page, 'Apply').click();
  await expect(field(page, 'Consequences')).toHaveCount(0);
  await page.reload();
  await enter(page, 'kv settings election_timeout_ms');
  expect((await printedLast(page)).join()).toMatch(/^> election_timeout_ms = (?!1000 )\d+ ms$/);
}

test('the console works over TLS', async ({ page, node }) => {
  await useConsole(page, `https://${node.address}`);
});

test('the console works behind a reverse proxy, below a path', async ({ page, reverseProxy }) => {
  await useConsole(page, `${reverseProxy}/kv/`);
  expect(page.url()).toContain(`${reverseProxy}/kv/console/`);
});

test('the JavaScript client works over TLS, and behind a reverse proxy', async ({
  page,
  application,
  node,
  reverseProxy,
}) => {
  const body = JSON.stringify({ user: 'admin', password: PASSWORD });
  const { token } = await (await fetch(`${node.url}/v1/auth/login`, { method: 'POST', body })).json();
  await page.goto(`${application.origin}/dist/index.js`);

  for (const address of [`wss://${node.address}`, reverseProxy]) {
    const value = await page.evaluate(
      async ({ address, token }) => {
        const { connect } = await import('/dist/index.js');
        const strong = (await connect(address, { token })).strong();
        await strong.put('way', address);
        return (await strong.get('way')).value;
      },
      { address, token },
    );
    expect(value).toBe(address);
  }
});

test('a password without a user spoils no later login, and is not kept', async ({ page, node }) => {
  await page.goto(node.url);
  for (const [password, message] of [
    [PASSWORD, 'not a token'],
    ['latin-password', /token/i],
  ]) {
    await logIn(page, '', password);
    await expect(page.getByRole('alert')).toContainText(message);
    await expect(button(page, 'Log in')).toBeEnabled();
    expect(await page.evaluate(() => JSON.stringify(sessionStorage))).not.toContain(password);
  }

  await logIn(page, 'admin', PASSWORD);
  await finds(page, 'member');
});

test('the console works if the browser blocks site data', async ({ page, node }) => {
  await page.addInitScript(() => {
    const get = () => {
      throw new DOMException('Access is denied for this document.', 'SecurityError');
    };
    for (const name of ['localStorage', 'sessionStorage']) Object.defineProperty(window, name, { get });
  });

  await page.goto(node.url);
  await logIn(page, 'admin', PASSWORD);
  await enter(page, 'kv put tea green');
  await enter(page, 'kv get tea');
  expect(await printedLast(page)).toEqual(['> green']);
});

test('an edit survives an expired login, and Log out asks before it is lost', async ({ page, node }) => {
  await page.goto(node.url);
  await logIn(page, 'admin', PASSWORD);
  await button(page, 'Keys').click();
  await openKey(page, 'tea');
  await field(page, 'Value').fill('my draft');

  const expired = { status: 401, json: { error: 'the token has expired', code: 'unauthenticated' } };
  await page.route('**/v1/cluster', (route) => route.fulfill(expired), { times: 1 });
  await logIn(page, 'admin', PASSWORD);
  await expect(field(page, 'Value')).toHaveValue('my draft');

  await page.route('**/v1/cluster', (route) => route.fulfill(expired), { times: 1 });
  await logIn(page, '', 'another-token');
  await button(page, 'Cancel').click();
  await logIn(page, 'admin', PASSWORD);
  await expect(field(page, 'Value')).toHaveValue('my draft');

  for (const name of ['Log out', 'Discard']) await button(page, name).click();
  await logIn(page, 'admin', PASSWORD);
  await expect(field(page, 'Prefix or key')).toBeVisible();
  await expect(field(page, 'Editor')).toHaveCount(0);
});
