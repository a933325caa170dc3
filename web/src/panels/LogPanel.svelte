<script lang="ts">
  // The event log: the events of the nodes and the actions of the user, newest first.
  import type { Board } from '../board/board';
  import { formatClock, nodeName } from '../state/format';
  import { visible } from '../state/log';

  const { board }: { board: Board } = $props();

  let node = $state<number | null>(null);
  let detail = $state(false);

  const nodes = $derived(board.playback.frame?.nodes.count ?? 0);
  const lines = $derived(visible(board.monitor.log, { node, detail }).slice(0, 150));

  const LABELS = { trace: '', info: '', warning: 'warning', error: 'error', you: '' } as const;
</script>

<div class="head">
  <h2>Event log</h2>
  <label class="detail" title="Also show individual requests and messages">
    <input type="checkbox" bind:checked={detail} /> requests
  </label>
  <select class="field" aria-label="Show events of" bind:value={node}>
    <option value={null}>all</option>
    {#each { length: nodes } as _, index (index)}<option value={index}>{nodeName(index)}</option>{/each}
  </select>
</div>
{#if lines.length === 0}<p class="muted">No events yet.</p>{/if}
<ol>
  {#each lines as line (line.id)}
    <li data-kind={line.kind} title={line.cause ? `Cause: ${line.cause}` : undefined}>
      <span class="at number muted">{formatClock(line.at)}</span>
      <span class="who">{line.kind === 'you' ? 'you' : line.node === null ? '' : nodeName(line.node)}</span>
      <span class="text" class:mono={line.kind === 'you'}>
        {#if LABELS[line.kind]}<b class="tag">{LABELS[line.kind]}</b>
        {/if}{line.text}
      </span>
    </li>
  {/each}
</ol>

<style>
  .head {
    display: flex;
    align-items: center;
    gap: 9px;
    margin-bottom: 8px;
  }
  h2 {
    margin-right: auto;
  }
  .head select {
    width: 66px;
    min-height: 28px;
  }
  .detail {
    display: flex;
    gap: 5px;
    align-items: center;
    font-size: 12px;
    color: var(--soft);
  }
  .detail input {
    accent-color: var(--ink);
    margin: 0;
  }
  li {
    display: grid;
    grid-template-columns: 62px 35px 1fr;
    gap: 6px;
    padding: 3px 0;
    font-size: 12.5px;
    line-height: 1.42;
    border-bottom: 1px solid var(--line);
  }
  .at {
    font-family: var(--mono);
    font-size: 11px;
    line-height: 1.65;
  }
  .who {
    font-weight: 650;
  }
  .text {
    min-width: 0;
    overflow-wrap: anywhere;
    color: var(--soft);
  }
  [data-kind='you'] .text,
  [data-kind='you'] .who {
    color: var(--accent);
    font-weight: 600;
  }
  [data-kind='warning'] .text,
  [data-kind='error'] .text {
    color: var(--ink);
  }
  .tag {
    font-size: 11px;
    font-weight: 650;
    border: 1px solid var(--strong-line);
    border-radius: 4px;
    padding: 0 4px;
    margin-right: 3px;
  }
  [data-kind='error'] .tag {
    background: var(--ink);
    color: var(--background);
    border-color: var(--ink);
  }
</style>
