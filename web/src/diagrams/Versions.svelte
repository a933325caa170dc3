<script lang="ts">
  // A table of version vectors. Each row is a server's copy of a key, or the context of a client. Each column counts
  // the writes that the row has seen from one server. Two rows are compared, and the reader can choose which.
  import type { Versions } from 'kv-wasm';
  import LongestVector from './LongestVector.svelte';
  import Swatch from './Swatch.svelte';
  import { compare, counterText, mostTelling } from './vectors';

  interface Props {
    versions: Versions;
    /** The key of the table. */
    key: string;
    /** The names of the servers. A row with one of these names gets the swatch of that server. */
    names: string[];
    /** The names of the rows that the reader has chosen, the latest last. */
    chosen: string[];
    choose: (rows: string[]) => void;
  }
  const { versions, key, names, chosen, choose }: Props = $props();

  type Row = Versions['rows'][number];

  /** If no counter is higher than this, each write is also drawn as a dot, or "pip". */
  const PIPS_MAX = 6;
  const SIGNS = { equal: '=', before: '<', after: '>', concurrent: '∥' };

  // `writers` are the columns. A strong key has no vector, and so only the column "revision". `threshold` is the most
  // counters that a vector keeps, which applies only to an eventual key.
  const { writers, rows, threshold, longest } = $derived(versions);
  const hasPruned = $derived(rows.some(({ pruned }) => pruned.includes(true)));
  const highestCounter = $derived(Math.max(0, ...rows.flatMap(({ counters }) => counters)));
  const hasPips = $derived(highestCounter <= PIPS_MAX);

  /** The two rows that are compared, in the order of the table. The reader's latest choices go before the default. */
  const [first, second] = $derived.by(() => {
    // By default, the two rows that differ in the most instructive way: concurrent ones, if there are any.
    const defaultNames = mostTelling(rows.map(({ counters }) => counters)).map((index) => rows[index]?.name);
    const preferred = [...new Set([...chosen.toReversed(), ...defaultNames])];
    const compared = preferred.filter((name) => rows.some((row) => row.name === name)).slice(0, 2);
    return rows.filter(({ name }) => compared.includes(name));
  });

  const verdict = $derived.by(() => {
    if (!first || !second) return '';

    switch (compare(first.counters, second.counters)) {
      case 'equal':
        return `${first.name} and ${second.name} have seen the same writes.`;
      case 'before':
        return `${first.name} is before ${second.name}, which has seen all the same writes, and more.`;
      case 'after':
        return `${second.name} is before ${first.name}, which has seen all the same writes, and more.`;
      case 'concurrent':
        return `${first.name} and ${second.name} are concurrent: each has seen a write that the other has not.`;
    }
  });

  /** The row with which this one is compared, if any. */
  function counterpartOf(row: Row): Row | undefined {
    if (row === first) return second;
    if (row === second) return first;
    return undefined;
  }
</script>

{#if longest && threshold}<LongestVector vector={longest} server={names[longest.node] ?? ''} {threshold} />{/if}
{#if writers.length === 0}
  <p>Each write will be counted here, under the name of the server that handles it.</p>
{:else}
  <table>
    {#if longest}<caption>The copies of “{key}”</caption>{/if}
    <thead>
      <tr>
        <th scope="col" rowspan="2">compare</th>
        <th scope="col" rowspan="2">holds</th>
        <th scope="colgroup" class="writer" colspan={writers.length}>
          latest write seen{writers[0] === 'revision' ? '' : ' from'}
        </th>
      </tr>
      <tr>
        {#each writers as writer (writer)}<th scope="col" class="writer">{writer}</th>{/each}
      </tr>
    </thead>
    <tbody>
      {#each rows as row (row.name)}
        {@const other = counterpartOf(row)}
        <tr class:compared={other}>
          <th scope="row">
            <button
              class="plain-button"
              aria-pressed={other !== undefined}
              onclick={() => choose([...chosen.slice(-1), row.name])}>
              {#if names.includes(row.name)}<Swatch node={names.indexOf(row.name)} />{/if}{row.name}
            </button>
          </th>
          <td><span class="chip {row.value.tone}">{row.value.text}</span></td>
          {#each row.counters as counter, writer (writer)}
            {@const otherCounter = other?.counters[writer] ?? counter}
            {@const pips = hasPips && !row.pruned[writer] ? counter : 0}
            <td>
              <span class="counter" class:ahead={counter > otherCounter}>
                {#if row.pruned[writer]}<del>{counterText(counter)}</del>{:else}{counterText(counter)}{/if}
                {#each { length: pips }, write (write)}<i class:only={write >= otherCounter}></i>{/each}
              </span>
            </td>
          {/each}
        </tr>
      {/each}
    </tbody>
  </table>
  <p class="relation">
    {#if first && second}<b>{first.name} {SIGNS[compare(first.counters, second.counters)]} {second.name}</b>{/if}
    {verdict}
  </p>
  {#if hasPruned}
    <p>A counter that is struck out is not in the vector. The server remembers it for all keys together.</p>
  {:else if threshold && !longest}
    <p class="note">Each server numbers its writes. A vector keeps up to {threshold} of these counters.</p>
  {/if}
{/if}

<style>
  table {
    margin: 0 auto;
    font-size: clamp(12px, 2.6cqw, 18px);
    border-spacing: 0.5em 0.2em;
    text-align: center;
  }
  caption,
  thead th {
    color: var(--muted);
    font-weight: 400;
    vertical-align: bottom;
  }
  .writer {
    padding-inline: 0.4em;
    text-align: left;
  }
  button {
    width: 100%;
    padding-block: 0.15em;
  }
  .chip {
    display: inline-block;
    white-space: normal;
  }
  .counter {
    display: flex;
    align-items: center;
    gap: 2px;
    padding-inline: 0.4em;
    border-radius: 0.4em;
    color: var(--muted);
    font-size: 1.15em;
    font-variant-numeric: tabular-nums;
  }
  .compared .counter {
    color: var(--ink);
    font-weight: 700;
  }
  del {
    color: var(--muted);
    font-weight: 400;
  }
  i {
    width: 0.4em;
    height: 0.9em;
    border-radius: 2px;
    background: var(--wire);
  }
  .only {
    height: 1.15em;
    background: var(--new);
  }
  .ahead {
    background: var(--new-soft);
  }
  p.relation {
    min-height: 4em;
  }
  b {
    display: block;
    color: var(--ink);
    font-size: 1.3em;
  }
  @container diagram (width < 480px) {
    .note {
      display: none;
    }
  }
</style>
