/** The lessons of the page, the runs that show what each setting does, and which lessons this reader has finished. */

export interface Entry {
  /** The name in its address. */
  readonly name: string;
  readonly title: string;
  readonly steps: number;
  readonly source: string;
}

export const LESSONS = entries(
  import.meta.glob('../../lessons/*.txt', { query: '?raw', import: 'default', eager: true }),
);
/** Each has the name of its slider. */
export const SETTINGS = entries(
  import.meta.glob('../../lessons/settings/*.txt', { query: '?raw', import: 'default', eager: true }),
);

const STORAGE_KEY = 'kv-lessons';

function entries(files: Record<string, string>): readonly Entry[] {
  return Object.entries(files).map(([path, source]) => ({
    name: path.replace(/^.*\/(\d+-)?|\.txt$/g, ''),
    title: /^title (.*)/m.exec(source)?.[1] ?? '',
    steps: source.match(/^(take|lab)\b/gm)?.length ?? 0,
    source,
  }));
}

/** The address of the run in which a slider makes the difference, if there is one. */
export function showMe(slider: string | undefined): string | null {
  return SETTINGS.some(({ name }) => name === slider) ? `#learn/${slider}/1` : null;
}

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
