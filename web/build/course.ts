/** A Vite plugin that lists the lessons and challenges. Only the first lesson comes with its text. */
import { readdirSync, readFileSync } from 'node:fs';
import type { Plugin } from 'vite';

const MODULE = 'virtual:course';
const LESSONS = new URL('../lessons/', import.meta.url);

export function course(): Plugin {
  return {
    name: 'kv-course',
    resolveId: (id) => (id === MODULE ? `\0${MODULE}` : null),
    load(id) {
      if (id !== `\0${MODULE}`) return null;
      const files = readdirSync(LESSONS, { recursive: true, encoding: 'utf8' }).filter((it) => it.endsWith('.txt'));
      const paths = files.map((path) => path.replaceAll('\\', '/')).sort();
      const read = (path: string) => readFileSync(new URL(path, LESSONS), 'utf8');
      const scripts = paths.map((path) => {
        const title = path.startsWith('settings/') ? '' : /^title (.*)/m.exec(read(path))?.[1];
        return [path, title, read(path).match(/^(take|lab)\b/gm)?.length];
      });
      return `export const scripts = ${JSON.stringify(scripts)}, firstText = ${JSON.stringify(read(paths[0]!))};`;
    },
  };
}
