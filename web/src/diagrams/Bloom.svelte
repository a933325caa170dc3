<script lang="ts">
  // The Bloom filters of tables, each with the bits that a key would have set. The reader can type any key.
  import type { Lookup, Table } from 'kv-wasm';
  import FilterBits from './FilterBits.svelte';
  import KeyInput from './KeyInput.svelte';

  interface Props {
    tables: Table[];
    /** The key that is looked up in the filters. */
    key: string;
    followKey: (key: string) => void;
  }
  const { tables, key, followKey }: Props = $props();

  const VERDICTS: Record<Lookup, string> = {
    unknown: '',
    out_of_range: 'out of range',
    ruled_out: 'certainly not',
    false_positive: 'perhaps: read in vain',
    found: 'perhaps: found',
  };
  const drawn = $derived(tables.filter(({ filter }) => filter.length > 0));
</script>

<label>
  Type a key
  <KeyInput {key} {followKey} />
</label>
<div class="filters">
  {#each drawn as table (table.name)}
    <div class={table.lookup}>
      <FilterBits {table} />
      <small>{table.name}</small> <b>{VERDICTS[table.lookup]}</b>
    </div>
  {:else}<p>There are no filters without power.</p>{/each}
</div>
{#if drawn.length > 0}<p>The circles are the bits of “{key}”. One hollow circle proves that the table lacks it.</p>{/if}

<style>
  label {
    font-weight: 600;
    text-align: center;
  }
  label :global(input) {
    width: 10em;
    margin-left: 0.4em;
    font-size: 16px;
  }
  .filters {
    display: flex;
    flex-wrap: wrap;
    justify-content: center;
    gap: 6px;
  }
  .filters > div {
    flex: 0 0 clamp(118px, 19cqw, 290px);
    padding: 4px;
    border: 2px solid var(--line);
    border-radius: 10px;
    text-align: center;
  }
  .filters > :is(.found, .false_positive) {
    border-color: var(--tone);
  }
  .found {
    --tone: var(--good);
  }
  .false_positive {
    --tone: var(--old);
  }
  small {
    color: var(--soft);
    font-size: max(11px, 0.88em);
  }
  b {
    display: block;
    color: var(--tone, var(--soft));
    font-size: max(11px, 0.92em);
    font-weight: 600;
  }
</style>
