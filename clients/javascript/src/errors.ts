/**
 * Why a call has failed, and whether it may have changed something. Only `Unknown` may have.
 *
 * Each class of error stands for a group of causes that a program handles alike. `reported` chooses the class for a
 * failure that a node has sent, and `lost` for a request without a response. `repeatIfUnknown` is for applications.
 */
import { checkArguments } from './arguments.js';

/** How often `repeatIfUnknown` makes a call at most. */
const ATTEMPTS_MAX = 5;

/** The JSON with which a node reports a failure. */
export interface ErrorBody {
  error: string;
  code: string;
  /** `unchanged` if the request certainly had no effect, or else `unknown`. */
  outcome: string;
}

/** A failed call. */
export class KvError extends Error {
  override name = 'KvError';
  /** The stable name of the cause, such as `no_quorum`. */
  readonly code: string;
  /** All that the node has reported. Absent if the client has found the failure itself. */
  readonly fields: ErrorBody | undefined;

  constructor(message: string, code: string, fields?: ErrorBody) {
    super(message);
    this.code = code;
    this.fields = fields;
  }
}

/** The request is invalid or too large. */
export class Invalid extends KvError {
  override name = 'Invalid';
}

/** The lease of a key that is being updated has ended. */
export class NotFound extends KvError {
  override name = 'NotFound';
}

/** A condition is not met, siblings differ, or the current state does not allow the change. */
export class Conflict extends KvError {
  override name = 'Conflict';
}

/** A token, a permission or a trusted certificate is missing. */
export class Denied extends KvError {
  override name = 'Denied';
}

/** No node could serve the request in time. */
export class Unavailable extends KvError {
  override name = 'Unavailable';
}

/** A write may have taken effect, or may still do so. Repeat it only if it does no harm twice. */
export class Unknown extends KvError {
  override name = 'Unknown';
}

/** A watch would miss changes. */
export class Compacted extends KvError {
  override name = 'Compacted';
}

/** The disk of a node is full. */
export class DiskFull extends KvError {
  override name = 'DiskFull';
}

/** The error codes of nodes that belong to each class, separated by spaces. */
const CODES = new Map<typeof KvError, string>([
  [Invalid, 'session_window too_few_nodes value_too_large body_too_large unsupported_encoding'],
  [
    Denied,
    'unauthenticated token_ended permission_denied insecure_connection foreign_origin unknown_host too_many_logins',
  ],
  [
    Conflict,
    `condition_failed too_many_siblings context_ahead session_expired already_acknowledged upgrade_incomplete
     future_revision lease_exists too_much_data`,
  ],
  [
    Unavailable,
    `no_quorum no_leader dependencies_missing moving not_member other_cluster catching_up node_stopped
     node_unreachable data_unreadable busy too_many_watches bad_peer body_timeout timeout interrupted`,
  ],
  [Compacted, 'compacted'],
  [DiskFull, 'disk_full'],
]);

/** The failure that a node has reported. */
export function reported(body: ErrorBody, isWrite: boolean): KvError {
  const Kind = kindOf(body, isWrite);

  // Nodes give their advice for the command line, so the client names its own option instead.
  const message = body.error.replace(/--token-file( or in the header .*)?/, 'the option `token` of `connect`');
  return new Kind(message, body.code, body);
}

function kindOf({ code, outcome }: ErrorBody, isWrite: boolean): typeof KvError {
  // The outcome comes first, because every class but `Unknown` promises that nothing has changed.
  if (outcome !== 'unchanged') return isWrite ? Unknown : Unavailable;
  if (code.startsWith('invalid_')) return Invalid;
  if (code.endsWith('_not_found')) return NotFound;

  for (const [kind, codes] of CODES) {
    if (codes.split(/\s+/).includes(code)) return kind;
  }
  return KvError;
}

/** The failure if a request may have reached a node, but no response of that node came back. */
export function lost(reason: string, isWrite: boolean): KvError {
  if (!isWrite) return new Unavailable(reason, 'no_response');

  const advice = 'It may still arrive, so try again only if repeating it is harmless';
  return new Unknown(`${reason}; it is unknown whether the write took effect. ${advice}`, 'no_response');
}

export function clientClosed(): Invalid {
  return new Invalid('the client is closed; nothing was sent. Create another one', 'closed');
}

/** Makes a call up to five times, while its outcome is unknown. Use it only for a write that does no harm twice. */
export async function repeatIfUnknown<T>(call: () => Promise<T>): Promise<T> {
  checkArguments('repeatIfUnknown', arguments, ['call']);
  if (typeof call !== 'function') {
    throw new TypeError(
      'this needs a function, but got the result of a call, which has already been made once; '
        + 'write `repeatIfUnknown(() => ...)`',
    );
  }

  let unknownOutcome: Unknown | undefined;
  for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
    try {
      return await call();
    } catch (error) {
      if (!(error instanceof KvError)) throw error;

      // If an earlier attempt may have taken effect, a later refusal does not undo that. So report the `Unknown`.
      if (!(error instanceof Unknown)) throw unknownOutcome ?? error;
      unknownOutcome = error;
    }
  }
  throw unknownOutcome;
}
