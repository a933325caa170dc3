/**
 * The handles of the three keyspaces. Each method checks its arguments, builds a `Call`, and sends it to the nodes.
 *
 * The handles differ in how they deal with concurrent writes:
 * - `Eventual` keeps them side by side, as siblings. A get returns a context, which is an opaque record of the writes
 *   that it has seen. A write with that context replaces only those writes.
 * - `Causal` passes its context from each call to the next, so that no call sees less than an earlier one.
 * - `Strong` orders all writes, and gives each a number, its revision. A write can demand that its key still has a
 *   certain revision. Writes go through `Sessions`, which makes them safe to repeat.
 */
import { checkArguments, describe } from './arguments.js';
import { bytesOf, isText, type Data } from './bytes.js';
import type { Call, KeyspaceName, Reply } from './endpoint.js';
import { Conflict, Invalid } from './errors.js';
import type { Nodes } from './nodes.js';
import { KvRecord } from './record.js';
import type { Sessions } from './sessions.js';
import { Watch, type WatchOptions } from './watch.js';

/** What the function of an update returns to delete its key. */
export const DELETE: unique symbol = Symbol('DELETE');

/** A new value, or `DELETE`. */
export type Change = Data | typeof DELETE;

/** What an update returns: the new value, or undefined after a delete. */
export type Updated<C extends Change> = C extends typeof DELETE ? undefined : C;

export interface Lifetime {
  /** The value ends after this time, a whole number of at least 1. */
  lifetimeMs?: number;
}

export interface Condition {
  /** The write fails with a `Conflict` unless the key has this revision, or is absent. */
  ifRevision?: number | 'absent';
}

/** The value with which the Rust and Python clients mark a key as a lock. An update must not overwrite a lock. */
const LOCK_VALUE = '<kv lock>';

/** The keyspace that stays available, and keeps concurrent writes as siblings. */
export class Eventual {
  readonly #nodes: Nodes;

  /** @internal */
  constructor(nodes: Nodes) {
    this.#nodes = nodes;
  }

  /** Reads a key. If it is absent, the record has no values. */
  async get(key: Data): Promise<KvRecord> {
    checkArguments('eventual().get', arguments, ['key']);
    const reply = await this.#nodes.call(getCall('eventual', key));
    return recordOf(reply);
  }

  /** Replaces whatever values the key has. To change a value, use `update`, which loses no concurrent write. */
  async put(key: Data, value: Data, options: Lifetime = {}): Promise<void> {
    checkArguments('eventual().put', arguments, ['key', 'value'], ['lifetimeMs']);
    await this.#nodes.call(putCall('eventual', key, value, options.lifetimeMs));
  }

  /** Removes whatever values the key has. */
  async delete(key: Data): Promise<void> {
    checkArguments('eventual().delete', arguments, ['key']);
    await this.#nodes.call(deleteCall('eventual', key));
  }

  /**
   * Reads a key, replaces its values by the result of a function, and returns the new value.
   *
   * The function must merge siblings, and is called once. Concurrent writes stay, as siblings for the next reader.
   * Without `lifetimeMs`, the new value ends when the old ones would have.
   */
  async update<C extends Change>(
    key: Data,
    merge: (siblings: string[]) => C | Promise<C>,
    options: Lifetime = {},
  ): Promise<Updated<C>> {
    checkArguments('eventual().update', arguments, ['key', 'merge'], ['lifetimeMs']);
    checkFunction(merge);

    const read = await this.get(key);
    checkText(read, '`get` and `replace`');

    const change = await merge(read.values);
    await this.replace(read, change, options);
    return updated(change);
  }

  /** The second half of `update`: replaces or deletes exactly what `get` has returned. */
  async replace(read: KvRecord, change: Change, options: Lifetime = {}): Promise<void> {
    checkArguments('eventual().replace', arguments, ['record', 'value'], ['lifetimeMs']);

    if (!(read instanceof KvRecord) || read.context === undefined) {
      const problem = 'only a record from a get in `eventual` can be replaced; nothing was changed';
      throw new Invalid(`${problem}. Use \`update\` with its key`, 'invalid_context');
    }

    const call = changeCall('eventual', read.keyBytes, change, options.lifetimeMs ?? read.lifetimeMs);
    await this.#nodes.call({ ...call, context: read.context });
  }

  /** The keys with a prefix, in no useful order. */
  scan(prefix: Data = ''): AsyncGenerator<KvRecord, void> {
    checkArguments('eventual().scan', arguments, ['prefix']);
    return scan('eventual', prefix, (call) => this.#nodes.call(call));
  }

  /** The changes of the keys with a prefix. Close changes may merge, and an event may repeat. */
  async watch(prefix: Data = '', options: WatchOptions = {}): Promise<Watch> {
    checkArguments('eventual().watch', arguments, ['prefix'], ['current', 'after']);
    return Watch.open(this.#nodes, 'eventual', prefix, options);
  }
}

/** One user's view of `causal`. No call sees less than the earlier ones, whichever node it reaches. */
export class Causal {
  readonly #nodes: Nodes;
  #context: string;
  /** Only nodes can merge contexts, so calls run one at a time. This promise resolves when the latest has ended. */
  #lastCall: Promise<unknown> = Promise.resolve();

  /** @internal */
  constructor(nodes: Nodes, context: string) {
    this.#nodes = nodes;
    this.#context = context;
  }

  /** All that this handle has seen, as text that can be kept in a cookie, and given to `Client.causal`. */
  get context(): string {
    return this.#context;
  }

  /** Reads a key. If it is absent, the record has no values. */
  async get(key: Data): Promise<KvRecord> {
    checkArguments('causal().get', arguments, ['key']);
    const reply = await this.#call(getCall('causal', key));
    return recordOf(reply);
  }

  /** Stores a value, after everything that this handle has seen. Of concurrent writes, only one stays. */
  async put(key: Data, value: Data): Promise<void> {
    checkArguments('causal().put', arguments, ['key', 'value']);
    await this.#call(putCall('causal', key, value, undefined));
  }

  /** Deletes a key, after everything that this handle has seen. */
  async delete(key: Data): Promise<void> {
    checkArguments('causal().delete', arguments, ['key']);
    await this.#call(deleteCall('causal', key));
  }

  /** The keys with a prefix, in no useful order. Each page counts as a read of this handle. */
  scan(prefix: Data = ''): AsyncGenerator<KvRecord, void> {
    checkArguments('causal().scan', arguments, ['prefix']);
    return scan('causal', prefix, (call) => this.#call(call));
  }

  /** Waits for the earlier calls, sends this one with the context, and keeps the context that comes back. */
  #call(call: Call): Promise<Reply> {
    const result = this.#lastCall.then(async () => {
      const reply = await this.#nodes.call({ ...call, context: this.#context || undefined });
      this.#context = reply.context ?? this.#context;
      return reply;
    });

    // `allSettled` never rejects, so a failed call does not fail the calls after it.
    this.#lastCall = Promise.allSettled([result]);
    return result;
  }
}

/** The linearizable keyspace. Its writes are repeated without ever taking effect twice. */
export class Strong {
  readonly #nodes: Nodes;
  readonly #sessions: Sessions;

  /** @internal */
  constructor(nodes: Nodes, sessions: Sessions) {
    this.#nodes = nodes;
    this.#sessions = sessions;
  }

  /** Reads a key. If it is absent, the record has no values. */
  async get(key: Data): Promise<KvRecord> {
    checkArguments('strong().get', arguments, ['key']);
    const reply = await this.#nodes.call(getCall('strong', key));
    return recordOf(reply);
  }

  /** Stores a value, and returns its revision. */
  async put(key: Data, value: Data, options: Lifetime & Condition = {}): Promise<number> {
    checkArguments('strong().put', arguments, ['key', 'value'], ['lifetimeMs', 'ifRevision']);

    const call = putCall('strong', key, value, options.lifetimeMs);
    const reply = await this.#sessions.write({ ...call, condition: conditionOf(options) });
    return reply.revision!;
  }

  /** Deletes a key, if it exists. */
  async delete(key: Data, options: { ifRevision?: number } = {}): Promise<void> {
    checkArguments('strong().delete', arguments, ['key'], ['ifRevision']);
    await this.#sessions.write({ ...deleteCall('strong', key), condition: conditionOf(options) });
  }

  /**
   * Replaces the value of a key by the result of a function, atomically, and returns the new value.
   *
   * The function gets undefined for an absent key. It is called again only if another write came in between, and so
   * never after an unknown outcome. If other writes keep coming in between until the timeout, the error is a
   * `Conflict`. Without `lifetimeMs`, the key keeps its lease or the rest of its lifetime.
   */
  async update<C extends Change>(
    key: Data,
    compute: (value: string | undefined) => C | Promise<C>,
    options: Lifetime = {},
  ): Promise<Updated<C>> {
    checkArguments('strong().update', arguments, ['key', 'compute'], ['lifetimeMs']);
    checkFunction(compute);

    const deadline = this.#nodes.clock.now() + this.#nodes.timeoutMs;
    for (;;) {
      const read = await this.get(key);
      checkText(read, '`get`, and `put` with `ifRevision`');
      if (read.lease !== undefined && read.value === LOCK_VALUE) {
        throw new Invalid(`the key "${read.key}" is a lock; nothing was changed. Use another key`, 'key_is_lock');
      }

      const change = await compute(read.value);
      try {
        await this.#replace(read, change, options.lifetimeMs);
        return updated(change);
      } catch (error) {
        if (!(error instanceof Conflict) || error.code !== 'condition_failed') throw error;

        // Another write came in between, so the loop reads the key again while there is time.
        if (this.#nodes.clock.now() < deadline) continue;

        const problem = `the key "${read.key}" changed during every attempt, so this update changed nothing`;
        const advice = 'The function must not write to the key. If others do, try again or use a longer timeout';
        throw new Conflict(`${problem}. ${advice}`, error.code, error.fields);
      }
    }
  }

  /** The keys with a prefix, in ascending order. */
  scan(prefix: Data = ''): AsyncGenerator<KvRecord, void> {
    checkArguments('strong().scan', arguments, ['prefix']);
    return scan('strong', prefix, (call) => this.#nodes.call(call));
  }

  /** Every change of the keys with a prefix, exactly once. */
  async watch(prefix: Data = '', options: WatchOptions = {}): Promise<Watch> {
    checkArguments('strong().watch', arguments, ['prefix'], ['current', 'after']);
    return Watch.open(this.#nodes, 'strong', prefix, options);
  }

  /** Writes a change unless the key has changed since the read. The key keeps its lifetime or lease by default. */
  async #replace(read: KvRecord, change: Change, lifetimeMs: number | undefined): Promise<void> {
    if (change === DELETE && !read.exists) return;

    const call = changeCall('strong', read.keyBytes, change, lifetimeMs ?? read.lifetimeMs);
    // A lease is a lifetime that several keys share. A put that does not name the lease would detach the key from it.
    if (call.verb === 'put' && call.lifetimeMs === undefined) call.lease = read.lease;

    await this.#sessions.write({ ...call, condition: read.unchanged });
  }
}

function keyOf(key: Data): Uint8Array {
  const bytes = bytesOf(key, 'the key');
  if (bytes.length === 0) throw new Invalid('a key must not be empty; nothing was sent', 'invalid_key');
  return bytes;
}

function getCall(keyspace: KeyspaceName, key: Data): Call {
  return { verb: 'get', keyspace, key: keyOf(key) };
}

function putCall(keyspace: KeyspaceName, key: Data, value: Data, lifetimeMs: number | undefined): Call {
  if (lifetimeMs !== undefined && !isPositiveWhole(lifetimeMs)) {
    throw new Invalid(
      `lifetimeMs must be a whole number of at least 1, not ${describe(lifetimeMs)}; nothing was sent`,
      'usage',
    );
  }
  return { verb: 'put', keyspace, key: keyOf(key), value: bytesOf(value, 'the value'), lifetimeMs };
}

function deleteCall(keyspace: KeyspaceName, key: Data): Call {
  return { verb: 'delete', keyspace, key: keyOf(key) };
}

function changeCall(keyspace: KeyspaceName, key: Data, change: Change, lifetimeMs: number | undefined): Call {
  // A function that lacks its `return` must not delete anything.
  if (change === undefined || change === null) {
    throw new TypeError(`the new value is ${change}; nothing was changed. Return a value, or DELETE to delete`);
  }
  return change === DELETE ? deleteCall(keyspace, key) : putCall(keyspace, key, change, lifetimeMs);
}

/**
 * Checks the option `ifRevision`, and refuses an explicit `undefined`.
 *
 * In `{ ifRevision: record.revision }`, the revision is undefined if the key is absent. The caller wants a condition,
 * so such a write must not silently become unconditional.
 */
function conditionOf(options: Condition): Call['condition'] {
  if (!('ifRevision' in options)) return undefined;

  const { ifRevision } = options;
  if (ifRevision === 'absent' || isPositiveWhole(ifRevision)) return ifRevision;

  const advice = "For a record that may be absent, write `record.revision ?? 'absent'`";
  throw new Invalid(
    `ifRevision must be a revision or 'absent', not ${describe(ifRevision)}; nothing was sent. ${advice}`,
    'usage',
  );
}

function isPositiveWhole(value: number | undefined): boolean {
  return value !== undefined && Number.isSafeInteger(value) && value >= 1;
}

function checkFunction(given: unknown): void {
  if (typeof given === 'function') return;
  throw new TypeError(`an update needs a function, not ${describe(given)}; nothing was sent. Use \`put\` for a value`);
}

/**
 * Refuses values that are not UTF-8. An update works on text, and would write back damaged bytes.
 *
 * `alternative` names the methods that the error recommends instead.
 */
function checkText(read: KvRecord, alternative: string): void {
  if (read.bytes.every(isText)) return;
  throw new Invalid(`the value of "${read.key}" is not UTF-8; nothing was changed. Use ${alternative}`, 'usage');
}

function updated<C extends Change>(change: C): Updated<C> {
  return (change === DELETE ? undefined : change) as Updated<C>;
}

function recordOf(reply: Reply): KvRecord {
  return new KvRecord(reply.records[0]!, reply.context);
}

/** Yields the keys with a prefix, page by page. Each page is a separate read, so the result is not a snapshot. */
async function* scan(
  keyspace: KeyspaceName,
  prefix: Data,
  send: (call: Call) => Promise<Reply>,
): AsyncGenerator<KvRecord, void> {
  const key = bytesOf(prefix, 'the prefix');

  let after: string | undefined;
  do {
    const page = await send({ verb: 'scan', keyspace, key, after });
    for (const json of page.records) {
      yield new KvRecord(json);
    }
    after = page.next;
  } while (after !== undefined);
}
