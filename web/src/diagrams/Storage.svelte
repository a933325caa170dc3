<script lang="ts">
  // The way of a write through one node's store: the commit log, the memtable, and the levels of tables.
  import type { Storage } from 'kv-wasm';
  import { count, formatBytes } from '../state/format';
  import Bloom from './Bloom.svelte';
  import Icon from '../stage/Icon.svelte';

  interface Props {
    storage: Storage;
    name: string;
    key: string;
    /** Whether a Bloom filter is shown before the reader chooses a table. */
    showsFilter: boolean;
  }
  const { storage, name, key, showsFilter }: Props = $props();

  let chosen = $state('');
  const { memory, log, tables } = $derived(storage);
  const entry = $derived(storage.value ? `${key}: ${storage.value}` : key);
  const levels = $derived([...new Set(tables.map(({ level }) => level))]);
  const readable = $derived(showsFilter || chosen ? tables.filter(({ filter }) => filter.length > 0) : []);
  const table = $derived(
    readable.find(({ name }) => name === chosen) ?? readable.find(({ lookup }) => lookup === 'found') ?? readable[0],
  );
  const logged = $derived(log.reduce((sum, [, bytes]) => sum + bytes, 0));
  /** The bytes of the log that fill its bar. */
  const LOG_BAR = 160_000;
  const fill = (bytes: number, most: number) => `${Math.min(100, (100 * bytes) / most)}%`;
</script>

{#snippet ownEntry()}{#if memory?.has_key}{#key entry}<span class="chip">{entry}</span>{/key}{/if}{/snippet}

<div class="way">
  <div class="station">
    <h2><Icon name="hard-drive" /> Commit log <small>disk</small></h2>
    <div class="meter tape"><i style:width={fill(logged, LOG_BAR)}></i></div>
    <small>
      {formatBytes(logged)}{memory?.unsynced_bytes ? `, ${formatBytes(memory.unsynced_bytes)} not synced` : ''}
    </small>
    {@render ownEntry()}
  </div>
  <Icon name="arrow-right" />
  <div class="station memory" class:erased={!memory}>
    <h2><Icon name="memory-stick" /> Memtable <small>memory of {name}</small></h2>
    {#if memory}
      <div class="meter"><i style:width={fill(...memory.bytes)}></i></div>
      <small>{count(memory.versions, 'write')}{memory.waiting > 0 ? `; ${memory.waiting} full, waiting` : ''}</small>
      {@render ownEntry()}
    {:else}<small>Erased: there is no power.</small>{/if}
  </div>
  <Icon name="arrow-right" />
  <div class="station tables">
    <h2>
      <Icon name="hard-drive" /> SSTables
      <small>disk{memory?.jobs[0] ? `: ${memory.jobs[0]} flushed, ${count(memory.jobs[1], 'compaction')}` : ''}</small>
    </h2>
    {#each levels as level (level)}
      <div class="level">
        {#if level !== undefined}<small>Level {level}</small>{/if}
        {#each tables.filter((it) => it.level === level) as it (it.name)}
          <button
            class="file"
            class:damaged={it.is_damaged}
            aria-pressed={it === table}
            onclick={() => (chosen = it === table ? '' : it.name)}>
            {it.name}
            {#if it.is_hidden}<span class="chip old">older {key}</span>
            {:else if it.lookup === 'found'}<span class="chip">{entry}</span>
            {:else}<small>{formatBytes(it.bytes)}</small>{/if}
            {#if it.is_damaged}<b><Icon name="zap" /> flipped bit</b>{/if}
          </button>
        {/each}
      </div>
    {:else}<small>None yet. A full memtable becomes one.</small>{/each}
  </div>
</div>
{#if table}<Bloom tables={[table]} {key} />{/if}

<style>
  .way {
    display: grid;
    grid-template-columns: minmax(0, 1fr) auto minmax(0, 1fr);
    align-items: center;
    gap: 0.15em;
    > :global(svg) {
      width: 1.3em;
      height: 1.3em;
      color: var(--muted);
    }
    > :global(svg:nth-of-type(2)) {
      grid-area: 2 / 3;
      justify-self: center;
      rotate: 90deg;
    }
  }
  .station {
    display: grid;
    align-content: start;
    align-self: stretch;
    justify-items: start;
    gap: 0.3em;
    min-height: 7.4em;
    padding: 0.5em 0.6em;
    border-radius: 12px;
    background: var(--field);
  }
  .tables {
    grid-column: 1 / -1;
  }
  .memory {
    border: 1.5px solid var(--new);
    background: none;
  }
  .erased {
    border: 1.5px dashed var(--muted);
  }
  h2 {
    font-size: 1em;
    font-weight: 600;
    :global(svg) {
      width: 1.15em;
      height: 1.15em;
      vertical-align: -0.2em;
    }
  }
  small {
    color: var(--soft);
    font-size: max(11px, 0.88em);
    font-weight: 400;
  }
  .meter {
    width: 100%;
    height: 1.3em;
    overflow: hidden;
    border-radius: 0.35em;
    background: var(--line);
  }
  i {
    display: block;
    height: 100%;
    background: var(--new);
    transition: width 200ms;
  }
  .tape i {
    background: repeating-linear-gradient(90deg, var(--term-ink) 0 5px, transparent 0 7px);
  }
  .chip {
    max-width: 100%;
    background: var(--slate);
    color: #fff;
    white-space: normal;
    overflow-wrap: anywhere;
    animation: arrive var(--motion) ease-out;
  }
  .chip.old {
    background: var(--old-soft);
    color: var(--old);
  }
  .level {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    gap: 4px;
  }
  .file {
    display: grid;
    padding: 0.2em 0.5em;
    border: 1.5px solid var(--wire);
    border-radius: 0.2em 0.9em 0.2em 0.2em;
    background: var(--card);
    text-align: center;
    animation: drop var(--motion) ease-out;
  }
  .damaged {
    border: 2px dashed var(--old);
    b {
      color: var(--old);
    }
    :global(svg) {
      width: 1em;
      height: 1em;
      vertical-align: -0.15em;
    }
  }
  .file:hover,
  [aria-pressed='true'] {
    border-color: var(--ink);
  }
  @container diagram (width >= 720px) {
    .way {
      grid-template-columns: minmax(0, 1fr) auto minmax(0, 1fr) auto minmax(0, 2fr);
      font-size: 1.1em;
      > :global(svg:nth-of-type(2)) {
        grid-area: auto;
        rotate: none;
      }
    }
    .station {
      grid-column: auto;
      min-height: 11em;
    }
  }
  @keyframes drop {
    from {
      translate: 0 -2em;
    }
  }
</style>
