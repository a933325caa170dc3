/** A simulated cluster in a worker of its own, as the page sees it. `worker.ts` is the other side. */
import { loadCore } from './load-wasm';
import { patchedCopy } from './patch';
import { Crashed, type Snapshot, type Wanted } from './source';
import type { Answer, Calls } from './worker';
// Inline, so that the page also works as a single file.
import CoreWorker from './worker.ts?worker&inline';

export class Simulated {
  private readonly worker = new CoreWorker();
  /** A callback for each unanswered call, the oldest first. The worker answers in the same order. */
  private readonly pending: ((answer: Answer) => void)[] = [];
  /** Settles once the worker has been sent the core, or loading that has failed. */
  private readonly started: Promise<void>;
  /** The last snapshot, to which the worker's next patch applies. */
  private lastSnapshot: Snapshot | undefined;
  /** The answer to all calls once the worker has failed. */
  private failure: Answer | null = null;

  constructor() {
    this.worker.onmessage = ({ data }: MessageEvent<Answer>) => {
      if ('error' in data && data.crashed) this.failAllCalls(`the simulator has stopped: ${data.error}`);
      else this.pending.shift()?.(data);
    };
    this.worker.onerror = () => this.failAllCalls('the simulator could not be started; reload the page');
    this.started = this.sendCore();
  }

  get isBusy(): boolean {
    return this.pending.length > 0;
  }

  /** Calls a function of the worker. Calls take effect in the order in which they are made. */
  async call<Name extends keyof Calls>(name: Name, ...parameters: Parameters<Calls[Name]>) {
    void this.sendOnceStarted(name, parameters);
    const answer = this.failure ?? (await this.nextAnswer());

    if ('error' in answer) {
      const options = { cause: answer.cause };
      throw answer.crashed ? new Crashed(answer.error, options) : new Error(answer.error, options);
    }
    return answer.value as ReturnType<Calls[Name]>;
  }

  /**
   * Plays some frames, and returns a snapshot of the last one. Parts that are not `wanted` may be left over from an
   * earlier frame. While the run is still seeking a moment, the result is only the number of the frame it has reached.
   */
  async look(wanted: Wanted, frames = 0): Promise<Snapshot | number> {
    const patch = await this.call('look', wanted, frames);
    if (typeof patch === 'number') return patch;

    this.lastSnapshot = patchedCopy(this.lastSnapshot, patch) as Snapshot;
    return this.lastSnapshot;
  }

  /** Stops the worker, whatever it is doing. Pending calls are never answered. */
  close(): void {
    this.worker.terminate();
  }

  private async sendCore(): Promise<void> {
    let core: WebAssembly.Module;
    try {
      core = await loadCore();
    } catch (error) {
      return this.failAllCalls((error as Error).message);
    }
    this.worker.postMessage(core);
  }

  private async sendOnceStarted(name: keyof Calls, parameters: unknown[]): Promise<void> {
    await this.started;
    if (this.failure === null) this.worker.postMessage([name, parameters]);
  }

  private nextAnswer(): Promise<Answer> {
    return new Promise((settle) => this.pending.push(settle));
  }

  /** Answers all pending and later calls with an error, and stops the worker. */
  private failAllCalls(error: string): void {
    this.failure ??= { error, crashed: true };
    for (const settle of this.pending.splice(0)) settle(this.failure);
    this.close();
  }
}
