/** Tests of the page's clock: slow speeds are exact, and it neither catches up nor runs far ahead. */
import { describe, expect, it } from 'vitest';
import { nextSpeed, setTo, speedReached, stopped, tick } from './clock';

const playing = { ...stopped, playing: true };

describe('tick', () => {
  it('does not move a paused clock', () => {
    expect(tick(stopped, 16, 1e9)).toBe(stopped);
  });

  it('keeps fractions at slow speeds', () => {
    let clock = { ...playing, speed: 0.1 };
    for (let i = 0; i < 600; i += 1) clock = { ...tick(clock, 1000 / 60, 1e9) };
    expect(clock.view).toBeCloseTo(1_000_000, 3);
  });

  it('does not catch up after the tab was hidden', () => {
    expect(tick(playing, 60_000, 1e9).view).toBe(250_000);
  });

  it('waits for a slow simulator and never goes back', () => {
    const ahead = { ...playing, speed: 64, view: 5_000_000 };
    expect(tick(ahead, 16, 0).view).toBe(5_000_000);
    expect(tick(playing, 10, 0).view).toBe(10_000);
  });
});

describe('speedReached', () => {
  it('names the speed of a simulator only if it falls behind', () => {
    const reached = [12, 64].map((limit) => {
      let clock = { ...playing, speed: 64 };
      for (let i = 0; i < 1_000; i += 1) clock = tick(clock, 16, i * 16_000 * limit);
      return speedReached(clock);
    });
    expect(reached).toEqual([12, null]);
  });
});

describe('setTo', () => {
  it('changes only the moment shown', () => {
    expect(setTo(playing, 77)).toEqual({ ...playing, view: 77 });
  });
});

describe('nextSpeed', () => {
  it('goes up and down and stops at both ends', () => {
    expect([nextSpeed(1, 1), nextSpeed(1, -1), nextSpeed(64, 1), nextSpeed(0.1, -1)]).toEqual([2, 0.5, 64, 0.1]);
  });

  it('accepts a speed that is not in the list', () => {
    expect(nextSpeed(3, -1)).toBe(2);
  });
});
