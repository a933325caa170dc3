/** Tests that each grade belongs to its student, in the table and in its CSV, with examples and with random classes. */
import fc from 'fast-check';
import { expect, test } from 'vitest';
import { toCsv } from './grade-csv';
import { tabulate, type Table } from './grade-table';
import type { Graded } from './grading';
import { submissions } from './submissions';

/** A line of the list, and what grading finds in its link. By default, that solves the challenge "A" in 3 moves. */
type Line = Partial<Graded> & { name: string };

const DAMAGED = { challenge: '', result: 'rejected', reason: 'The link is damaged.', moves: undefined } as const;
const NO_LINK = { ...DAMAGED, fragment: '', reason: 'This line has no link.' };

/** Pastes these lines as text, and makes their table. */
function tableOf(lines: Line[]): Table {
  const text = lines.map(({ name, fragment }, index) => `${name} ${fragment ?? `#solution=b.${index}`}`).join('\n');
  const defaults = { challenge: 'A', result: 'solved', reason: '', moves: 3, hints: 1 } as const;

  const graded = submissions(text).map((submission) => {
    const line = lines[submission.line - 1]!;
    return { ...defaults, madeFor: line.name, ...line, ...submission };
  });
  return tabulate(graded);
}

/** Each student with their verdict in the first challenge. */
function verdictsOf(lines: Line[]): string[] {
  return tableOf(lines).students.map(({ name, cells }) => `${name}: ${cells[0]?.verdict}`);
}

function recordsOf(lines: Line[]): string[] {
  return toCsv(tableOf(lines)).split('\r\n').slice(1, -1);
}

test.each([
  ['Li Wei', 'Wei Li'],
  ['Lê Thị Hà', 'Lê Thị Hạ'],
  ['राम', 'रमा'],
  ['A-1', 'A+1'],
  ['007', '7'],
])('%s and %s are different students', (one, other) => {
  const lines: Line[] = [{ name: one, result: 'not solved' }, { name: other }];
  expect(verdictsOf(lines)).toEqual([`${one}: not solved`, `${other}: solved`]);
});

test('a student has one line with their best links, whatever the case, spacing and encoding of the name', () => {
  const lines: Line[] = [
    { name: 'Zoë Lee', result: 'not solved', moves: 1, reason: 'Too few.' },
    { name: 'Bob', challenge: 'B', moves: 4 },
    { name: 'zoe\u0308  LEE', moves: 5 },
    { name: '', madeFor: 'Zoë Lee', moves: 2 },
  ];
  expect(recordsOf(lines)).toEqual(['Zoë Lee,solved,2,1,,,,0,Line 1: Too few.', 'Bob,,,,solved,4,1,0,']);
});

test.each([
  ['Lee, Ann (4711)', 'solved'],
  ['4711\tAnn Lee', 'solved'],
  ['Ann Lee <ann@example.org>', 'solved'],
  ['Lee Ann', 'flagged'],
  ['Ann Lée', 'flagged'],
  ['Mary Ann Lee', 'flagged'],
  ['Anna Lee', 'rejected'],
  ['Ann', 'rejected'],
])('the link of Ann Lee on the line of %j is %s', (name, verdict) => {
  expect(tableOf([{ name, madeFor: 'Ann Lee' }]).rows).toMatchObject([{ verdict }]);
});

test.each([
  ['Ann Lee', 'Ann Smith', 'Ann'],
  ['Lee, Ann', 'Smith, Ann', 'Ann'],
  ['Ann', 'Bob', ''],
])('one link for %s and %s is flagged, and each flag names the other', (one, other, madeFor) => {
  const { rows } = tableOf([
    { name: one, madeFor, fragment: '#solution=b.x' },
    { name: other, madeFor, fragment: '#solution=b.x.' },
  ]);
  expect(rows).toMatchObject([
    { verdict: 'flagged', reason: expect.stringContaining(`also listed for “${other}”`) },
    { verdict: 'flagged', reason: expect.stringContaining(`also listed for “${one}”`) },
  ]);
});

test('a link without a name on its line joins the student whom the list names in another way', () => {
  const lines: Line[] = [
    { name: 'Lee, Ann', madeFor: 'Ann Lee' },
    { name: '', madeFor: 'Ann Lee', challenge: 'B' },
  ];
  expect(verdictsOf(lines)).toEqual(['Lee, Ann: solved']);
});

test('lines without any name are not merged, not even with a student of their label', () => {
  const lines: Line[] = [{ name: '' }, { name: '', result: 'not solved' }, { name: 'Line 2' }];
  expect(verdictsOf(lines)).toEqual(['Line 1: solved', 'Line 2: not solved', 'Line 2: solved']);
});

test('in the CSV, a damaged link differs from none', () => {
  const lines = [{ name: 'Ann' }, { name: 'Bob', madeFor: '', ...DAMAGED }, { name: 'Cleo', madeFor: '', ...NO_LINK }];
  expect(recordsOf(lines)).toEqual([
    'Ann,solved,3,1,0,',
    'Bob,,,,1,Line 2: The link is damaged.',
    'Cleo,,,,0,Line 3: This line has no link.',
  ]);
});

test.each([
  ['00123', "'00123"],
  ['\t=1+1', "'=1+1"],
  ['=SUM(1,"2")', `"'=SUM(1,""2"")"`],
  ['a;=1+1', `"a;'=1+1"`],
  ['a\r\n=1+1', 'a =1+1'],
  ['True', "'True"],
  ['May 5', "'May 5"],
  ['May Lee', 'May Lee'],
  ['s00123', 's00123'],
])('in the CSV, the name %j is written as %s', (madeFor, field) => {
  expect(recordsOf([{ name: '', madeFor }])).toEqual([`${field},solved,3,1,0,`]);
});

/** `SEED=7 npm test` tries other classes. A failure prints its seed, and the smallest class that shows it. */
const RUNS = { seed: Number(process.env['SEED'] ?? 1), numRuns: 500 };

/** There are few words, which look alike, so that most classes have names that are nearly the same. */
const word = fc.constantFrom('Li', 'Wei', 'Hà', 'Hạ', 'Ha', 'राम', 'रमा', '007', '7', '=7');
const name = fc.array(word, { minLength: 1, maxLength: 3 }).map((words) => words.join(' '));
const result = fc.constantFrom('solved', 'not solved', 'rejected');
const pupil = fc.record({ name, result, moves: fc.integer({ min: 1, max: 60 }) });
const pupils = fc.uniqueArray(pupil, { selector: ({ name }) => name, minLength: 1, maxLength: 12 });

test('in any class, each student gets the grade of their own link', () => {
  const property = fc.property(pupils, (lines) => {
    const found = tableOf(lines).students.map(({ name, cells: [cell] }) => ({
      name,
      result: cell?.verdict,
      moves: cell?.moves,
    }));
    expect(found).toEqual(lines);
  });
  fc.assert(property, RUNS);
});

test('in any class, a copied link solves nothing for the copier, and takes nothing from its owner', () => {
  const copy = fc.record({ from: fc.nat(), to: fc.nat(), suffix: fc.constantFrom('', ', 4711', ' (late)') });

  const property = fc.property(pupils, fc.array(copy, { minLength: 1 }), fc.boolean(), (own, copies, areFirst) => {
    const copied = copies.flatMap(({ from, to, suffix }) => {
      const owner = own[from % own.length]!;
      const copier = own[to % own.length]!;
      return owner === copier ? [] : [{ ...owner, name: copier.name + suffix, madeFor: owner.name }];
    });

    const { students } = tableOf(areFirst ? [...copied, ...own] : [...own, ...copied]);
    const credited = students.filter(({ cells }) => cells[0]?.verdict === 'solved');
    const solvers = own.filter(({ result }) => result === 'solved');
    const found = credited.map(({ name, cells }) => `${name}: ${cells[0]?.moves}`);
    expect(found.sort()).toEqual(solvers.map(({ name, moves }) => `${name}: ${moves}`).sort());
  });
  fc.assert(property, RUNS);
});

test('no name in a link adds a record or a field to the CSV, or begins a formula', () => {
  const hostile = fc.string({ unit: fc.constantFrom(...'=+-@\t\r\n ,;"\'0a\u0000'), minLength: 1 });
  const quotedField = /"(?:[^"]|"")*"/g;

  const property = fc.property(hostile, (madeFor) => {
    // The name gets into the first field of one record, and into the notes of the other.
    const records = recordsOf([
      { name: '', madeFor },
      { name: 'Bob', madeFor },
    ]);
    expect(records.map((record) => record.replace(quotedField, '').split(',').length)).toEqual([6, 6]);

    for (const record of records) expect(record).not.toMatch(/(^|;)[\s"]*[=+\-@]|\p{Cc}/u);
  });
  fc.assert(property, RUNS);
});
