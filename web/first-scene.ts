/**
 * A Vite plugin that records the start of the first lesson while the page is built. The page plays these frames until
 * the core has loaded. The core computes the very same frames, so it takes over without a jump.
 */
import { readdir, readFile } from 'node:fs/promises';
import type { Plugin } from 'vite';

const MODULE = 'virtual:first-scene';
/** Three seconds, in which even a slow connection loads the core. */
const FRAMES = 180;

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
      const { text } = tape.scene();
      const frames = Array.from({ length: FRAMES }, () => {
        const frame = { ...tape.scene(), text: undefined };
        tape.play(1);
        return frame;
      });
      // Browsers parse JSON faster than the same data as code.
      return `export default JSON.parse(${JSON.stringify(JSON.stringify({ text, frames }))})`;
    },
  };
}
