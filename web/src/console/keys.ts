/** Lists, reads and writes keys. A write always names the version that it replaces. */
import { fromBase64 } from '../state/link-encoding';
import { accepted, call, send } from './api';
import { hexOf } from './format';

export type Keyspace = 'eventual' | 'causal' | 'strong';
export type Bytes = Uint8Array<ArrayBuffer>;

export interface Listed {
  key: Bytes;
  values: Bytes[];
}

/** What a key held when it was last read or written. */
export interface Version {
  values: Bytes[];
  /** The headers with which a write replaces only these values. */
  condition: Record<string, string>;
  /** Whether it has a lifetime or a lease. */
  expires: boolean;
}

/** What has come of a request for one key. */
export interface Answer {
  node: string;
  /** The outcome in a word. */
  told: string;
  failed: boolean;
  /** As the browser saw it. */
  took_us: number;
  /** In `eventual`, the replicas that confirmed a write, or answered a read. */
  written: string[];
  read: string[];
}

interface Page {
  next: string | null;
  records: { key: string; value_base64?: string; siblings?: { value_base64: string }[] }[];
}

const PAGE = 50;
const TOLD = { GET: 'read', PUT: 'saved', DELETE: 'deleted' };
export type Method = keyof typeof TOLD;

/** The next keys with a prefix. With `isStale`, no quorum is needed. */
export async function list(keyspace: Keyspace, prefix: string, cursor: string | null, isStale: boolean) {
  const keys: Listed[] = [];
  do {
    const options = `${isStale ? '&read=stale' : ''}${cursor === null ? '' : `&cursor=${encodeURIComponent(cursor)}`}`;
    const page: Page = await call(`v1/${keyspace}/keys?prefix=${encodeURIComponent(prefix)}&limit=${PAGE}${options}`);
    for (const { key, value_base64 = '', siblings = [{ value_base64 }] } of page.records) {
      const bytes = Uint8Array.from(key.match(/%..|./g) ?? [], (it) =>
        it.length > 1 ? parseInt(it.slice(1), 16) : it.charCodeAt(0),
      );
      keys.push({ key: bytes, values: siblings.map((sibling) => fromBase64(sibling.value_base64)) });
    }
    cursor = page.next;
  } while (cursor !== null && keys.length === 0);
  return { keys, cursor };
}

/** Every byte is escaped, so that no key can name another path. */
export function request(method: Method, keyspace: Keyspace, key: Bytes, headers: Record<string, string>, body?: Bytes) {
  const escaped = hexOf(key, '%', '');
  if (/^(%2e){1,2}$/.test(escaped)) throw new Error('a browser cannot name this key; use the command line');
  return send(`v1/${keyspace}/keys/${escaped}?receipt=1`, { method, headers, ...(body && { body }) });
}

export function outcomeOf(method: Method, { status, headers }: Response): Omit<Answer, 'node' | 'took_us'> {
  const [failed, isRead] = [status >= 400 && status !== 404, method === 'GET'];
  const told = status === 504 && !isRead ? 'not sure' : failed ? 'refused' : status === 404 ? 'nothing' : TOLD[method];
  const { acknowledged = [] } = JSON.parse(headers.get('kv-receipt') ?? '{}');
  return { told, failed, written: isRead ? [] : acknowledged, read: isRead ? acknowledged : [] };
}

/** The version in the answer to a read. */
export async function versionRead(keyspace: Keyspace, response: Response): Promise<Version> {
  if (response.status === 404) return versionOf(keyspace, response, []);
  if (response.status !== 300)
    return versionOf(keyspace, response, [new Uint8Array(await (await accepted(response)).arrayBuffer())]);
  const { siblings }: { siblings: { value_base64: string }[] } = await response.json();
  return versionOf(
    keyspace,
    response,
    siblings.map((it) => fromBase64(it.value_base64)),
  );
}

export function versionOf(keyspace: Keyspace, { headers }: Response, values: Bytes[]): Version {
  const expires = headers.has('kv-ttl') || headers.has('kv-lease');
  if (keyspace === 'strong' && values.length === 0) return { values, expires, condition: { 'if-none-match': '*' } };
  const [given, sent] = keyspace === 'strong' ? ['etag', 'if-match'] : ['kv-context', 'kv-context'];
  const version = headers.get(given);
  if (version === null)
    throw new Error(`the answer has no header ${given}, so the key cannot be edited; check your proxy`);
  // A proxy that compresses marks the tag as weak.
  return { values, expires, condition: { [sent]: version.replace(/^W\//, '') } };
}
