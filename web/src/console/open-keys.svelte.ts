/**
 * The keys that are open in the console's editor, at most one in each keyspace.
 *
 * They are kept apart from the screen, so that an edit survives another tab, a saved report or an expired login. They
 * stay in memory, because the values of a real cluster do not belong in a browser's storage.
 */
import type { Cluster } from './cluster.svelte';
import { KeyEdit, type Subject } from './key-edit.svelte';
import { areSameBytes, type Keyspace } from './keys';

export class OpenKeys {
  readonly edits = $state<Partial<Record<Keyspace, KeyEdit>>>({});
  /** How many writes the edits have made. A list of keys is out of date after each. */
  writes = $state(0);

  constructor(private readonly cluster: Cluster) {}

  get hasUnsavedEdit(): boolean {
    return Object.values(this.edits).some((edit) => edit.isUnsaved);
  }

  /** Opens a key in place of the one that is open in its keyspace, unless the user wants to go on with that. */
  async open(subject: Subject): Promise<void> {
    const previous = this.edits[subject.keyspace];
    if (previous?.isUnsaved) {
      const isSameKey = areSameBytes(previous.subject.key, subject.key);
      if (isSameKey || !(await previous.mayDiscard())) return;
    }

    const edit = new KeyEdit(this.cluster, subject, () => {
      this.writes += 1;
    });
    this.edits[subject.keyspace] = edit;
    await edit.get();
  }

  async close(edit: KeyEdit): Promise<void> {
    if (await edit.mayDiscard()) delete this.edits[edit.subject.keyspace];
  }

  /** Whether the user gives up each edit that is unsaved. */
  async mayDiscardAll(): Promise<boolean> {
    for (const edit of Object.values(this.edits)) {
      if (!(await edit.mayDiscard())) return false;
    }
    return true;
  }
}
