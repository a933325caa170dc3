/**
 * The nodes of one cluster, and the failover between them.
 *
 * A request goes to the next node only after `Unavailable`. A write fails that way only if it was not sent, or if the
 * node has said that nothing was changed. A watch also moves on after `Compacted`, because another node may still have
 * the changes.
 *
 * A write to a frozen node would have an unknown outcome. So while there is another node to try, a node must pass a
 * health check before it gets its first request.
 */
import { describe } from './arguments.js';
import type { Call, Clock, Endpoint, Reply, Report } from './endpoint.js';
import { Compacted, Invalid, KvError, Unavailable, clientClosed } from './errors.js';
import { Exchange, HEALTH_WAIT_MS, checkHealth } from './exchange.js';
import type { OwnCluster } from './own-cluster.js';

/** The most bytes of key and context. Nodes refuse far longer ones, and may close the connection without a reason. */
const HEAD_BYTES_MAX = 40 << 10;
const DEFAULT_TIMEOUT_MS = 30_000;
/** Timers count milliseconds in 31 bits. */
const TIMEOUT_LIMIT_MS = 2 ** 31;
/** The pause between two rounds over all nodes doubles from the first value to the second. */
const PAUSE_MIN_MS = 20;
const PAUSE_MAX_MS = 500;
/** The codes of failures in which the node itself has said nothing. */
const SILENT_CODES = ['no_connection', 'no_response'];

/** A watch that a node has accepted. */
export interface Stream {
  exchange: Exchange;
  /** The node's first report on the watch. */
  first: Report;
}

/** Sends each call to one node after the other, beginning with the one that has last worked. */
export class Nodes {
  readonly clock: Clock;
  /** For how long a call tries again while the cluster is unavailable. */
  readonly timeoutMs: number;
  readonly #endpoints: Endpoint[];
  /** Absent for simulated nodes, whose client reaches no other cluster. */
  readonly #cluster: OwnCluster | undefined;
  /** The index of the node to try first. */
  #preferred = 0;
  /** Whether the preferred node has served the last request, and so needs no health check. */
  #isPreferredHealthy = false;
  #isClosed = false;

  constructor(endpoints: Endpoint[], clock: Clock, timeoutMs = DEFAULT_TIMEOUT_MS, cluster?: OwnCluster) {
    if (endpoints.length === 0) throw new Invalid('a client needs at least one node', 'usage');

    const isTimeoutValid = typeof timeoutMs === 'number' && timeoutMs >= 0 && timeoutMs < TIMEOUT_LIMIT_MS;
    if (!isTimeoutValid) {
      const problem = `timeoutMs must be a number from 0 to ${TIMEOUT_LIMIT_MS - 1}, not ${describe(timeoutMs)}`;
      throw new Invalid(problem, 'usage');
    }

    this.#endpoints = endpoints;
    this.#cluster = cluster;
    this.clock = clock;
    this.timeoutMs = timeoutMs;
  }

  get count(): number {
    return this.#endpoints.length;
  }

  /** Tries until the timeout while the cluster is unavailable. */
  call(call: Call): Promise<Reply> {
    return this.retrying(this.timeoutMs, () => this.callOnce(call));
  }

  /** Makes at most one attempt at each node. */
  callOnce(call: Call): Promise<Reply> {
    // A node gets only a part of the timeout, so that there is time left for others.
    const waitMs = Math.max(this.timeoutMs / 3, HEALTH_WAIT_MS);
    return this.#tryNodes(call, (exchange) => exchange.reply(waitMs));
  }

  /**
   * Opens a watch. The next request begins with another node: a stream ends only after a failure, so the watch should
   * not return to the same node when it reconnects.
   */
  async stream(call: Call): Promise<Stream> {
    const stream = await this.#tryNodes(call, async (exchange) => {
      const first = await exchange.report();
      return { exchange, first };
    });
    this.#prefer(this.#preferred + 1, { isHealthy: false });
    return stream;
  }

  /** Repeats an attempt while the cluster is unavailable, but begins none once `limitMs` have passed. */
  async retrying<T>(limitMs: number, attempt: () => Promise<T>): Promise<T> {
    const deadline = this.clock.now() + limitMs;

    let pauseMs = PAUSE_MIN_MS;
    for (;;) {
      try {
        return await attempt();
      } catch (error) {
        if (!(error instanceof Unavailable) || deadline <= this.clock.now() + pauseMs) throw error;
      }
      await this.clock.sleep(pauseMs);
      pauseMs = Math.min(2 * pauseMs, PAUSE_MAX_MS);
    }
  }

  close(): void {
    this.#isClosed = true;
    for (const endpoint of this.#endpoints) {
      endpoint.disconnect('the client was closed');
    }
  }

  checkOpen(): void {
    if (this.#isClosed) throw clientClosed();
  }

  /** Makes a round over the nodes, and a second one if the first shows that another cluster has replaced the own. */
  async #tryNodes<T>(call: Call, awaitResult: (exchange: Exchange) => Promise<T>): Promise<T> {
    const before = this.#cluster?.id;
    try {
      return await this.#tryEach(call, awaitResult);
    } catch (error) {
      if (!(error instanceof Unavailable) || before === undefined) throw error;

      this.#cluster?.followReplacement();
      if (this.#cluster?.id === before) throw error;
    }
    return this.#tryEach(call, awaitResult);
  }

  /** Returns the first success. Throws at once after a failure that forbids trying another node. */
  async #tryEach<T>(call: Call, awaitResult: (exchange: Exchange) => Promise<T>): Promise<T> {
    const headBytes = (call.key?.length ?? 0) + (call.context?.length ?? 0);
    if (headBytes > HEAD_BYTES_MAX) {
      throw new Invalid('the key, the prefix or the context is far too long; nothing was sent', 'usage');
    }

    const first = this.#preferred;
    const failures: KvError[] = [];
    for (let index = first; index < first + this.count; index++) {
      const endpoint = this.#endpoints[index % this.count]!;
      const isKnownHealthy = index === first && this.#isPreferredHealthy;
      const isLast = failures.length + 1 === this.count;
      let isAttempted = false;

      this.checkOpen();
      try {
        // The last node needs no health check, because there is no other to turn to.
        if (!isKnownHealthy && !isLast) await checkHealth(endpoint, this.clock);

        // The client may have been closed during the health check.
        this.checkOpen();
        isAttempted = true;
        const result = await awaitResult(new Exchange(endpoint, this.clock, call));
        this.#prefer(index, { isHealthy: true });
        return result;
      } catch (error) {
        if (!(error instanceof KvError)) throw error;

        // After a failed health check, the call itself was not sent, so it can safely go to the next node.
        const triesNextNode = !isAttempted || error instanceof Unavailable || error instanceof Compacted;
        // A node that has merely refused the request works, so the preference stays as it is.
        const isMereRefusal = !triesNextNode && error.fields?.outcome === 'unchanged';
        if (!isMereRefusal) this.#prefer(index + 1, { isHealthy: false });
        if (!triesNextNode) throw error;
        failures.push(error);
      }
    }

    this.checkOpen();
    throw combined(failures);
  }

  #prefer(index: number, { isHealthy }: { isHealthy: boolean }): void {
    this.#preferred = index % this.count;
    this.#isPreferredHealthy = isHealthy;
  }
}

/**
 * One error with the messages of all nodes. The main failure comes first, and decides the class. That is `Compacted` if
 * there is one, or else a failure that a node has reported, which says more than a missing response.
 */
function combined(failures: KvError[]): KvError {
  const missed = failures.findLast((error) => error instanceof Compacted);
  const answered = failures.findLast((error) => !SILENT_CODES.includes(error.code));
  const main = missed ?? answered ?? failures.at(-1)!;

  const others = new Set(failures.map((error) => error.message));
  others.delete(main.message);
  const message = others.size === 0 ? main.message : `${main.message}. Other nodes: ${[...others].join('; ')}`;

  const Kind = main.constructor as typeof KvError;
  return new Kind(message, main.code, main.fields);
}
