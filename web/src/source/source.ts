/** What the page asks of a simulated cluster. The types of the contents are generated from `kv-stage`. */
import type { Details, Diagram, Focus, Inspected, Inspection, Overview, SavedTape, Scene } from 'kv-wasm';

export const FRAMES_PER_SECOND = 60;

/** What the page wants to know besides the scene. */
export interface Wanted {
  overview?: boolean;
  details?: boolean;
  tape?: boolean;
  focus?: Focus | undefined;
  inspected?: Inspected | undefined;
}

export interface Snapshot {
  scene: Scene;
  overview: Overview | undefined;
  diagram: Diagram | undefined;
  twinDiagram?: Diagram | undefined;
  details?: Details | undefined;
  inspection?: Inspection | undefined;
  tape?: SavedTape | undefined;
}

/** A script, and how its first step begins. */
export interface Opening {
  script: string;
  snapshot: Snapshot;
}

/** The simulator has failed, and cannot be used any more. */
export class Crashed extends Error {}
