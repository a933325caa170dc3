/** Plays a script while the book is built, and keeps the text and the picture of each step. */
import type { References, Scene, Text, Tone } from 'kv-wasm';
import type { Snapshot } from '../source/source';

export type Core = typeof import('kv-wasm');

export interface Step {
  /** The texts before and after the question. */
  text: Text;
  /** The text of the whole script. */
  script: string;
  /** How it begins, and how it ends. */
  first: Snapshot;
  last: Snapshot;
  /** The colour that each value has there. */
  tones: Map<string, Tone>;
}

export interface Played {
  steps: Step[];
  references: References | undefined;
}

/** Fails with the path and the line if the script has a mistake, or one of its claims is false. */
export function play(core: Core, path: string, source: string): Played {
  try {
    if (path.startsWith('challenges/')) {
      core.Simulation.challenge({ build: '', source, moves: [] }, 'as_written').free();
      return { steps: [], references: undefined };
    }
    const simulation = new core.Simulation(source, 0);
    const steps = Array.from({ length: simulation.scene().text.steps }, (_, step) => ({
      ...playStep(simulation, step),
      script: source,
    }));
    simulation.free();
    return { steps, references: steps.at(-1)?.text.references };
  } catch (error) {
    throw new Error(`web/lessons/${path}: ${error instanceof Error ? error.message : error}`);
  }
}

function playStep(simulation: InstanceType<Core['Simulation']>, step: number): Omit<Step, 'script'> {
  const look = (): Snapshot => {
    const scene = simulation.scene();
    const [view, node = 0] = scene.text.view ?? [];
    const [diagram, twinDiagram] = view
      ? [simulation.diagram({ view, node }), simulation.twin_diagram({ view, node })]
      : [];
    return { scene, overview: simulation.overview(), diagram, twinDiagram };
  };
  simulation.open(step);
  const first = look();
  simulation.act('go');
  while (simulation.scene().text.phase === 'playing') simulation.play(1_000, Infinity);
  const last = look();
  // The roles of the servers may have changed since the question.
  const { introduction, question, choices, button } = first.scene.text;
  return {
    text: { ...last.scene.text, introduction, question, choices, button },
    first,
    last,
    tones: tonesOf(first.scene, last.scene),
  };
}

/** A value that has disappeared counts as replaced. */
function tonesOf(first: Scene, last: Scene): Map<string, Tone> {
  const values = ({ picture }: Scene) =>
    picture.servers
      .flatMap(({ chips, state }) => (state === 'down' ? [] : chips))
      .filter(({ text }) => /^[a-z]{3,}$/.test(text));
  const isAnyUp = last.picture.servers.some(({ owns, state }) => owns && state === 'up');
  const before = values(first).map(({ text, tone }): [string, Tone] => [text, isAnyUp ? 'old' : tone]);
  return new Map([...before, ...values(last).map(({ text, tone }): [string, Tone] => [text, tone])]);
}
