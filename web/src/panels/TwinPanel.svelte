<script lang="ts">
  // Starts a twin of the run, and lists the requests that got other answers there.
  import type { SettingValue } from 'kv-wasm';
  import type { Board } from '../board/board';
  import { count, formatClock, label } from '../state/format';

  const { board }: { board: Board } = $props();

  let name = $state('read_quorum');
  let value = $state(3);
  let refusal = $state<string | null>(null);

  const row = $derived(board.playback.table.find((one) => one.name === name));
  const leftOut = $derived(board.monitor.details?.twin?.left_out ?? 0);

  async function set(event: Event, change: SettingValue | null) {
    event.preventDefault();
    refusal = await board.twin.set(change);
  }
</script>

<h2>What if one setting were different?</h2>
<p>A twin has the same seed, faults and requests as this run, and follows it on the timeline.</p>
<form onsubmit={(event) => void set(event, { name, value })}>
  <select
    class="field"
    aria-label="Setting in the twin"
    bind:value={name}
    onchange={(event) => (value = board.settings.value(event.currentTarget.value) ?? 0)}>
    {#each board.playback.table as one (one.name)}<option value={one.name}>
        {label(one.name)}{one.unit && ` (${one.unit})`}
      </option>{/each}
  </select>
  <input
    class="field number"
    aria-label="Value in the twin"
    type="number"
    required
    min={row?.min}
    max={row?.max}
    bind:value />
  <button class="button">Compare</button>
  <button class="button" type="button" disabled={!board.twin.change} onclick={(event) => void set(event, null)}>
    End the twin
  </button>
</form>
<p class="muted">{row?.meaning} In this run: {board.settings.value(name)}.</p>
{#if refusal}<p role="alert">This twin is not possible: {refusal}</p>{/if}
{#if board.twin.change}
  <h2>The first different answer for each key</h2>
  <ol aria-label="Differences">
    {#each board.twin.differences as difference (difference.key.name)}
      <li>
        <button onclick={() => board.showDifference(difference)}>
          <span class="muted number">{formatClock(difference.at_us)} {difference.request}</span>
          <span><b>{difference.original}</b> here, <b>{difference.twin}</b> in the twin</span>
        </button>
      </li>
    {:else}<li>None so far. Try a crash or a cut.</li>{/each}
  </ol>
  <p class="muted">
    Message timing differs in the twin, so a race can also go the other way.
    {#if leftOut > 0}The twin could not repeat {count(leftOut, 'action')}.{/if}
  </p>
{/if}

<style>
  p {
    margin: 6px 0 14px;
  }
  form {
    display: grid;
    grid-template-columns: minmax(0, 1fr) 116px;
    gap: 8px;
  }
  li button {
    display: grid;
    width: 100%;
    padding: 6px 0;
    border: 0;
    border-bottom: 1px solid var(--line);
    background: none;
    text-align: left;
    overflow-wrap: anywhere;
    cursor: pointer;
  }
  li button:hover {
    background: var(--sunken);
  }
</style>
