/** Tests that a search tries one seed after another, shrinks a failing run, and can be continued. */
import type { Attack, FailingRun } from 'kv-wasm';
import { expect, it } from 'vitest';
import { RUNS_MAX, Search, type Progress, type Simulator } from './seed-search';

const attack: Attack = { nodes: 3, settings: [], properties: ['latest'], rounds: 20 };

/** Runs a search that finds nothing, and returns the seeds that it tried. */
function fruitlessSearch(tried: number): Promise<{ seeds: number[]; progress: Progress }> {
  const seeds: number[] = [];
  const simulator = {
    call: async (_name: string, _attack: Attack, seed: number) => (seeds.push(seed), {}),
    close() {},
  };
  return new Promise((resolve) => {
    new Search(
      attack,
      () => simulator as unknown as Simulator,
      2,
      (progress) => {
        if (progress.phase === 'nothing') resolve({ seeds, progress });
      },
      tried,
    );
  });
}

it('starts with the first seed', async () => {
  const { seeds, progress } = await fruitlessSearch(0);
  expect([seeds[0], seeds.at(-1), seeds.length]).toEqual([1, RUNS_MAX, RUNS_MAX]);
  expect(progress.runs).toBe(RUNS_MAX);
});

it('continues with the seeds that were not tried yet', async () => {
  const { seeds, progress } = await fruitlessSearch(RUNS_MAX);
  expect([seeds[0], seeds.at(-1)]).toEqual([RUNS_MAX + 1, 2 * RUNS_MAX]);
  expect([progress.runs, progress.limit]).toEqual([2 * RUNS_MAX, 2 * RUNS_MAX]);
});

/** A simulator whose first run fails and can be made smaller this many times. */
function failingSimulator(smaller: number) {
  const calls: string[] = [];
  const found = (left: number) => ({ trials: smaller - left, smallest: left === 0 }) as FailingRun;
  let left = smaller;
  const answers: Record<string, () => unknown> = {
    attack: () => ({ found: found(left) }),
    shrink: () => ({ found: found((left -= 1)) }),
    script: () => `script after ${smaller - left} trials`,
  };
  const simulator = {
    call: async (name: string) => (calls.push(name), answers[name]!()),
    close: () => calls.push('close'),
  };
  return { calls, start: () => simulator as unknown as Simulator };
}

it('shrinks a failing run as far as possible and turns it into a script', async () => {
  const { calls, start } = failingSimulator(2);
  const last = await new Promise<Progress>((resolve) => {
    new Search(attack, start, 1, (progress) => progress.phase === 'found' && resolve(progress));
  });
  expect(calls).toEqual(['attack', 'shrink', 'shrink', 'script', 'close']);
  expect(last.found?.smallest).toBe(true);
  expect(last.script).toBe('script after 2 trials');
});

it('goes on shrinking when the calls of the other workers fail because they are closed', async () => {
  let fail: (error: Error) => void;
  const busy: Simulator = {
    call: () => new Promise((_, reject) => (fail = reject)),
    close: () => fail(new Error('closed')),
  };
  const pool = [busy, failingSimulator(5).start()];
  const last = await new Promise<Progress>((resolve) => {
    const changed = (progress: Progress) => ['found', 'failed'].includes(progress.phase) && resolve(progress);
    new Search(attack, () => pool.pop()!, 2, changed);
  });
  expect([last.phase, last.error]).toEqual(['found', '']);
});

it('keeps the smallest run so far if it is stopped while shrinking', async () => {
  const { start } = failingSimulator(1_000);
  const last = await new Promise<Progress>((resolve) => {
    const search: Search = new Search(attack, start, 1, (progress) => {
      if (progress.phase === 'shrinking' && progress.found?.trials === 3) search.stop();
      if (progress.phase === 'found') resolve(progress);
    });
  });
  expect(last.found?.trials).toBe(3);
  expect(last.script).toBe('script after 3 trials');
});
