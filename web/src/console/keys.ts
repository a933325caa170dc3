/**
 * The HTTP requests with which the console lists, reads and writes the keys of real nodes.
 *
 * An edit must not overwrite what its user has not seen. So each read yields a `Version`, whose condition the next
 * write sends along: a revision in `strong`, and a context in the other keyspaces.
 *
 * Each request for a key also asks for a "receipt", a header in which the node names the key's partition or shard, and
 * the replicas that took part. The console shows that in its picture of the cluster.
 */
import { fromBase64 } from '../state/link-encoding';
import { ensureOk, send, viaNodeHeader, type Options } from './api';
import { hexOf } from './format';
import { lifetimeIn, longerOf, UNLIMITED, type Lifetime } from './lifetime';

export type Keyspace = 'eventual' | 'causal' | 'strong';
export type Bytes = Uint8Array<ArrayBuffer>;

export interface Listed {
  key: Bytes;
  values: Bytes[];
}

/** What a key held when it was last read or written. */
export interface Version {
  /** None if the key is absent, and several if it has siblings. */
  values: { bytes: Bytes; lifetime: Lifetime }[];
  /** How long the key lives, which is as long as any of its values. */
  lifetime: Lifetime;
  /** Names the writes that have stored these values; empty if there are none. */
  writeIds: string;
  /** The headers with which a write replaces only these values. */
  condition: Record<string, string>;
}

/** A request for one key. */
export interface KeyRequest {
  method: Method;
  keyspace: Keyspace;
  key: Bytes;
  value?: Bytes | undefined;
  /** The name of the node to ask; empty for any. */
  node: string;
  /** How many replicas must answer a read (R) or confirm a write (W). */
  quorum?: number | undefined;
  headers?: Record<string, string>;
  /** The lifetime of the value that is put. */
  options?: { ttl_ms?: string; lease?: string };
}

/** What has come of a request for one key. */
export interface Answer {
  keyspace: Keyspace;
  key: Bytes;
  node: string;
  /** The outcome in a word. */
  outcome: string;
  failed: boolean;
  /** How long the request took, as the browser saw it. */
  took_us: number;
  /** The number of the key's partition or shard, if the node has named it. */
  part: number | undefined;
  /** The replicas that confirmed a write, or answered a read. In `strong`, the node does not name them. */
  written: string[];
  read: string[];
}

/** Which keys to list. */
export interface Listing {
  prefix: string;
  /** Where the previous page has ended. */
  cursor: string | null;
  limit: number;
  hasValues?: boolean;
  /** Whether to do without a quorum. */
  isStale?: boolean;
  node?: string;
  /** In `causal`: what the reader has seen. Each page is at least that new, and adds to it. */
  seen?: Seen | undefined;
}

/** Holds the latest context of a client; none at first. */
export interface Seen {
  context?: string;
}

/** The parts of the header `KV-Receipt` that the console shows. */
interface Receipt {
  acknowledged?: string[];
  replica?: string;
  partition?: number;
  shard?: number;
  /** The ids of the writes that were read or made: `dots` in `eventual`, and `dot` in `causal`. */
  dots?: string[];
  dot?: string | null;
}

/** The body of a read that has found siblings. */
interface Siblings {
  siblings: { value_base64: string; ttl_ms: number | null }[];
}

interface Page {
  next: string | null;
  records: { key: string; value_base64?: string; siblings?: { value_base64: string }[] }[];
}

const MULTIPLE_CHOICES = 300;
const NOT_FOUND = 404;
const GATEWAY_TIMEOUT = 504;

/** The most keys that are asked for at once. */
const PAGE_MAX = 1_000;
/** The word for the success of each method. */
const SUCCESS_WORDS = { GET: 'read', PUT: 'saved', DELETE: 'deleted' };
export type Method = keyof typeof SUCCESS_WORDS;

/** The next keys with a prefix, and where to go on. */
export async function list(keyspace: Keyspace, listing: Listing): Promise<{ keys: Listed[]; cursor: string | null }> {
  const { prefix, limit, hasValues = true, isStale = false, node = '', seen } = listing;
  let { cursor } = listing;

  // A page can be empty although more keys follow, so this asks until it has a key or the listing ends.
  const keys: Listed[] = [];
  do {
    const query = [`prefix=${encodeURIComponent(prefix)}`, `limit=${Math.min(limit, PAGE_MAX)}`];
    if (!hasValues) query.push('values=false');
    if (isStale) query.push('read=stale');
    if (cursor !== null) query.push(`cursor=${encodeURIComponent(cursor)}`);

    const headers = viaNodeHeader(node);
    if (seen?.context) headers['kv-context'] = seen.context;
    const response = await ensureOk(await send(`v1/${keyspace}/keys?${query.join('&')}`, { headers }));
    const context = response.headers.get('kv-context');
    if (seen && context) seen.context = context;

    const page: Page = await response.json();
    // A record has either one value or several siblings. The defaults turn the first case into the second.
    for (const { key, value_base64 = '', siblings = [{ value_base64 }] } of page.records) {
      keys.push({ key: percentDecoded(key), values: siblings.map((sibling) => fromBase64(sibling.value_base64)) });
    }
    cursor = page.next;
  } while (cursor !== null && keys.length === 0);
  return { keys, cursor };
}

/** The bytes of a key as a listing writes it: each one is a character, or `%` and two hexadecimal digits. */
function percentDecoded(key: string): Bytes {
  const tokens = key.match(/%..|./g) ?? [];
  return Uint8Array.from(tokens, (token) => (token.length > 1 ? parseInt(token.slice(1), 16) : token.charCodeAt(0)));
}

/** Sends a request for one key. Every byte of the key is escaped, so that no key can name another path. */
export function request(asked: KeyRequest): Promise<Response> {
  const { method, keyspace, key, value, node, quorum, headers } = asked;
  const escaped = hexOf(key, { prefix: '%', separator: '' });
  if (escaped === '') throw new Error('a key cannot be empty; nothing was changed');
  // A browser takes `.` and `..` for steps in the path, even if they are escaped.
  if (/^(%2e){1,2}$/.test(escaped)) throw new Error('a browser cannot name this key; use a terminal');

  const query = new URLSearchParams({ receipt: '1', ...asked.options });
  if (quorum !== undefined) query.set(method === 'GET' ? 'r' : 'w', String(quorum));

  const options: Options = { method, headers: { ...headers, ...viaNodeHeader(node) } };
  if (value) options.body = value;
  return send(`v1/${keyspace}/keys/${escaped}?${query}`, options);
}

/** The parts of an `Answer` that the status and the receipt of a response give. */
export function outcomeOf(method: Method, { status, headers }: Response) {
  const isRead = method === 'GET';
  // "Not found" is a valid answer: the key has no value.
  const failed = status >= 400 && status !== NOT_FOUND;

  let outcome: string = SUCCESS_WORDS[method];
  // A write that has timed out may or may not have happened.
  if (status === GATEWAY_TIMEOUT && !isRead) outcome = 'not sure';
  else if (failed) outcome = 'refused';
  else if (status === NOT_FOUND) outcome = 'nothing';

  const receipt = receiptOf(headers);
  const replicas = receipt.acknowledged ?? (receipt.replica ? [receipt.replica] : []);
  const part = receipt.partition ?? receipt.shard;
  return { outcome, failed, part, written: isRead ? [] : replicas, read: isRead ? replicas : [] };
}

/** The version in the answer to a read. */
export async function versionFromRead(keyspace: Keyspace, response: Response): Promise<Version> {
  if (response.status === NOT_FOUND) return versionOf(keyspace, response, []);

  // The key has siblings, which come as JSON.
  if (response.status === MULTIPLE_CHOICES) {
    const { siblings }: Siblings = await response.json();
    const values = siblings.map(({ value_base64, ttl_ms }) => ({
      bytes: fromBase64(value_base64),
      lifetime: lifetimeIn(ttl_ms),
    }));
    return versionOf(keyspace, response, values);
  }

  await ensureOk(response);
  const lease = response.headers.get('kv-lease');
  const lifetime: Lifetime = lease ? { kind: 'lease', id: lease } : lifetimeIn(response.headers.get('kv-ttl'));
  const bytes = new Uint8Array(await response.arrayBuffer());
  return versionOf(keyspace, response, [{ bytes, lifetime }]);
}

/** The version with these values. Its condition and the ids of its writes come from the headers of a response. */
export function versionOf(keyspace: Keyspace, { headers }: Response, values: Version['values']): Version {
  const condition = conditionOf(keyspace, headers, values.length > 0);
  if (values.length === 0) return { values, lifetime: UNLIMITED, writeIds: '', condition };

  const { dot, dots = [dot] } = receiptOf(headers);
  const writeIds = condition['if-match'] ?? dots.toSorted().join();
  const lifetime = values.map((value) => value.lifetime).reduce(longerOf);
  return { values, lifetime, writeIds, condition };
}

/** Whether no write lies between two versions. The values count, too, in case a proxy has dropped the receipt. */
export function isSameVersion(one: Version, other: Version): boolean {
  if (one.writeIds !== other.writeIds || one.values.length !== other.values.length) return false;
  return one.values.every(({ bytes }) => other.values.some((value) => areSameBytes(bytes, value.bytes)));
}

export function areSameBytes(one: Bytes, other: Bytes): boolean {
  return one.length === other.length && one.every((byte, index) => byte === other[index]);
}

function conditionOf(keyspace: Keyspace, headers: Headers, hasValue: boolean): Version['condition'] {
  // A missing key of `strong` has no revision. The condition is then that the key still does not exist.
  if (keyspace === 'strong' && !hasValue) return { 'if-none-match': '*' };

  const responseHeader = keyspace === 'strong' ? 'etag' : 'kv-context';
  const requestHeader = keyspace === 'strong' ? 'if-match' : 'kv-context';
  const revisionOrContext = headers.get(responseHeader);
  if (revisionOrContext === null) {
    throw new Error(`the answer has no header ${responseHeader}, so the key cannot be edited; check your proxy`);
  }

  // A proxy that compresses the answer puts `W/` before the ETag. The node expects its own ETag back, without that.
  return { [requestHeader]: revisionOrContext.replace(/^W\//, '') };
}

function receiptOf(headers: Headers): Receipt {
  return JSON.parse(headers.get('kv-receipt') ?? '{}');
}
