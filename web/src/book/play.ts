/**
 * Plays a lesson's script in the simulator while the book is built, and keeps the text and the pictures of each step.
 *
 * A step shows a cluster, may ask a question, and has a button that plays what happens next. The static page needs the
 * step both before and after that button. Playing also checks each claim that the script makes about the outcome.
 */
import type { References, Scene, Simulation, Text, Tone, Word } from 'kv-wasm';
import type { Snapshot } from '../source/source';

export type Core = typeof import('kv-wasm');

const FRAMES_PER_CALL = 1_000;
const NO_TIME_LIMIT = Infinity;

export interface Step {
  /** The texts before and after the question. */
  text: Text;
  /** The text of the whole script. */
  script: string;
  /** How the step begins, and how it ends. */
  first: Snapshot;
  last: Snapshot;
  /** The colour that each value has in the figure, so that the text can use the same. */
  tones: Map<string, Tone>;
}

export interface Played {
  steps: Step[];
  /** The papers, source files and commands that the lesson recommends at its end. */
  references: References | undefined;
}

/** Fails with the path and the line if the script has a mistake, or one of its claims is false. */
export function play(core: Core, path: string, script: string): Played {
  try {
    // A challenge has no figures, and is opened only to find its mistakes.
    if (path.startsWith('challenges/')) {
      core.Simulation.challenge({ build: '', source: script, moves: [] }, 'as_written').free();
      return { steps: [], references: undefined };
    }

    const firstStep = 0;
    const simulation = new core.Simulation(script, firstStep);
    const steps = Array.from({ length: simulation.scene().text.steps }, (_, step) => ({
      ...playStep(simulation, step),
      script,
    }));
    simulation.free();
    return { steps, references: steps.at(-1)?.text.references };
  } catch (error) {
    throw new Error(`web/lessons/${path}: ${error instanceof Error ? error.message : error}`);
  }
}

function playStep(simulation: Simulation, step: number): Omit<Step, 'script'> {
  simulation.open(step);
  const first = snapshotOf(simulation);

  // `go` presses the step's button.
  simulation.act('go');
  while (simulation.scene().text.phase === 'playing') simulation.play(FRAMES_PER_CALL, NO_TIME_LIMIT);
  const last = snapshotOf(simulation);

  // The texts up to the question come from the first scene, because the roles of the servers may have changed since.
  const { introduction, question, choices, button } = first.scene.text;
  return {
    text: { ...last.scene.text, introduction, question, choices, button },
    first,
    last,
    tones: tonesOf(first.scene, last.scene),
  };
}

function snapshotOf(simulation: Simulation): Snapshot {
  const scene = simulation.scene();
  // A step may show a diagram about one node. A "twin" is a second cluster under other settings, with its own diagram.
  const [view, node = 0] = scene.text.view ?? [];
  const diagram = view ? simulation.diagram({ view, node }) : undefined;
  const twinDiagram = view ? simulation.twin_diagram({ view, node }) : undefined;
  return { scene, overview: simulation.overview(), diagram, twinDiagram };
}

/** The colour of each value at the end of a step. A value that has disappeared is old, unless no owner is running. */
function tonesOf(first: Scene, last: Scene): Map<string, Tone> {
  const isAnyOwnerUp = last.picture.servers.some(({ owns, state }) => owns && state === 'up');

  const tones = new Map<string, Tone>();
  // The second loop overwrites the colours of the values that are still there.
  for (const { text, tone } of valuesIn(first)) tones.set(text, isAnyOwnerUp ? 'old' : tone);
  for (const { text, tone } of valuesIn(last)) tones.set(text, tone);
  return tones;
}

/**
 * The values on servers that have power. A "chip" is a value as the figure draws it. Only plain words count, as only
 * they can be recognized in the text.
 */
function valuesIn({ picture }: Scene): Word[] {
  return picture.servers
    .filter(({ state }) => state !== 'down')
    .flatMap(({ chips }) => chips)
    .filter(({ text }) => /^[a-z]{3,}$/.test(text));
}
