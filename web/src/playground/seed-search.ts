/**
 * A search for a run that breaks a guarantee: a pool of workers tries one seed after another until a run fails,
 * and that run is then made as small as possible. Does not depend on the DOM or on Svelte.
 *
 * Each worker has its own instance of the core. The worker that finds a failing run shrinks it, and the others
 * are closed. If the user stops the search while it shrinks, it keeps the smallest run so far.
 */
import type { Attack, FailingRun } from 'kv-wasm';
import type { Simulated } from '../source/simulated';

export type Simulator = Pick<Simulated, 'call' | 'close'>;

export interface Progress {
  /** The last three phases are final. `nothing` means that no run failed, and `failed` that the search itself did. */
  readonly phase: 'trying' | 'shrinking' | 'found' | 'nothing' | 'failed';
  /** How many runs were tried, including those of earlier searches that this one continues. */
  readonly runs: number;
  /** After how many runs the search gives up. */
  readonly limit: number;
  /** The smallest failing run so far. */
  readonly found: FailingRun | null;
  /** The failing run as a script of the core's test suite; null if it cannot be written as one. */
  readonly script: string | null;
  /** Why the search itself failed; empty if it did not. */
  readonly error: string;
}

/** After how many runs without a violation a search gives up. */
export const RUNS_MAX = 1_000;

export class Search {
  progress: Progress;

  /** The workers that have not been closed. */
  private pool: Simulator[];
  /** The latest seed that a worker has been given. */
  private lastSeed: number;
  private isStopped = false;

  constructor(
    /** The cluster, the faults and the guarantees of each run. */
    readonly attack: Attack,
    startWorker: () => Simulator,
    workerCount: number,
    private readonly changed: (progress: Progress) => void,
    /** How many seeds earlier searches have tried. This one continues with the next seed. */
    seedsTried = 0,
  ) {
    this.lastSeed = seedsTried;
    this.progress = {
      phase: 'trying',
      runs: seedsTried,
      limit: seedsTried + RUNS_MAX,
      found: null,
      script: null,
      error: '',
    };
    this.pool = Array.from({ length: Math.max(1, workerCount) }, startWorker);
    for (const worker of this.pool) void this.trySeeds(worker);
  }

  /** Ends the search as soon as possible. A failing run that was already found is kept. */
  stop(): void {
    this.isStopped = true;
    if (this.progress.phase === 'trying') this.end({ phase: 'nothing' });
  }

  /** Tries seeds on one worker until the search ends. All workers do this at once, and share the counter `lastSeed`. */
  private async trySeeds(worker: Simulator): Promise<void> {
    try {
      while (this.progress.phase === 'trying' && this.lastSeed < this.progress.limit) {
        this.lastSeed += 1;
        const attempt = await worker.call('attack', this.attack, this.lastSeed);
        if (this.progress.phase !== 'trying') return;

        this.update({ runs: this.progress.runs + 1 });
        if (attempt.found) return await this.shrink(worker, attempt.found);
      }

      // The seeds are used up, but other workers may still be trying theirs. The last one ends the search.
      const { phase, runs, limit } = this.progress;
      if (phase === 'trying' && runs >= limit) this.end({ phase: 'nothing' });
    } catch (error) {
      // The error of a worker that has already been closed does not matter.
      if (!this.pool.includes(worker)) return;
      this.end({ phase: 'failed', error: error instanceof Error ? error.message : String(error) });
    }
  }

  /** Closes the other workers, and shrinks the failing run one step per call, so that the user can stop in between. */
  private async shrink(worker: Simulator, first: FailingRun): Promise<void> {
    for (const other of this.pool) if (other !== worker) other.close();
    this.pool = [worker];

    let found: FailingRun | undefined = first;
    this.update({ phase: 'shrinking', found });
    while (!found.smallest && !this.isStopped) {
      found = (await worker.call('shrink')).found ?? found;
      this.update({ found });
    }

    this.end({ phase: 'found', script: await worker.call('script') });
  }

  private end(finalChanges: Partial<Progress>): void {
    this.progress = { ...this.progress, ...finalChanges };
    for (const worker of this.pool) worker.close();
    this.pool = [];
    this.changed(this.progress);
  }

  private update(changes: Partial<Progress>): void {
    this.progress = { ...this.progress, ...changes };
    this.changed(this.progress);
  }
}
