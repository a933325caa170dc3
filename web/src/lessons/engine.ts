/** The page's end of the worker that plays lessons. */
import type { Answer, Calls } from './worker';

export class Engine {
  private worker: Worker | null = null;
  /** The calls that were made before the start. */
  private readonly early: unknown[] = [];
  private readonly pending: ((answer: Answer) => void)[] = [];
  private failure: Answer | null = null;

  /** Starts the worker, which downloads the core. Calls wait until then. */
  start(): void {
    if (this.worker !== null) return;
    this.worker = new Worker(new URL('./worker.ts', import.meta.url), { type: 'module' });
    for (const call of this.early.splice(0)) this.worker.postMessage(call);
    this.worker.onmessage = ({ data }: MessageEvent<Answer>) => this.pending.shift()?.(data);
    this.worker.onerror = () => {
      this.failure = { error: 'the simulator could not be loaded; reload the page' };
      for (const settle of this.pending.splice(0)) settle(this.failure);
    };
  }

  get isBusy(): boolean {
    return this.pending.length > 0;
  }

  async call<Name extends keyof Calls>(name: Name, ...parameters: Parameters<Calls[Name]>) {
    if (this.worker === null) this.early.push([name, parameters]);
    else this.worker.postMessage([name, parameters]);
    const answer = this.failure ?? (await new Promise<Answer>((settle) => this.pending.push(settle)));
    if ('error' in answer) throw new Error(answer.error, { cause: answer.cause });
    return answer.value as ReturnType<Calls[Name]>;
  }

  /** Stops the worker, whatever it is doing. Pending calls are never answered. */
  close(): void {
    this.worker?.terminate();
  }
}
