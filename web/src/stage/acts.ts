/** What a reader can do to a cluster. Figures, challenges and the console take their names and gestures from here. */
import type { Inspected, State } from 'kv-wasm';

/** The label of each act, and its command in a script. `$1` and `$2` stand for its operands, such as servers. */
export const ACTS = {
  crash: { label: 'Crash', command: 'power $1' },
  start: { label: 'Start', command: 'power $1' },
  freeze: { label: 'Freeze', command: 'pause $1' },
  wake: { label: 'Wake', command: 'resume $1' },
  wipe: { label: 'Wipe', command: 'wipe $1' },
  split: { label: 'Cut off', command: 'partition $1' },
  cut: { label: 'Cut', command: 'toggle $1 $2' },
  repair: { label: 'Repair', command: 'toggle $1 $2' },
  write: { label: 'Save', command: '$1: save $2' },
  read: { label: 'Read', command: '$1: look' },
  send: { label: 'Send', command: '$1: $2' },
  delete: { label: 'Delete', command: '$1: erase' },
} as const;

/** The name of an act, which is also the first word of a move in a challenge. */
export type Verb = keyof typeof ACTS;

/** Carries out the reader's acts, on a simulated or a real cluster. Servers and clients are given by their names. */
export interface Hand {
  can(verb: Verb, ...operands: string[]): boolean;
  make(verb: Verb, ...operands: string[]): void;
  inspect(inspected: Inspected): void;
}

/** What a click does to a server. */
export function clickVerbFor(state: State): Verb {
  if (state === 'up' || state === 'silent') return 'crash';
  if (state === 'frozen') return 'wake';
  return 'start';
}

/** Replaces `$1`, `$2` and so on in a command with these operands. */
export function fillIn(command: string, operands: string[]): string {
  return command.replace(/\$(\d)/g, (_, place) => operands[place - 1] ?? '');
}
