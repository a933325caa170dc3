/**
 * The one place that keeps a visitor's work: runs, drafts, homework and grades, in the browser's IndexedDB.
 *
 * Each piece has an entry, which describes it, and a content, which is JSON. All entries are in memory. A content is in
 * memory only until it is stored, so the page works as usual if the browser refuses that, until its tab is closed.
 */
import { openDB, type IDBPDatabase } from 'idb';
import { parseMode } from '../state/address';
import { readEntry, surplusOf, type Entry } from './entry';

const NAME = 'kv-work';
const STORES = ['entries', 'contents'];

const BLOCKED = 'This page cannot save your work, because the browser blocks its storage.';
const FULL = 'This page cannot save your work, because its storage is full. Remove something under Runs.';
const UNTIL_CLOSED = 'Your latest changes last until you reload or leave the page.';
const SET_ASIDE = 'Some saved work is damaged, and was set aside. You can download it under Runs.';

/** What one tab of the browser tells the others: that it has saved a piece, or removed it. */
interface News {
  id: string;
  entry: Entry | null;
}

class Store {
  /** The latest first. */
  entries = $state.raw<Entry[]>([]);
  /** What the visitor must be told. */
  problem = $state('');

  private database: IDBPDatabase | null = null;
  private loading: Promise<void> | undefined;
  private isLoaded = false;
  private otherTabs: BroadcastChannel | undefined;
  /** The contents that are not stored yet, by their ids. */
  private readonly unstored = new Map<string, string>();
  /** The pieces that another tab has saved since this one has read them. */
  private readonly savedElsewhere = new Set<string>();

  /** Reads the entries, once. */
  load(): Promise<void> {
    this.loading ??= this.open();
    return this.loading;
  }

  /** The content of a piece. Whoever reads it continues it. */
  async read(id: string): Promise<unknown> {
    this.savedElsewhere.delete(id);
    return this.unstored.get(id) ?? (await this.database?.get('contents', id));
  }

  wasSavedElsewhere(id: string): boolean {
    return this.savedElsewhere.has(id);
  }

  /** Saves a piece. Once the entries are loaded, the browser has it on return, even if the page is being closed. */
  write(entry: Entry, content: string): void {
    this.unstored.set(entry.id, content);
    this.list(entry.id, entry);
    if (this.isLoaded) void this.storeAll();
    else void this.load().then(() => this.storeAll());
  }

  async remove(id: string): Promise<void> {
    this.unstored.delete(id);
    this.list(id, null);
    await this.storeAll([id]);
  }

  /** Keeps a piece that cannot be opened, but lets no screen continue it. */
  async setAside(entry: Entry): Promise<void> {
    const content = await this.read(entry.id);
    const text = typeof content === 'string' ? content : (JSON.stringify(content) ?? '');
    this.write({ ...entry, kind: 'damaged', place: '', isBlank: false }, text);
    this.problem = SET_ASIDE;
  }

  private async open(): Promise<void> {
    // An embedded figure belongs to the page around it, and must open as that page says.
    if (parseMode(location.search) !== 'embed') {
      try {
        await this.readEntries();
      } catch {
        // The first change tells the visitor that nothing can be saved.
        this.database = null;
      }
    }
    this.isLoaded = true;
  }

  private async readEntries(): Promise<void> {
    const upgrade = (database: IDBPDatabase) => STORES.forEach((store) => database.createObjectStore(store));
    this.database = await openDB(NAME, 1, { upgrade });

    this.otherTabs = new BroadcastChannel(NAME);
    this.otherTabs.onmessage = ({ data: { id, entry } }: MessageEvent<News>) => {
      this.savedElsewhere.add(id);
      this.list(id, entry);
    };

    const { store } = this.database.transaction('entries');
    const [ids, values] = await Promise.all([store.getAllKeys(), store.getAll()]);
    for (const [index, value] of values.entries()) {
      const entry = readEntry(String(ids[index]), value);
      if (entry === null) continue;

      if (entry === value) this.list(entry.id, entry);
      else await this.setAside(entry);
    }
  }

  /** Adds or replaces an entry in memory, or with null removes it. */
  private list(id: string, entry: Entry | null): void {
    const others = this.entries.filter((other) => other.id !== id);
    this.entries = entry ? [entry, ...others].sort((first, second) => second.savedAt - first.savedAt) : others;
  }

  /** Stores all contents that are only in memory, also those that the browser has refused before. */
  private async storeAll(removedIds: string[] = []): Promise<void> {
    if (parseMode(location.search) === 'embed') return;
    if (this.database === null) return this.reportUnsaved(BLOCKED);

    const surplus = surplusOf(this.entries);
    const surplusIds = surplus?.map(({ id }) => id) ?? [];
    const changes = removalsOf([...removedIds, ...surplusIds]);
    for (const { id } of changes) {
      this.unstored.delete(id);
      this.list(id, null);
    }

    // If the work does not fit, only the removals are made.
    const contents = new Map(surplus === null ? [] : this.unstored);
    for (const entry of this.entries) {
      if (contents.has(entry.id)) changes.push({ id: entry.id, entry });
    }

    try {
      await commit(this.database, changes, contents);
    } catch (error) {
      // A refused write must not keep the visitor from making room.
      if (removedIds.length > 0) await this.removeAlone(this.database, removedIds);
      return this.reportUnsaved((error as Error | null)?.name === 'QuotaExceededError' ? FULL : BLOCKED);
    }

    for (const [id, content] of contents) {
      if (this.unstored.get(id) === content) this.unstored.delete(id);
    }
    for (const change of changes) this.otherTabs?.postMessage(change);

    if (surplus === null) this.reportUnsaved(FULL);
    else if (this.problem !== SET_ASIDE) this.problem = '';
  }

  private async removeAlone(database: IDBPDatabase, ids: string[]): Promise<void> {
    await Promise.allSettled([commit(database, removalsOf(ids), new Map())]);
  }

  private reportUnsaved(cause: string): void {
    this.problem = `${cause} ${UNTIL_CLOSED}`;
  }
}

function removalsOf(ids: string[]): News[] {
  return ids.map((id) => ({ id, entry: null }));
}

/** Makes all changes or none. They are handed to the browser before this first waits. */
async function commit(database: IDBPDatabase, changes: News[], contents: Map<string, string>): Promise<void> {
  const transaction = database.transaction(STORES, 'readwrite');
  const entryStore = transaction.objectStore('entries');
  const contentStore = transaction.objectStore('contents');

  const requests: Promise<unknown>[] = [transaction.done];
  for (const { id, entry } of changes) {
    if (entry) requests.push(entryStore.put(entry, id), contentStore.put(contents.get(id), id));
    else requests.push(entryStore.delete(id), contentStore.delete(id));
  }

  // Otherwise, the browser would wait for the page to add more requests, and give up when the page is closed.
  transaction.commit();
  await Promise.all(requests);
}

export const savedWork = new Store();
