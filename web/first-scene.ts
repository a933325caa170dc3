/**
 * A Vite plugin that computes the first frame of the first lesson while the page is built. The page shows it until the
 * core has loaded.
 */
import { readdir, readFile } from 'node:fs/promises';
import type { Plugin } from 'vite';

const MODULE = 'virtual:first-scene';

export function firstScene(): Plugin {
  const at = (path: string) => new URL(path, import.meta.url);
  return {
    name: 'first-scene',
    resolveId: (id) => (id === MODULE ? `\0${MODULE}` : null),
    async load(id) {
      if (id !== `\0${MODULE}`) return null;
      const core: typeof import('kv-wasm') = await import(at('../kv-wasm/pkg/kv_wasm.js').href);
      core.initSync({ module: await readFile(at('../kv-wasm/pkg/kv_wasm_bg.wasm')) });
      const [first] = (await readdir(at('lessons'))).sort();
      const simulation = new core.Simulation(await readFile(at(`lessons/${first}`), 'utf8'), 0);
      const [scene, overview] = [simulation.scene('hidden'), simulation.overview()];
      overview.sliders = overview.sliders.filter(({ name }) => scene.text.sliders.includes(name));
      // Browsers parse JSON faster than the same data as code.
      return `export default JSON.parse(${JSON.stringify(JSON.stringify({ scene, overview }))})`;
    },
  };
}
