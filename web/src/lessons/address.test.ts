/** Tests the addresses of the page. */
import { expect, test } from 'vitest';
import { embedSnippet, pack, parseAddress, unpack } from './address';

test('fragments lead to lessons, steps and the Lab', () => {
  expect(parseAddress('')).toEqual({ kind: 'learn', name: '', step: 0 });
  expect(parseAddress('#learn/cut-off/2')).toEqual({ kind: 'learn', name: 'cut-off', step: 1 });
  expect(parseAddress('#own=a-_b/3')).toEqual({ kind: 'own', packed: 'a-_b', step: 2 });
  expect(['#lab', '#run=', '#run=AQ'].map((fragment) => parseAddress(fragment).kind)).toEqual(['lab', 'lab', 'lab']);
});

test('a packed lesson comes back unchanged, or not at all', async () => {
  const packed = await pack('title “Grüße”\n');
  expect(await unpack(packed)).toBe('title “Grüße”\n');
  await expect(unpack(packed.slice(0, -4))).rejects.toThrow('damaged');
  await expect(unpack(await pack('x'.repeat(2_000_000)))).rejects.toThrow('too long');
});

test('a title cannot add HTML to the snippet', () => {
  expect(embedSnippet('/', '"><script>')).toContain('title="&#34;&#62;&#60;script&#62;"');
});
