/** Tests the addresses of the page. */
import { expect, test } from 'vitest';
import { embedSnippet, isLocal, parseAddress } from './address';
import { TABS } from './tabs';
import { pack, unpack } from './link-encoding';

test.each([
  ['', { kind: 'text' }],
  ['#write-ahead-log', { kind: 'text' }],
  ['#challenges', { kind: 'text' }],
  ['#figure-8', { kind: 'text' }],
  ['#figure/coupon/2', { kind: 'figure', name: 'coupon', step: 1, build: '', packed: '' }],
  ['#figure/cut-off/2/abc.xyz', { kind: 'figure', name: 'cut-off', step: 0, build: 'abc', packed: 'xyz' }],
  ['#figure/ring/2', { kind: 'figure', name: 'ring', step: 0, build: '', packed: '' }],
  ['#figure/ring/1/12-34.eJw', { kind: 'figure', name: 'ring', step: 0, build: '12-34', packed: 'eJw' }],
  ['#own=a-_b/3', { kind: 'own', packed: 'a-_b', step: 2 }],
  ['#play', { kind: 'play', tab: TABS[0], servers: null, seed: '' }],
  ['#lab', { kind: 'play', tab: TABS[0], servers: null, seed: '' }],
  ['#play/raft/7/5eed', { kind: 'play', tab: TABS[2], servers: 7, seed: '5eed' }],
  ['#play/nothing/5000', { kind: 'play', tab: TABS[0], servers: 100, seed: '' }],
  ['#playground', { kind: 'text' }],
  ['#scene/lock', { kind: 'scene', scene: 'lock', seed: '' }],
  ['#lab/9/5eed', { kind: 'scene', scene: '9', seed: '5eed' }],
  ['#run=AQ&show=12-34.eJw', { kind: 'run', run: 'AQ', build: '12-34' }],
])('the fragment "%s" is understood', (fragment, address) => {
  expect(parseAddress(fragment)).toEqual(address);
});

test('a packed text comes back unchanged, or not at all', async () => {
  const packed = await pack('title “Grüße”\n');
  expect(await unpack(packed)).toBe('title “Grüße”\n');
  await expect(unpack(packed.slice(0, -4))).rejects.toThrow('damaged');
  await expect(unpack(await pack('x'.repeat(20_000_000)))).rejects.toThrow('too long');
});

test('a title cannot add HTML to the snippet', () => {
  expect(embedSnippet('/', '"><script>')).toContain('title="&#34;&#62;&#60;script&#62;"');
});

test('only files and loopback addresses are local', () => {
  const urls = ['file:///a.html', 'http://127.0.0.1:7700', 'http://[::1]', 'http://localhost.example'];
  expect(urls.map((url) => isLocal(new URL(url)))).toEqual([true, true, true, false]);
});
