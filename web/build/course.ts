/** A Vite plugin that lists the chapters, the lessons and the challenges. Only the home page comes with its text. */
import type { Plugin } from 'vite';
import { readLessons } from './core.ts';

const MODULE = 'virtual:course';

export function course(): Plugin {
  return {
    name: 'kv-course',
    resolveId: (id) => (id === MODULE ? `\0${MODULE}` : null),
    load(id) {
      if (id !== `\0${MODULE}`) return null;
      const texts = readLessons('txt');
      const scripts = [...texts].map(([path, text]) => {
        const line = (word: string) => new RegExp(`^${word} (.*)`, 'm').exec(text)?.[1] ?? '';
        const steps = text.match(/^(take|lab)\b/gm)?.length;
        return [path, path.startsWith('settings/') ? '' : line('title'), steps, line('term'), line('words')];
      });
      const chapters = [...readLessons('md')].map(([path, text]) => ({
        folder: path.replace(/.*\/\d+-|\.md$/g, ''),
        title: /^# (.*)/.exec(text)?.[1],
        sections: [...text.matchAll(/^@\w+ (\S+)/gm)].map(([, name]) => name),
      }));
      const exported = { scripts, chapters, homeText: texts.get('figures/000-home.txt') };
      return Object.entries(exported)
        .map(([name, value]) => `export const ${name} = ${JSON.stringify(value)};`)
        .join('\n');
    },
  };
}
