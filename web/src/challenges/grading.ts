/** Grades links one by one, in a worker that is replaced if a link stops it. */
import type { Grade } from 'kv-wasm';
import { Simulated } from '../source/simulated';
import { Crashed } from '../source/source';
import { parseAddress } from '../state/address';
import { messageOf } from '../state/format';
import { unpackSolution, unplayed } from './solution';

export class Grading {
  private worker: Simulated;
  /** Many students find the same solution, and a hundred attacks take seconds. */
  private readonly known = new Map<string, Grade>();

  /** `source` is the teacher's text of the challenge. */
  constructor(private readonly source: string) {
    this.worker = new Simulated();
  }

  /** The par of the challenge. Fails if its text has a mistake. */
  async par(): Promise<number> {
    return (await this.worker.call('challenge', unplayed(this.source), 'as_written')).board.par;
  }

  async grade(fragment: string): Promise<Grade> {
    const grade = this.known.get(fragment) ?? (await this.play(fragment));
    this.known.set(fragment, grade);
    return grade;
  }

  /** Stops at once. A pending grade never comes. */
  close(): void {
    this.worker.close();
  }

  private async play(fragment: string): Promise<Grade> {
    const address = parseAddress(fragment);
    try {
      if (!fragment) throw new Error('this line has no link');
      if (address.kind !== 'solution') throw new Error('the link contains no moves; ask for the one behind “Hand in”');
      return await this.worker.call('grade', this.source, await unpackSolution(address));
    } catch (error) {
      if (error instanceof Crashed) this.worker = new Simulated();
      return { result: 'rejected', reason: messageOf(error), moves: undefined };
    }
  }
}
