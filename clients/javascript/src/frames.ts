/**
 * Translates between the client's calls and the JSON that travels over the WebSocket at `/v1/socket`.
 *
 * That socket carries the HTTP API: each frame is a request or a response, written as JSON. `requestOf` builds the
 * frame for a `Call`. `messageOf` reads a frame of the node as a `Message`: a reply, a failure, or an event of a watch.
 * A watch gets many frames: one that opens its stream, one for each event, and one that ends it.
 */
import { bytesOf, isText, textOf, toBase64, toPercents } from './bytes.js';
import type { Call, Message, Reply } from './endpoint.js';
import type { ErrorBody } from './errors.js';
import type { RecordJson } from './record.js';

/** An HTTP request, without the id that it gets on a socket. */
export interface RequestFrame {
  method: string;
  path: string;
  headers: Record<string, string>;
  body?: string;
  body_base64?: string;
}

/** The answer to a request, or a part of a watch. */
export interface AnswerFrame {
  id: number;
  status?: number;
  headers?: Record<string, string>;
  json?: AnswerJson;
  body?: string;
  body_base64?: string;
  /** Whether the frame only says that a watch has begun. */
  stream?: boolean;
  /** The name of a watch's event. */
  event?: string;
  /** The position of the watch after that event. */
  event_id?: string;
  /** Whether the node has closed the watch. */
  end?: boolean;
}

/** The fields of all bodies that the client reads. */
interface AnswerJson extends Partial<ErrorBody>, Partial<RecordJson> {
  records?: RecordJson[];
  changes?: RecordJson[];
  next?: string | null;
  session?: string;
  idle_ms?: number;
}

const OK = 200;
/** The status of a get that has found siblings. */
const MULTIPLE_CHOICES = 300;

const METHODS = { get: 'GET', put: 'PUT', delete: 'DELETE', scan: 'GET', watch: 'GET', session: 'POST', health: 'GET' };

export function requestOf(call: Call): RequestFrame {
  const frame: RequestFrame = { method: METHODS[call.verb], path: pathOf(call), headers: headersOf(call) };
  if (call.value === undefined) return frame;

  if (isText(call.value)) {
    frame.body = textOf(call.value);
  } else {
    frame.body_base64 = toBase64(call.value);
  }
  return frame;
}

function pathOf(call: Call): string {
  // With `serializable`, the check asks only whether the node is a member, so it passes even without a leader.
  if (call.verb === 'health') return '/health?serializable=true';
  if (call.verb === 'session') return '/v1/strong/sessions';

  const key = toPercents(call.key ?? '');
  const options = [];
  let path = `/v1/${call.keyspace}/keys/${key}`;
  if (call.verb === 'scan' || call.verb === 'watch') {
    // For these two verbs, `call.key` is a prefix.
    path = `/v1/${call.keyspace}/${call.verb === 'scan' ? 'keys' : 'watch'}`;
    options.push(`prefix=${key}`);
  }

  if (call.lifetimeMs !== undefined) options.push(`ttl_ms=${call.lifetimeMs}`);
  if (call.lease !== undefined) options.push(`lease=${call.lease}`);
  if (call.after !== undefined) options.push(`after=${call.after}`);
  if (call.current) options.push('current=true');
  return options.length === 0 ? path : `${path}?${options.join('&')}`;
}

function headersOf({ context, condition, session }: Call): Record<string, string> {
  const headers: Record<string, string> = {};
  if (context !== undefined) headers['kv-context'] = context;

  // A condition is `absent`, or the revision that the key must have. HTTP sends that revision as a quoted `etag`.
  if (condition === 'absent') {
    headers['if-none-match'] = '*';
  } else if (condition !== undefined) {
    headers['if-match'] = `"${condition}"`;
  }

  if (session !== undefined) {
    headers['kv-session'] = session.token;
    headers['kv-seq'] = String(session.seq);
    // The client has the responses to all earlier writes of the session, so the cluster may forget them.
    headers['kv-ack'] = String(session.seq - 1);
  }
  return headers;
}

/** What a frame says about its call. Undefined if it only opens a stream. */
export function messageOf(call: Call, frame: AnswerFrame): Message | undefined {
  const { status, json } = frame;
  if (frame.stream) return undefined;
  if (frame.end) return { kind: 'lost', reason: 'it has ended the watch' };
  // `frame.end` above closes a watch without a reason. An event that is named `end` instead carries an error, which is
  // read below like that of any other call.
  if (frame.event !== undefined && frame.event !== 'end') return eventOf(frame);

  if (call.verb === 'health' && status === OK) return { kind: 'reply', reply: { records: [] } };

  // The node answers a get of an absent key with an error, but for the client that is a normal reply.
  const isAbsent = call.verb === 'get' && json?.code === 'key_not_found';
  if (status === OK || status === MULTIPLE_CHOICES || isAbsent) return { kind: 'reply', reply: replyOf(call, frame) };

  if (typeof json?.code === 'string') return { ...(json as ErrorBody), kind: 'failure' };
  return { kind: 'lost', reason: 'the response is not from a node' };
}

/**
 * Reads an event of a watch. Its JSON is one record, or a list of changes with one revision for all. Two kinds of event
 * have only a position: one without JSON, and the event `current`, which marks the end of the initial values.
 */
function eventOf({ event, event_id: position, json }: AnswerFrame): Message {
  if (json === undefined || event === 'current') return { kind: 'event', records: [], position };
  if (json.changes === undefined) return { kind: 'event', records: [json as RecordJson], position };

  const records = json.changes.map((change) => ({ revision: json.revision, ...change }));
  return { kind: 'event', records, position };
}

function replyOf(call: Call, frame: AnswerFrame): Reply {
  const context = frame.headers?.['kv-context'];
  if (call.verb === 'get') return { records: [recordOf(call, frame)], context };

  const { records = [], revision, next, session, idle_ms } = frame.json ?? {};
  return { records, context, revision, next: next ?? undefined, session, idle_ms };
}

/** Reads the answer to a get: siblings as JSON, an absent key, or one value that the headers describe. */
function recordOf(call: Call, frame: AnswerFrame): RecordJson {
  const key = toPercents(call.key!);
  if (frame.status === MULTIPLE_CHOICES) return { ...frame.json, key };
  if (frame.status !== OK) return { key };

  const headers = frame.headers ?? {};
  const numberIn = (name: string) => (name in headers ? Number(headers[name]) : undefined);

  // An `etag` has quotes around its number.
  const digits = headers['etag']?.replaceAll('"', '');
  const revision = digits === undefined ? undefined : Number(digits);
  const isRounded = digits !== undefined && !Number.isSafeInteger(revision);

  return {
    key,
    value_base64: frame.body_base64 ?? toBase64(bytesOf(frame.body ?? '', 'the body')),
    ttl_ms: numberIn('kv-ttl'),
    concurrent_delete: 'kv-concurrent-delete' in headers,
    revision,
    largeRevision: isRounded ? BigInt(digits) : undefined,
    created: numberIn('kv-created'),
    version: numberIn('kv-version'),
    lease: headers['kv-lease'],
  };
}
