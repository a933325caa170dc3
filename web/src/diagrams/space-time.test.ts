/** Tests the layout of space-time diagrams. */
import type { SpaceTime, Word } from 'kv-wasm';
import { expect, test } from 'vitest';
import { layOut, ROW } from './space-time';

const word: Word = { text: 'cart?', tone: 'plain' };
const diagram: SpaceTime = {
  nodes: [0, 1, 2],
  bars: [{ client: 0, node: 0, request: [1_000, word], answer: [2_001_000, word] }],
  arrows: [
    { from: [0, 1_000], to: [1, 2_000], word, lost: false },
    { from: [0, 1_000], to: [2, 2_000], word, lost: true },
  ],
  bands: [],
  now: 3_000_000,
};

test('a millisecond gets as much room as the timeout after it', () => {
  const [asked, arrived, answered] = layOut(diagram, 1).times.map(({ y }) => y);
  expect([arrived! - asked!, answered! - arrived!]).toEqual([ROW, ROW]);
});

test('a message ends at its receiver, and a lost one just before it', () => {
  const { lanes, lines } = layOut(diagram, 1);
  expect(lines[0]!.x2).toBeCloseTo(lanes[2]!);
  expect(lines[1]!.x2).toBeGreaterThan(lanes[2]!);
  expect(lines[1]!.x2).toBeLessThan(lanes[3]!);
});
