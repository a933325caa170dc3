/** What the client needs from a back end: a way to each node, and a clock. Real and simulated clusters supply both. */
import type { ErrorBody, KvError } from './errors.js';
import type { RecordJson } from './record.js';

export type KeyspaceName = 'eventual' | 'causal' | 'strong';

/** One request to one node. */
export interface Call {
  verb: 'get' | 'put' | 'delete' | 'scan' | 'watch' | 'session' | 'health';
  keyspace?: KeyspaceName;
  /** The key, or the prefix of a scan or a watch. */
  key?: Uint8Array;
  value?: Uint8Array;
  lifetimeMs?: number;
  lease?: string;
  context?: string;
  /** The revision that the key must have. A `bigint` stands only for one that a number cannot hold. */
  condition?: number | bigint | 'absent';
  /** The session of a write, and its number in that session. All earlier writes count as acknowledged. */
  session?: { token: string; seq: number };
  /** Where a scan or a watch continues, percent-encoded. */
  after?: string;
  /** Whether a watch begins with the current values. */
  current?: boolean;
}

/** The result of a call. A get has one record, even if its key is absent. */
export interface Reply {
  records: RecordJson[];
  context?: string;
  revision?: number;
  /** The `after` of a scan's next page. */
  next?: string;
  session?: string;
  idle_ms?: number;
}

/** What a watch reports. Current values have no position until they are complete. */
export interface Report {
  records: RecordJson[];
  position?: string;
}

/** What an endpoint says about a call. Each kind but `event` ends the call. */
export type Message =
  | { kind: 'reply'; reply: Reply }
  | ({ kind: 'event' } & Report)
  | ({ kind: 'failure' } & ErrorBody)
  /** The call has certainly not reached the node. */
  | { kind: 'unsent'; error: KvError }
  /** The call may have reached the node, but no response will come. */
  | { kind: 'lost'; reason: string };

/** The way to one node. */
export interface Endpoint {
  /** The name or address of the node, for errors. */
  readonly name: string;
  /** Begins a call. Returns a function that cancels it, and that says whether the call may have reached the node. */
  send(call: Call, listener: (message: Message) => void): () => boolean;
  /** Gives up the connection, so that all open calls are lost or unsent. The next call connects again. */
  disconnect(reason: string): void;
}

/** Real or simulated time, in milliseconds. */
export interface Clock {
  now(): number;
  sleep(ms: number): Promise<void>;
  /** Calls a function after this time. Returns a function that prevents that. */
  alarm(ms: number, ring: () => void): () => void;
}

export function isWrite(call: Call): boolean {
  return call.verb === 'put' || call.verb === 'delete';
}
