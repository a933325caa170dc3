/** What the page knows about each piece of a visitor's saved work, and which pieces give way to newer ones. */

/** The version of entries and their contents. A page leaves those of a later release alone. */
export const FORMAT = 1;
/** The most bytes of all saved work. */
export const BYTES_MAX = 50_000_000;
/** The most pieces of the kinds that give way. */
export const RUNS_MAX = 50;

/** The kinds of work, with their names for people. `damaged` is what the page could not read. */
export const KINDS = {
  run: 'Run',
  challenge: 'Challenge',
  demo: 'Demo',
  homework: 'Homework',
  draft: 'Draft',
  grades: 'Grades',
  damaged: 'Damaged',
} as const;

/** What a screen says about its work. */
export interface Summary {
  kind: keyof typeof KINDS;
  title: string;
  /** What tells this piece from others with its title. */
  detail: string;
  /** Whether the visitor has added nothing of their own yet. Such a piece survives a reload, but is not listed. */
  isBlank: boolean;
}

export interface Entry extends Summary {
  format: number;
  id: string;
  /** The `#...` part of the address at which the work began. */
  fragment: string;
  /** A screen with this place continues the latest piece that has it. Empty if no screen does so by itself. */
  place: string;
  /** In milliseconds since 1970. */
  savedAt: number;
  /** The most bytes that the entry and its content take. */
  bytes: number;
}

const FIELD_TYPES: Record<keyof Entry, 'string' | 'number' | 'boolean'> = {
  kind: 'string',
  title: 'string',
  detail: 'string',
  isBlank: 'boolean',
  format: 'number',
  id: 'string',
  fragment: 'string',
  place: 'string',
  savedAt: 'number',
  bytes: 'number',
};

/** The entry in a stored value. One that cannot be read becomes a damaged one. Null if a later release has stored it. */
export function readEntry(id: string, stored: unknown): Entry | null {
  const entry = Object(stored) as Entry;
  if (entry.format > FORMAT) return null;

  const fields = Object.entries(FIELD_TYPES) as [keyof Entry, string][];
  const isWhole = fields.every(([name, type]) => typeof entry[name] === type);
  if (isWhole && entry.id === id && Object.hasOwn(KINDS, entry.kind)) return entry;

  const summary: Summary = { kind: 'damaged', title: 'Unknown work', detail: '', isBlank: false };
  return { ...summary, format: FORMAT, id, fragment: '', place: '', savedAt: Date.now(), bytes: 0 };
}

/**
 * The entries that must go for the rest to fit the limits: blank ones, and then the oldest runs. Whatever the visitor has
 * written stays, and so does the first entry. Null if the rest does not fit even then. `entries` has the latest first.
 */
export function surplusOf(entries: Entry[]): Entry[] | null {
  const givesWay = ({ kind, isBlank }: Entry) => isBlank || kind === 'run' || kind === 'challenge';
  const oldestFirst = entries.slice(1).filter(givesWay).reverse();
  const candidates = oldestFirst.toSorted((first, second) => Number(second.isBlank) - Number(first.isBlank));

  let bytes = entries.reduce((sum, entry) => sum + entry.bytes, 0);
  let runs = entries.filter(givesWay).length;
  const surplus: Entry[] = [];
  for (const candidate of candidates) {
    if (bytes <= BYTES_MAX && runs <= RUNS_MAX) break;

    surplus.push(candidate);
    bytes -= candidate.bytes;
    runs -= 1;
  }
  return bytes <= BYTES_MAX ? surplus : null;
}
