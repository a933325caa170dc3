/** What the user has selected: a node, a key, a link, a message, and the families of messages to draw. */
import type { Key, KeyObject, Keyspace } from 'kv-wasm';
import type { Ends } from '../sim/protocol';
import type { Family } from '../stage/families';
import type { Hover } from '../stage/stage';
import { FIRST_KEY } from '../state/prelude';

export class Selection {
  /** The node in the inspector. */
  node = $state<number | null>(0);
  key = $state.raw<Key | null>(null);
  /** The name of the device that sends the user's requests. */
  device = $state('phone');
  /** The latest link that the user clicked. Its `from` is smaller than its `to`. */
  link = $state.raw<Ends | null>(null);
  /** The number of the selected message. */
  message = $state<number | null>(null);
  /** The nodes for one side of a partition that the user is preparing. */
  side = $state.raw<readonly number[]>([]);
  /** The families of messages that are not drawn. */
  hidden = $state.raw<ReadonlySet<Family>>(new Set());
  hover = $state.raw<Hover | null>(null);
  /** Whether the list of messages must take the keyboard focus when it is shown. */
  focusMessage = $state(false);
  /** Whether the controls of the link must take the keyboard focus when they are shown. */
  focusLink = $state(false);

  /** Called after changes for which the panels need new data. */
  private readonly changed: () => void;

  constructor(changed: () => void) {
    this.changed = changed;
  }

  selectNode(node: number): void {
    this.node = node;
    this.changed();
  }

  /** Selects a key by its name. Null and the empty name select none. */
  selectKey(name: string | null, keyspace: Keyspace = 'eventual'): void {
    this.key = name ? { name, keyspace } : null;
    this.changed();
  }

  /** The copies of a key, unless another key was selected since they were read. */
  ifSelected(copies: KeyObject | null | undefined): KeyObject | null {
    return copies && copies.key.name === this.key?.name && copies.key.keyspace === this.key.keyspace ? copies : null;
  }

  selectLink(from: number, to: number): void {
    this.link = { from: Math.min(from, to), to: Math.max(from, to) };
    this.changed();
  }

  /** Selects a link and moves the keyboard focus to its controls. */
  goToLink(from: number, to: number): void {
    this.selectLink(from, to);
    this.focusLink = true;
  }

  /** Shows or hides a family of messages. */
  showFamily(family: Family, shown: boolean): void {
    const hidden = new Set(this.hidden);
    if (shown) hidden.delete(family);
    else hidden.add(family);
    this.hidden = hidden;
  }

  /** Clears what belongs to a run. `nodes` is the number of nodes of the new run. */
  reset(nodes: number): void {
    this.key = { name: FIRST_KEY, keyspace: 'eventual' };
    this.link = null;
    this.side = [];
    this.hover = null;
    this.message = null;
    if (this.node !== null && this.node >= nodes) this.node = 0;
  }
}
