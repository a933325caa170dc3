/** Makes a client of real nodes: it checks their addresses, and gives each one a WebSocket. */
import { describe } from './arguments.js';
import { Client, type ClientOptions } from './client.js';
import type { Clock } from './endpoint.js';
import { Invalid } from './errors.js';
import { Nodes } from './nodes.js';
import { OwnCluster } from './own-cluster.js';
import { SocketEndpoint, type Socket } from './socket.js';

export interface ConnectOptions extends ClientOptions {
  /** The token of a user. It goes to another machine only with `ca`, or if the address has `wss://` or `ws://`. */
  token?: string;
  /** Only in Node.js: the PEM certificates to trust, instead of the public authorities. It turns on TLS. */
  ca?: string;
}

/** The hosts that mean this machine, as `URL` writes them. Names are not resolved, because the answer could change. */
const THIS_MACHINE = /^(localhost|127(\.\d+){3}|0\.0\.0\.0|\[::1?\])$/;

const REAL_CLOCK: Clock = {
  now: () => performance.now(),
  sleep: (ms) => new Promise((resolve) => setTimeout(resolve, ms)),
  alarm(ms, ring) {
    const timer = setTimeout(ring, ms);
    return () => clearTimeout(timer);
  },
};

/** What `connect` does on every platform. `openSocket` opens a WebSocket of that platform. */
export function connectWith(
  openSocket: (url: string) => Socket,
  addresses: string | readonly string[],
  options: ConnectOptions,
): Client {
  const listed = typeof addresses === 'string' ? addresses.split(',') : addresses;
  if (!Array.isArray(listed)) {
    throw new TypeError(`the addresses must be a string such as 'ws://127.0.0.1:7101', not ${describe(addresses)}`);
  }

  if (typeof (options.token ?? '') !== 'string') {
    throw new Invalid(`token must be a string, not ${describe(options.token)}`, 'usage');
  }

  // A token that was read from a file ends with a line break.
  const token = options.token?.trim() || undefined;
  const origins = listed.map((address) => originOf(address, { token, ca: options.ca }));
  const cluster = new OwnCluster(origins);
  const endpoints = origins.map((origin) => {
    return new SocketEndpoint(origin, () => openSocket(`${origin}/v1/socket`), token, cluster);
  });
  return new Client(new Nodes(endpoints, REAL_CLOCK, options.timeoutMs, cluster));
}

/** Takes `HOST:PORT`, or a URL with `ws`, `wss`, `http` or `https`. Returns a URL with one of the first two. */
function originOf(address: string, { token, ca }: ConnectOptions): string {
  const text = String(address).trim();
  const isHostAndPort = /^[^/]+:\d+$/.test(text);
  const withScheme = isHostAndPort ? `ws://${text}` : text.replace(/^http/, 'ws');

  // The only path that an address may have is that of the socket.
  const hasValidForm = /^wss?:\/\/[^/?#@]+(\/|\/v1\/socket)?$/.test(withScheme);
  if (!hasValidForm || !URL.canParse(withScheme)) {
    throw new Invalid(`"${address}" is not a valid address; write one such as ws://127.0.0.1:7101`, 'usage');
  }

  const url = new URL(withScheme);
  if (!isHostAndPort || THIS_MACHINE.test(url.hostname)) return url.origin;

  // The address leaves open whether the way to another machine is encrypted.
  if (ca !== undefined) return new URL(`wss://${text}`).origin;
  if (token === undefined) return url.origin;

  const advice = `Write wss://${text}, or ws://${text} if you trust the network`;
  throw new Invalid(`the token would travel in plain text to ${text}; nothing was sent. ${advice}`, 'usage');
}
