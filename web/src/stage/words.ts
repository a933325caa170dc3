/** What the stage says about a server, to the eye and to screen readers. */
import type { Server, State } from 'kv-wasm';

export const STATES: Readonly<Record<State, string>> = {
  up: '',
  down: 'no power',
  frozen: 'frozen',
  halted: 'halted',
  removed: 'removed',
  silent: 'silent',
};

const ACTIONS: Readonly<Record<Exclude<State, 'silent'>, string>> = {
  up: 'Pull the plug',
  down: 'Plug it in',
  frozen: 'Wake it',
  halted: 'Restart it',
  removed: 'Let it join again',
};

/** All that the stage shows of a server, and what a click on it does. */
export function describe(
  { name, zone, state, chips, badges }: Server,
  note: string,
  selects = false,
): { label: string; action: string } {
  const values = chips.map(({ text, tone }) => `has ${text}${tone === 'old' ? ' (old)' : ''}`);
  return {
    label: [name, zone, STATES[state], ...values, note, ...badges].filter(Boolean).join(', '),
    action: selects || state === 'silent' ? 'Select it' : ACTIONS[state],
  };
}
