/** Tests the times below the charts. */
import { expect, test } from 'vitest';
import { ticksOf, type Clock } from './time-axis';

function timesOf(fromSeconds: number, toSeconds: number, axisWidth: number, clock: Clock = 'run'): string {
  const ticks = ticksOf({ from: 60 * fromSeconds, to: 60 * toSeconds }, axisWidth, clock);
  return ticks.map(({ text }) => text).join(' ');
}

test('a run shows round times since its start, as many as fit', () => {
  expect(timesOf(0, 60, 650)).toBe('0:00 0:10 0:20 0:30 0:40 0:50 1:00');
  expect(timesOf(12.5, 72.5, 170)).toBe('0:30 1:00');
  expect(timesOf(0, 4_000, 200)).toBe('0:00 30:00 1:00:00');
  expect(timesOf(0, 86_400, 140)).toBe('0:00 12:00:00 24:00:00');
});

test('an axis without a length or a width still has its first time', () => {
  expect(timesOf(0, 0, 650)).toBe('0:00');
  expect(timesOf(0, 50, 0)).toBe('0:00');
});

test('real nodes show the local time of day', () => {
  const start = new Date(2025, 0, 31, 23, 59, 5).getTime() / 1_000;
  expect(timesOf(start, start + 60, 300, 'wall')).toBe('23:59:15 23:59:30 23:59:45 00:00:00');
  expect(timesOf(start, start + 900, 300, 'wall')).toBe('00:00 00:05 00:10');
});
