<script lang="ts">
  // The Raft log of a shard, drawn as in the Raft paper: a row of cells for each replica, coloured by term.
  // All entries before `log.first` are folded into one narrow cell. Small marks show each replica's commitIndex, and
  // the matchIndex and nextIndex that the leader has for it.
  //
  // A cell `matters` if it writes a key that the reader follows. If a later leader has overwritten an entry, the cell
  // also shows the label that was `replaced`. A value is `lost` if it was committed, but a later leader lacked it.
  //
  // The class `open` draws a dashed outline, as for an entry that is not committed. The class `unseen` hides a text
  // from all but screen readers.
  import type { LogCell, LogRow, RaftLog } from 'kv-wasm';
  import { termClass } from '../stage/scenery';
  import Icon from '../stage/Icon.svelte';

  interface Props {
    log: RaftLog;
    names: string[];
    keyspace: string;
  }
  const { log, names, keyspace }: Props = $props();

  /** The fewest columns, so that cells keep their size while a log is short. */
  const COLUMNS_MIN = 4;
  const LABEL_MAX = 7;
  const SHORTENED_LENGTH = 5;
  /** A narrow column has room for two digits. */
  const NARROW_INDEX_MAX = 99;

  const cells = $derived(log.rows.flatMap((row) => row.cells).filter(({ index }) => index >= log.first));
  const lastFolded = $derived(log.first - 1);
  const lastIndex = $derived(Math.max(lastFolded, ...cells.map(({ index }) => index)));
  /** One column follows the last entry, because nextIndex may point there. */
  const columns = $derived(Math.max(COLUMNS_MIN, lastIndex - lastFolded + 1));
  const indices = $derived(Array.from({ length: columns }, (_, offset) => log.first + offset));
  /** Whether the legend must explain the label "clock". In a cell that `matters`, that word is a client's value. */
  const hasClockEntry = $derived(cells.some((cell) => cell.label === 'clock' && !cell.matters));

  const shortened = (label: string) => (label.length > LABEL_MAX ? `${label.slice(0, SHORTENED_LENGTH)}…` : label);
  const isLost = (label: string | undefined) => label !== undefined && log.lost.includes(label);

  /** Whether a mark belongs in the column of an index. A mark among the folded entries is shown at their cell. */
  function isMarkInColumn(mark: number | undefined, index: number): boolean {
    return mark !== undefined && Math.max(mark, lastFolded) === index;
  }
</script>

{#snippet marks({ commit, progress }: LogRow, index: number)}
  {@const [match, next] = progress ?? []}
  {#if isMarkInColumn(commit, index)}<i class="commit" role="img" aria-label="commitIndex {commit}"></i>{/if}
  <span class="progress">
    {#if isMarkInColumn(match, index)}<i class="match" role="img" aria-label="matchIndex {match}"></i>{/if}
    {#if isMarkInColumn(next, index)}<i class="next" role="img" aria-label="nextIndex {next}"></i>{/if}
  </span>
{/snippet}

{#snippet entry(cell: LogCell)}
  <div
    class={termClass(cell.term)}
    class:open={!cell.committed}
    class:lost={isLost(cell.label) || isLost(cell.replaced)}
    title={cell.committed ? 'committed' : 'not committed'}>
    {#if isLost(cell.label)}
      <small>lost</small>
    {:else if cell.replaced}
      <small><del>{shortened(cell.replaced)}</del>{isLost(cell.replaced) ? ' lost' : ''}</small>
    {/if}
    <span class:matters={cell.matters}>{shortened(cell.label)}</span>
    <!-- A cell has two lines. If the first tells what was replaced, only the colour shows the term. -->
    <small class="term" class:unseen={cell.replaced || isLost(cell.label)}>term {cell.term}</small>
  </div>
{/snippet}

{#if log.rows.length === 0}
  <p>{keyspace === 'causal' ? 'A causal' : 'An eventual'} key has no leader and no Raft log. Only strong keys do.</p>
{:else}
  <table class:few={columns <= 5} style:max-width="{9 + 6 * columns}em">
    <thead>
      <tr>
        <th scope="col" class="who">index</th>
        {#if lastFolded > 0}<th scope="col" class="narrow" aria-label="up to {lastFolded}">…</th>{/if}
        {#each indices as index, column (column)}
          {@const isNarrow = columns > COLUMNS_MIN && index > lastIndex}
          <th scope="col" class:narrow={isNarrow}>
            <span class:unseen={isNarrow && index > NARROW_INDEX_MAX}>{index}</span>
          </th>
        {/each}
      </tr>
    </thead>
    <tbody>
      {#each log.rows as row (row.node)}
        {@const endsInFolded = row.last > 0 && row.last < lastFolded}
        <tr>
          <th scope="row" class={termClass(row.term)} class:off={row.term === undefined}>
            <b>{names[row.node]}</b>
            {#if row.role === 'leader'}<Icon name="crown" />{/if}
            {#if row.term !== undefined}<span class="unseen">{row.role}</span>{/if}
            <small>{row.term === undefined ? row.role : `term ${row.term}`}</small>
          </th>
          {#if lastFolded > 0}
            <td>
              {#if row.last > 0}
                <div class="folded" class:open={endsInFolded} title="Entries up to {Math.min(row.last, lastFolded)}">
                </div>
              {/if}
              {@render marks(row, lastFolded)}
            </td>
          {/if}
          {#each indices as index, column (column)}
            {@const cell = row.cells.find((candidate) => candidate.index === index)}
            <td>
              {#if cell}
                {@render entry(cell)}
              {:else if index <= row.snapshot}
                <div class="folded" title="In a snapshot"></div>
              {:else if index === log.first && endsInFolded}
                <small class="end">ends at {row.last}</small>
              {/if}
              {@render marks(row, index)}
            </td>
          {/each}
        </tr>
      {/each}
    </tbody>
  </table>
  <ul aria-label="Legend">
    <li>colour: term</li>
    <li><i class="commit"></i> commitIndex</li>
    {#if log.leader !== undefined && log.rows.length > 1}
      <li><i class="match"></i> matchIndex <i class="next"></i> nextIndex</li>
    {/if}
    <li><i class="sample open"></i> not committed</li>
    <li><i class="sample folded"></i> {log.folds_founding ? 'founding' : 'earlier entries'}</li>
    {#if hasClockEntry}<li>clock: the leader’s time, which ends leases</li>{/if}
  </ul>
{/if}

<style>
  table {
    --height: 2.35em;
    width: 100%;
    margin-inline: auto;
    border-spacing: 0;
    table-layout: fixed;
    font-size: clamp(11px, 2.85cqw, 18px);
    line-height: 1.05;
    text-align: center;
    white-space: nowrap;
  }
  :global(.playground .twins) table,
  :global(.playground .twins) table.few {
    font-size: clamp(11px, min(2.85cqw, 1.9vh), 18px);
  }
  :global(.outline) table.few {
    font-size: clamp(11px, min(5.6cqw - 9px, max(4.4vh - 15px, 14px)), 26px);
  }
  th {
    color: var(--muted);
    font-weight: 400;
  }
  thead th {
    padding-bottom: 0.3em;
  }
  th:first-child {
    padding-left: 4px;
    text-align: left;
  }
  tbody th {
    padding-bottom: 0.6em;
    color: var(--term-ink);
    :global(svg) {
      width: 1.15em;
      height: 1.15em;
      fill: var(--gold);
      stroke: #8a6100;
      stroke-width: 1.4;
      vertical-align: -0.2em;
    }
  }
  .off {
    color: var(--muted);
  }
  .who {
    width: 5.2em;
  }
  .narrow {
    width: 1.6em;
  }
  small {
    display: block;
    font-size: max(11px, 0.86em);
  }
  .end {
    color: var(--soft);
    line-height: var(--height);
  }
  td {
    position: relative;
    height: calc(var(--height) + 0.65em);
    padding: 0 1.5px;
    vertical-align: top;
  }
  div {
    display: grid;
    align-content: center;
    height: var(--height);
  }
  div,
  .sample {
    border: 1.5px solid var(--term);
    border-radius: 0.35em;
    background: var(--term);
    color: #fff;
  }
  .term {
    font-size: max(11px, 0.7em);
  }
  .matters {
    font-weight: 700;
  }
  .open {
    border: 1.5px dashed var(--term-ink);
    background: var(--term-soft);
    color: var(--term-ink);
  }
  .lost {
    border: 1.5px solid var(--harm-fill);
    background: var(--harm-fill);
    color: #fff;
  }
  .folded {
    border-color: var(--cable);
    background: repeating-linear-gradient(135deg, var(--line) 0 3px, transparent 3px 6px);
  }
  .unseen {
    position: absolute;
    left: 0;
    clip-path: inset(50%);
  }
  i {
    display: inline-block;
    width: 0.5em;
    height: 0.5em;
    background: var(--ink);
  }
  .commit {
    width: 3px;
    height: 1em;
    border-radius: 2px;
    vertical-align: -0.15em;
  }
  td .commit {
    position: absolute;
    top: -3px;
    right: -1.5px;
    height: calc(var(--height) + 6px);
  }
  .match {
    border-radius: 50%;
  }
  .next {
    width: 0.65em;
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
  ul {
    display: flex;
    flex-wrap: wrap;
    justify-content: center;
    column-gap: 0.8em;
    color: var(--soft);
    font-size: max(11px, 0.88em);
  }
  /* Twins that stand one above the other share a legend. */
  @media (max-width: 680px) {
    :global(.twins > .pane:first-child) ul {
      display: none;
    }
  }
</style>
