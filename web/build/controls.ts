/**
 * A Vite plugin that gives the console the playground's sliders, cards and commands. They are read from the core while
 * the page is built, so that the console needs no WebAssembly.
 */
import type { Plugin } from 'vite';
import { TABS } from '../src/state/tabs.ts';
import { loadCore } from './core.ts';

const MODULE = 'virtual:controls';
/** By Vite's convention, a leading zero byte keeps other plugins from looking for a file of this name. */
const RESOLVED_MODULE = `\0${MODULE}`;

/** The small cluster that is started only to list its cards. */
const SERVERS = 3;
const SEED = '1';

export function controls(): Plugin {
  return {
    name: 'kv-controls',
    resolveId: (id) => (id === MODULE ? RESOLVED_MODULE : null),
    async load(id) {
      if (id !== RESOLVED_MODULE) return null;
      const core = await loadCore();

      // Only a simulation can list the cards of a keyspace, so a small one is started for each tab.
      const cards: Record<string, unknown> = {};
      for (const tab of TABS) {
        const script = core.playground_script(tab.name, SERVERS, SEED);
        const firstStep = 0;
        const simulation = new core.Simulation(script, firstStep);
        cards[tab.keyspace] = simulation.overview().cards.map(({ title, sliders, view }) => ({ title, sliders, view }));
        simulation.free();
      }

      return `
        export const controls = ${JSON.stringify(core.controls())};
        export const cards = ${JSON.stringify(cards)};`;
    },
  };
}
