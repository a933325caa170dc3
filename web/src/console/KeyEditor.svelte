<script lang="ts">
  // The editor of one key. It reads the key when it opens, and remembers that version. Put and Delete send the version
  // along as their condition, and `WRITE_RULES` says what each keyspace makes of it. Below the buttons are the answer
  // to the last request, and the `kv` command that does the same.
  import { untrack } from 'svelte';
  import { ensureOk, jsonOrEmpty } from './api';
  import { Attempt } from './attempt.svelte';
  import type { Cluster } from './cluster.svelte';
  import Command from './Command.svelte';
  import { fromHex, hexOf, indented, preview, textOf } from './format';
  import {
    request,
    versionOf,
    versionFromRead,
    type Answer,
    type Bytes,
    type Keyspace,
    type Method,
    type Version,
  } from './keys';
  import AttemptError from './AttemptError.svelte';

  interface Props {
    cluster: Cluster;
    /** The key to edit, with its values if the list of keys has shown them. */
    subject: { keyspace: Keyspace; key: Bytes; values?: Bytes[] };
    /** Called after each successful write. */
    changed: () => void;
  }
  const { cluster, subject, changed }: Props = $props();

  // Each key gets a new editor, so the subject never changes.
  const { keyspace, key, values: listedValues = [] } = untrack(() => subject);
  const attempt = new Attempt();

  const FORMATS = ['text', 'JSON', 'hex'] as const;
  type Format = (typeof FORMATS)[number];

  /** The longest value that is spelled out in the command, in bytes. */
  const COMMAND_VALUE_MAX = 200;
  const PRECONDITION_FAILED = 412;
  const WRITE_RULES = {
    eventual: 'Put replaces only what you have read. A concurrent write stays, as a sibling.',
    causal: 'Put follows what you have read. Of two concurrent writes, the later one wins.',
    strong: 'Put succeeds only if the key is still as you have read it.',
  };

  /** What the key held when it was last read or written. Null until a read has succeeded. */
  let version = $state.raw<Version | null>(null);
  /** The text in the field, and the format in which it is written. */
  let draft = $state('');
  let format = $state<Format>('text');
  /** The name of the node to ask; empty for any. */
  let node = $state('');
  /** Whether Delete has been pressed once, and waits for a second press. */
  let isConfirmingDelete = $state(false);
  /** The last request as the words of a command, and its answer. */
  let command = $state.raw<(string | Bytes)[]>([]);
  let answer = $state.raw<Answer | null>(null);

  // The value from the list is shown first. If the read finds no quorum, it is all that can be shown.
  if (listedValues[0]) showValue(listedValues[0]);

  // The key is read once, when the editor opens. Without `untrack`, a change of `node` would read it again.
  $effect(() => {
    untrack(() => void attempt.run(readKey));
  });

  async function readKey() {
    const response = await sendAndShow('GET');
    version = await versionFromRead(keyspace, response);
    showFirstValue(version);
  }

  async function writeKey() {
    const value = draftBytes();
    const response = await sendAndShow('PUT', version!.condition, value);
    version = await versionAfterWrite(response, [value]);
  }

  async function deleteKey() {
    const response = await sendAndShow('DELETE', version!.condition);
    version = await versionAfterWrite(response, []);
    showFirstValue(version);

    if (version.values.length > 0) {
      throw new Error('what you had read is deleted, but a concurrent write has left this value');
    }
  }

  function pressDelete() {
    if (isConfirmingDelete) void attempt.run(deleteKey);
    else isConfirmingDelete = true;
  }

  /** Sends a request for the key, and shows its command and its answer. */
  async function sendAndShow(method: Method, condition: Version['condition'] = {}, value?: Bytes): Promise<Response> {
    command = commandFor(method, condition, value);
    answer = null;
    isConfirmingDelete = false;

    const result = await cluster.ask({ method, keyspace, key, value, node, headers: condition });
    answer = result.answer;
    return result.response;
  }

  /** The words of the `kv` command that sends the same request. */
  function commandFor(method: Method, condition: Version['condition'], value?: Bytes): (string | Bytes)[] {
    const options = ['--keyspace', keyspace];
    const revision = condition['if-match'];
    if (revision !== undefined) options.push('--if-match', revision.replaceAll('"', ''));
    if ('if-none-match' in condition) options.push('--if-absent');
    // The other keyspaces have a context in place of a revision. The command keeps that context in a file.
    if (keyspace !== 'strong') options.push('--context', 'context.txt');

    // The command omits a long value, and one with a zero byte, which no argument of a command can contain.
    const operands = [key];
    if (value && value.length <= COMMAND_VALUE_MAX && !value.includes(0)) operands.push(value);

    return [method.toLowerCase(), ...options, '--', ...operands];
  }

  /** Throws if a write has failed. Otherwise, reports the change, and returns what the key holds now. */
  async function versionAfterWrite(response: Response, written: Bytes[]): Promise<Version> {
    if (response.status === PRECONDITION_FAILED) {
      throw new Error(
        'somebody has changed the key since you read it; nothing was changed. Copy your text, and get the key again',
      );
    }
    await ensureOk(response);
    const { siblings = 0 } = await jsonOrEmpty(response);
    changed();

    // `siblings` is the number of values that the key has now. If concurrent writes have left more than this write has
    // stored, only a read can tell what they are.
    if (siblings > written.length) {
      const reread = await request({ method: 'GET', keyspace, key, node });
      return versionFromRead(keyspace, reread);
    }
    return versionOf(keyspace, response, written);
  }

  function draftBytes(): Bytes {
    return format === 'hex' ? fromHex(draft) : new TextEncoder().encode(draft);
  }

  function showFirstValue({ values }: Version) {
    showValue(values[0] ?? new Uint8Array());
  }

  /** Puts a value into the field. A value that is not text is always shown in hexadecimal. */
  function showValue(value: Bytes, wanted: Format = 'text') {
    const text = wanted === 'hex' ? null : textOf(value);
    if (text === null) {
      draft = hexOf(value);
      format = 'hex';
    } else {
      draft = wanted === 'JSON' ? indented(text) : text;
      format = wanted;
    }
  }

  /** Converts the draft. The attempt shows the error if the draft is not valid hexadecimal or JSON. */
  function switchFormat(wanted: Format) {
    void attempt.run(async () => showValue(draftBytes(), wanted));
  }
</script>

<div class="row divided">
  <h2 class="grow">{preview(key)}</h2>
  {#each FORMATS as name (name)}
    <button
      class="plain-button hint"
      aria-pressed={format === name}
      disabled={attempt.isBusy}
      onclick={() => switchFormat(name)}>
      {name}
    </button>
  {/each}
</div>

{#if version && version.values.length > 1}
  <div class="problem">
    <b>{version.values.length} siblings</b> were written concurrently. Put replaces them all.
    {#each version.values as value, index (index)}
      <p><button class="link monospaced" onclick={() => showValue(value)}>{preview(value) || '(empty)'}</button></p>
    {/each}
  </div>
{/if}

<textarea
  aria-label="Value"
  rows={format === 'JSON' ? 8 : 2}
  spellcheck="false"
  readonly={attempt.isBusy || !version}
  placeholder={version?.values.length === 0 ? 'This key has no value.' : ''}
  bind:value={draft}></textarea>

<div class="row">
  <button class="main" disabled={!version || attempt.isBusy} onclick={() => attempt.run(writeKey)}> Put </button>
  <button class="plain-button" disabled={attempt.isBusy} onclick={() => attempt.run(readKey)}>Get</button>
  {#if cluster.gateway}
    <select aria-label="Node to ask" bind:value={node}>
      <option value="">any node</option>
      {#each Object.keys(cluster.gateway.nodes) as name (name)}<option value={name}>at {name}</option>{/each}
    </select>
  {/if}
  <span class="grow"></span>
  <button
    class="plain-button"
    class:bad={isConfirmingDelete}
    disabled={!version?.values.length || attempt.isBusy}
    onblur={() => (isConfirmingDelete = false)}
    onclick={pressDelete}>
    {isConfirmingDelete ? 'Really?' : 'Delete…'}
  </button>
</div>

<AttemptError {attempt} />
{#if answer}
  <h2 class="divided" class:bad={answer.failed}>{answer.node} answered “{answer.outcome}”</h2>
{/if}
<p class="hint">
  {!version && listedValues[0] ? 'This value is from the list, and may be old.' : WRITE_RULES[keyspace]}
  {#if version?.expires}<b class="bad">This key expires, but your value will not.</b>{/if}
</p>
<Command words={command} />

<style>
  textarea {
    padding: 8px 10px;
    border: 1px solid var(--wire);
    border-radius: 8px;
    background: var(--ground);
    resize: vertical;
  }
  button.hint {
    padding: 2px 7px;
    color: var(--soft);
  }
</style>
