<script lang="ts">
  // Lets the user put, get and delete keys on any node, and shows the results, the replicas of the selected key, and
  // the requests of the generated clients.
  import type { KeyCopy, Keyspace, OperationLine } from 'kv-wasm';
  import type { Board } from '../board/board';
  import { quoted, shareOf } from '../state/commands';
  import { formatSpan, nodeName } from '../state/format';
  import { FIRST_KEY } from '../state/prelude';
  import { listed, nodesDown } from '../state/story';
  import Slider from './Slider.svelte';

  const { board }: { board: Board } = $props();

  /** The largest rate of the slider, in operations per second, unless the run already has a higher one. */
  const RATE_MAX = 100;

  let key = $state(FIRST_KEY);
  let value = $state('eggs');
  let node = $state(0);
  let keyspace = $state<Keyspace>('eventual');

  const nodes = $derived(board.playback.frame?.nodes.count ?? 0);
  const down = $derived(board.playback.frame ? nodesDown(board.playback.frame) : []);
  const operations = $derived([...(board.monitor.details?.operations ?? [])].reverse());
  const devices = $derived(board.monitor.details?.devices ?? []);
  const device = $derived(devices.find(({ name }) => name === board.selection.device));
  const mine = $derived(operations.filter((operation) => !operation.generated).slice(0, 3));
  const generated = $derived(
    operations
      .filter((operation) => operation.generated && operation.outcome)
      .sort((a, b) => b.outcome!.at_us - a.outcome!.at_us)
      .slice(0, 4),
  );
  const clients = $derived(board.monitor.details?.clients);
  const selected = $derived(board.selection.ifSelected(board.monitor.details?.key));

  $effect(() => {
    if (node >= nodes && nodes > 0) node = 0;
  });

  async function send(name: 'get' | 'put' | 'delete') {
    if (key === '') {
      board.toast.show('Enter a key first.');
      return;
    }
    if (device === undefined) return;
    // The checkers need to know in which order a client did things.
    if (device.latest?.finding === 'waiting') {
      board.toast.show(`The ${device.name} is still waiting for an answer. Let the run play, or use the other device.`);
      return;
    }
    board.selection.selectKey(key, keyspace);
    const command = `${keyspace === 'eventual' ? '' : `${keyspace}_`}${name} ${nodeName(node)} ${quoted(key)}`;
    await board.act(`${command} ${name === 'put' ? `${quoted(value)} ` : ''}as=${device.client}`);
  }

  /** Changes the workload of the generated clients, as in `per_second=3`. Returns why it was refused, or null. */
  async function changeWorkload(change: string): Promise<string | null> {
    return (await board.act(`workload ${change}`)) ? null : board.toast.text;
  }

  function valuesOf({ siblings }: KeyCopy): string {
    return siblings.map(({ actor, counter, value }) => `${value ?? 'deleted'} [${actor}:${counter}]`).join(' | ');
  }

  const SYMBOLS = { open: '…', done: '✓', old: '✕', failed: '✕' } as const;

  function outcomeOf({ outcome, finding }: OperationLine): keyof typeof SYMBOLS {
    if (!outcome) return 'open';
    if (finding === 'old') return 'old';
    return outcome.done ? 'done' : 'failed';
  }
</script>

{#snippet lines(shown: OperationLine[])}
  {#each shown as operation (operation.number)}
    <li data-number={operation.number} data-outcome={outcomeOf(operation)}>
      <button
        class="line"
        title="Show where {operation.key.name} is stored"
        onclick={() => (board.selection.key = operation.key)}>
        <span class="mark" aria-hidden="true">{SYMBOLS[outcomeOf(operation)]}</span>
        <span class="request"><b>{nodeName(operation.node)}</b> <span class="mono">{operation.text}</span></span>
        <span class="time muted number">
          {operation.outcome ? formatSpan(operation.outcome.at_us - operation.called_us) : 'waiting'}
        </span>
        {#if operation.outcome}
          {@const { text, receipt } = operation.outcome}
          <span class="answer">
            <span class="mono">{text}</span>
            {#if receipt && !operation.generated}<span class="receipt muted">{receipt}</span>{/if}
          </span>
        {/if}
      </button>
      {#if operation.finding !== 'fine'}
        <button class="button small" onclick={() => void board.why.ask({ operation: operation.number })}>Why?</button>
      {/if}
    </li>
  {/each}
{/snippet}

<div class="head">
  <h2>Clients</h2>
  {#each devices as { name } (name)}
    <button class="button small" aria-pressed={name === device?.name} onclick={() => (board.selection.device = name)}>
      Your {name}
    </button>
  {/each}
</div>
<form
  onsubmit={(event) => {
    event.preventDefault();
    void send('put');
  }}>
  <label>
    <span class="muted">Node</span>
    <select class="field" bind:value={node}>
      {#each { length: nodes } as _, index (index)}<option value={index}>
          {nodeName(index)}{down.includes(index) ? ' (down)' : ''}
        </option>{/each}
    </select>
  </label>
  <label>
    <span class="muted">Key</span><input
      class="field mono"
      bind:value={key}
      oninput={(event) => board.selection.selectKey(event.currentTarget.value, keyspace)}
      maxlength="64"
      autocomplete="off"
      spellcheck="false" />
  </label>
  <label>
    <span class="muted">Keyspace</span>
    <select class="field" bind:value={keyspace} onchange={() => board.selection.selectKey(key, keyspace)}>
      <option>eventual</option>
      <option>causal</option><option>strong</option>
    </select>
  </label>
  <label>
    <span class="muted">Value</span><input
      class="field mono"
      bind:value
      maxlength="200"
      autocomplete="off"
      spellcheck="false" />
  </label>
  <div class="buttons">
    <button class="button" type="submit">Put</button>
    <button class="button" type="button" onclick={() => void send('get')}>Get</button>
    <button class="button" type="button" onclick={() => void send('delete')}>Delete</button>
  </div>
</form>

{#if keyspace === 'causal' && device}
  <p class="context">
    <b>The {device.name} has seen {listed(device.has_seen) || 'nothing yet'}.</b>
    It sends this context with each request, and no node answers it with anything older.
  </p>
{/if}

{#if mine.length > 0}<ul class="mine" aria-label="Your requests">{@render lines(mine)}</ul>{/if}

{#if selected}
  <div class="replicas">
    <h3>
      <span class="mono">{selected.key.name}</span>
      is in {selected.partition === undefined ? `a ${selected.key.keyspace} shard` : `partition ${selected.partition}`},
      on {selected.owners.map(({ node: owner }) => nodeName(owner)).join(', ') || 'no node yet'}
      <button class="button small close" aria-label="Deselect the key" onclick={() => board.selection.selectKey(null)}>
        ×
      </button>
    </h3>
    <ol>
      {#each selected.owners as { node: owner, copy: copyState } (owner)}
        {@const copy = selected.copies[owner]}
        <li>
          <b>{nodeName(owner)}</b>
          {#if down.includes(owner)}<span class="muted">down</span>
          {:else}
            {#if copyState}<span class="muted">{copyState}</span>{/if}
            {#if copy}<span class="mono">{valuesOf(copy)}</span>
            {:else if selected.values[owner]?.length}<span class="mono">{selected.values[owner]}</span>
            {:else if copyState !== 'missing'}<span class="muted">no value</span>{/if}
          {/if}
        </li>
      {/each}
    </ol>
  </div>
{/if}

<div class="generated">
  {#if clients}
    <Slider
      name="clients"
      label="Generated clients"
      value={clients.per_second}
      unit="per s"
      range={{ min: 0, max: Math.max(RATE_MAX, clients.per_second) }}
      help="How many requests they send. They get, put and delete the keys k1, k2, … on random nodes."
      commit={(rate) => changeWorkload(`per_second=${rate}`)} />
    <Slider
      name="strong"
      label="Strong requests"
      value={(clients.strong_per_mille ?? 0) / 10}
      unit="%"
      range={{ min: 0, max: 100 }}
      help="How many of these requests use the strong keyspace. It has its own keys, and Raft makes them act like a single copy."
      commit={(percent) => changeWorkload(`strong=${shareOf(percent)}`)} />
  {/if}
  <ul class="others" aria-label="Requests from generated clients">{@render lines(generated)}</ul>
</div>

<style>
  h2 {
    margin-right: auto;
  }
  [data-outcome] {
    display: flex;
    align-items: start;
  }
  .head {
    display: flex;
    align-items: center;
    gap: 4px;
    margin-bottom: 10px;
  }
  form {
    display: grid;
    grid-template-columns: 116px 1fr;
    gap: 8px;
  }
  label {
    display: grid;
    gap: 3px;
    font-size: 12px;
    min-width: 0;
  }
  .buttons {
    grid-column: 1 / -1;
  }
  .buttons {
    display: grid;
    grid-template-columns: repeat(3, 1fr);
    gap: 6px;
  }
  ul {
    display: grid;
    gap: 2px;
    margin-inline: -8px;
  }
  .context,
  .mine {
    margin-top: 10px;
  }
  .line {
    width: 100%;
    display: grid;
    grid-template-columns: 16px 1fr auto;
    gap: 0 7px;
    align-items: baseline;
    text-align: left;
    border: 0;
    background: none;
    padding: 5px 8px;
    border-radius: 8px;
    cursor: pointer;
    font-size: 12.5px;
  }
  .line:hover {
    background: var(--sunken);
  }
  .mark {
    font-weight: 700;
    text-align: center;
    color: var(--soft);
  }
  [data-outcome='old'] .mark,
  [data-outcome='failed'] .mark {
    color: var(--old);
  }
  .request,
  .answer {
    min-width: 0;
    overflow-wrap: anywhere;
  }
  .answer {
    grid-column: 2 / -1;
    color: var(--soft);
  }
  .mine .answer {
    color: var(--ink);
  }
  .receipt {
    display: block;
    font-size: 12px;
  }
  .time {
    font-size: 11.5px;
  }
  .others .line {
    padding-block: 2px;
  }
  .others .answer {
    display: none;
  }
  .replicas {
    position: relative;
    margin-top: 10px;
    padding: 9px 34px 9px 11px;
    border-radius: 10px;
    background: var(--sunken);
    font-size: 12.5px;
  }
  .replicas h3 {
    display: flex;
    align-items: baseline;
    gap: 0.35em;
    flex-wrap: wrap;
    color: var(--soft);
    margin-bottom: 3px;
  }
  .replicas li {
    display: flex;
    gap: 8px;
    overflow-wrap: anywhere;
  }
  .close {
    min-height: 20px;
    width: 20px;
    padding: 0;
    border: 0;
    background: none;
    position: absolute;
    right: 9px;
    top: 8px;
  }
  .generated {
    display: grid;
    gap: 10px;
    margin-top: 14px;
    padding-top: 12px;
    border-top: 1px solid var(--line);
  }
  .others {
    min-height: 76px;
    align-content: start;
    margin-top: -4px;
  }
</style>
