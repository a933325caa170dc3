/** The page's end of the worker that plays lessons. */
import type { Answer, Calls } from './worker';

export class Engine {
  private readonly worker = new Worker(new URL('./worker.ts', import.meta.url), { type: 'module' });
  private readonly pending: ((answer: Answer) => void)[] = [];
  private failure: Answer | null = null;

  constructor() {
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
    this.worker.postMessage([name, parameters]);
    const answer = this.failure ?? (await new Promise<Answer>((settle) => this.pending.push(settle)));
    if ('error' in answer) throw new Error(answer.error);
    return answer.value as ReturnType<Calls[Name]>;
  }

  /** Stops the worker, whatever it is doing. Pending calls are never answered. */
  close(): void {
    this.worker.terminate();
  }
}
