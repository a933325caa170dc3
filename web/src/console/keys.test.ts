/** What the console reads from the answers for a key, and what it sends back. */
import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { commandFor } from './command-for';
import { isSameVersion, versionFromRead, type Keyspace } from './keys';
import { optionsFor, parseLifetime } from './lifetime';

vi.hoisted(() => vi.stubGlobal('location', { pathname: '/' }));
beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

function read(keyspace: Keyspace, headers: Record<string, string>, body = 'tea', status = 200) {
  const response = new Response(body, { status, headers: { etag: 'W/"7"', 'kv-context': 'c', ...headers } });
  return versionFromRead(keyspace, response);
}

test('a put keeps the lease of a key, or what is left of its lifetime', async () => {
  const plain = await read('strong', {});
  const leased = await read('strong', { 'kv-lease': '18446744073709551615' });
  const timed = await read('strong', { 'kv-ttl': '5000' });
  vi.advanceTimersByTime(2_000);

  expect(plain.condition).toEqual({ 'if-match': '"7"' });
  expect(optionsFor(plain.lifetime)).toEqual({});
  expect(optionsFor(leased.lifetime)).toEqual({ lease: '18446744073709551615' });
  expect(optionsFor(timed.lifetime)).toEqual({ ttl_ms: '3000' });

  vi.advanceTimersByTime(9_000);
  expect(optionsFor(timed.lifetime)).toEqual({ ttl_ms: '1' });
});

test('a key with siblings lives as long as any of them', async () => {
  const optionsWith = async (...lifetimes: (number | null)[]) => {
    const siblings = lifetimes.map((ttl_ms) => ({ value_base64: '', ttl_ms }));
    const version = await read('eventual', {}, JSON.stringify({ siblings }), 300);
    return optionsFor(version.lifetime);
  };
  expect(await optionsWith(5, 9, 7)).toEqual({ ttl_ms: '9' });
  expect(await optionsWith(5, null, 7)).toEqual({});
});

test('a typed lifetime needs a number from 1 on, and a unit', () => {
  expect(optionsFor(parseLifetime(' 5 min '))).toEqual({ ttl_ms: '300000' });
  for (const text of ['', '5', '0s', '-1s', '1.5h', '5 constructor']) {
    expect(() => parseLifetime(text), text).toThrow('nothing was changed');
  }
});

test('any write makes another version, even of the same value', async () => {
  const written = (dot: string, body?: string, status?: number) =>
    read('causal', { 'kv-receipt': JSON.stringify({ dot }) }, body, status);

  expect(isSameVersion(await written('a:1'), await written('a:1'))).toBe(true);
  expect(isSameVersion(await written('a:1'), await written('a:2'))).toBe(false);
  expect(isSameVersion(await written('a:1'), await written('a:2', '', 404))).toBe(false);
  expect(isSameVersion(await written('a:2', '', 404), await written('a:3', '', 404))).toBe(true);
  expect(isSameVersion(await read('causal', {}, 'tea'), await read('causal', {}, 'pot'))).toBe(false);
});

test('the command has the lifetime, and says if it lacks the value', () => {
  const key = new Uint8Array([107]);
  const put = (value: typeof key) =>
    commandFor({ method: 'PUT', keyspace: 'strong', key, value, node: '', options: { ttl_ms: '9' } });

  const words = ['put', '--keyspace', 'strong', '--ttl', '9ms', '--', key];
  expect(put(key)).toEqual({ words: [...words, key], readsFile: false });
  expect(put(new Uint8Array(201).fill(97))).toEqual({ words, readsFile: true });
});
