/**
 * A Vite plugin that provides the module `virtual:course`: a list of the chapters, the lessons and the challenges.
 *
 * The module has the full text of only one script, that of the home page. `src/state/course.ts` reads the list.
 */
import type { Plugin } from 'vite';
import { readLessons } from './core.ts';

const MODULE = 'virtual:course';

export function course(): Plugin {
  return {
    name: 'kv-course',
    // By Vite's convention, a leading `\0` marks a module that has no file, so that other plugins leave it alone.
    resolveId: (id) => (id === MODULE ? `\0${MODULE}` : null),
    load(id) {
      if (id !== `\0${MODULE}`) return null;

      const texts = readLessons('txt');
      const scripts = [...texts].map(([path, text]) => describeScript(path, text));
      const chapters = [...readLessons('md')].map(([path, text]) => describeChapter(path, text));

      const exported = { scripts, chapters, homeText: texts.get('figures/000-home.txt') };
      return Object.entries(exported)
        .map(([name, value]) => `export const ${name} = ${JSON.stringify(value)};`)
        .join('\n');
    },
  };
}

/** The path, title, number of steps, terms and other words of a script. */
function describeScript(path: string, text: string) {
  const valueOfCommand = (keyword: string) => new RegExp(`^${keyword} (.*)`, 'm').exec(text)?.[1] ?? '';
  const title = path.startsWith('settings/') ? '' : valueOfCommand('title');
  // Each step ends with `take` or `lab`.
  const steps = text.match(/^(take|lab)\b/gm)?.length;
  return [path, title, steps, valueOfCommand('term'), valueOfCommand('words')];
}

/**
 * The folder on the site, the title and the sections of a chapter. Its file is called `NUMBER-FOLDER.md`, and names
 * each section in a line such as `@lesson election`.
 */
function describeChapter(path: string, text: string) {
  return {
    folder: path.replace(/.*\/\d+-|\.md$/g, ''),
    title: /^# (.*)/.exec(text)?.[1],
    sections: [...text.matchAll(/^@\w+ (\S+)/gm)].map(([, name]) => name),
  };
}
