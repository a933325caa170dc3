/**
 * The command line of the console, the page with which an operator watches real nodes.
 *
 * It imitates a few commands of the `kv` program (put, get, delete, scan, status and settings) with HTTP requests, one
 * command after the other, with the rights of the user. What they print goes into `printed`, which the page shows.
 *
 * `cluster.gateway` is set if `kv play` has started the nodes for experiments. Only then can a command choose its
 * node, and change settings without asking.
 */
import type { Printed } from 'kv-wasm';
import { controls } from 'virtual:controls';
import { count } from '../state/format';
import { ensureOk, getFrom, send, viaNodeHeader } from './api';
import type { Cluster } from './cluster.svelte';
import { numberOf, parse, switchOf, valueOf, type Invocation } from './command-line';
import { duration, preview, textOf } from './format';
import {
  list,
  versionFromRead,
  type Answer,
  type Bytes,
  type Keyspace,
  type Listed,
  type Listing,
  type Method,
  type Seen,
} from './keys';
import type { Report } from './recording';
import type { Values } from './setting-changes';
import type { Settings } from './settings.svelte';

/** A row of `GET /v1/settings`. */
interface Setting {
  name: string;
  value: number | boolean;
  unit: string;
}

/** The most lines of earlier commands that are kept. */
const LINES_MAX = 150;
/** The most characters of a value that `kv get` prints. More would slow the page down. */
const VALUE_CHARACTERS_MAX = 65_536;
/** The most keys of a scan, and the most members or findings of a status, that are printed. */
const ROWS_MAX = 12;
/** The most keys that `--count` counts. A browser should not read all of a large cluster. */
const COUNT_MAX = 100_000;
/** The most characters of a command that are repeated. More would push its result out of sight. */
const ECHO_MAX = 200;
const METHODS: Record<string, Method> = { put: 'PUT', get: 'GET', delete: 'DELETE' };

export class Shell {
  printed = $state.raw<Printed[]>([]);
  /** The number of commands that have yet to end. */
  running = $state(0);
  /** Settles once the last command in the queue has ended. */
  #previous: Promise<void> = Promise.resolve();
  /**
   * `kv --context FILE` keeps in a file which writes a client has seen. A browser has no files, so this map holds their
   * contents, by keyspace and file name.
   */
  readonly #contexts = new Map<string, Seen>();

  constructor(
    private readonly cluster: Cluster,
    private readonly settings: Settings,
  ) {}

  /** Carries out the words after `kv`, once the previous command has ended. */
  run(line: string, keyspace: Keyspace): void {
    this.running += 1;
    this.#previous = this.#runAfter(this.#previous, line, keyspace);
  }

  /** Refuses a paste with line breaks, which the field would turn into spaces, even inside a value. */
  checkPaste(event: ClipboardEvent): void {
    const text = event.clipboardData?.getData('text/plain') ?? '';
    if (!/[\r\n]/.test(text.trimEnd())) return;

    event.preventDefault();
    this.#print('error', 'kv: a command is one line, so nothing was pasted. To store a value with lines, use Keys');
  }

  async #runAfter(previous: Promise<void>, line: string, keyspace: Keyspace): Promise<void> {
    await previous;

    this.printed = latestCommands(this.printed);
    this.#print('command', `kv ${echoOf(line)}`);
    try {
      await this.#carryOut(parse(line, keyspace));
    } catch (error) {
      this.#print('error', `kv: ${error instanceof Error ? error.message : error}`);
    }
    this.running -= 1;
  }

  async #carryOut(invocation: Invocation): Promise<void> {
    const node = this.#nodeOf(invocation);
    const method = METHODS[invocation.name];

    if (method) await this.#accessKey(method, invocation, node);
    else if (invocation.name === 'scan') await this.#scan(invocation, node);
    else if (invocation.name === 'status') await this.#status(node);
    else if (invocation.name === 'settings') await this.#showOrChangeSettings(invocation.operands, node);
    else this.#printOutput(controls.help);
  }

  /** The node of `--addr`; empty for any. Only `kv play` passes requests on to a node of the user's choice. */
  #nodeOf({ options }: Invocation): string {
    const { gateway, latest } = this.cluster;
    const name = options.get('addr');
    if (name === undefined) return '';

    if (gateway) {
      if (Object.hasOwn(gateway.nodes, name)) return name;
      throw new Error('here, --addr takes the name of a server, such as n2');
    }
    if (name === latest?.seen_by) return '';
    throw new Error(`this console asks only ${latest?.seen_by}. To ask another member, open its own console`);
  }

  /** `kv put`, `kv get` or `kv delete`. */
  async #accessKey(method: Method, invocation: Invocation, node: string): Promise<void> {
    const { keyspace, operands } = invocation;
    const [key, value] = operands.map((operand) => new TextEncoder().encode(operand));
    const seen = this.#seenBy(invocation);

    const { response, answer } = await this.cluster.ask({
      method,
      keyspace,
      key: key!,
      value,
      node,
      quorum: numberOf(invocation, 'quorum'),
      headers: { ...conditionOf(invocation), ...this.#contextHeader(method, keyspace, seen) },
    });

    const context = response.headers.get('kv-context');
    if (seen && context) seen.context = context;

    if (method === 'GET') {
      const { values } = await versionFromRead(keyspace, response);
      const found = values.map(({ bytes }) => bytes);
      this.#printValues(found, keyspace, operands[0]!);
    } else {
      await ensureOk(response);
    }
    this.#print('remark', remarkOf(answer, response));
  }

  /** The context that a command carries: that of its `--context` file or, in `causal`, one that all commands share. */
  #seenBy({ keyspace, options }: Invocation): Seen | undefined {
    if (!options.has('context') && keyspace !== 'causal') return undefined;

    const name = `${keyspace} ${options.get('context') ?? ''}`;
    const seen = this.#contexts.get(name) ?? {};
    this.#contexts.set(name, seen);
    return seen;
  }

  /** The header that sends the contents of a `--context` file, if the request needs one. */
  #contextHeader(method: Method, keyspace: Keyspace, seen: Seen | undefined): Record<string, string> {
    // A read of `eventual` only fills the file. In `causal`, reads send a context, too.
    if (!seen || (keyspace === 'eventual' && method === 'GET')) return {};

    // The file is empty until an answer has filled it. A write to `eventual` without any context would replace all
    // values, but a client that has seen nothing must replace nothing. So it sends an empty context.
    const context = seen.context ?? (keyspace === 'eventual' ? controls.empty_context : undefined);
    return context === undefined ? {} : { 'kv-context': context };
  }

  #printValues(values: Bytes[], keyspace: Keyspace, key: string): void {
    for (const value of values) this.#print('output', preview(value, VALUE_CHARACTERS_MAX));
    if (values.some((value) => textOf(value) === null))
      this.#print('remark', 'not plain text, so shown in hexadecimal');

    const quoted = JSON.stringify(key);
    if (values.length === 0) {
      this.#print('error', `kv: the ${keyspace} keyspace has no value under the key ${quoted}`);
    } else if (values.length > 1) {
      const advice = 'the next kv put replaces them all';
      this.#print('error', `kv: concurrent writes left ${values.length} values under the key ${quoted}; ${advice}`);
    }
  }

  async #scan(invocation: Invocation, node: string): Promise<void> {
    const { keyspace, operands, options } = invocation;
    const isCount = options.has('count');
    const hasValues = !isCount && !options.has('keys-only');
    const limit = numberOf(invocation, 'limit') ?? Infinity;
    // One more key than is needed tells whether there are more.
    const wanted = Math.min(limit, (isCount ? COUNT_MAX : ROWS_MAX) + 1);
    const seen = this.#seenBy(invocation);
    const found = await listUpTo(wanted, keyspace, { prefix: operands[0] ?? '', hasValues, node, seen });

    if (isCount && found.length > COUNT_MAX) {
      throw new Error(`there are over ${count(COUNT_MAX, 'key')}. To count them all, use a terminal`);
    }
    if (isCount) return this.#printOutput(String(found.length));

    for (const { key, values } of found.slice(0, ROWS_MAX)) {
      if (hasValues) {
        for (const value of values) this.#printOutput(`${preview(key)}\t${preview(value)}`);
      } else {
        this.#printOutput(preview(key));
      }
    }
    this.#print('remark', found.length > ROWS_MAX ? `only ${ROWS_MAX} keys are shown` : count(found.length, 'key'));
  }

  /** A short form of `kv status`. */
  async #status(node: string): Promise<void> {
    const response = await ensureOk(await send('v1/cluster', { headers: viaNodeHeader(node) }));
    const { seen_by, topology, diagnosis }: Report = await response.json();

    this.#printOutput(`node     ${seen_by}`);
    this.#printOutput(`cluster  ${count(topology.members.length, 'member')}, epoch ${topology.epoch}`);
    this.#printOutput(diagnosis.headline);
    for (const { summary, consequence } of diagnosis.findings.slice(0, ROWS_MAX)) {
      this.#printOutput(`- ${summary} ${consequence}`);
    }
    if (diagnosis.findings.length > ROWS_MAX) this.#print('remark', `only ${ROWS_MAX} findings are shown`);
  }

  /** `kv settings` prints all settings, `kv settings NAME` prints one, and pairs of a name and a value change them. */
  async #showOrChangeSettings(operands: string[], node: string): Promise<void> {
    const { settings } = await getFrom<{ settings: Setting[] }>(node, 'v1/settings');
    const settingNamed = (name: string) => {
      const setting = settings.find((known) => known.name === name);
      if (!setting) throw new Error(`there is no setting "${name}"; kv settings lists them`);
      return setting;
    };

    if (operands.length < 2) {
      const shown = operands.length === 0 ? settings : operands.map(settingNamed);
      for (const setting of shown) this.#printOutput(lineOf(setting));
      return;
    }

    const values: Values = {};
    for (let index = 0; index < operands.length; index += 2) {
      const { name, unit, value } = settingNamed(operands[index]!);
      const text = operands[index + 1];
      if (text === undefined) throw new Error(`${name} needs a value; nothing was changed`);
      values[name] = typeof value === 'boolean' ? switchOf(name, text) : valueOf(name, unit, text);
    }

    // On a cluster that is not for experiments, a change is only proposed, and the user must confirm it.
    if (this.cluster.gateway) {
      await this.settings.apply(values, node);
      await this.#showChanged(values, node);
    } else {
      this.settings.propose(values);
      this.#print('remark', this.settings.proposal ? 'nothing changes until you press Apply' : 'that is no change');
    }
  }

  async #showChanged(values: Values, node: string): Promise<void> {
    for (const name of Object.keys(values)) await this.#showOrChangeSettings([name], node);
  }

  #printOutput(text: string): void {
    for (const line of text.split('\n')) this.#print('output', line);
  }

  #print(kind: Printed['kind'], text: string): void {
    this.printed = [...this.printed, { kind, text }];
  }
}

function echoOf(line: string): string {
  return line.length > ECHO_MAX ? preview(new TextEncoder().encode(line), ECHO_MAX) : line;
}

/** The latest commands with their output. No output loses its beginning, because the rest would look complete. */
function latestCommands(printed: Printed[]): Printed[] {
  const latest = printed.slice(-LINES_MAX);
  const first = latest.findIndex(({ kind }) => kind === 'command');
  return first < 0 ? [] : latest.slice(first);
}

/** Lists page after page, until it has `wanted` keys or the listing ends. */
async function listUpTo(
  wanted: number,
  keyspace: Keyspace,
  listing: Omit<Listing, 'cursor' | 'limit'>,
): Promise<Listed[]> {
  const found: Listed[] = [];
  let cursor: string | null = null;
  do {
    const page = await list(keyspace, { ...listing, cursor, limit: wanted - found.length });
    found.push(...page.keys);
    cursor = page.cursor;
  } while (cursor !== null && found.length < wanted);
  return found;
}

/** The headers of `--if-absent` and `--if-match`. */
function conditionOf(invocation: Invocation): Record<string, string> {
  if (invocation.options.has('if-absent')) return { 'if-none-match': '*' };

  const revision = numberOf(invocation, 'if-match');
  return revision === undefined ? {} : { 'if-match': `"${revision}"` };
}

/**
 * The line after a request for a key: who answered or what was stored, and how long it took. `written` and `read` list
 * the replicas that confirmed a write or answered a read, and `node` stands in if the answer names none.
 */
function remarkOf({ node, written, read, took_us }: Answer, { headers }: Response): string {
  const revision = headers.get('etag')?.match(/\d+/)?.[0];
  const siblings = written.length > 0 && headers.get('kv-siblings');

  // A receipt of `causal` names only the replica that took the write.
  const hasSecondCopy = JSON.parse(headers.get('kv-receipt') ?? '{}').copies === 2;

  let result = `from ${read.join(', ') || node}`;
  if (revision) result = `revision ${revision}`;
  else if (hasSecondCopy) result = `on the disks of ${written[0]} and another replica`;
  else if (written.length > 0) result = `on the ${written.length === 1 ? 'disk' : 'disks'} of ${written.join(', ')}`;

  const warning = siblings ? `. The key has ${siblings} siblings; a put without --context replaces them all` : '';
  return `${result}, in ${duration(took_us)}${warning}`;
}

/** A setting as it is printed, such as "replicas = 3 nodes". */
function lineOf({ name, value, unit }: Setting): string {
  if (typeof value === 'boolean') return `${name} = ${value}`;

  // Units are plurals, so a value of 1 drops the "s". In "ms" and "bytes/s", that letter means seconds.
  const isSingular = value === 1 && !['ms', 'bytes/s'].includes(unit);
  return `${name} = ${value} ${isSingular ? unit.replace(/s$/, '') : unit}`;
}
