/** The `kv` command that sends the same request as the key editor. */
import type { Bytes, KeyRequest } from './keys';

/** The longest value that is spelled out, in bytes. */
const VALUE_MAX = 200;

/** `readsFile` is set if the value is not among the words, so that the command must read it from a file. */
export function commandFor(request: KeyRequest): { words: (string | Bytes)[]; readsFile: boolean } {
  const { method, keyspace, key, value, headers = {}, options = {} } = request;

  const flags = ['--keyspace', keyspace];
  const revision = headers['if-match'];
  if (revision !== undefined) flags.push('--if-match', revision.replaceAll('"', ''));
  if ('if-none-match' in headers) flags.push('--if-absent');
  // The other keyspaces have a context in place of a revision. The command keeps that context in a file.
  if (keyspace !== 'strong') flags.push('--context', 'context.txt');
  if (options.ttl_ms) flags.push('--ttl', `${options.ttl_ms}ms`);
  if (options.lease) flags.push('--lease', options.lease);

  // No argument of a command can contain a zero byte.
  const readsFile = value !== undefined && (value.length > VALUE_MAX || value.includes(0));
  const operands = value && !readsFile ? [key, value] : [key];

  return { words: [method.toLowerCase(), ...flags, '--', ...operands], readsFile };
}
