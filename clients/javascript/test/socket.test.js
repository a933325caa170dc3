/** The socket, against a scripted node. `tests/tests/clients` and `tests/browser` use real ones. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { test } from 'node:test';
import { connect } from 'kv-client';
import { WebSocketServer } from 'ws';

/** Starts a node that passes each request to `answer`, with a function that sends frames for it, and with its socket. */
async function scriptedNode(t, answer, options = {}) {
  const server = new WebSocketServer({ host: '127.0.0.1', port: 0 });
  await once(server, 'listening');

  const node = { handshakes: [], requests: [] };
  server.on('connection', (socket, handshake) => {
    node.handshakes.push(handshake.url);
    socket.on('message', (text) => {
      const request = JSON.parse(text);
      node.requests.push(request);
      answer(request, (frame) => socket.send(JSON.stringify({ id: request.id, ...frame })), socket);
    });
  });

  node.client = await connect(`127.0.0.1:${server.address().port}`, options);
  t.after(() => {
    node.client.close();
    server.close();
  });
  return node;
}

test('calls share one socket, whose address has no token', async (t) => {
  const echo = (request, send) => send({ status: 200, body: request.path.split('/').at(-1) });
  const node = await scriptedNode(t, echo, { token: 'secret\n' });

  const records = await Promise.all([node.client.strong().get('a'), node.client.eventual().get('b')]);
  assert.deepEqual([records[0].value, records[1].value], ['a', 'b']);
  assert.deepEqual(node.handshakes, ['/v1/socket']);
  assert.ok(node.requests.every((request) => request.headers.authorization === 'Bearer secret'));
});

test('if a socket breaks or sends garbage, its open writes are unknown and are not repeated', async (t) => {
  const faults = [
    (socket) => socket.terminate(),
    (socket) => socket.send('<html>'),
    (socket) => socket.send('null'),
    (socket) => socket.close(1001),
  ];

  for (const fault of faults) {
    const node = await scriptedNode(t, (request, _send, socket) => {
      if (request.body === 'second') fault(socket);
    });

    const eventual = node.client.eventual();
    const writes = await Promise.allSettled([eventual.put('a', 'first'), eventual.put('b', 'second')]);
    const errors = writes.map(({ reason }) => `${reason.name} ${reason.code}`);
    assert.deepEqual(errors, ['Unknown no_response', 'Unknown no_response']);
    assert.equal(node.requests.length, 2);
  }
});

test('a watch drops current values that are cut off, and resumes after its last position', async (t) => {
  const change = (key) => ({ revision: 2, changes: [{ key, value_base64: btoa('on') }] });
  const streams = [
    [{ event: 'message', json: change('cut-off') }],
    [
      { event: 'message', json: change('a') },
      { event: 'current', event_id: '2', json: {} },
      { event: 'keep-alive', event_id: '3' },
    ],
    [
      { event: 'keep-alive', event_id: '3' },
      { event: 'message', event_id: '4', json: change('b') },
    ],
  ];
  const node = await scriptedNode(t, (_request, send, socket) => {
    send({ status: 200, stream: true });
    streams.shift().forEach(send);
    socket.close();
  });

  const watch = await node.client.strong().watch('', { current: true });
  const summaryOf = ({ value: event }) => [event.id, event.isCurrent, event.records.map((record) => record.key)];
  assert.deepEqual(summaryOf(await watch.next()), ['2', true, ['a']]);
  assert.deepEqual(summaryOf(await watch.next()), ['4', false, ['b']]);
  assert.equal(node.requests.at(-1).path, '/v1/strong/watch?prefix=&after=3');
});

test('an update names the exact revision that it has read, however large', async (t) => {
  for (const revision of [7n, 2n ** 53n - 1n, 2n ** 53n + 1n, 2n ** 53n + 3n, 2n ** 63n - 1n]) {
    const node = await scriptedNode(t, (request, send) => {
      const json = { session: '1', idle_ms: 600_000, revision: 1 };
      send(request.method === 'GET' ? { status: 200, headers: { etag: `"${revision}"` } } : { status: 200, json });
    });

    await node.client.strong().update('key', () => 'new');
    assert.equal(node.requests.at(-1).headers['if-match'], `"${revision}"`);
  }
});

test('a write that another cluster has carried out is not reported as done', async (t) => {
  const node = await scriptedNode(t, (request, send) => {
    send({ status: 200, headers: { 'kv-cluster': request.body }, json: {} });
  });

  const eventual = node.client.eventual();
  const [first, second] = await Promise.allSettled([eventual.put('a', 'x'), eventual.put('a', 'y')]);
  assert.deepEqual([first.status, second.reason.name], ['fulfilled', 'Unknown']);
});

test('an invalid address is refused', async () => {
  for (const address of ['', 'host', 'ftp://host:1', 'ws://user:token@host:1', 'ws://host:1/?token=1', 'host:70000']) {
    await assert.rejects(connect(address), { name: 'Invalid', message: /not a valid address/ }, address);
  }
});

test('an unknown or invalid option is refused', async () => {
  await assert.rejects(connect('host:1', { timeout: 1 }), { name: 'TypeError', message: /timeoutMs, token, ca/ });
  await assert.rejects(connect('host:1', 'host:2'), { name: 'TypeError', message: /must be an object/ });
  await assert.rejects(connect('host:1', { token: 5 }), { name: 'Invalid', message: /token must be a string/ });
});

test('the advice for a missing token names the option of this client', async (t) => {
  const error =
    'this cluster requires a token; nothing was changed. Get one with kv auth login NAME, and use it with '
    + '--token-file or in the header Authorization: Bearer TOKEN';
  const json = { error, code: 'unauthenticated', outcome: 'unchanged' };
  const node = await scriptedNode(t, (_request, send) => send({ status: 401, json }));

  const message = /use it with the option `token` of `connect`$/;
  await assert.rejects(node.client.strong().get('a'), { name: 'Denied', message });
});
