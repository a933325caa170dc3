/** Tests how documents become pages, and that the search finds the names in the real manual. */
import { expect, test } from 'vitest';

import { readManual, toursOf } from './manual';
import { readPage } from './page';

const page = (text: string, path = 'docs/tour/raft.md') =>
  readPage(path, `# Raft\n\n${text}`, ['docs/README.md', 'docs/keys.md', 'ARCHITECTURE.md']);

test.each([
  ['../keys.md#batches', '../../../manual/keys/#batches'],
  ['../README.md', '../../../manual/'],
  ['../../ARCHITECTURE.md', '../../../manual/architecture/'],
  ['../images/a.svg', '../../../manual/images/a.svg'],
  ['../../web/lessons/403-election.txt', '../../../raft/#election'],
  ['http://127.0.0.1:7700/#scene/scans', '../../../#scene/scans'],
  ['../../web/lessons/settings/loss.txt', '../../../#figure/loss/1'],
  ['../../web/lessons/challenges/403-figure-8.txt', '../../../book/#challenge/figure-8'],
  ['#votes', '#votes'],
  ['https://example.org/a.md', 'https://example.org/a.md'],
])('a link to %s leads to %s', (link, address) => {
  expect(page(`[text](${link})`).html).toContain(`<a href="${address}">text</a>`);
});

test('a file that only the repository has is named once, and not linked', () => {
  const { html } = page('[the log](../../src/log.rs) and [`vote.rs`](../../src/vote.rs)');
  expect(html).not.toContain('<a href');
  expect(html.replace(/<.*?>/g, '')).toContain('the log (src/log.rs) and vote.rs\n');
});

test('headings have the anchors of GitHub, which rows do not take', () => {
  const { sections } = page('| a |\n| - |\n| `b_c` |\n\n## `b_c`\n## Run `kv`: how?\n## Raft', 'docs/reference/a.md');
  expect(sections.map(({ id }) => id)).toEqual(['raft', 'row-b_c', 'b_c', 'run-kv-how', 'raft-1']);
});

test('an excerpt has a caption and colours, and no text becomes markup', () => {
  const { html } = page('```rust src/a.rs\nfn a<b>()\n```\n```text\n<b>\n```\n<b> `<b>`');
  expect(html).toMatch(/<figcaption>src\/a.rs<.*"hljs-keyword">fn</);
  expect(html).not.toContain('<b>');
});

test('the index orders the pages, and the book links back to the tour only', () => {
  const texts = {
    'docs/README.md': '# Manual\n[a](a.md)\n## One\n- [b](tour/b.md)\n- [a](a.md)\n## Two\n- [a](a.md#a), [c](../c.rs)',
    'docs/a.md': '# A\n[figure](../web/lessons/404-tie.txt)',
    'docs/tour/b.md': '# B\n## Ties\n[figure](../../web/lessons/404-tie.txt)',
  };
  const manual = readManual(new Map(Object.entries(texts)));
  expect(manual.groups).toMatchObject([{ name: 'One', links: [{ text: 'B' }, { text: 'A' }] }]);
  expect(toursOf(manual, 'raft/#tie')).toEqual([{ text: 'B', address: 'manual/tour/b/#ties' }]);
});
