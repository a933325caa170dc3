/**
 * What the console, the page for operators, knows of a real cluster: polled from a node, or read from a saved file.
 *
 * A "report" describes the present, and is fetched every second. The "recording" is the cluster's own history of the
 * last hour, a list of "moments", and is extended less often. A "sample" is the numbers that the charts take from one
 * report.
 *
 * `kv play` starts nodes for experiments, and puts a gateway in front of them. If that has served the console,
 * `gateway` is set, and the user can also cause faults and start nodes.
 */
import type { Act } from 'kv-wasm';
import { messageOf } from '../state/format';
import { ensureOk, call, Refusal, send, session } from './api';
import { outcomeOf, request, type Answer, type KeyRequest, type Keyspace } from './keys';
import { frameAt, sampleOf, type Measurement, type Sample } from './samples';
import { momentOf, parseRecording, type Moment, type Report } from './recording';

/** What `kv play` has done to its nodes. */
export interface GatewayState {
  nodes: Record<string, 'running' | 'paused' | 'stopped'>;
  links: { between: string[]; fault: { cut: boolean; delay_ms: number } }[];
  latency_ms: number;
  load: { per_second: number; keyspace: Keyspace };
  measured: Measurement;
  page_port: number;
}

/** The pause between two requests for a report. */
const REPORT_PAUSE_MS = 1_000;
/** The pause between two requests for the next part of the recording. */
const RECORDING_PAUSE_MS = 10_000;
/** After this time without a report, the last one counts as old. */
const OLD_AFTER_MS = 2_700;
const REPORT_TIMEOUT_MS = 5_000;
const CLOCK_TICK_MS = 250;
const HOUR_MS = 3_600_000;

export class Cluster {
  /** With `login`, a node that wants the user to log in. With `none`, a plain web server. */
  servedBy = $state<'unknown' | 'none' | 'login' | 'node'>('unknown');
  /** Empty unless a saved file is open. */
  file = $state('');
  latest = $state.raw<Report | null>(null);
  moments = $state.raw<Moment[]>([]);
  /** One sample for each report that this page has received. */
  liveSamples = $state.raw<Sample[]>([]);
  /** What the user has done in this tab. */
  acts = $state.raw<Act[]>([]);
  /** Null unless the user has logged in. */
  login = $state.raw(session.login);
  /** The members whose records are not all among the moments. */
  missing = $state.raw<string[]>([]);
  /** The earlier moment that the user has chosen. */
  past = $state.raw<Moment | null>(null);
  /** Why the last request for a report has failed. */
  failure = $state('');
  gateway = $state.raw<GatewayState | null>(null);
  /** The answer to the user's last request for a key. */
  lastAnswer = $state.raw<Answer | null>(null);
  /** How many nodes `kv play` has yet to start. */
  nodesToStart = $state(0);

  /** The start of a node that was asked for last. */
  #lastStart: Promise<unknown> = Promise.resolve();
  /** The nodes that have become members, but that no report has listed yet. */
  #unreportedNames: string[] = [];
  /** The wall clock, kept as state so that the age of the report is recomputed. */
  #nowMs = $state(0);
  /** When the latest report arrived, and how many seconds old it already was. */
  #receivedAtMs = $state(0);
  #ageOnArrivalS = $state(0);
  /** When the recording was last asked for. */
  #recordingAskedAtMs = -Infinity;
  /** Counts the calls of `#reset`. An answer to a request from before the latest call is dropped. */
  #resets = 0;

  /** The moment on the screen. */
  readonly shown = $derived(this.past ?? (this.latest && momentOf(this.latest)));
  /** The age of the latest report, in seconds. */
  readonly ageS = $derived(this.#ageOnArrivalS + Math.floor(Math.max(0, this.#nowMs - this.#receivedAtMs) / 1_000));
  readonly isOld = $derived(!this.file && (this.failure !== '' || this.#nowMs - this.#receivedAtMs > OLD_AFTER_MS));
  /** Whether the picture is of the present, so that the user may act on it. */
  readonly isLive = $derived(!this.file && !this.past);

  /** Polls for as long as the page is open and visible. */
  async pollForever(): Promise<void> {
    // Unlike `performance.now`, this clock also runs while the computer sleeps, so a report is old after waking.
    setInterval(() => {
      this.#nowMs = Date.now();
    }, CLOCK_TICK_MS);

    while (this.servedBy !== 'none') {
      // The pause runs during the request, so a slow answer does not stretch the interval.
      const pause = new Promise((resolve) => setTimeout(resolve, REPORT_PAUSE_MS));
      const wantsReports = !this.file && this.servedBy !== 'login' && !document.hidden;
      if (wantsReports) await this.#fetchReport();
      await pause;
    }
  }

  /** Shows a saved file in place of the node's. */
  async open(file: File): Promise<void> {
    const { latest, moments, missing } = parseRecording(await file.text());
    this.#reset();

    this.file = file.name;
    this.latest = latest;
    this.moments = moments;
    this.missing = missing;
  }

  /** Returns to the node, with this login. */
  async connect(login = session.login): Promise<void> {
    this.#reset();
    session.login = login;
    this.login = login;
    if (this.servedBy !== 'none') await this.#fetchReport();
  }

  /** Asks `kv play` to cause a fault, or to change the load or the latency. */
  async tellGateway(order: object): Promise<void> {
    this.gateway = await call<GatewayState>('play', 'POST', order);
  }

  /**
   * Lets `kv play` start a node and make it a member. Returns its name. Nodes start one after the other, and a failure
   * also ends the starts that wait behind it.
   */
  async startNode(): Promise<string> {
    const previous = this.nodesToStart > 0 ? this.#lastStart : undefined;
    const start = this.#startNodeAfter(previous);
    this.#lastStart = start;

    this.nodesToStart += 1;
    try {
      return await start;
    } finally {
      this.nodesToStart -= 1;
    }
  }

  async #startNodeAfter(previous: Promise<unknown> | undefined): Promise<string> {
    await previous;

    // `kv play` takes the first name that is not in this list.
    const reportedNames = this.latest?.topology.members.map(({ name }) => name) ?? [];
    const name = await call<string>('play/nodes', 'POST', [...reportedNames, ...this.#unreportedNames]);

    this.#unreportedNames.push(name);
    this.mark(`${name} added`);
    return name;
  }

  /** Sends a request for a key, and shows its answer on the stage. */
  async ask(asked: KeyRequest): Promise<{ response: Response; answer: Answer }> {
    const { method, keyspace, key } = asked;
    const node = asked.node || (this.latest?.seen_by ?? '');
    const resets = this.#resets;

    const startMs = performance.now();
    const response = await request(asked);
    const took_us = 1_000 * (performance.now() - startMs);

    const answer = { keyspace, key, node, took_us, ...outcomeOf(method, response) };
    if (resets === this.#resets) this.lastAnswer = answer;
    return { response, answer };
  }

  /** Marks an act of the user in the charts. Their axis follows the node's clock, which may differ from this one. */
  mark(label: string): void {
    if (!this.latest) return;
    const frame = frameAt(this.latest.at_ms + Date.now() - this.#receivedAtMs);
    this.acts = [...this.acts, { frame, label }];
  }

  /** Drops all that is known of the cluster, before another cluster, file or user takes over. */
  #reset(): void {
    this.#resets += 1;
    this.#recordingAskedAtMs = -Infinity;

    this.lastAnswer = null;
    this.past = null;
    this.latest = null;
    this.moments = [];
    this.liveSamples = [];
    this.acts = [];
    this.missing = [];
    this.#unreportedNames = [];
    this.failure = '';
    this.file = '';
  }

  #takeSample(report: Report): void {
    const { gateway } = this;
    const load = gateway ? { keyspace: gateway.load.keyspace, measured: gateway.measured } : undefined;
    const sample = sampleOf(momentOf(report), report.reports, load);

    const oldest = sample.frame - frameAt(HOUR_MS);
    // Samples from this time or later are dropped too, so that the list stays in order. They exist if a node repeats a
    // report, or if the next report comes from a node whose clock is behind.
    const kept = this.liveSamples.filter(({ frame }) => oldest < frame && frame < sample.frame);
    this.liveSamples = [...kept, sample];
  }

  async #fetchReport(): Promise<void> {
    const resets = this.#resets;
    try {
      const response = await send('v1/cluster', { timeoutMs: REPORT_TIMEOUT_MS });
      // The gateway of `kv play` marks its responses. Its state is fetched even if the request for a report has failed.
      if (response.headers.has('kv-play')) this.gateway = await call<GatewayState>('play');
      await ensureOk(response);
      const report: Report = await response.json();
      if (resets !== this.#resets) return;

      const isAnotherCluster = this.latest && this.latest.topology.cluster !== report.topology.cluster;
      if (isAnotherCluster) this.#reset();

      this.servedBy = 'node';
      this.latest = report;
      this.failure = '';
      this.#receivedAtMs = Date.now();
      this.#ageOnArrivalS = Number(response.headers.get('age'));
      this.#takeSample(report);

      const isUnreported = (name: string) => !report.topology.members.some((member) => member.name === name);
      this.#unreportedNames = this.#unreportedNames.filter(isUnreported);

      // If this fails, the charts end early until the next attempt.
      const isRecordingDue = performance.now() - this.#recordingAskedAtMs > RECORDING_PAUSE_MS;
      if (isRecordingDue) this.#extendRecording(report).catch(() => {});
    } catch (error) {
      if (resets === this.#resets) this.#noteFailure(error);
    }
  }

  /** Notes why a request for a report has failed, and what that tells about who has served the console. */
  #noteFailure(error: unknown): void {
    const { status, code } = error instanceof Refusal ? error : { status: 0, code: '' };
    if (code && (status === 401 || status === 403)) {
      this.#reset();
      this.servedBy = 'login';
    } else if (this.servedBy === 'unknown') {
      // A plain web server sends no error code of kv. After a status from 500 on, keep polling in case it is a node.
      this.servedBy = code || status >= 500 ? 'node' : 'none';
    }

    // A user who has not logged in yet sees the form without an error.
    this.failure = status === 401 && !session.login ? '' : messageOf(error);
    // What the node does not take for a token may be a password, which must not stay in the browser's storage.
    if (code && status === 401) session.login = null;
  }

  /** Fetches the moments that were recorded since the last call, and drops those that are over an hour old. */
  async #extendRecording({ reports, at_ms }: Report): Promise<void> {
    this.#recordingAskedAtMs = performance.now();

    // A member that has returned knows more about the past, so the whole recording is fetched again.
    const hasMemberReturned = reports.some(({ name }) => this.missing.includes(name));
    const kept = hasMemberReturned ? [] : this.moments;
    const afterMs = kept.at(-1)?.at_ms ?? 0;

    const resets = this.#resets;
    const response = await ensureOk(await send(`v1/cluster/recording?after_ms=${afterMs}`));
    const { moments, missing } = parseRecording(await response.text());
    if (resets !== this.#resets) return;

    this.moments = [...kept, ...moments].filter((moment) => at_ms - moment.at_ms < HOUR_MS);
    this.missing = missing;
  }
}
