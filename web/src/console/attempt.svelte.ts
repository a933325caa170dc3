/** The state of something that the user has asked for, and that may fail. */
import { messageOf } from '../state/format';

export class Attempt {
  isBusy = $state(false);
  error = $state('');
  /** How many runs have begun. Only the latest one may report its outcome. */
  #runs = 0;

  /** Runs `work`, and keeps the message of any error. `work` must drop its result once `isLatest` returns false. */
  async run(work: (isLatest: () => boolean) => Promise<unknown>): Promise<void> {
    this.#runs += 1;
    const thisRun = this.#runs;
    const isLatest = () => thisRun === this.#runs;
    this.isBusy = true;
    this.error = '';

    let message = '';
    try {
      await work(isLatest);
    } catch (error) {
      message = messageOf(error);
    }

    if (isLatest()) {
      this.isBusy = false;
      this.error = message;
    }
  }

  /** Drops the last error, and the outcome of any run that is under way. */
  forget(): void {
    this.#runs += 1;
    this.isBusy = false;
    this.error = '';
  }
}
