/**
 * The web worker that runs the simulator, which is Rust compiled to WebAssembly, so that the page never waits for it.
 *
 * The first message is the compiled module. Each further one names a function in `calls`, and is answered with a result
 * or an error, in order. `simulated.ts` is the other side. Most functions only pass the call on to the worker's one
 * `Simulation`, and are documented in `kv-wasm`.
 *
 * Calls such as `seek` and `pin` only set a target, because replaying up to it can take long. Each `look` then works
 * towards it for a while, and describes the scene once it has arrived.
 */
import * as core from 'kv-wasm';
import { diff, type Patch } from './patch';
import type { Snapshot, Wanted } from './source';

export type Calls = typeof calls;
/** The `cause` of a mistake in a lesson is the number of its line. */
export type Answer = { value: unknown } | { error: string; cause?: unknown; crashed: boolean };

/** For how many milliseconds one call may play frames for the next picture. */
const PLAY_MS = 30;
/** For how many milliseconds one call may work on something long, such as the way to a distant moment. */
const WORK_MS = 70;
/** How many frames are played at once while a lesson is checked. */
const CHECK_FRAMES = 1_000;
/** The highest frame number, which stands for no limit. */
const LAST_FRAME = 2 ** 32 - 1;

let simulation: core.Simulation | null = null;

let lastSentSnapshot: Snapshot | undefined;
/** The search for a run that breaks a guarantee, if the page uses this worker for one. */
let search: core.Search | null = null;

/** The functions that the page can call through `Simulated.call`. */
const calls = {
  start(script: string, step: number): void {
    simulation = new core.Simulation(script, step);
  },
  load(recording: core.Recording): void {
    simulation = core.Simulation.load(recording);
  },
  resume(tape: core.SavedTape): void {
    simulation = core.Simulation.resume(tape);
  },

  open: (step: number) => current().open(step),
  act: (command: string) => playedToTarget().act(command),
  seek: (frame: number) => current().seek(frame),
  nextMessage: (after: number | undefined) => playedToTarget().next_message(after, LAST_FRAME),
  switchTo: (branch: number) => playedToTarget().switch(branch),
  pin: (slider: string, value: number) => current().pin(slider, value),
  setTwin: (slider: string | undefined, value: number) => playedToTarget().set_twin(slider, value),
  playScript: () => current().play_script(),

  /**
   * Plays some frames, and returns what has changed in the snapshot. If the run has not reached its target yet, returns
   * only the number of the current frame.
   */
  look({ overview, focus, details, inspected, tape }: Wanted, frames = 0): Patch | number {
    const running = current();
    const isOnItsWay = running.work(WORK_MS);
    if (isOnItsWay) return running.frame();
    running.play(frames, PLAY_MS);

    const previous = lastSentSnapshot;
    lastSentSnapshot = {
      scene: running.scene(),
      overview: overview ? running.overview() : previous?.overview,
      diagram: focus ? running.diagram(focus) : previous?.diagram,
      twinDiagram: focus ? running.twin_diagram(focus) : previous?.twinDiagram,
      details: details ? running.details() : previous?.details,
      inspection: inspected && running.inspect(inspected),
      tape: tape ? running.saved() : previous?.tape,
    };
    return diff(previous, lastSentSnapshot);
  },

  /** The recording of the run, and its current frame. */
  moment() {
    const { frame, hash } = playedToTarget().scene();
    return { recording: current().recording(), from: frame, hash, build: core.build() };
  },

  // The run as a script, and as a link for `kv replay`.
  scriptWith: (words: core.Words) => playedToTarget().script_with(words),
  keepRun: (words: core.Words) => playedToTarget().keep_run(words),
  link: () => current().link(),

  // These need no run: two write the script of a new cluster, and the third reads a link of `kv replay`.
  playground: (tab: string, nodes: number, seed: string) => core.playground_script(tab, nodes, seed),
  oneKey: (nodes: number, seed: string) => core.one_key_script(nodes, seed),
  origin: (run: string) => core.read_link(run),

  /** Makes a recording of the run in a link of `kv replay`. */
  record(run: string): { recording: core.Recording; from: number } {
    calls.check(core.draft_lesson(run));
    return calls.moment();
  },

  /** Plays all steps of a lesson, and fails at its first mistake. */
  check(script: string): void {
    calls.start(script, 0);
    const running = current();
    const { steps } = running.scene().text;
    for (let step = 0; step < steps; step += 1) {
      running.open(step);
      running.rehearse();
    }

    // Opening a step has played the script of the step before it. Only the script of the last step is left.
    running.play_script();
    while (running.scene().text.phase === 'playing') running.play(CHECK_FRAMES, Infinity);
  },

  // Challenges. The `Board` that their moves return says how the game stands.
  challenge(solution: core.Solution, against: core.Core) {
    simulation = core.Simulation.challenge(solution, against);
    return { board: simulation.board(), build: core.build() };
  },
  make: (command: string) => changeGame((game) => game.make(command)),
  undo: (moves: number) => changeGame((game) => game.undo(moves)),
  attackSettings: () => changeGame((game) => game.attack(WORK_MS)),
  grade: (source: string, solution: core.Solution) => core.grade(source, solution),
  verify: (source: string) => core.verify(source),

  /** Attacks the cluster of a seed. If the run breaks a guarantee, `shrink` makes it smaller step by step. */
  attack(attack: core.Attack, seed: number) {
    search ??= new core.Search(attack);
    return search.attack(seed);
  },
  shrink(): core.Attempt {
    if (search === null) throw new Error('no failing run has been found yet');
    return search.shrink();
  },
  script: () => search?.script() ?? null,
};

function changeGame(change: (game: core.Simulation) => void): core.Board {
  change(current());
  return current().board();
}

function current(): core.Simulation {
  if (simulation === null) throw new Error('no run has been started');
  return simulation;
}

/** Returns the run, after playing it to its target. The reader's act is meant for that frame, not one on the way. */
function playedToTarget(): core.Simulation {
  current().work(Infinity);
  return current();
}

function answer([name, parameters]: [keyof Calls, unknown[]]): Answer {
  try {
    return { value: Reflect.apply(calls[name], null, parameters) };
  } catch (error) {
    // After these errors, the module cannot be used any more. A panic throws a string, which is no `Error`. A lack of
    // memory makes the module trap, which is a `RuntimeError`.
    const isPanic = !(error instanceof Error);
    if (isPanic || error instanceof WebAssembly.RuntimeError || error instanceof RangeError) {
      return { error: String(error), crashed: true };
    }
    return { error: error.message, cause: error.cause, crashed: false };
  }
}

// The first message starts the core, and installs the handler for all later ones.
self.onmessage = ({ data: module }: MessageEvent<WebAssembly.Module>) => {
  core.initSync({ module });
  self.onmessage = ({ data }) => self.postMessage(answer(data));
};
