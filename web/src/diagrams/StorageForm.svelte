<script lang="ts">
  // Lets the reader put, get and delete any key at one node, and flush and compact its store.
  import { quoted } from '../state/format';

  interface Props {
    node: string;
    /** The client that sends the requests. Without one, the command line sends them, and shows the answers. */
    client: string | undefined;
    keyspace: string;
    /** The key that is followed now. */
    key: string;
    /** Runs these commands in the simulation. */
    runCommands: (...commands: string[]) => void;
  }
  const { node, client, keyspace, key, runCommands }: Props = $props();

  /** `null` until the reader types a key. Until then, the field shows the followed key. */
  let typedKey = $state<string | null>(null);
  let value = $state('');
  const chosenKey = $derived((typedKey ?? key).trim());

  function send(verb: 'put' | 'get' | 'delete'): void {
    const operands = verb === 'put' ? `${quoted(chosenKey)} ${quoted(value.trim())}` : quoted(chosenKey);
    const keyspacePrefix = keyspace === 'eventual' ? '' : `${keyspace}_`;
    const request = client ? `${client}: ${keyspacePrefix}${verb} ${node} ${operands}` : `kv ${verb} ${operands}`;

    // The diagram switches to the key of the request.
    const showKey = chosenKey === key ? [] : [`show ${keyspace} ${quoted(chosenKey)}`];
    runCommands(...showKey, request);
  }

  /** Enter in the field of the key reads it, and in that of the value writes it. */
  function sendOnEnter(event: KeyboardEvent, verb: 'put' | 'get'): void {
    const isComplete = chosenKey && (verb === 'get' || value.trim());
    if (event.key === 'Enter' && isComplete) send(verb);
  }
</script>

<div class="form" class:last={!client}>
  <span>
    <label>
      Key
      <input
        maxlength="24"
        autocapitalize="off"
        spellcheck="false"
        value={typedKey ?? key}
        oninput={({ currentTarget }) => (typedKey = currentTarget.value)}
        onkeydown={(event) => sendOnEnter(event, 'get')} />
    </label>
    <label>
      Value
      <input
        maxlength="24"
        autocapitalize="off"
        spellcheck="false"
        bind:value
        onkeydown={(event) => sendOnEnter(event, 'put')} />
    </label>
  </span>
  <span>
    <button class="plain-button" disabled={!chosenKey || !value.trim()} onclick={() => send('put')}>Put</button>
    <button class="plain-button" disabled={!chosenKey} onclick={() => send('get')}>Get</button>
    <button class="plain-button" disabled={!chosenKey} onclick={() => send('delete')}>Delete</button>
  </span>
  <span class="upkeep">
    <button
      class="plain-button"
      title="Writes other keys until the memtable is full"
      onclick={() => runCommands(`flush ${node}`)}>
      Fill and flush
    </button>
    <button class="plain-button" title="Merges all tables" onclick={() => runCommands(`compact ${node}`)}>
      Compact
    </button>
  </span>
</div>

<style>
  .form,
  span,
  label {
    display: flex;
    align-items: center;
    gap: 4px 6px;
  }
  .form {
    flex-wrap: wrap;
    justify-content: center;
  }
  /* Without a client, the panel shares its height with the command line. The diagram then comes before the form. */
  .last {
    order: 1;
  }
  label {
    color: var(--soft);
  }
  input {
    width: 5.5em;
    padding-block: 0.1em;
    color: var(--ink);
    /* A phone zooms in on a field with smaller text. */
    font-size: 16px;
  }
  @container diagram (width >= 640px) {
    .upkeep {
      margin-left: auto;
    }
  }
</style>
