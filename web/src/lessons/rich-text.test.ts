/** Tests the markup of lessons and captions. */
import { expect, test } from 'vitest';
import { spansOf } from './rich-text';

test('words can be bold, and links', () => {
  expect(spansOf('See **[Raft](https://raft.github.io/) first**.')).toEqual([
    { text: 'See ', isBold: false },
    { text: 'Raft', isBold: true, address: 'https://raft.github.io/' },
    { text: ' first', isBold: true },
    { text: '.', isBold: false },
  ]);
});

test.each(['[a](javascript:alert)', '[a](//example.org)', '[a](data:text/html,b)', '[a](https://b'])(
  '%s stays text',
  (text) => expect(spansOf(text)).toEqual([{ text, isBold: false }]),
);

test.each(['#bloom', '../repair/#old-leader'])('a link to %s in the book leaves only its words', (address) => {
  expect(spansOf(`A [filter](${address}) helps.`)).toEqual([{ text: 'A filter helps.', isBold: false }]);
});
