/** Which marks keep their labels and buttons on a crowded timeline. */
import { expect, test } from 'vitest';
import { type Located, PIN, placeMarks } from './marks';

/** Marks at equal distances, of which only the third is not minor. */
function crowd(distance: number): Located[] {
  return Array.from({ length: 20 }, (_, number) => ({
    number,
    frame: number,
    label: { text: 'failures', tone: 'failed' },
    sentence: '',
    is_minor: number !== 2,
    x: 40 + number * distance,
  }));
}

test.each([0, 1, 5, 13, 30])('an answer keeps its button and its label among marks %i pixels apart', (distance) => {
  const placed = placeMarks(crowd(distance), 800, undefined);
  expect(placed[2]).toMatchObject({ pin: expect.any(Number), middle: expect.any(Number) });
  const pins = placed.flatMap(({ pin }) => pin ?? []);
  expect(pins.length).toBeGreaterThan(1);
  expect(pins.every((pin, index) => pin + PIN <= (pins[index + 1] ?? Infinity))).toBe(true);
});

test('only the mark that is explained has a label', () => {
  const labelled = placeMarks(crowd(30), 800, 7).filter(({ middle }) => middle !== null);
  expect(labelled.map(({ number }) => number)).toEqual([7]);
});
