/** Tests that only a machine that falls behind is called slow. */
import { expect, test } from 'vitest';
import { Speedometer } from './speedometer';

/** Plays for three seconds from a time on, and returns the last measurement. */
function play(speedometer: Speedometer, fromMs: number, frameAt: (ms: number) => number, speed = 1): number {
  let share = 1;
  for (let ms = 0; ms <= 3_000; ms += 20) share = speedometer.measure(fromMs + ms, frameAt(ms), speed);
  return share;
}

test('half of the frames are half of the speed', () => {
  expect(play(new Speedometer(), 0, (ms) => 0.03 * ms)).toBeCloseTo(0.5);
  expect(play(new Speedometer(), 0, (ms) => 0.12 * ms, 4)).toBeCloseTo(0.5);
});

test('a pause is no slowness', () => {
  const speedometer = new Speedometer();
  play(speedometer, 0, (ms) => 0.06 * ms);
  expect(play(speedometer, 60_000, (ms) => 180 + 0.06 * ms)).toBeCloseTo(1);
});
