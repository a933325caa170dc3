/** Tests that a student who knows only a term finds its section. */
import { readdirSync, readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { anchorOf } from '../state/course';
import { search, TOPICS } from './search';

const read = (path: string) => readFileSync(new URL(`../../../${path}`, import.meta.url), 'utf8');

test.each([
  ['raft', 'Chapter 4'],
  ['leader election', 'election'],
  ['gossip', 'gossip'],
  ['merkle', 'merkle'],
  ['merkel trees', 'merkle'],
  ['CAP', 'cap'],
  ['bloom', 'bloom'],
  ['linearizable', 'old-leader'],
  ['linearisability', 'backwards'],
  ['vector clocks', 'vectors'],
  ['consistent hashing', 'join'],
  ['quorum', 'quorum'],
  ['hinted', 'hint'],
  ['WAL', 'power'],
  ['sstable', 'tables'],
  ['split brain', 'cut-off'],
  ['fencing', 'lock'],
  ['snapshots', 'snapshot'],
  ['idempotent', 'retry'],
  ['eventual consistency', 'stale'],
  ['anti entropy', 'merkle'],
])('"%s" leads to %s first', (query, section) => {
  const [first] = search(query);
  expect(first?.entry?.name ?? first?.title).toBe(section);
});

test('nothing is found for nothing, or for nonsense', () => {
  expect(['', ' ', '((', 'zzzzqq'].flatMap(search)).toEqual([]);
});

test('each term has a section, and only one', () => {
  expect(TOPICS.filter(({ address }) => address === '')).toEqual([]);
  expect(new Set(TOPICS.map(({ term }) => anchorOf(term))).size).toBe(TOPICS.length);
});

test('each term of the glossary that a lesson introduces is in the index', () => {
  const glossary = [...read('docs/glossary.md').matchAll(/^\| ([^|~]+) \|/gm)].flatMap(([, it]) => it!.split(', '));
  const files = readdirSync(new URL('../../lessons', import.meta.url), { recursive: true, encoding: 'utf8' });
  const texts = files
    .filter((it) => /^(?!settings|challenges).*\.txt$/.test(it))
    .map((it) => read(`web/lessons/${it}`));
  const singular = (term: string) => anchorOf(term).replace(/s$/, '');
  const bold = new Set(texts.flatMap((text) => [...text.matchAll(/\*\*(.+?)\*\*/g)].map(([, it]) => singular(it!))));
  const listed = new Set(TOPICS.map(({ term }) => singular(term)));
  expect(glossary.filter((term) => bold.has(singular(term)) && !listed.has(singular(term)))).toEqual([]);
});
