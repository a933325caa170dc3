/** The state of something that the user has asked for, and that may fail. */
import { messageOf } from '../state/format';

export class Attempt {
  isBusy = $state(false);
  error = $state('');
  #latest = 0;

  /** `work` must drop its result once `isLatest` returns false. */
  async run(work: (isLatest: () => boolean) => Promise<unknown>): Promise<void> {
    const number = ++this.#latest;
    const isLatest = () => number === this.#latest;
    [this.isBusy, this.error] = [true, ''];
    const error = await work(isLatest).then(() => '', messageOf);
    if (isLatest()) [this.isBusy, this.error] = [false, error];
  }
}
