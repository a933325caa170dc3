<script lang="ts">
  // The version vectors of the copies, and the contexts of the clients. Any two can be compared.
  import type { Versions } from 'kv-wasm';
  import { compare, mostTelling } from './vectors';

  const { versions }: { versions: Versions } = $props();

  /** The names of the rows that the reader has chosen, the latest last. */
  let chosen = $state<string[]>([]);
  const { writers, rows, threshold } = $derived(versions);
  const [first, second] = $derived.by(() => {
    const telling = mostTelling(rows.map(({ counters }) => counters)).map((index) => rows[index]?.name);
    const names = [...new Set([...chosen.toReversed(), ...telling])].filter((name) =>
      rows.some((row) => row.name === name),
    );
    return rows.filter(({ name }) => names.slice(0, 2).includes(name));
  });
  const verdict = $derived.by(() => {
    if (!first || !second) return '';
    return {
      equal: `${first.name} and ${second.name} have seen the same writes.`,
      before: `${first.name} is before ${second.name}, which has seen all the same writes, and more.`,
      after: `${second.name} is before ${first.name}, which has seen all the same writes, and more.`,
      concurrent: `${first.name} and ${second.name} are concurrent: each has seen a write that the other has not.`,
    }[compare(first.counters, second.counters)];
  });
</script>

{#if writers.length === 0}
  <p>Each write will be counted here, under the name of the server that handles it.</p>
{:else}
  <table>
    <thead>
      <tr>
        <th scope="col">compare</th>
        <th scope="col">holds</th>
        {#each writers as writer (writer)}<th scope="col">
            {writer === 'revision' ? writer : `from ${writer}`}
          </th>{/each}
      </tr>
    </thead>
    <tbody>
      {#each rows as row (row.name)}
        {@const other = row === first ? second : row === second ? first : undefined}
        <tr class:compared={other}>
          <th scope="row">
            <button
              class="plain-button"
              aria-pressed={other !== undefined}
              onclick={() => (chosen = [...chosen.slice(-1), row.name])}>
              {row.name}
            </button>
          </th>
          <td class="value {row.value.tone}">{row.value.text}</td>
          {#each row.counters as counter, writer (writer)}
            <td><span class:ahead={other && counter > other.counters[writer]!}>{counter || '–'}</span></td>
          {/each}
        </tr>
      {/each}
    </tbody>
  </table>
  <p class="verdict">{verdict}</p>
  {#if threshold}<p class="note">
      Each number is the latest write seen from that server. A vector keeps {threshold} of them.
    </p>{/if}
{/if}

<style>
  table {
    margin: 0 auto;
    border-spacing: 0.7em 0.3em;
    text-align: center;
  }
  thead th {
    color: var(--muted);
    font-weight: 450;
  }
  button {
    width: 100%;
    padding-block: 0.15em;
  }
  .value {
    color: var(--tone);
    font-weight: 680;
  }
  span {
    display: inline-block;
    min-width: 2.2em;
    border-radius: 0.5em;
    color: var(--muted);
    font-size: 1.15em;
    font-variant-numeric: tabular-nums;
  }
  .compared span {
    color: var(--ink);
    font-weight: 680;
  }
  .compared .ahead {
    background: var(--new);
    color: var(--ground);
  }
  p.verdict {
    min-height: 2.6em;
    color: var(--ink);
    font-weight: 560;
  }
  @container (max-width: 620px) {
    .note {
      display: none;
    }
  }
</style>
