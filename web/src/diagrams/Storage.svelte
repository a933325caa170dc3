<script lang="ts">
  // Draws one node's store, entry by entry: a box for the commit log, one for the memtable, and one for each table.
  //
  // The reader follows one `key`. The diagram can also show the "trail" of a read of that key. The read visits the
  // memtable and then the tables from new to old, until it finds the key. Each visit is a numbered "stop", whose text
  // stands with its box.
  import type { Entries, Storage } from 'kv-wasm';
  import { count, formatBytes } from '../state/format';
  import Icon from '../stage/Icon.svelte';
  import FilterBits from './FilterBits.svelte';
  import { trailOf, type Stop } from './storage-trail';

  interface Props {
    storage: Storage;
    key: string;
    keyspace: string;
  }
  const { storage, key, keyspace }: Props = $props();

  /** A longer list takes two columns, if there is room. */
  const COLUMN_ROWS = 7;

  // `memory` is the memtable, and is absent while the node has no power.
  const { memory, log, tables } = $derived(storage);
  /** The tables that are drawn, from new to old. Of many tables, those that do not matter to the key are left out. */
  const drawnTables = $derived(tables.filter(({ entries }) => entries));
  const tableBytes = $derived(tables.reduce((sum, { bytes }) => sum + bytes, 0));
  /** The way of a read of the followed key, if one is shown. */
  const trail = $derived.by(() => {
    if (!memory || !key || !storage.shows_read) return null;
    const lookups = drawnTables.map(({ lookup }) => lookup);
    return trailOf(memory.has_key, lookups);
  });
  /** Whether a drawn entry has been replaced by a newer one, so that the legend must explain its look. */
  const hasReplaced = $derived.by(() => {
    const lists = [log, ...drawnTables.map(({ entries }) => entries)];
    return lists.some((entries) => entries?.rows.some((row) => row.is_replaced));
  });
  /** The text that the box of the commit log shows if it has no entries to list. */
  const emptyLogText = $derived(
    keyspace === 'strong' ? 'Strong writes are here as entries of the Raft log.' : 'No new writes.',
  );

  /** The word that compares the age of a drawn table with that of the others. */
  function ageLabelOf(place: number): string {
    if (drawnTables.length < 2) return 'disk';
    if (place === 0) return 'newest';
    return place === drawnTables.length - 1 ? 'oldest' : 'older';
  }
</script>

{#snippet rows(entries: Entries, emptyText: string, stop?: Stop)}
  <ul class:long={entries.rows.length > COLUMN_ROWS}>
    {#if entries.has_earlier}<li class="more" aria-label="earlier entries">⋯</li>{/if}
    {#each entries.rows as entry, place (place)}
      <li
        class:followed={entry.is_followed}
        class:replaced={entry.is_replaced}
        class:hit={stop?.isHit && entry.is_followed && !entry.is_replaced}>
        <span>{entry.key}</span>
        <svelte:element
          this={entry.is_replaced ? 'del' : 'span'}
          class="value"
          class:tombstone={entry.value === undefined}>
          {entry.value ?? 'deleted'}
        </svelte:element>
      </li>
    {:else}<li class="empty">{emptyText}</li>{/each}
    {#if entries.has_later}<li class="more" aria-label="later entries">⋯</li>{/if}
  </ul>
{/snippet}

{#snippet stopCaption(stop?: Stop)}
  <div class="stop" class:passed={stop?.number}>
    {#if stop?.number}<b>{stop.number}</b>{/if}
    {stop?.text}
  </div>
{/snippet}

<div class="store">
  <div class="part">
    <div class="box" role="group" aria-label="Commit log">
      <h2>Commit log</h2>
      <small>disk, {memory?.unsynced_bytes ? 'not synced' : 'by arrival'}</small>
      {@render rows(log, emptyLogText)}
    </div>
    {@render stopCaption()}
  </div>
  <div class="part">
    <div class="box memory" class:erased={!memory} role="group" aria-label="Memtable">
      <h2>Memtable</h2>
      <small>memory, sorted</small>
      {#if memory}
        {@const emptyText = memory.percent_full > 1 ? 'Only kv’s own records.' : 'No new writes.'}
        {@render rows(memory.entries, emptyText, trail?.memtable)}
        <div class="foot">
          <small>{memory.percent_full}% full</small>
          <div class="meter"><i style:width="{memory.percent_full}%"></i></div>
        </div>
      {:else}<small class="empty">Erased: there is no power.</small>{/if}
    </div>
    {@render stopCaption(trail?.memtable)}
  </div>
  {#each drawnTables as table, place (table.name)}
    {@const stop = trail?.tables[place]}
    <div class="part">
      <div class="box file" class:damaged={table.is_damaged} role="group" aria-label={table.name}>
        <h2>{table.name.replace('table', 'SSTable')}</h2>
        <small>{ageLabelOf(place)}, {formatBytes(table.bytes)}</small>
        {#if table.is_damaged}<strong><Icon name="zap" /> flipped bit</strong>{/if}
        {#if table.entries}{@render rows(table.entries, 'Only other records.', stop)}{/if}
        {#if table.filter.length > 0}
          {@const isFilterAsked = Boolean(stop?.number) && table.lookup !== 'out_of_range'}
          <div class="foot">
            <small>Bloom filter</small>
            <FilterBits {table} aspect={5} hasCircles={isFilterAsked} />
          </div>
        {/if}
      </div>
      {@render stopCaption(stop)}
    </div>
  {:else}
    <!-- No table is drawn. If the node has none at all, an empty box says so. -->
    {#if tables.length === 0}
      <div class="part">
        <div class="box erased">
          <h2>SSTables</h2>
          <small>disk, sorted</small>
          <small class="empty">None yet. A full memtable becomes one.</small>
        </div>
        {@render stopCaption()}
      </div>
    {/if}
  {/each}
</div>
<div class="summary">
  {#if trail}
    <span class="answer">
      <b>{key}: {storage.value || 'nothing'}.</b>
      A read opens {trail.tablesRead} of {count(tables.length, 'table')}.
    </span>
  {/if}
  {#if tables.length > 0}
    <span>
      {count(tables.length, 'table')} on disk: <b>{formatBytes(tableBytes)}</b>
      {#if drawnTables.length < tables.length}({tables.length - drawnTables.length} not drawn){/if}
    </span>
  {/if}
  {#if hasReplaced}<span><del class="replaced">value</del> replaced by a newer entry</span>{/if}
</div>

<style>
  .store {
    display: grid;
    grid-template-columns: repeat(auto-fit, minmax(8.4em, 1fr));
    gap: 0.2em 0.5em;
  }
  /* The boxes of a row end at the same height, however long the texts below them are. */
  .part {
    display: grid;
    grid-row: span 2;
    grid-template: subgrid / minmax(0, 1fr);
  }
  .box {
    display: flex;
    flex-direction: column;
    padding: 0.45em 0.4em 0.3em;
    border: 1.5px solid var(--line);
    border-radius: 10px;
    background: var(--card);
  }
  .memory {
    border-color: var(--new);
  }
  .erased {
    border: 1.5px dashed var(--wire);
    background: none;
  }
  .file {
    animation: drop var(--motion) ease-out;
  }
  .damaged {
    border: 1.5px dashed var(--old);
  }
  h2,
  small,
  strong {
    padding-inline: 0.25em;
  }
  h2 {
    font-size: 1em;
    font-weight: 700;
  }
  small {
    color: var(--soft);
    font-size: max(11px, 0.82em);
  }
  strong {
    color: var(--old);
    font-weight: 600;
    :global(svg) {
      width: 1em;
      height: 1em;
      vertical-align: -0.15em;
    }
  }
  ul {
    margin-block: 0.35em;
    padding: 0;
  }
  .long {
    columns: 2 7em;
    column-gap: 0.3em;
  }
  li {
    display: flex;
    justify-content: space-between;
    gap: 0.6em;
    margin-bottom: 2px;
    break-inside: avoid;
    padding: 0.15em 0.45em;
    border-radius: 0.35em;
    background: var(--field);
    > * {
      overflow: hidden;
      text-overflow: ellipsis;
      white-space: nowrap;
    }
    > :first-child {
      flex: none;
      max-width: 60%;
    }
  }
  .followed {
    font-weight: 700;
  }
  .tombstone {
    font-style: italic;
  }
  .replaced {
    background: var(--old-soft);
    color: var(--old);
  }
  del {
    text-decoration-color: color-mix(in srgb, currentColor 55%, transparent);
  }
  .hit {
    background: var(--ink);
    color: var(--ground);
  }
  .more {
    justify-content: center;
    padding: 0;
    background: none;
    color: var(--soft);
    line-height: 0.7;
  }
  .empty {
    padding: 0.35em 0.25em;
    background: none;
    color: var(--soft);
    font-size: max(11px, 0.82em);
  }
  /* In a wide table, the circles would cover each other. */
  .foot > :global(svg) {
    max-width: 14em;
  }
  .foot {
    margin-top: auto;
  }
  .meter {
    height: 0.5em;
    margin: 0.3em 0.25em 0.4em;
    overflow: hidden;
    border-radius: 0.25em;
    background: var(--line);
  }
  i {
    display: block;
    height: 100%;
    background: var(--new);
    transition: width 200ms;
  }
  .stop {
    display: flex;
    align-items: start;
    gap: 0.35em;
    padding: 0.2em 0.1em;
    color: var(--muted);
    font-size: max(11px, 0.9em);
    b {
      flex: none;
      width: 1.35em;
      border-radius: 50%;
      background: var(--ink);
      color: var(--ground);
      line-height: 1.35;
      text-align: center;
    }
  }
  .passed,
  .answer,
  .summary b {
    color: var(--ink);
  }
  .summary {
    display: flex;
    flex-wrap: wrap;
    justify-content: center;
    gap: 0.2em 1.5em;
    color: var(--soft);
    text-align: center;
    overflow-wrap: anywhere;
    del {
      padding-inline: 0.35em;
      border-radius: 0.35em;
    }
  }
  @container diagram (width >= 640px) {
    /* The figure keeps its height while entries and the way of a read come and go. */
    .box {
      min-height: 16em;
    }
    .stop {
      min-height: 3em;
    }
  }
  @keyframes drop {
    from {
      translate: -2em 0;
    }
  }
</style>
