/** Tests the sentence on what the page's requests have got. */
import { expect, test } from 'vitest';
import { summaryOf, type Outcomes } from './summary';

function summary(counts: Partial<Outcomes>, { hasLoad = true } = {}): string {
  const recent = { span_ms: 5_040, answered: 0, failed: 0, reads: 0, stale: 0, ...counts };
  const { text, harm } = summaryOf(recent, 'eventual', hasLoad);
  return `${text} ${harm}`.trim().replaceAll('\u00a0', ' ');
}

test('the summary says whose requests and which seconds it covers', () => {
  expect(summary({ answered: 9 })).toBe('In the last 5 s, all of this page’s requests succeeded.');
  expect(summary({ answered: 63, failed: 37 })).toBe('In the last 5 s, 37 % of this page’s requests failed.');
  expect(summary({ span_ms: 3_000, failed: 2 })).toBe('In the last 3 s, all of this page’s requests failed.');
});

test('the summary never rounds a failure or a stale read away', () => {
  expect(summary({ answered: 9_999, failed: 1, reads: 5_000, stale: 1 })).toMatch(/ 0.1 % of .* failed, and 0.1 % of/);
  expect(summary({ answered: 1, failed: 9_999 })).toContain(' 99.9 % of');
  expect(summary({ answered: 4, reads: 4, stale: 1 })).toContain('succeeded, but 25 % of reads were stale.');
});

test('silence is news only while requests are sent', () => {
  expect(summary({})).toBe('In the last 5 s, none of this page’s requests was answered.');
  expect(summary({}, { hasLoad: false })).toBe('');
});
