/** A key with its values, in one form for gets, scans and watches. */
import { fromBase64, fromPercents, textOf } from './bytes.js';
import { Conflict } from './errors.js';

interface ValueJson {
  value_base64?: string;
  ttl_ms?: number | null;
}

/** A record as nodes send it: with one value, with siblings, or with neither. */
export interface RecordJson extends ValueJson {
  key: string;
  siblings?: ValueJson[];
  concurrent_delete?: boolean;
  revision?: number;
  /** After a get: the revision, if it is too large for a number. */
  largeRevision?: bigint;
  created?: number;
  version?: number;
  lease?: string;
}

/** A key with its values. Text is read as UTF-8; for other data, use `keyBytes` and `bytes`. */
export class KvRecord {
  readonly key: string;
  /** Empty if the key is absent or deleted. Several, newest first, if writes to `eventual` have left siblings. */
  readonly values: string[];

  readonly #json: RecordJson;
  readonly #keyBytes: Uint8Array;
  /** The parts of the JSON that have a value, in the order of `values`. */
  readonly #found: ValueJson[];
  readonly #bytes: Uint8Array[];
  readonly #context: string | undefined;

  /** @internal */
  constructor(json: RecordJson, context?: string) {
    this.#json = json;
    this.#context = context;
    this.#keyBytes = fromPercents(json.key);

    // A single value is in the record itself, and several are in `siblings`.
    const candidates = [json, ...(json.siblings ?? [])];
    this.#found = candidates.filter((part) => part.value_base64 !== undefined);
    this.#bytes = this.#found.map((part) => fromBase64(part.value_base64!));

    this.key = textOf(this.#keyBytes);
    this.values = this.#bytes.map(textOf);
  }

  /** Whether the key has a value. */
  get exists(): boolean {
    return this.values.length > 0;
  }

  /** The value, or undefined if the key is absent. Siblings that differ throw a `Conflict` with the code `siblings`. */
  get value(): string | undefined {
    const distinctValues = new Set(this.#found.map((part) => part.value_base64));
    if (distinctValues.size > 1) {
      const problem = `concurrent writes have left ${this.values.length} values under the key "${this.key}"`;
      throw new Conflict(`${problem}; read them all from \`values\`, or merge them with \`update\``, 'siblings');
    }
    return this.values[0];
  }

  /** The exact bytes of the key. */
  get keyBytes(): Uint8Array {
    return this.#keyBytes;
  }

  /** The exact bytes of each value. */
  get bytes(): Uint8Array[] {
    return this.#bytes;
  }

  /** The remaining lifetime of the longest-lived value. Undefined without values, or if one has no time limit. */
  get lifetimeMs(): number | undefined {
    const lifetimes = this.#found.map((part) => part.ttl_ms ?? Infinity);
    const longest = Math.max(...lifetimes);
    if (!Number.isFinite(longest)) return undefined;

    // `update` passes this lifetime on to a put, which would refuse zero.
    return Math.max(longest, 1);
  }

  /** In `eventual`: whether a delete was concurrent with these values. It has not seen them, so they have stayed. */
  get concurrentDelete(): boolean {
    return this.#json.concurrent_delete ?? false;
  }

  /** In `strong`: the revision of the last write. */
  get revision(): number | undefined {
    return this.#json.revision;
  }

  /**
   * The condition that the key is still as a get has found it. A rounded revision could be that of a later write.
   *
   * @internal
   */
  get unchanged(): number | bigint | 'absent' {
    return this.#json.largeRevision ?? this.#json.revision ?? 'absent';
  }

  /** In `strong`: the revision that created the key. */
  get created(): number | undefined {
    return this.#json.created;
  }

  /** In `strong`: how often the key was written since it was created. */
  get version(): number | undefined {
    return this.#json.version;
  }

  /** In `strong`: the id of the lease with which the key ends. */
  get lease(): string | undefined {
    return this.#json.lease;
  }

  /** After a get in `eventual` or `causal`: what the client has seen. */
  get context(): string | undefined {
    return this.#context;
  }
}
