<script lang="ts">
  // The Bloom filters of tables, each with the bits that a key would have set. The reader can type any key.
  import type { Lookup, Table } from 'kv-wasm';

  interface Props {
    tables: Table[];
    key: string;
    look?: (key: string) => void;
  }
  const { tables, key, look }: Props = $props();

  /** The key follows a moment later. */
  let typed = $state<string | null>(null);
  const VERDICTS: Record<Lookup, string> = {
    unknown: '',
    out_of_range: 'out of range',
    ruled_out: 'certainly not',
    false_positive: 'perhaps: read in vain',
    found: 'perhaps: found',
  };
  const isSet = ({ filter }: Table, bit: number) => ((filter[bit >> 3] ?? 0) >> (bit & 7)) % 2 === 1;
  const drawn = $derived(tables.filter(({ filter }) => filter.length > 0));
  const columnsOf = ({ filter }: Table) => Math.ceil(Math.sqrt(16 * filter.length));

  function pattern(table: Table, wanted: boolean): string {
    const columns = columnsOf(table);
    const bits = Array.from({ length: 8 * table.filter.length }, (_, bit) => bit);
    const own = bits.filter((bit) => isSet(table, bit) === wanted);
    return own.map((bit) => `M${bit % columns} ${Math.floor(bit / columns)}h0`).join('');
  }
</script>

{#if look}
  <label>
    Type a key
    <input
      maxlength="24"
      autocapitalize="off"
      spellcheck="false"
      value={typed ?? key}
      onblur={() => (typed = null)}
      oninput={({ currentTarget: { value } }) => (typed = value) && look(value)} />
  </label>
{/if}
<div class="filters">
  {#each drawn as table (table.name)}
    {@const [columns, bits] = [columnsOf(table), 8 * table.filter.length]}
    <div class={table.lookup}>
      <svg
        viewBox="-2 -2 {columns + 3} {Math.ceil(bits / columns) + 3}"
        role="img"
        aria-label="The {bits} bits of the Bloom filter of {table.name}">
        <path class="clear" d={pattern(table, false)} /><path d={pattern(table, true)} />
        {#each table.positions as bit, index (index)}
          <circle class:set={isSet(table, bit)} cx={bit % columns} cy={Math.floor(bit / columns)} r={columns / 24} />
        {/each}
      </svg>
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
  input {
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
  svg {
    display: block;
  }
  path {
    stroke: var(--wire);
    stroke-width: 0.8;
    stroke-linecap: square;
  }
  .clear {
    stroke: var(--field);
  }
  circle {
    fill: var(--ground);
    stroke: var(--ink);
    stroke-width: 2;
    vector-effect: non-scaling-stroke;
    transition:
      cx 250ms,
      cy 250ms;
  }
  circle.set {
    fill: var(--new);
    stroke: var(--ground);
  }
</style>
