/** A simulated cluster in a worker of its own. */
import { loadCore } from './load-wasm';
import { patched } from './patch';
import { Crashed, type Snapshot, type Wanted } from './source';
import type { Answer, Calls } from './worker';
// Inline, so that the page also works as a single file.
import CoreWorker from './worker.ts?worker&inline';

export class Simulated {
  private readonly worker = new CoreWorker();
  private readonly pending: ((answer: Answer) => void)[] = [];
  private readonly started: Promise<void>;
  private shown: Snapshot | undefined;
  private failure: Answer | null = null;

  constructor() {
    this.worker.onmessage = ({ data }: MessageEvent<Answer>) => {
      if ('error' in data && data.crashed) this.fail(`the simulator has stopped: ${data.error}`);
      else this.pending.shift()?.(data);
    };
    this.worker.onerror = () => this.fail('the simulator could not be started; reload the page');
    this.started = loadCore().then(
      (module) => this.worker.postMessage(module),
      ({ message }: Error) => this.fail(message),
    );
  }

  get isBusy(): boolean {
    return this.pending.length > 0;
  }

  /** Calls take effect in the order in which they are made. */
  async call<Name extends keyof Calls>(name: Name, ...parameters: Parameters<Calls[Name]>) {
    void this.started.then(() => this.failure ?? this.worker.postMessage([name, parameters]));
    const answer = this.failure ?? (await new Promise<Answer>((settle) => this.pending.push(settle)));
    if ('error' in answer) throw new (answer.crashed ? Crashed : Error)(answer.error, { cause: answer.cause });
    return answer.value as ReturnType<Calls[Name]>;
  }

  /**
   * Plays some frames, and describes the last one. The parts that are not wanted are those of an earlier frame. While
   * the run is on its way to a moment, the result is only the frame that it has reached.
   */
  async look(wanted: Wanted, frames = 0): Promise<Snapshot | number> {
    const patch = await this.call('look', wanted, frames);
    return typeof patch === 'number' ? patch : (this.shown = patched(this.shown, patch) as Snapshot);
  }

  /** Stops the worker, whatever it is doing. Pending calls are never answered. */
  close(): void {
    this.worker.terminate();
  }

  private fail(error: string): void {
    this.failure ??= { error, crashed: true };
    for (const settle of this.pending.splice(0)) settle(this.failure);
    this.close();
  }
}
