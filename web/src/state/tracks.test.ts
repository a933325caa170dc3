/** Tests how the branches of a run are read and described. */
import type { Mark } from 'kv-wasm';
import { describe, expect, it } from 'vitest';
import { extent, firstTrack, marksOf, readTracks, sameTime, trackText } from './tracks';

const mark = (at_us: number): Mark => ({ index: 0, at_us, kind: 'fault', text: `at ${at_us}` });

describe('tracks', () => {
  // Branch 2 left branch 1 at 5 s, branch 3 left branch 2 at 7 s.
  const tracks = readTracks(Float64Array.of(2, -1, 0, 9e6, 2, 0, 5e6, 8e6, 3, 1, 7e6, 12e6, 4));
  const own = [[mark(1e6), mark(8e6)], [mark(6e6), mark(7.5e6)], [mark(11e6)]];

  it('are read from the numbers of the core', () => {
    expect(tracks.shown).toBe(2);
    expect(tracks.all[0]).toEqual({ parent: null, from: 0, end: 9e6, actions: 2 });
    expect(tracks.all[2]).toEqual({ parent: 1, from: 7e6, end: 12e6, actions: 4 });
    expect(extent(tracks)).toBe(12e6);
    expect(extent(firstTrack)).toBe(1e6);
  });

  it('include the actions of their parent, but only up to the moment at which they left it', () => {
    expect(marksOf(tracks, 0, own).map(({ at_us }) => at_us)).toEqual([1e6, 8e6]);
    expect(marksOf(tracks, 1, own).map(({ at_us }) => at_us)).toEqual([1e6, 6e6, 7.5e6]);
    expect(marksOf(tracks, 2, own).map(({ at_us }) => at_us)).toEqual([1e6, 6e6, 11e6]);
  });

  it('are described with their origin and end', () => {
    expect(trackText(tracks, 0)).toBe('Branch 1: ends at 0:09.000, 2 actions');
    expect(trackText(tracks, 2)).toBe('Branch 3: starts from branch 2 at 0:07.000, ends at 0:12.000, 4 actions');
    expect(sameTime(tracks, 1, 11e6)).toBe(8e6);
    expect(sameTime(tracks, 1, 4e6)).toBe(4e6);
  });
});
