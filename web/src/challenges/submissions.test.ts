/** Tests how the list of names and links is read. */
import { expect, test } from 'vitest';
import { submissions } from './submissions';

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

test.each([
  ['4711\tAnn Lee\t#solution=b.x', '4711, Ann Lee'],
  ['Ann Lee <ann@example.org>: #solution=b.x', 'Ann Lee, ann@example.org'],
  ['"Lee, Ann","#solution=b.x"', 'Lee, Ann'],
  [`${'Ann '.repeat(30)}Lee #solution=b.x`, `${'Ann '.repeat(30)}Lee`],
])('the name in %j is kept whole, with its fields apart', (line, name) => {
  expect(submissions(line)).toEqual([{ line: 1, name, fragment: '#solution=b.x' }]);
});

test('a link that has lost its fragment is still a link, and no part of the name', () => {
  const fragment = 'https://example.org/kv/?homework';
  expect(submissions(`Ann ${fragment}`)).toEqual([{ line: 1, name: 'Ann', fragment }]);
});
