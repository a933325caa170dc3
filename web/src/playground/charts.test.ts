/** Tests the scales, the lines and the labels of the charts. */
import type { Sample } from 'kv-wasm';
import { expect, test } from 'vitest';
import { labelsOf, pathsOf, roundUp } from './charts';

test('a scale ends at the next round number', () => {
  expect([0, 2, 3, 9, 100, 101, 850, 4_001].map(roundUp)).toEqual([2, 2, 4, 10, 100, 200, 1_000, 6_000]);
});

const samplesOf = (...values: number[]) => values.map((held, index) => ({ frame: 10 * (index + 1), held }) as Sample);

test('a line has a gap where nothing is known', () => {
  const { line } = pathsOf(samplesOf(2, 0, 1, 2), ({ held }) => held || null, { from: 0, to: 40 }, 2);
  expect(line).toBe('M0.0000 0.000L0.1250 0.000H0.2500M0.5000 0.500L0.6250 0.500L0.8750 0.000H1.0000');
});

test('each label stands on the mark of its act, and the latest act always has one', () => {
  const acts = Array.from({ length: 20 }, (_, index) => ({ frame: 610 + 10 * index, label: `W = ${index}` }));
  const labels = labelsOf(acts, { from: 0, to: 800 }, 800);

  expect(labels[0]?.label).toBe('W = 19');
  expect(labels.length).toBeGreaterThan(2);
  for (const [index, { frame, left, width }] of labels.entries()) {
    expect(frame).toBeGreaterThan(left);
    expect(frame).toBeLessThan(left + width);
    expect(left + width).toBeLessThan(labels[index - 1]?.left ?? Infinity);
  }
});
