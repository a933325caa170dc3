/**
 * The worker that runs the simulator: one {@link Sim} or one {@link Search}, one call at a time.
 *
 * An `Error` from the core is a refusal. Anything else is a panic or a trap: this instance must not be used
 * again, and the page gets a share link that leads to the same moment.
 */
import init, { build, parse_link, Search, settings_table, Sim, SimTwin, type Device, type WhyObject } from 'kv-wasm';
import wasm from '../../../kv-wasm/pkg/kv_wasm_bg.wasm?url';
import type { CallName, Calls, FromWorker, StartedRun, ToWorker, Update } from './protocol';

/** The most trace entries that the panels get at once: this many state changes, and as many individual requests. */
const TRACE_MAX = 400;
/** How many of the latest operations the panels get. */
const OPERATIONS_MAX = 40;

const loaded = init({ module_or_path: wasm });
let sim: Sim | null = null;
let twin: SimTwin | null = null;
/** The key whose messages get words. */
let followedKey = '';
let search: Search | null = null;
/** A share link that replays a crash of the call in progress. */
let crashLink: string | null = null;

const calls: Calls = {
  start(config) {
    return begin(new Sim(config));
  },
  read(text) {
    return { link: parse_link(text), build: build() };
  },
  open(text) {
    crashLink = text;
    return begin(Sim.from_link(text));
  },
  advance(untilUs, budgetMs) {
    const running = current();
    crashLink = running.link_to(untilUs);
    return update(running.advance(untilUs, budgetMs));
  },
  step() {
    current().step();
    return update(true);
  },
  stepBack(budgetMs) {
    current().step_back();
    return calls.continueSeek(budgetMs);
  },
  seek(branch, atUs, budgetMs) {
    current().seek(branch, atUs);
    return calls.continueSeek(budgetMs);
  },
  continueSeek(budgetMs) {
    return update(current().go_on(budgetMs));
  },
  marks(branch) {
    return current().marks(branch);
  },
  check() {
    const running = current();
    const startedAt = performance.now();
    const verdicts = running.verdicts();
    const differentKeys = running.different_keys();
    const convergence = running.convergence();
    return { verdicts, differentKeys, convergence, atUs: running.now(), tookMs: performance.now() - startedAt };
  },
  act(command) {
    current().act(command);
    return update(true);
  },
  details({ node, key, link, trace, actions }) {
    const running = current();
    followedKey = key?.name ?? '';
    const devices = running.devices();
    return {
      node: node === null ? null : (running.inspect(node) ?? null),
      machine: node === null ? null : (running.machine(node) ?? null),
      key: key === null ? null : running.key(key),
      trace: running.trace_since(trace, TRACE_MAX),
      actions: running.actions_since(actions),
      operations: running.operations(OPERATIONS_MAX),
      elections: running.elections(),
      settings: running.settings(),
      network: running.network(),
      link: link && {
        ...link,
        forward: running.link_settings(link.from, link.to) ?? null,
        backward: running.link_settings(link.to, link.from) ?? null,
      },
      clients: running.clients(),
      devices,
      trouble: troubleOf(devices),
      twin: twin?.details(running, key) ?? null,
    };
  },
  checkSettings(node, changes) {
    return current().settings_refused(node, changes) ?? null;
  },
  share() {
    return { text: current().link(), hash: current().hash() };
  },
  attack(attack, seed) {
    search ??= new Search(attack);
    return search.attack(seed);
  },
  shrink() {
    if (search === null) throw new Error('no failing run has been found yet');
    return search.shrink();
  },
  script() {
    return search?.script() ?? null;
  },
  why(subject) {
    if ('operation' in subject) return current().why_operation(subject.operation) ?? null;
    if ('action' in subject) return current().why_action(subject.action) ?? null;
    return current().why_election(subject.previousLeader) ?? null;
  },
  twin(change) {
    const next = change && new SimTwin(current(), change.name, change.value);
    twin?.free();
    twin = next;
    return update(true);
  },
};

function troubleOf(devices: Device[]): WhyObject | null {
  const [last] = devices.flatMap(({ latest }) => latest ?? []).sort((a, b) => b.number - a.number);
  return last?.outcome && last.finding !== 'fine' ? calls.why({ operation: last.number }) : null;
}

function current(): Sim {
  if (sim === null) throw new Error('no run has been started yet');
  return sim;
}

function begin(next: Sim): StartedRun {
  sim?.free();
  sim = next;
  return { config: sim.config(), table: settings_table(), build: build(), update: update(true) };
}

function update(reached: boolean): Update {
  const running = current();
  const bytes = running.frame();
  const twinFrame = twin?.follow(running).buffer as ArrayBuffer | undefined;
  return {
    reached,
    frame: bytes.buffer as ArrayBuffer,
    twinFrame,
    words: running.words(followedKey),
    kinds: running.kinds(),
    tracks: running.tracks(),
  };
}

/** The buffers of a result that are transferred to the page instead of copied. */
function transferables(value: unknown): Transferable[] {
  const result = value as (Partial<StartedRun> & Partial<Update>) | null;
  const frame = result?.update?.frame ?? result?.frame;
  return frame ? [frame] : [];
}

function carryOut<Name extends CallName>(name: Name, parameters: Parameters<Calls[Name]>): ReturnType<Calls[Name]> {
  const call = calls[name] as (...parameters: Parameters<Calls[Name]>) => ReturnType<Calls[Name]>;
  return call(...parameters);
}

self.onmessage = async ({ data }: MessageEvent<ToWorker>) => {
  const reply = (message: FromWorker, transfer: Transferable[] = []) => self.postMessage(message, { transfer });
  try {
    await loaded;
    const value: unknown = carryOut(data.name, data.arguments as never);
    reply({ id: data.id, type: 'answer', value }, transferables(value));
  } catch (error) {
    const isRefusal = error instanceof Error && !(error instanceof WebAssembly.RuntimeError);
    const message = error instanceof Error ? error.message : String(error);
    if (isRefusal) reply({ id: data.id, type: 'refused', message });
    else reply({ id: data.id, type: 'crashed', message, link: crashLink });
  }
};
