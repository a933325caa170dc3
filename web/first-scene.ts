/**
 * A Vite plugin that opens the first lesson while the page is built. The page shows that scene until the core has
 * loaded, so the still is always the very frame with which the lesson begins.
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
      const tape = new core.LessonTape(await readFile(at(`lessons/${first}`), 'utf8'));
      return `export default ${JSON.stringify(tape.scene())}`;
    },
  };
}
