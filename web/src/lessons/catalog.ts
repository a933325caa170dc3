/** The lessons of the page, and which of them this reader has finished. */

export interface Entry {
  /** The name in its address. */
  readonly name: string;
  readonly title: string;
  readonly steps: number;
  readonly source: string;
}

const files = import.meta.glob<string>('../../lessons/*.txt', { query: '?raw', import: 'default', eager: true });

export const LESSONS: readonly Entry[] = Object.entries(files).map(([path, source]) => ({
  name: path.replace(/^.*\/\d+-|\.txt$/g, ''),
  title: /^title (.*)/m.exec(source)?.[1] ?? '',
  steps: source.match(/^take /gm)?.length ?? 0,
  source,
}));

const STORAGE_KEY = 'kv-lessons';

export function loadFinished(): string[] {
  try {
    return localStorage.getItem(STORAGE_KEY)?.split(' ') ?? [];
  } catch {
    return [];
  }
}

export function saveFinished(names: string[]): void {
  try {
    localStorage.setItem(STORAGE_KEY, [...new Set([...loadFinished(), ...names])].join(' '));
  } catch {
    // Without storage, progress is lost when the page is closed.
  }
}
