/** What the console reads from the headers of a key. */
import { expect, test, vi } from 'vitest';
import { versionOf } from './keys';

vi.hoisted(() => vi.stubGlobal('location', { pathname: '/' }));

const read = (headers: Record<string, string>) =>
  versionOf('strong', new Response('', { headers: { etag: 'W/"7"', ...headers } }), [new Uint8Array()]);

test('a key expires if it has a lifetime or a lease', () => {
  expect(read({})).toMatchObject({ expires: false, condition: { 'if-match': '"7"' } });
  expect(read({ 'kv-ttl': '5' }).expires).toBe(true);
  expect(read({ 'kv-lease': '1' }).expires).toBe(true);
});
