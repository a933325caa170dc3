/** Tests the list of links and the table of grades. */
import { expect, test } from 'vitest';
import { containsName, submissions, tabulate, toCsv, type Row } from './grade-table';

test('links are found in lines from mails and spreadsheets', () => {
  const text =
    'Ann,https://example.org/kv/#solution=b.x\r\n\n"Bob"\t<file:///a.html#solution=b.y> #solution=b.z\nCleo: none';
  expect(submissions(text)).toEqual([
    { line: 1, name: 'Ann', fragment: '#solution=b.x' },
    { line: 3, name: 'Bob', fragment: '#solution=b.y' },
    { line: 3, name: 'Bob', fragment: '#solution=b.z' },
    { line: 4, name: 'Cleo: none', fragment: '' },
  ]);
});

test.each([
  'https://example.net/?url=https%3A%2F%2Fexample.org%2F%23solution%3Db.x_y&data=05',
  'https://example.net/v3/__https://example.org/*solution=b.x_y__;Iw!!a$',
  'https://example.org/#solution%3Db.x_y',
  'https://example.org/#solution=b.x_y<https://example.org/#solution=b.x_y>',
])('a link is found in %s', (link) => {
  expect(submissions(`Ann ${link}`)).toEqual([{ line: 1, name: 'Ann', fragment: '#solution=b.x_y' }]);
});

test('a wrapped link is joined, but a name after a link is not', () => {
  const fragment = `#solution=b.${'x'.repeat(150)}`;
  const wrapped = `Ann ${fragment}`.replace(/.{76}/g, '$&\r\n');
  expect(submissions(`${wrapped}\nBob ${fragment}\nCleo`)).toEqual([
    { line: 1, name: 'Ann', fragment },
    { line: 4, name: 'Bob', fragment },
    { line: 5, name: 'Cleo', fragment: '' },
  ]);
});

const row = (name: string, challenge: string, result: Row['result'], moves?: number): Row => ({
  line: 1,
  name,
  fragment: '',
  challenge,
  result,
  moves,
  hints: 1,
  reason: '',
});

test('each student has one line, with the best link for each challenge', () => {
  const rows = [
    row('Ann Lee', 'A', 'not solved', 1),
    row('Bob', 'B', 'solved', 4),
    row('lee, ann', 'A', 'solved', 3),
    row('Cleo', '', 'rejected'),
  ];
  expect(toCsv(tabulate(rows)).split('\r\n').slice(1)).toEqual([
    'Ann Lee,solved,3,1,,,',
    'Bob,,,,solved,4,1',
    'Cleo,,,,,,',
    '',
  ]);
});

test('a line must have all words of the name in its link', () => {
  expect(['Lee, Ann (4711)', 'Anna Lee', 'Ann'].map((line) => containsName(line, 'ann lee'))).toEqual([
    true,
    false,
    false,
  ]);
});

test('a name can neither break the table nor become a formula', () => {
  expect(toCsv(tabulate([row('=SUM(1,"2")', 'A', 'rejected')])).split('\r\n')[1]).toBe(`"'=SUM(1,""2"")",rejected,,1`);
});
