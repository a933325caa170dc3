/** The commands that the buttons of the command line fill in. They are about the key that is followed. */
import type { Overview } from 'kv-wasm';

export interface Example {
  label: string;
  command: string;
}

const VALUES = ['green', 'black', 'mint', 'chai', 'rooibos', 'oolong'];

interface Subject extends Pick<Overview, 'key' | 'keyspace' | 'printed'> {
  /** What some keys begin with. */
  prefix: string;
}

export function examplesOf({ key, prefix, keyspace, printed }: Subject): Example[] {
  const quotedKey = asShellWord(key || 'tea');
  const putCount = printed.filter(({ kind, text }) => kind === 'command' && text.startsWith('kv put')).length;
  const value = VALUES[putCount % VALUES.length]!;

  // A context file that has seen nothing replaces nothing, so each sibling gets a new one.
  const keyspaceExample = {
    eventual: { label: 'sibling', command: `kv put ${quotedKey} ${value} --context client${putCount}` },
    causal: { label: 'context', command: `kv get ${quotedKey} --context ann --addr n2` },
    strong: { label: 'if absent', command: `kv put ${quotedKey} ${value} --if-absent` },
  }[keyspace];

  return [
    { label: 'put', command: `kv put ${quotedKey} ${value}` },
    { label: 'get', command: `kv get ${quotedKey}` },
    { label: 'delete', command: `kv delete ${quotedKey}` },
    { label: 'scan', command: `kv scan ${prefix}` },
    keyspaceExample,
    { label: 'status', command: 'kv status' },
    { label: 'help', command: 'kv help' },
  ];
}

/** A text as one word of a shell. */
function asShellWord(text: string): string {
  return /^[^\s'"\\#]+$/.test(text) ? text : `'${text.replaceAll("'", `'\\''`)}'`;
}
