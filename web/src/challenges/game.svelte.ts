/**
 * A challenge that is being played: a puzzle in which the player breaks a simulated cluster with moves, or chooses
 * settings that must survive attacks.
 *
 * `Game` passes each move to the worker with the simulator (`source`), which answers with a `Board`: the moves so far,
 * the possible ones, and the verdict. `run` then plays on the screen what the move has caused.
 *
 * A challenge may switch off a rule of the protocol. `core` says which variant of kv runs. If it is `correct`, that
 * rule is back on, and the game only replays a finished solution.
 */
import type { Board, Core } from 'kv-wasm';
import type { Simulated } from '../source/simulated';
import { Crashed } from '../source/source';
import { messageOf } from '../state/format';
import type { Playback } from '../figure/playback.svelte';
import type { Submitted } from './solution';

/** Moves are shown faster than the steps of a lesson, because the player knows what to expect. */
const SPEED = 2;

export interface Listener {
  /** The moves or the verdict have changed. */
  changed(game: Game): void;
  /** The simulator has stopped during a move. */
  crashed(reason: string): void;
}

export class Game {
  board: Board;
  hintsShown: number;
  isAttacking = $state(false);
  unansweredCalls = $state(0);

  constructor(
    /** The challenge, and the moves with which it was opened. */
    private readonly initialSolution: Submitted,
    board: Board,
    readonly core: Core,
    private readonly source: Simulated,
    private readonly run: Playback,
    private readonly listener: Listener,
  ) {
    this.board = $state.raw(board);
    this.hintsShown = $state(initialSolution.hints);
  }

  /** The moves so far. During a replay against the correct core, the solution that is being replayed. */
  get solution(): Submitted {
    if (this.core === 'correct') return this.initialSolution;
    return { ...this.initialSolution, hints: this.hintsShown, moves: this.board.made.map(({ command }) => command) };
  }

  offers(move: string): boolean {
    return this.board.offered.some(({ command }) => command === move);
  }

  /** Makes a move. If that is not possible, the player is told why. */
  make(command: string): void {
    if (this.core === 'correct') {
      this.run.refuse('This is a replay of your moves. Switch the rule off again to change them.');
      return;
    }

    this.isAttacking = false;
    void this.awaitAndPlay(this.source.call('make', command));
  }

  askForHint(): void {
    this.hintsShown = Math.min(this.hintsShown + 1, this.board.hints.length);
    this.listener.changed(this);
  }

  undo(moves: number): void {
    this.isAttacking = false;
    void this.awaitAndPlay(this.source.call('undo', moves));
  }

  /** Attacks the settings until there is a verdict. A move or an undo ends the loop, by clearing `isAttacking`. */
  async attack(): Promise<void> {
    if (this.isAttacking) return;

    this.isAttacking = true;
    while (this.isAttacking) {
      const hasSucceeded = await this.awaitAndPlay(this.source.call('attackSettings'));
      if (!hasSucceeded || this.board.status !== 'open') this.isAttacking = false;
    }
  }

  /** Plays all moves, or the latest attack, from the beginning. */
  rewind(): void {
    this.run.seek(0);
    this.run.halt = null;
    this.run.speed = SPEED;
  }

  /** Waits for the board that a call returns, and plays what has happened. Returns whether the call has succeeded. */
  private async awaitAndPlay(call: Promise<Board>): Promise<boolean> {
    this.unansweredCalls += 1;
    try {
      this.board = await call;
      const attacksGoOn = this.isAttacking && this.board.status === 'open';
      if (!attacksGoOn) this.listener.changed(this);

      this.run.resume();
      this.run.speed = SPEED;
      // The worker has made the move already. Without a call, `act` only makes the picture follow.
      await this.run.act();
      return true;
    } catch (error) {
      if (error instanceof Crashed) this.listener.crashed(messageOf(error));
      else this.run.refuse(messageOf(error));
      return false;
    } finally {
      this.unansweredCalls -= 1;
    }
  }
}
