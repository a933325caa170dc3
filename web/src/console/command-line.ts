/**
 * Parses a line that the user has typed into the console, such as `put tea green --quorum 2`.
 *
 * The console imitates a few commands of the `kv` program in the browser. `controls` lists their names and options. It
 * is generated from the simulator's list while the page is built, so both command lines accept the same words. Each
 * mistake throws an error whose message is shown to the user.
 */
import type { Spelling } from 'kv-wasm';
import { split } from 'shlex';
import { controls } from 'virtual:controls';
import { UNITS } from './format';
import type { Keyspace } from './keys';

/** A command whose name and options are known. */
export interface Invocation {
  name: string;
  operands: string[];
  /** The values of the options, by their names without hyphens. A flag has an empty value. */
  options: Map<string, string>;
  keyspace: Keyspace;
}

const KEYSPACES: Keyspace[] = ['eventual', 'causal', 'strong'];

/** The options that only some keyspaces have. */
const KEYSPACES_BY_OPTION: Record<string, Keyspace[]> = {
  quorum: ['eventual'],
  context: ['eventual', 'causal'],
  'if-absent': ['strong'],
  'if-match': ['strong'],
};

/** How many operands a command takes, and what to say if it gets another number. */
const OPERANDS: Record<string, { counts: number[]; usage: string }> = {
  put: { counts: [2], usage: 'takes a key and a value, as in kv put tea green' },
  get: { counts: [1], usage: 'takes one key, as in kv get tea' },
  delete: { counts: [1], usage: 'takes one key, as in kv delete tea' },
  scan: { counts: [0, 1], usage: 'takes at most one prefix, as in kv scan te' },
  status: { counts: [0], usage: 'takes no arguments' },
};

/** Reads the words after `kv`. `keyspace` plays the part of the variable `KV_KEYSPACE`. Errors are for the user. */
export function parse(line: string, keyspace: Keyspace): Invocation {
  const [first, ...rest] = wordsOf(line);
  if (first === undefined || rest.includes('--help')) {
    return { name: 'help', operands: [], options: new Map(), keyspace };
  }

  const command = controls.commands.find(({ name, aliases }) => name === first || aliases.includes(first));
  if (!command) {
    const names = controls.commands.map(({ name }) => name).join(', ');
    throw new Error(`the console has no command "${first}". It has ${names}; run any other in a terminal`);
  }

  const invocation = { ...argumentsOf(command, rest), name: command.name, keyspace };
  const wantedKeyspace = invocation.options.get('keyspace') ?? keyspace;
  const chosen = KEYSPACES.find((known) => known === wantedKeyspace);
  if (!chosen) throw new Error('--keyspace takes eventual, causal or strong');
  invocation.keyspace = chosen;

  checkOperandsAndOptions(invocation);
  return invocation;
}

/** The value of an option that takes a number, if it is given. */
export function numberOf({ options }: Invocation, option: string): number | undefined {
  const text = options.get(option);
  if (text === undefined) return undefined;
  if (!/^[1-9]\d{0,14}$/.test(text)) throw new Error(`--${option} needs a number from 1 on, not "${text}"`);
  return Number(text);
}

/** Parses the value of a setting that is on or off, as 1 or 0. */
export function switchOf(name: string, text: string): number {
  if (text === 'true' || text === '1') return 1;
  if (text === 'false' || text === '0') return 0;
  throw new Error(`${name} cannot be "${text}": write true or false; nothing was changed`);
}

/** Parses the number of the setting `name`, whose unit is `unit`. In `ms`, both `2000` and `2s` give 2000. */
export function valueOf(name: string, unit: string, text: string): number {
  // The text is digits, an optional unit and an optional `/s`, as in `8mib/s`.
  const [, digits, suffix = ''] = /^(\d{1,15})([a-z]*)(?:\/s)?$/.exec(text.toLowerCase()) ?? [];
  const factors: Record<string, number> = Reflect.get(UNITS, unit.replace('/s', '')) ?? {};
  if (digits !== undefined) {
    if (suffix === '') return Number(digits);
    if (Object.hasOwn(factors, suffix)) return Number(digits) * factors[suffix]!;
  }

  const advice = 'write a number, or one with a unit such as 2s or 8MiB';
  throw new Error(`${name} cannot be "${text}": ${advice}; nothing was changed`);
}

function wordsOf(line: string): string[] {
  let words: string[];
  try {
    words = split(line);
  } catch {
    throw new Error('a quote is not closed; put one on each side of the text');
  }

  // A shell would silently turn {"a":1} into {a:1}.
  if (/(^|\s)[[{][[{\s]*"/.test(line.replace(/'[^']*'/g, "''"))) {
    throw new Error(`JSON would lose its double quotes; nothing was changed. Put it in single quotes, as in '{"a":1}'`);
  }

  // A shell turns `$'\xe9'` into one byte. `split` turns it into the letter é, which would be stored as two.
  const countLatin1 = (text: string) => text.match(/[\x80-\xff]/g)?.length ?? 0;
  if (countLatin1(words.join('')) > countLatin1(line)) {
    throw new Error('here, an escape cannot name a byte above \\x7f; nothing was changed. Use hex in Keys');
  }
  return words;
}

/** Sorts the words after a command's name into operands and options. All words after `--` are operands. */
function argumentsOf(command: Spelling, words: string[]): Pick<Invocation, 'operands' | 'options'> {
  const operands: string[] = [];
  const options = new Map<string, string>();
  const remaining = [...words];

  while (remaining.length > 0) {
    const word = remaining.shift()!;
    if (word === '--') {
      operands.push(...remaining);
      break;
    }
    if (!word.startsWith('--')) {
      operands.push(word);
      continue;
    }

    // A value follows an equals sign, or is the next word.
    const [, name = '', valueAfterEquals] = /^--([^=]*)(?:=(.*))?$/s.exec(word)!;
    if (!command.options.includes(name)) {
      const known = command.options.map((option) => `--${option}`).join(', ') || 'none';
      throw new Error(`here, kv ${command.name} has no option --${name}. It has ${known}`);
    }

    const isFlag = controls.flags.includes(name);
    if (isFlag && valueAfterEquals !== undefined) throw new Error(`--${name} takes no value`);

    const value = isFlag ? '' : (valueAfterEquals ?? remaining.shift());
    if (value === undefined) throw new Error(`--${name} needs a value`);
    options.set(name, value);
  }
  return { operands, options };
}

/** Throws if the number of operands is wrong, or the options do not fit the keyspace or each other. */
function checkOperandsAndOptions({ name, operands, options, keyspace }: Invocation): void {
  const expected = OPERANDS[name];
  if (expected && !expected.counts.includes(operands.length)) {
    throw new Error(`kv ${name} ${expected.usage}. Put quotes around text with spaces`);
  }

  for (const [option, keyspaces] of Object.entries(KEYSPACES_BY_OPTION)) {
    if (!options.has(option) || keyspaces.includes(keyspace)) continue;
    throw new Error(
      `--${option} is not supported in the ${keyspace} keyspace; nothing was changed. It needs --keyspace ${keyspaces.join(' or ')}`,
    );
  }

  if (options.has('if-absent') && options.has('if-match')) {
    throw new Error('--if-absent and --if-match exclude each other');
  }
}
