<script lang="ts">
  // Shows the threshold at work in a whole cluster: the longest version vector among the keys that were written last,
  // with its pruned pairs struck out, and what pruning costs.
  import type { LongestVector } from 'kv-wasm';
  import { count } from '../state/format';
  import { counterText } from './vectors';

  interface Props {
    vector: LongestVector;
    /** The name of the server that has the copy. */
    server: string;
    threshold: number;
  }
  const { vector, server, threshold }: Props = $props();

  const kept = $derived(vector.pairs.filter(({ is_pruned }) => !is_pruned).length);
  const explanation = $derived.by(() => {
    if (kept > threshold) return 'A write prunes a pair, but only once all servers have compared what they hold.';
    if (kept < vector.pairs.length) return 'Pruning loses no write here, but the owners must keep asking all servers.';
    return `Pairs of former servers stay until a vector has more than ${threshold}.`;
  });
</script>

<div role="group" aria-label="Longest vector">
  <p>Longest vector of the latest writes: <b>{vector.key}</b> on {server}, <b>{count(kept, 'pair')}</b></p>
  <ul>
    {#each vector.pairs as { writer, counter, is_pruned }, place (place)}
      <li class:pruned={is_pruned}>
        <svelte:element this={is_pruned ? 'del' : 'span'}>{writer}: {counterText(counter)}</svelte:element>
      </li>
    {/each}
  </ul>
  <p>{explanation}</p>
</div>

<style>
  div {
    display: grid;
    gap: 0.25em;
    padding-bottom: 0.4em;
    border-bottom: 1px solid var(--line);
  }
  b {
    color: var(--ink);
  }
  ul {
    display: flex;
    flex-wrap: wrap;
    justify-content: center;
    gap: 3px;
    font-variant-numeric: tabular-nums;
  }
  li {
    padding-inline: 0.4em;
    border: 1px solid transparent;
    border-radius: 0.4em;
    background: var(--new-soft);
    white-space: nowrap;
  }
  .pruned {
    border: 1px dashed var(--wire);
    background: none;
    color: var(--muted);
  }
</style>
