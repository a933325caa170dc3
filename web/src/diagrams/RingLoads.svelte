<script lang="ts">
  // How many keys each server keeps, before and after a change, and how many the change has moved. For comparison,
  // `modulo_percent` is how many would move if each key were simply on server `hash mod N`.
  import type { Ring } from 'kv-wasm';
  import { colourOf } from '../stage/scenery';

  const { ring, names }: { ring: Ring; names: string[] } = $props();

  /** With more servers than this, only the two extremes get a bar. */
  const BARS_MAX = 9;

  const sorted = $derived(ring.loads.toSorted((one, other) => other.keys - one.keys));
  const showsExtremes = $derived(ring.loads.length > BARS_MAX);
  const loads = $derived(showsExtremes ? [sorted[0]!, sorted.at(-1)!] : ring.loads);
  const mostKeys = $derived(Math.max(1, ...loads.flatMap(({ keys, before }) => [keys, before ?? 0])));
  const differs = (keys: number, before: number | undefined) => before != null && before !== keys;
  const hasChanged = $derived(loads.some(({ keys, before }) => differs(keys, before)));
  const movedPercent = $derived(Math.floor((100 * ring.moved_keys) / Math.max(1, ring.keys)));
</script>

<table>
  <caption>
    {showsExtremes ? 'Most and fewest keys' : 'Keys on each server'}{#if hasChanged}<span>, before → after</span>{/if}
  </caption>
  <tbody>
    {#each loads as { node, keys, before } (node)}
      <tr style:--colour={colourOf(node)}>
        <th scope="row">{names[node]}</th>
        <td class="bar">
          {#if before}<i class="before" style:width="{(100 * before) / mostKeys}%"></i>{/if}
          <i style:width="{(100 * keys) / mostKeys}%"></i>
        </td>
        <td>
          {#if differs(keys, before)}<span>{before} →</span>{/if} <b>{keys}</b>
        </td>
      </tr>
    {/each}
  </tbody>
</table>
{#if ring.modulo_percent != null}
  <table>
    <caption>Keys that move</caption>
    <tbody>
      <tr style:--colour="var(--new)">
        <th scope="row">this ring</th>
        <td class="bar"><i style:width="{movedPercent}%"></i></td>
        <td><b>{movedPercent}%</b></td>
      </tr>
      <tr style:--colour="var(--wire)">
        <th scope="row">hash mod {ring.members.length}</th>
        <td class="bar"><i style:width="{ring.modulo_percent}%"></i></td>
        <td><b>{ring.modulo_percent}%</b></td>
      </tr>
    </tbody>
  </table>
{/if}

<style>
  table {
    width: 100%;
    border-spacing: 0 0.3em;
    font-variant-numeric: tabular-nums;
    white-space: nowrap;
  }
  caption,
  span {
    color: var(--soft);
    text-align: left;
    white-space: normal;
  }
  td span {
    white-space: nowrap;
  }
  th {
    padding-right: 0.5em;
    font-weight: 600;
    text-align: left;
  }
  td:last-child {
    padding-left: 0.5em;
    text-align: right;
  }
  .bar {
    position: relative;
    width: 100%;
  }
  i {
    position: absolute;
    inset: 0 auto 0 0;
    border-radius: 0.25em;
    background: var(--colour);
    transition: width 700ms;
  }
  .before {
    border: 1px dashed var(--soft);
    background: none;
  }
</style>
