<script lang="ts">
  // The gossip tables: the latest heartbeat that each node has of each other one, and the timer that it has reset.
  import type { Gossip, Heartbeat } from 'kv-wasm';

  const { gossip, names }: { gossip: Gossip; names: string[] } = $props();
  const observers = $derived(gossip.tables.map(([node]) => node));
  const single = $derived(names.length > 9 ? gossip.tables[0] : undefined);
</script>

{#snippet cell({ count, silence_ms: [silent, allowed], suspected }: Heartbeat, name = '')}
  <div class:suspected class:own={allowed === 0} title={suspected ? 'suspected' : undefined}>
    {#if name}<small>{name}</small>{/if}
    {count}{suspected ? ' ✕' : ''}
    {#if allowed > 0}<i style:scale="{Math.min(1, silent / allowed)} 1"></i>{/if}
  </div>
{/snippet}

{#if single}
  <div class="many">
    {#each single[1] as row (row.node)}{@render cell(row, names[row.node])}{/each}
  </div>
{:else}
  <table>
    <thead>
      <tr>
        <th scope="col">of</th>{#each observers as node (node)}<th scope="col">{names[node]}</th>{/each}
      </tr>
    </thead>
    <tbody>
      {#each gossip.tables as [observer, rows] (observer)}
        <tr>
          <th scope="row">{names[observer]} has</th>
          {#each rows.length > 0 ? observers : [] as node (node)}
            {@const row = rows.find((it) => it.node === node)}
            <td>
              {#if row}{@render cell(row)}{/if}
            </td>
          {:else}
            <td class="down" colspan={observers.length}>no power</td>
          {/each}
        </tr>
      {/each}
    </tbody>
  </table>
{/if}
<p>A higher heartbeat resets the bar. When the bar is full, that server is suspected.</p>

<style>
  table {
    width: 100%;
    max-width: 34em;
    margin: 0 auto;
    border-spacing: 4px;
    table-layout: fixed;
  }
  th {
    font-weight: 620;
    white-space: nowrap;
  }
  th:first-child {
    width: 3.6em;
    color: var(--soft);
    text-align: right;
  }
  .many {
    display: grid;
    grid-template-columns: repeat(auto-fill, minmax(3.3em, 1fr));
    gap: 3px;
    font-size: 0.85em;
    line-height: 1.1;
  }
  .down {
    color: var(--muted);
    text-align: center;
  }
  td > div,
  .many > div {
    position: relative;
    padding: 0.3em 0 0.55em;
    overflow: hidden;
    border: 1px solid var(--line);
    border-radius: 0.45em;
    background: var(--card);
    font-variant-numeric: tabular-nums;
    text-align: center;
    white-space: nowrap;
  }
  div.own {
    background: var(--new-soft);
    font-weight: 680;
  }
  div.suspected {
    background: var(--old-soft);
    color: var(--old);
    font-weight: 680;
  }
  small {
    display: block;
    color: var(--soft);
  }
  i {
    position: absolute;
    inset: auto 0 0;
    height: 0.3em;
    background: currentColor;
    transform-origin: left;
  }
</style>
