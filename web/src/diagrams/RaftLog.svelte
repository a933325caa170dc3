<script lang="ts">
  // The Raft log of a shard, drawn as in the Raft paper: a row of cells for each replica, coloured by term.
  import type { LogRow, RaftLog } from 'kv-wasm';

  const { log, names, keyspace }: { log: RaftLog; names: string[]; keyspace: string } = $props();

  /** How many colours the terms take turns with. */
  const COLOURS = 6;
  /** The fewest columns, so that cells keep their size while a log is short. */
  const COLUMNS_MIN = 4;

  const cells = $derived(log.rows.flatMap((row) => row.cells).filter(({ index }) => index >= log.first));
  const last = $derived(Math.max(log.first - 1, ...cells.map(({ index }) => index)));
  const columns = $derived(Math.max(COLUMNS_MIN, last - log.first + 2));
  const indices = $derived(Array.from({ length: columns }, (_, offset) => log.first + offset));
  const folded = $derived(log.first - 1);
  const has = (label: string) => cells.some((cell) => cell.label === label && !cell.matters);
  const colour = (term: number) => `colour-${term % COLOURS}`;
  /** An index among the folded entries is marked at their cell. */
  const isAt = (mark: number | undefined, index: number) => mark !== undefined && Math.max(mark, folded) === index;
</script>

{#snippet marks({ commit, progress }: LogRow, index: number)}
  {#if isAt(commit, index)}<i class="commit" role="img" aria-label="commitIndex {commit}"></i>{/if}
  <span class="progress">
    {#if isAt(progress?.[0], index)}<i class="match" role="img" aria-label="matchIndex {progress?.[0]}"></i>{/if}
    {#if isAt(progress?.[1], index)}<i class="next" role="img" aria-label="nextIndex {progress?.[1]}"></i>{/if}
  </span>
{/snippet}

{#if log.rows.length === 0}
  <p>{keyspace === 'causal' ? 'A causal' : 'An eventual'} key has no leader and no Raft log. Only strong keys do.</p>
{:else}
  <table class:tall={log.rows.length > 3} style:max-width="{11 + 5.5 * columns}em">
    <thead>
      <tr>
        <th scope="col" class="who">index</th>
        {#if folded > 0}<th scope="col" class="narrow" aria-label="up to {folded}">…</th>{/if}
        {#each indices as index (index)}<th scope="col" class:narrow={columns > COLUMNS_MIN && index > last}>
            {index}
          </th>{/each}
      </tr>
    </thead>
    <tbody>
      {#each log.rows as row (row.node)}
        <tr>
          <th scope="row" class:leads={row.role === 'leader'}>
            <b>{names[row.node]}</b>
            {#if row.term !== undefined}<span class="term {colour(row.term)}">term {row.term}</span>{/if}
            <small>{row.role}</small>
          </th>
          {#if folded > 0}
            <td>
              {#if row.last > 0}
                <div class="folded" class:open={row.last < folded} title="Entries up to {Math.min(row.last, folded)}">
                </div>
              {/if}
              {@render marks(row, folded)}
            </td>
          {/if}
          {#each indices as index (index)}
            {@const cell = row.cells.find((it) => it.index === index)}
            <td>
              {#if cell}
                <div
                  class={colour(cell.term)}
                  class:open={!cell.committed}
                  title={cell.committed ? 'committed' : 'not committed'}>
                  <span>
                    {#if cell.replaced}<del class="label">{cell.replaced}</del>{/if}
                    <strong><span class="unseen">term&nbsp;</span>{cell.term}</strong>
                  </span>
                  <span class="label" class:matters={cell.matters}>{cell.label}</span>
                </div>
              {:else if index <= row.snapshot}
                <div class="folded" title="In a snapshot"></div>
              {:else if index === log.first && row.last > 0 && row.last < index}<small class="end">
                  ends at {row.last}
                </small>
              {/if}
              {@render marks(row, index)}
            </td>
          {/each}
        </tr>
      {/each}
    </tbody>
  </table>
  <ul aria-label="Legend">
    <li>Number and colour: term</li>
    <li><i class="commit"></i> commitIndex</li>
    {#if log.leader !== undefined && log.rows.length > 1}
      <li><i class="match"></i> matchIndex and <i class="next"></i> nextIndex at {names[log.leader]}</li>
    {/if}
    <li><i class="sample open"></i> not known to be committed</li>
    <li><i class="sample folded"></i> {log.folds_founding ? 'founding' : 'earlier entries'}</li>
    {#if has('clock')}<li>clock: the leader’s time, which ends leases</li>{/if}
  </ul>
{/if}

<style>
  table {
    --height: 3.1em;
    width: 100%;
    margin-inline: auto;
    border-spacing: 0;
    table-layout: fixed;
    line-height: 1.15;
    text-align: center;
  }
  .tall {
    --height: 2.6em;
  }
  th {
    color: var(--muted);
    font-weight: 450;
  }
  thead th {
    padding-bottom: 0.3em;
    white-space: nowrap;
  }
  th:first-child {
    text-align: left;
    white-space: nowrap;
  }
  tbody th {
    vertical-align: top;
  }
  .who {
    width: 6.4em;
  }
  .narrow {
    width: 1.8em;
  }
  b {
    color: var(--ink);
    font-size: 1.1em;
  }
  small {
    display: block;
    color: var(--soft);
    font-size: 0.85em;
  }
  .end {
    line-height: var(--height);
    white-space: nowrap;
  }
  .leads small {
    color: var(--ink);
    font-weight: 680;
  }
  .term {
    padding: 0 0.3em;
    border-radius: 0.3em;
    background: var(--term);
    color: var(--ink);
    font-size: 0.85em;
  }
  td {
    position: relative;
    height: calc(var(--height) + 0.9em);
    padding: 0 2px;
    vertical-align: top;
  }
  div {
    display: grid;
    align-content: center;
    height: var(--height);
    overflow: hidden;
    white-space: nowrap;
  }
  div,
  .sample {
    border: 1.5px solid var(--soft);
    border-radius: 0.3em;
    background: var(--term, none);
    color: var(--ink);
  }
  strong {
    font-size: 1.25em;
    line-height: 1;
  }
  .label {
    font-size: min(0.85em, 2.6cqw);
  }
  .matters {
    font-weight: 680;
  }
  .open {
    border: 2px dashed var(--ink);
    background-clip: padding-box;
  }
  .folded {
    border-color: var(--wire);
    background: repeating-linear-gradient(135deg, var(--line) 0 3px, transparent 3px 6px);
  }
  .unseen {
    position: absolute;
    clip-path: inset(50%);
  }
  i {
    display: inline-block;
    width: 0.6em;
    height: 0.6em;
    background: var(--ink);
  }
  .commit {
    width: 4px;
    height: 1em;
    border-radius: 2px;
    vertical-align: -0.15em;
  }
  td .commit {
    position: absolute;
    z-index: 1;
    top: -3px;
    right: -2px;
    height: calc(var(--height) + 6px);
  }
  .match {
    border-radius: 50%;
  }
  .next {
    width: 0.7em;
    clip-path: polygon(50% 0, 100% 100%, 0 100%);
  }
  .progress {
    position: absolute;
    inset: calc(var(--height) + 1px) 0 auto;
    display: flex;
    justify-content: center;
    gap: 2px;
  }
  .sample {
    width: 1em;
    height: 1em;
    vertical-align: -0.15em;
  }
  .sample.open {
    border-width: 1.5px;
  }
  ul {
    display: flex;
    flex-wrap: wrap;
    justify-content: center;
    column-gap: 1.1em;
    color: var(--soft);
    font-size: 0.88em;
  }
  .colour-0 {
    --term: light-dark(#a9e4e0, #14565a);
  }
  .colour-1 {
    --term: light-dark(#ffd0a8, #74401a);
  }
  .colour-2 {
    --term: light-dark(#c4e5b0, #2c5a24);
  }
  .colour-3 {
    --term: light-dark(#dcc9f7, #553c8c);
  }
  .colour-4 {
    --term: light-dark(#fbe680, #6b5900);
  }
  .colour-5 {
    --term: light-dark(#b3d4fb, #1f4c8a);
  }
  @container (max-width: 620px) {
    table {
      --height: 2.3em;
    }
    /* Five rows fit only with one line each. */
    .tall {
      --height: 1.5em;
      font-size: 11px;
    }
    .tall .who {
      width: 10.6em;
    }
    .tall small {
      display: inline;
    }
    .tall div {
      display: flex;
      align-items: center;
      justify-content: safe center;
      gap: 0.25em;
    }
    td {
      height: calc(var(--height) + 0.65em);
    }
    strong {
      font-size: 1.05em;
    }
    ul {
      column-gap: 0.7em;
    }
  }
</style>
