/**
 * Ties a screen to its piece of saved work.
 *
 * The address says only what to show. Which piece a screen continues follows from two rules:
 * 1. After a reload, Back or a click under Runs, the entry of the browser's history names the piece by its id.
 * 2. Otherwise, it is the latest piece with the screen's *place*, such as a tab of the playground. A shared link has no
 *    place, so it neither shows nor replaces the visitor's own work.
 */
import { FORMAT, type Entry, type Summary } from './entry';
import { savedWork } from './store.svelte';

/** JavaScript's strings take up to two bytes for each unit of their length. */
const BYTES_PER_UNIT = 2;

interface ResumeOptions {
  isOwnPlace?: (place: string) => boolean;
  isDamage?: (error: unknown) => boolean;
}

export class Keeper {
  /** Null until the screen has work. */
  id = $state<string | null>(null);
  place = '';
  private isBlank = true;

  /** `wantedId` names the piece to continue, whatever the place. */
  constructor(
    readonly fragment: string,
    private wantedId: string | null = null,
  ) {}

  get isRemoved(): boolean {
    return this.id !== null && !savedWork.entries.some(({ id }) => id === this.id);
  }

  /** Whether this keeper has the piece, or is about to continue it. */
  keeps(id: string): boolean {
    return id === (this.id ?? this.wantedId);
  }

  /**
   * Passes the content of the piece to continue to `restore`, and returns whether there was one. If `restore` throws an
   * error that `isDamage`, the piece is set aside. `isOwnPlace` lets a screen continue the work of several places.
   */
  async resume<Content>(
    restore: (content: Content) => Promise<void> | void,
    { isOwnPlace = (place) => place === this.place, isDamage = () => true }: ResumeOptions = {},
  ): Promise<boolean> {
    if (!this.wantedId && !this.place) return false;

    await savedWork.load();
    const readable = savedWork.entries.filter(({ kind }) => kind !== 'damaged');
    const entry =
      readable.find(({ id }) => id === this.wantedId) ?? readable.find(({ place }) => place && isOwnPlace(place));
    this.wantedId = null;
    if (entry === undefined) return false;

    const placeOfAddress = this.place;
    this.continueWith(entry);
    const content = await savedWork.read(entry.id);
    try {
      await restore(JSON.parse(String(content)));
      return true;
    } catch (error) {
      if (!isDamage(error)) throw error;

      this.id = null;
      this.place = placeOfAddress;
      await savedWork.setAside(entry);
      return false;
    }
  }

  save(summary: Summary, content: unknown): void {
    // If another tab of the browser has continued the piece, each tab keeps its own version.
    if (this.id === null || savedWork.wasSavedElsewhere(this.id)) this.id = newId();
    this.isBlank = summary.isBlank;

    const { id, fragment, place } = this;
    const text = JSON.stringify(content);
    const bytes = BYTES_PER_UNIT * (text.length + fragment.length + place.length);
    savedWork.write({ ...summary, format: FORMAT, id, fragment, place, savedAt: Date.now(), bytes }, text);
  }

  /** Leaves the piece as it is, under Runs. The next `save` begins another. */
  leave(): void {
    if (!this.isBlank) this.id = null;
  }

  /** Gives up the piece and its place, for a screen that has to show something else. */
  release(): void {
    this.id = null;
    this.place = '';
  }

  private continueWith({ id, place, isBlank }: Entry): void {
    this.id = id;
    this.place = place;
    this.isBlank = isBlank;
  }
}

/** `crypto.randomUUID` would need HTTPS. */
function newId(): string {
  return crypto.getRandomValues(new Uint32Array(2)).join('-');
}
