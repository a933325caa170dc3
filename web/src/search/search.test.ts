/** Tests that a learner's words lead to the right section, and an operator's to the right page. */
import { readdirSync, readFileSync } from 'node:fs';
import type { Picture } from 'kv-wasm';
import { expect, test } from 'vitest';
import { loadCore, readDocuments, readLessons } from '../../build/core';
import { readChapter } from '../book/outline';
import { play } from '../book/play';
import { passagesOfBook, TOPICS } from '../book/topics';
import { passagesOf, readManual } from '../manual/manual';
import { markdown } from '../manual/markdown';
import { anchorOf } from '../state/anchor';
import { ENTRIES } from '../state/course';
import { Finder } from './finder';
import { OTHER_NAMES } from './other-names';
import type { Part } from './passage';
import { quoteOf } from './quote';
import { TextIndex } from './text-index';

const read = (path: string) => readFileSync(new URL(`../../../${path}`, import.meta.url), 'utf8');

const core = await loadCore();
const lessons = [...readLessons('txt')].filter(([path]) => !/^(settings|challenges|requirements)/.test(path));
const played = new Map(lessons.map(([path, text]) => [path, play(core, path, text)]));
const chapters = [...readLessons('md')].map(([path, text]) => readChapter(path, text, played));

const book = await TextIndex.of(passagesOfBook(chapters));
const manual = readManual(readDocuments());
const finder = new Finder(book, await TextIndex.of(passagesOf(manual)));
const search = (query: string) => finder.find(query, 'book');

/** The name of the section that a query finds first. For any other page, its title. */
function firstSection(query: string): string | undefined {
  const { results, areGuesses } = search(query);
  if (areGuesses) return undefined;

  const { title } = results[0]!;
  return ENTRIES.find((entry) => entry.kind === 'lesson' && entry.title === title)?.name ?? title;
}

test.each([
  ['raft', 'Chapter 4'],
  ['leader election', 'election'],
  ['gossip', 'gossip'],
  ['merkle', 'merkle'],
  ['merkel trees', 'merkle'],
  ['CAP', 'cap'],
  ['bloom', 'bloom'],
  ['linearizable', 'backwards'],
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
  // Other names, extra words and typos.
  ['replication factor', 'plug'],
  ['minority partition', 'cut-off'],
  ['eventual vs strong', 'backwards'],
  ['hinted handoff node dies', 'hint'],
  ['is quorum linearizable', 'backwards'],
  ['check quorum', 'cut-off'],
  ['consistency level', 'quorum'],
  ['add a node', 'join'],
  ['Why does Cassandra need vnodes?', 'join'],
  ['tombstnoe', 'tombstone'],
  ['gosip protocl', 'gossip'],
  ['what are bloom filtres good for', 'bloom'],
  ['compac', 'tables'],
  ['vector', 'vectors'],
  ['vector clok', 'vectors'],
  ['reed repair', 'repair'],
  ['mem table', 'tables'],
  ['why read repair if replicas sync anyway', 'repair'],
  ['create key after delete', 'tombstone'],
  ['Who decides what is to be considered the "latest"?', 'clocks'],
  ['why a leveled structure', 'tables'],
  ['is a failed write rolled back', 'timeout'],
  ['why does Cassandra not use logical clocks', 'clocks'],
])('"%s" leads to %s first', (query, section) => {
  expect(firstSection(query)).toBe(section);
});

test.each([
  ['read_quorum', 'reference/settings/#read_quorum'],
  ['what does read_quorum do?', 'reference/settings/#read_quorum'],
  ['hints_m', 'reference/settings/#hints_max'],
  ['kv backup', 'reference/commands/#kv-backup'],
  ['backup', 'reference/commands/#kv-backup'],
  ['kv members remove a quorum', 'reference/commands/#kv-members-remove'],
  ['--token-file', 'reference/commands/#row---token-file'],
  ['unknown_path', 'reference/errors/#row-unknown_path'],
  ['kv_requests_total', 'reference/metrics/#row-kv_requests_total'],
])('"%s" names something, and so leads to %s first', (query, address) => {
  expect(search(query).results[0]?.address).toContain(`manual/${address}`);
});

test.each([
  ['back up', 'backup/'],
  ['start three nodes', 'tutorial/#start-three-nodes'],
  ['how do I replace a machine', 'replace/#replace-a-machine'],
  ['disk full', 'runbook/#full-disk'],
  ['install', 'install/'],
  ['how to run on k8s', 'kubernetes/'],
  ['migrate from etcd', 'from-etcd/'],
  ['web socket', 'socket/'],
  ['shut down a node', 'cluster/#stop-a-node'],
  ['grade homework', 'challenges/#set-homework'],
])('"%s" is a task, and leads to %s first from anywhere', (query, address) => {
  for (const part of ['book', 'manual'] as const) {
    expect(finder.find(query, part).results[0]?.address, part).toBe(`manual/${address}`);
  }
});

test('where both parts have an answer, the one that the reader is in comes first, and the other has room', () => {
  const addressesFrom = (part: Part) => finder.find('add a node', part).results.map(({ address }) => address);
  const why = 'replication/#join';
  const how = 'manual/cluster/#add-a-node';

  expect(addressesFrom('book')[0]).toBe(why);
  expect(addressesFrom('book')).toContain(how);
  expect(addressesFrom('manual')[0]).toBe(how);
  expect(addressesFrom('manual')).toContain(why);
});

test('a link leads to its quote, unless an earlier section of the page has the same text', () => {
  const passage = (address: string, text: string) => ({ term: '', title: '', address, text });
  const all = [
    passage('a/', 'Stop it.'),
    passage('a/#one', 'Read-only, n1 & n2.\nstop it.'),
    passage('b/', 'Stop it.'),
  ];

  expect(quoteOf('Read-only, n1 & n2.', all[1]!, all).directive).toBe(':~:text=Read%2Donly%2C%20n1%20%26%20n2.');
  expect(quoteOf('stop it.', all[1]!, all).directive).toBe('');
  expect(quoteOf('Stop it.', all[2]!, all).directive).toBe('#:~:text=Stop%20it.');
});

test('the text of each section of the manual is on its page, so that a browser can find any quote', () => {
  for (const { html, sections, folder } of manual.pages) {
    const shown = markdown.utils.unescapeAll(
      html.replace(/<.*?>/g, '').replaceAll('\n', ' ').replaceAll('\\', '&#92;'),
    );
    const paragraphs = sections.flatMap(({ text }) => text.split('\n'));
    const missing = paragraphs.filter((paragraph) => !shown.includes(paragraph));
    expect(missing, folder).toEqual([]);
  }
});

test('a question gets the sentences that answer it, and a plain term does not', () => {
  const [answer] = search('why use a Merkle tree and not a list of hashes').results;
  expect(answer?.quote?.text).toMatch(/^Why a tree, and not a list of hashes\? To compare two lists/);

  // The best sentence begins with a pronoun, which the one before it explains.
  expect(search('what needs nobody to resolve conflicts').results[0]?.quote?.text).toMatch(/^A CRDT is/);

  expect(search('merkle tree').results[0]?.quote?.text).toBeUndefined();
});

test('nothing is found for nothing, or for nonsense', () => {
  expect(['', ' ', '((', 'zzzzqq', 'what is the'].flatMap((query) => search(query).results)).toEqual([]);
});

test('a topic that the book lacks has no match, however common its words are', () => {
  const withoutManual = new Finder(book, undefined);
  for (const query of ['two-phase commit', 'byzantine failure', 'B-tree', 'hunt']) {
    expect(withoutManual.find(query, 'book').areGuesses, query).toBe(true);
  }
});

test('each other name belongs to a term of the book or a heading of the manual, and finds its section', () => {
  for (const [term, names] of Object.entries(OTHER_NAMES)) {
    const entry = ENTRIES.find(({ terms }) => terms.includes(term));

    for (const name of names) {
      const firstTwo = finder.find(name, entry ? 'book' : 'manual').results.slice(0, 2);
      const isFound = firstTwo.some((result) => (entry ? result.title === entry.title : result.term === term));
      expect(isFound, `${name} finds ${term}`).toBe(true);
    }
  }
});

test('every word on a stage has a match', () => {
  const words = new Set<string>();
  for (const [, script] of lessons) {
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
  expect([...words].filter((word) => !book.find(word).some(({ match }) => match !== 'guess'))).toEqual([]);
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
  const glossary = [...read('docs/glossary.md').matchAll(/^\| ([^|]+) \|/gm)].flatMap(([, terms]) =>
    terms!.split(', '),
  );
  const files = readdirSync(new URL('../../lessons', import.meta.url), { recursive: true, encoding: 'utf8' });
  const texts = files
    .filter((path) => /^(?!settings|challenges|requirements).*\.txt$/.test(path))
    .map((path) => read(`web/lessons/${path}`));
  const singular = (term: string) => anchorOf(term).replace(/s$/, '');
  const bold = new Set(
    texts.flatMap((text) => [...text.matchAll(/\*\*(.+?)\*\*/g)].map(([, term]) => singular(term!))),
  );
  const listed = new Set(TOPICS.map(({ term }) => singular(term)));
  expect(glossary.filter((term) => bold.has(singular(term)) && !listed.has(singular(term)))).toEqual([]);
});
