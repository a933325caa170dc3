<script lang="ts">
  // The storage engine of one node: its memtables, its levels of tables, and its log, as bars. All levels have the
  // same scale. The memtables and the log have their own, because their sizes differ.
  import type { LogOffset, StorageStatus, TableStatus } from 'kv-wasm';
  import { count, formatBytes, formatShare, formatTimes } from '../state/format';

  const { storage }: { storage: StorageStatus } = $props();

  /** The number of the selected table. */
  let selected = $state<number | null>(null);

  const deepest = $derived(storage.levels.findLastIndex(({ tables }) => tables.length > 0));
  const rows = $derived(
    storage.levels.slice(0, deepest + 1).map((level, depth) => ({ ...level, name: `Level ${depth}` })),
  );
  const log = $derived(storage.log_bytes);
  const memtable = $derived(storage.memtable);
  const memory = $derived(memtable.bytes + memtable.waiting_bytes);
  const largest = $derived(Math.max(...rows.map((row) => row.bytes)));
  const table = $derived(rows.flatMap((row) => row.tables).find((one) => one.number === selected) ?? null);

  const memtableTitle = $derived(
    `Recent changes: ${formatBytes(memtable.bytes)} of ${formatBytes(memtable.limit_bytes)}. `
      + 'Once the memtable is full, it is written to a table',
  );

  const share = (bytes: number, whole: number) => `${(100 * bytes) / whole}%`;
  const offsetText = ({ segment, offset }: LogOffset) => `${segment}:${offset}`;
  const tableText = ({ fault, bytes, versions, first, last }: TableStatus) =>
    fault ?? `${formatBytes(bytes)}, ${count(versions, 'version')}, ${first} to ${last}`;
</script>

<div class="rows" role="list" aria-label="Levels of the store">
  <div class="row" role="listitem">
    <span class="name">Memtable</span>
    <span class="bar" title={memtableTitle}>
      <span class="part memory" style:width={share(memtable.bytes, Math.max(memory, memtable.limit_bytes))}></span>
      {#if memtable.waiting > 0}
        <span
          class="part waiting"
          style:width={share(memtable.waiting_bytes, Math.max(memory, memtable.limit_bytes))}
          title="{count(memtable.waiting, 'full memtable')} being written to tables"></span>
      {/if}
    </span>
    <span class="size number">{formatBytes(memory)}</span>
  </div>
  {#each rows as row (row.name)}
    <div class="row" role="listitem">
      <span class="name">{row.name}</span>
      <span class="bar">
        {#each row.tables as one (one.number)}
          <button
            class="part table"
            class:selected={one.number === selected}
            class:fault={one.fault !== undefined && one.fault !== null}
            style:width={share(one.bytes, largest)}
            aria-label="Table {one.number}: {tableText(one)}"
            title="Table {one.number}: {tableText(one)}"
            onmouseenter={() => {
              selected = one.number;
            }}
            onfocus={() => {
              selected = one.number;
            }}
            onclick={() => {
              selected = one.number;
            }}></button>
        {/each}
      </span>
      <span class="size number">{formatBytes(row.bytes)}</span>
    </div>
  {/each}
  <div class="row" role="listitem">
    <span class="name">Log</span>
    <span class="bar">
      {#each storage.segments as { number, bytes } (number)}
        <span class="part log" style:width={share(bytes, log)} title="Segment {number}: {formatBytes(bytes)}"></span>
      {/each}
    </span>
    <span class="size number">{formatBytes(log)}</span>
  </div>
</div>
<p class="detail">
  {#if table}
    <b>Table {table.number}</b> {tableText(table)}
  {:else if rows.length === 0}
    There are no tables yet. The first one is written when the memtable is full; play faster to see it.
  {:else}
    Point at a table to see its keys.
  {/if}
</p>
{#if storage.full}<p class="alarm">The disk is full. Writes are refused until there is room again.</p>{/if}
{#each storage.suspects as { first, last }, index (index)}
  <p class="alarm">Data was damaged. These keys may have lost changes: {first} to {last}</p>
{/each}

<dl class="stats">
  <div title="Write amplification: the number of bytes written to disk per byte that was stored">
    <dt>Write ampl.</dt>
    <dd class="number">{formatTimes(storage.write_amplification)}</dd>
  </div>
  <div title="Space amplification: the total size of all tables, relative to the deepest level">
    <dt>Space ampl.</dt>
    <dd class="number">{formatTimes(storage.space_amplification)}</dd>
  </div>
  <div title="How often the filter of a table lets through a key that the table does not have">
    <dt>False positives</dt>
    <dd class="number">{formatShare(storage.filter.false_positive_rate)}</dd>
  </div>
  <div title="The share of block reads that the cache answered">
    <dt>Cache hits</dt>
    <dd class="number">{formatShare(storage.cache.hit_rate)}</dd>
  </div>
  <div>
    <dt>Versions</dt>
    <dd class="number">{storage.entries}</dd>
  </div>
  <div>
    <dt>Not yet durable</dt>
    <dd class="number">{formatBytes(storage.unsynced_bytes)}</dd>
  </div>
  <div>
    <dt>Log ends at</dt>
    <dd class="number mono">{offsetText(storage.log_end)}</dd>
  </div>
  <div>
    <dt>Durable to</dt>
    <dd class="number mono">{offsetText(storage.log_durable)}</dd>
  </div>
</dl>

<style>
  .rows {
    display: grid;
    gap: 4px;
    font-size: 12.5px;
  }
  .row {
    display: grid;
    grid-template-columns: 66px minmax(0, 1fr) 66px;
    align-items: center;
    gap: 8px;
  }
  .name {
    color: var(--muted);
    white-space: nowrap;
  }
  .size {
    text-align: right;
    font-weight: 550;
    white-space: nowrap;
  }
  .bar {
    display: flex;
    height: 18px;
    border-radius: 4px;
    background: var(--sunken);
    overflow: hidden;
  }
  .part {
    flex: none;
    box-sizing: border-box;
    min-width: 2px;
    border: 0;
    padding: 0;
    background: var(--shade-3);
    border-right: 1px solid var(--card);
  }
  .memory {
    background: var(--soft);
  }
  .waiting {
    background: var(--shade-1);
  }
  .log {
    background: var(--shade-2);
  }
  .table {
    cursor: pointer;
  }
  .table.selected {
    background: var(--accent);
  }
  .table.fault {
    background: repeating-linear-gradient(45deg, var(--ink) 0 3px, var(--shade-3) 3px 6px);
  }
  .table:focus-visible {
    outline: 2px solid var(--accent);
    outline-offset: -2px;
  }
  .detail {
    margin: 6px 0 8px;
    min-height: 2.6em;
    font-size: 12.5px;
    line-height: 1.3;
    color: var(--soft);
    overflow-wrap: anywhere;
  }
  .alarm {
    margin: 0 0 8px;
    padding: 6px 10px;
    border-radius: 8px;
    background: var(--sunken);
    font-size: 12.5px;
    font-weight: 600;
    overflow-wrap: anywhere;
  }
</style>
