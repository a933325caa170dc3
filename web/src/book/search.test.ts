/** Tests that a student who knows only a term finds its section. */
import { readdirSync, readFileSync } from 'node:fs';
import type { Picture } from 'kv-wasm';
import { expect, test } from 'vitest';
import { loadCore, readLessons } from '../../build/core';
import { anchorOf } from '../state/course';
import { search, searchSite, TOPICS } from './search';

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
  ['no-op', 'overwritten'],
  ['not sure', 'timeout'],
  ['Figure 8', 'overwritten'],
])('"%s" leads to %s first', (query, section) => {
  const [first] = search(query).topics;
  expect(first?.entry?.name ?? first?.title).toBe(section);
});

test('nothing is found for nothing, or for nonsense', () => {
  expect(['', ' ', '((', 'zzzzqq'].flatMap((it) => search(it).topics)).toEqual([]);
});

test('a topic that the book lacks has no match, however common its words are', () => {
  for (const query of [
    'two-phase commit',
    'byzantine failure',
    'read uncommitted',
    'CRDT',
    'B-tree',
    'lock free',
    'hunt',
  ]) {
    const { topics, areGuesses } = search(query);
    expect(areGuesses ? [] : topics, query).toEqual([]);
  }
});

test('the manual takes no match from the book, and comes first only in the manual', () => {
  const manual = Array.from({ length: 20 }, (_, at) => ({ term: 'Read', title: 'Manual', address: `manual/#${at}` }));
  const { topics } = search('read');
  expect(searchSite('read', manual, false).topics).toEqual([...topics, ...manual].slice(0, 10));
  expect(searchSite('read', manual, true).topics).toEqual([...manual.slice(0, 7), ...topics.slice(0, 3)]);
  expect(searchSite('merkel', [], true)).toEqual(search('merkel'));
});

test('every word on a stage has a match', async () => {
  const [core, words] = [await loadCore(), new Set<string>()];
  for (const [path, script] of readLessons('txt')) {
    if (/^(settings|challenges)/.test(path)) continue;
    const simulation = new core.Simulation(script, 0);
    for (let step = 0; step < simulation.scene().text.steps; step += 1) {
      simulation.open(step);
      simulation.act('go');
      for (let isPlaying = true; isPlaying; simulation.play(20, Infinity)) {
        const { picture, text } = simulation.scene();
        for (const word of wordsOf(picture, simulation.overview().key)) words.add(word);
        isPlaying = text.phase === 'playing';
      }
    }
    simulation.free();
  }
  expect(words.size).toBeGreaterThan(40);
  expect([...words].filter((word) => search(word).areGuesses)).toEqual([]);
});

/** The labels of a picture, without numbers, names, keys and values. */
function wordsOf({ servers, clients, messages }: Picture, key: string): string[] {
  const labels = [
    ...servers.flatMap(({ note, slots, badges }) => [note, slots?.goal ?? '', ...badges]),
    ...clients.flatMap(({ receipt }) => receipt.map(({ status }) => status)),
    ...messages.flatMap(({ word: { text, tone } }) => (tone === 'new' || tone === 'old' ? [] : text)),
  ];
  const plain = (label: string) =>
    label
      .replace(key, '')
      .replace(/\bn?\d[\d.]*( m?s\b)?|^\w\?$|\?/g, '')
      .trim();
  return labels.map(plain).filter(Boolean);
}

test('each term has a section, and only one', () => {
  expect(TOPICS.filter(({ address }) => address === '')).toEqual([]);
  expect(new Set(TOPICS.map(({ term }) => anchorOf(term))).size).toBe(TOPICS.length);
});

test('each term of the glossary that a lesson introduces is in the index', () => {
  const glossary = [...read('docs/glossary.md').matchAll(/^\| ([^|]+) \|/gm)].flatMap(([, it]) => it!.split(', '));
  const files = readdirSync(new URL('../../lessons', import.meta.url), { recursive: true, encoding: 'utf8' });
  const texts = files
    .filter((it) => /^(?!settings|challenges).*\.txt$/.test(it))
    .map((it) => read(`web/lessons/${it}`));
  const singular = (term: string) => anchorOf(term).replace(/s$/, '');
  const bold = new Set(texts.flatMap((text) => [...text.matchAll(/\*\*(.+?)\*\*/g)].map(([, it]) => singular(it!))));
  const listed = new Set(TOPICS.map(({ term }) => singular(term)));
  expect(glossary.filter((term) => bold.has(singular(term)) && !listed.has(singular(term)))).toEqual([]);
});
