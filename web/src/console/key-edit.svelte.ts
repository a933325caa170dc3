/**
 * The edit of one key: what was read, what the user has typed, and the requests that follow.
 *
 * A write must not replace what its user has not seen. Only `strong` can refuse such a write, so Put and Delete first
 * read the key again, in every keyspace. If it has changed, they write nothing, and leave a `conflict` for the user to
 * settle. The write still carries its condition, for a change that comes between the two requests.
 */
import { messageOf } from '../state/format';
import { ensureOk, jsonOrEmpty } from './api';
import { Attempt } from './attempt.svelte';
import type { Cluster } from './cluster.svelte';
import { confirmation } from './confirmation.svelte';
import { bytesOf, draftIn, draftOf, type Format } from './draft';
import { brief } from './format';
import {
  areSameBytes,
  isSameVersion,
  request,
  versionFromRead,
  versionOf,
  type Answer,
  type Bytes,
  type KeyRequest,
  type Keyspace,
  type Version,
} from './keys';
import { optionsFor, parseLifetime, UNLIMITED, type Lifetime } from './lifetime';

export interface Subject {
  keyspace: Keyspace;
  key: Bytes;
  /** The key's value in the list of keys. If the read finds no quorum, it is all that can be shown. */
  listed?: Bytes | undefined;
}

/** A write that was not made, and what the key held instead of the version that was read. */
export interface Conflict {
  method: 'PUT' | 'DELETE';
  found: Version;
}

/** What differs between the requests of an edit. */
type Order = Pick<KeyRequest, 'method' | 'headers' | 'value' | 'options'>;

const PRECONDITION_FAILED = 412;
const EMPTY = new Uint8Array();

export class KeyEdit {
  readonly attempt = new Attempt();
  /** What the key held when it was last read or written. Null until a read has succeeded. */
  version = $state.raw<Version | null>(null);
  conflict = $state.raw<Conflict | null>(null);
  draft = $state(draftOf(EMPTY));
  /** The lifetime that Put gives the value. With `typed`, it is in `typedLifetime`. */
  lifetimeChoice = $state<'kept' | 'unlimited' | 'typed'>('kept');
  typedLifetime = $state('');
  /** The name of the node to ask; empty for any. */
  node = $state('');
  /** The user's last request, and its answer. */
  lastRequest = $state.raw<KeyRequest | null>(null);
  answer = $state.raw<Answer | null>(null);

  /** The stored value from which the draft began. */
  #stored: Bytes = EMPTY;

  constructor(
    private readonly cluster: Cluster,
    readonly subject: Subject,
    private readonly onWritten: () => void,
  ) {
    this.#show(subject.listed);
  }

  /** Whether the user has made a change that no Put has stored. */
  get isUnsaved(): boolean {
    if (this.lifetimeChoice !== 'kept') return true;
    try {
      return !areSameBytes(bytesOf(this.draft), this.#stored);
    } catch {
      // Only typing makes a draft invalid.
      return true;
    }
  }

  /** Whether the draft may be replaced. If it is unsaved, the user decides. */
  async mayDiscard(): Promise<boolean> {
    if (!this.isUnsaved) return true;

    const { keyspace, key } = this.subject;
    const text = `Your change to “${brief(key)}” in ${keyspace} has not been stored.`;
    return confirmation.ask({ title: 'Discard your edit?', text, action: 'Discard' });
  }

  async get(): Promise<void> {
    if (!(await this.mayDiscard())) return;

    await this.attempt.run(async () => {
      const response = await this.#send({ method: 'GET' });
      this.load(await versionFromRead(this.subject.keyspace, response));
    });
  }

  /** Begins again from this version. */
  load(version: Version): void {
    this.#adopt(version);
    this.#show(version.values[0]?.bytes);
  }

  async showSibling(bytes: Bytes): Promise<void> {
    if (!(await this.mayDiscard())) return;

    this.lifetimeChoice = 'kept';
    this.#show(bytes);
  }

  switchFormat(format: Format): Promise<void> {
    return this.attempt.run(async () => {
      this.draft = draftIn(format, bytesOf(this.draft));
    });
  }

  /** Stores the draft, if the key still holds the version `seen`. */
  put(seen: Version): Promise<void> {
    return this.attempt.run(async () => {
      const current = await this.#confirmUnchanged('PUT', seen);
      if (current) await this.#putDraft(current.condition, current.lifetime);
    });
  }

  /** Settles a conflict in `eventual`. The first read's context does not cover the other write, so that one stays. */
  putAsSibling({ found }: Conflict): Promise<void> {
    return this.attempt.run(() => this.#putDraft(this.version!.condition, found.lifetime));
  }

  async delete(seen: Version): Promise<void> {
    const { keyspace, key } = this.subject;
    const text = `This deletes “${brief(key)}” from ${keyspace}. It cannot be undone.`;
    if (!(await confirmation.ask({ title: 'Delete this key?', text, action: 'Delete' }))) return;

    await this.attempt.run(async () => {
      const current = await this.#confirmUnchanged('DELETE', seen);
      if (!current) return;

      const response = await this.#send({ method: 'DELETE', headers: current.condition });
      if (response.status === PRECONDITION_FAILED) return this.#noteConflict('DELETE', await this.#readAgain(current));

      const left = await this.#versionAfter(response, []);
      this.load(left);
      if (left.values.length > 0) {
        throw new Error('what you had read is deleted, but a concurrent write has left this value');
      }
    });
  }

  async #putDraft(condition: Version['condition'], keptLifetime: Lifetime): Promise<void> {
    const bytes = bytesOf(this.draft);
    const lifetime = this.#chosenLifetime(keptLifetime);

    const options = optionsFor(lifetime);
    const response = await this.#send({ method: 'PUT', headers: condition, value: bytes, options });
    if (response.status === PRECONDITION_FAILED) return this.#noteConflict('PUT', await this.#readAgain(this.version!));

    this.#adopt(await this.#versionAfter(response, [{ bytes, lifetime }]));
    this.#stored = bytes;
    this.draft.source = { bytes, text: this.draft.text };
  }

  #chosenLifetime(kept: Lifetime): Lifetime {
    if (this.lifetimeChoice === 'typed') return parseLifetime(this.typedLifetime);
    return this.lifetimeChoice === 'kept' ? kept : UNLIMITED;
  }

  /** The key as it is now, with the lifetime that is left. Null if it is no longer `seen`, which is a conflict. */
  async #confirmUnchanged(method: Conflict['method'], seen: Version): Promise<Version | null> {
    // The previous request's "saved" must not seem to answer this one.
    this.answer = null;
    this.lastRequest = null;

    let found: Version;
    try {
      found = await this.#readAgain(seen);
    } catch (error) {
      const message = `nothing was written, because the key could not be checked for changes. ${messageOf(error)}`;
      throw new Error(message, { cause: error });
    }
    if (isSameVersion(seen, found)) return found;

    this.#noteConflict(method, found);
    return null;
  }

  #noteConflict(method: Conflict['method'], found: Version): void {
    this.conflict = { method, found };

    // A key that has expired has no lifetime left to keep. It must not come back for ever unless the user says so.
    const hasLostLifetime = found.values.length === 0 && this.version!.lifetime.kind !== 'unlimited';
    if (method === 'PUT' && hasLostLifetime && this.lifetimeChoice === 'kept') this.lifetimeChoice = 'typed';
  }

  /** Reads the key without showing the request. In `causal`, the context rules out an older version than `seen`. */
  async #readAgain(seen?: Version): Promise<Version> {
    const { keyspace, key } = this.subject;
    const headers = seen && keyspace === 'causal' ? seen.condition : {};
    return versionFromRead(keyspace, await request({ method: 'GET', keyspace, key, node: this.node, headers }));
  }

  /** Throws if a write has failed. Otherwise, reports the change, and returns what the key holds now. */
  async #versionAfter(response: Response, written: Version['values']): Promise<Version> {
    await ensureOk(response);
    const { siblings = 0 } = await jsonOrEmpty(response);
    this.onWritten();

    // `siblings` is the number of values that the key has now. If concurrent writes have left more than this write has
    // stored, only a read can tell what they are.
    if (siblings > written.length) return this.#readAgain();
    return versionOf(this.subject.keyspace, response, written);
  }

  /** Sends a request for the key, and shows it with its answer. */
  async #send(order: Order): Promise<Response> {
    const { keyspace, key } = this.subject;
    this.lastRequest = { ...order, keyspace, key, node: this.node };
    this.answer = null;

    const { response, answer } = await this.cluster.ask(this.lastRequest);
    this.answer = answer;
    return response;
  }

  #adopt(version: Version): void {
    this.version = version;
    this.conflict = null;
    this.lifetimeChoice = 'kept';
  }

  #show(stored: Bytes = EMPTY): void {
    this.#stored = stored;
    this.draft = draftOf(stored);
  }
}
