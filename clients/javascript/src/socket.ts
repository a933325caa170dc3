/**
 * The connection to a real node: one WebSocket, which carries all requests and watches.
 *
 * The socket opens at the first call, and again at the first call after a failure. Each call gets an id, by which the
 * node's frames find their way back to its listener. When the socket fails, each open call learns whether it is
 * `unsent`, and so safe to repeat, or `lost`, which means that the node may have carried it out.
 */
import { isWrite, type Call, type Endpoint, type Message } from './endpoint.js';
import { Denied, Unavailable, type KvError } from './errors.js';
import { messageOf, requestOf, type AnswerFrame } from './frames.js';
import { CLUSTER_HEADER, type OwnCluster } from './own-cluster.js';

/** An error of Node.js, whose code names the cause. */
type SocketError = Error & { code?: string };

/** What the client uses of a WebSocket. Only in Node.js does an error event have the cause. */
export interface Socket {
  onopen: (() => void) | null;
  onmessage: ((event: { data: unknown }) => void) | null;
  onerror: ((event: { error?: SocketError }) => void) | null;
  onclose: (() => void) | null;
  send(text: string): void;
  close(): void;
  /** Only in Node.js: closes without waiting for the other side. */
  terminate?(): void;
}

interface OpenCall {
  call: Call;
  listener: (message: Message) => void;
}

/** The codes with which Node.js refuses a certificate, or a server without TLS. */
const UNTRUSTED = /CERT|SIGNATURE|^ERR_SSL|^EPROTO$/;

/**
 * The time limit of a handshake, which could otherwise hang for minutes. It is longer than a health check waits,
 * because a browser delays each handshake by up to five seconds once several have failed.
 */
const HANDSHAKE_WAIT_MS = 8_000;

/** The status with which a node refuses a request for another cluster. */
const MISDIRECTED = 421;

export class SocketEndpoint implements Endpoint {
  readonly name: string;
  readonly #openSocket: () => Socket;
  readonly #token: string | undefined;
  readonly #cluster: OwnCluster;
  #socket: Socket | undefined;
  /** While the socket is opening, no call has been sent. Afterwards, all have. */
  #isOpen = false;
  #handshakeTimer: ReturnType<typeof setTimeout> | undefined;
  /** The calls that have not ended, by the id that their frames carry. */
  readonly #calls = new Map<number, OpenCall>();
  #lastId = 0;

  constructor(name: string, openSocket: () => Socket, token: string | undefined, cluster: OwnCluster) {
    this.name = name;
    this.#openSocket = openSocket;
    this.#token = token;
    this.#cluster = cluster;
  }

  /** Sends a call now, or as soon as the socket has opened. Returns a function that cancels the call. */
  send(call: Call, listener: (message: Message) => void): () => boolean {
    this.#lastId += 1;
    const id = this.#lastId;

    this.#socket ??= this.#connect();
    this.#calls.set(id, { call, listener });
    if (this.#isOpen) this.#transmit(id, call);

    return () => this.#cancel(id);
  }

  disconnect(reason: string): void {
    const unsent = new Unavailable(`${this.name} is not responding (${reason}); nothing was sent`, 'no_response');
    this.#end(reason, unsent);
  }

  #connect(): Socket {
    const socket = this.#openSocket();
    let cause: SocketError | undefined;
    this.#handshakeTimer = setTimeout(() => this.disconnect('timed out'), HANDSHAKE_WAIT_MS);

    socket.onopen = () => {
      clearTimeout(this.#handshakeTimer);
      this.#isOpen = true;
      for (const [id, { call }] of this.#calls) {
        this.#transmit(id, call);
      }
    };
    socket.onmessage = ({ data }) => this.#receive(data);
    socket.onerror = ({ error }) => {
      // The close event follows, but has no cause of its own.
      cause = error;
    };
    socket.onclose = () => this.#end('the connection was lost', this.#connectError(cause));
    return socket;
  }

  #transmit(id: number, call: Call): void {
    const request = requestOf(call);
    if (this.#token !== undefined) request.headers['authorization'] = `Bearer ${this.#token}`;
    if (this.#cluster.id !== undefined) request.headers[CLUSTER_HEADER] = this.#cluster.id;
    this.#socket!.send(JSON.stringify({ id, ...request }));
  }

  #receive(data: unknown): void {
    let frame: AnswerFrame;
    let message: Message | undefined;
    let open: OpenCall | undefined;
    try {
      frame = JSON.parse(String(data));
      open = this.#calls.get(frame.id);
      if (open !== undefined) message = messageOf(open.call, frame);
    } catch {
      this.disconnect('the response is not from a node');
      return;
    }

    // The call may have been cancelled.
    if (open === undefined) return;

    // Only the first frame of an answer has a status and headers.
    if (frame.status !== undefined && !this.#cluster.note(this.name, frame.headers?.[CLUSTER_HEADER])) {
      this.#cancel(frame.id);
      open.listener(this.#fromOtherCluster(open.call, frame));
      return;
    }

    // The frame may only say that a watch has begun.
    if (message === undefined) return;

    // Only the events of a watch leave a call open. Any other message is its last.
    if (message.kind !== 'event') this.#calls.delete(frame.id);
    open.listener(message);
  }

  /** What became of a call that a node of another cluster has answered. */
  #fromOtherCluster(call: Call, frame: AnswerFrame): Message {
    const named = frame.headers?.[CLUSTER_HEADER];
    const problem = `${this.name} belongs to cluster ${named}, but this client uses cluster ${this.#cluster.id}`;

    // The node had no reason to refuse a request that left before the client knew its cluster.
    if (isWrite(call) && frame.status !== MISDIRECTED) return { kind: 'lost', reason: problem };

    const error = `${problem}; nothing was changed. Use the addresses of one cluster only`;
    return { kind: 'failure', error, code: 'other_cluster', outcome: 'unchanged' };
  }

  /** Forgets a call, and stops it at the node if it is a watch. Returns whether the call was sent. */
  #cancel(id: number): boolean {
    const open = this.#calls.get(id);
    const wasSent = this.#isOpen;
    this.#calls.delete(id);

    if (wasSent && open?.call.verb === 'watch') this.#socket!.send(JSON.stringify({ id, cancel: true }));
    return wasSent;
  }

  /** Closes the socket. If it had opened, all calls end as lost for `reason`, and otherwise with the error `unsent`. */
  #end(reason: string, unsent: KvError): void {
    const socket = this.#socket;
    if (socket === undefined) return;

    const message: Message = this.#isOpen ? { kind: 'lost', reason } : { kind: 'unsent', error: unsent };
    const calls = [...this.#calls.values()];
    this.#calls.clear();
    this.#cluster.note(this.name, undefined);
    clearTimeout(this.#handshakeTimer);
    this.#socket = undefined;
    this.#isOpen = false;

    // Detach the handlers, so that late events of this socket cannot disturb the next one.
    socket.onopen = null;
    socket.onmessage = null;
    socket.onclose = null;
    if (socket.terminate === undefined) {
      socket.close();
    } else {
      socket.terminate();
    }

    // The listeners come last, because one of them may send a new call, which opens a new socket.
    for (const { listener } of calls) {
      listener(message);
    }
  }

  /** The error for a socket that has not opened. A browser does not tell the cause. */
  #connectError(cause: SocketError | undefined): KvError {
    if (cause === undefined) {
      const origin = globalThis.location?.origin ?? "this page's origin";
      const advice = `Check that the node runs, and that its --allow-origin names ${origin}`;
      return new Unavailable(`no connection to ${this.name}; nothing was sent. ${advice}`, 'no_connection');
    }

    if (UNTRUSTED.test(cause.code ?? '')) {
      const advice = 'Give the certificate of its authority as `ca`, or write ws:// if the node has no TLS';
      const problem = `no trusted connection to ${this.name}: ${cause.message}; nothing was sent`;
      return new Denied(`${problem}. ${advice}`, 'untrusted');
    }
    return new Unavailable(`no connection to ${this.name} (${cause.message}); nothing was sent`, 'no_connection');
  }
}
