/** Previews and checks the text in the editor. It uses a worker of its own, because a check may take a long time. */
import type { Board, Caption, Scene } from 'kv-wasm';
import { isChallenge, emptySolution } from '../challenges/solution';
import { Simulated } from '../source/simulated';
import { messageOf } from '../state/format';

export class Preview {
  /** The beginning of the latest text that could be opened. */
  shown = $state.raw<{ scene: Scene; board: Board | undefined; captions: Caption[] } | null>(null);
  /** What the check has shown; empty until it has passed. */
  verdict = $state('');
  error = $state('');
  /** The line of the mistake, counted from 1; 0 if it has none. */
  errorLine = 0;

  private worker: Simulated | undefined;

  /** Shows a challenge, or a step of a lesson, and then checks all of it. Returns whether it has no mistake. */
  async check(source: string, { shownStep }: { shownStep: number }): Promise<boolean> {
    this.stop();
    const worker = new Simulated();
    this.worker = worker;

    try {
      // Only a challenge has a `game`. `as_written` switches off the safeguard that its text asks to go without.
      const game = await (isChallenge(source)
        ? worker.call('challenge', emptySolution(source), 'as_written')
        : worker.call('start', source, shownStep));

      // The worker answers with a frame number until it has reached the moment that is to be shown.
      let snapshot = await worker.look({ overview: true });
      while (typeof snapshot === 'number') snapshot = await worker.look({ overview: true });
      this.shown = { scene: snapshot.scene, board: game?.board, captions: snapshot.overview?.captions ?? [] };

      if (game) {
        this.verdict = await worker.call('verify', source);
      } else {
        await worker.call('check', source);
        this.verdict = 'All steps end as the text says.';
      }
    } catch (thrown) {
      this.error = messageOf(thrown);
      this.errorLine = thrown instanceof Error && typeof thrown.cause === 'number' ? thrown.cause : 0;
    }
    return this.error === '';
  }

  /** Gives up the current check, which then never returns. */
  stop(): void {
    this.worker?.close();
    this.error = '';
    this.verdict = '';
  }
}
