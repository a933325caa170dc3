<script lang="ts">
  // The Raft log of the metadata group on every node: one lane per node, and one cell per entry. Patterns show how far
  // each entry has come, and small triangles mark the last durable and the last committed entry.
  import type { Board } from '../board/board';
  import { nodeName } from '../state/format';
  import { lanesOf, leaderOf, WINDOW, windowOf, type Cell, type Lane } from '../state/raft';

  const { board }: { board: Board } = $props();

  /** The width of a cell and the height of a lane, in units of the SVG drawing. */
  const [CELL, LANE] = [10, 24];
  const LEGEND: readonly { cell: Cell; label: string }[] = [
    { cell: 'compacted', label: 'compacted' },
    { cell: 'committed', label: 'committed' },
    { cell: 'disk', label: 'on disk' },
    { cell: 'memory', label: 'in memory' },
    { cell: 'absent', label: 'missing' },
  ];

  const frame = $derived(board.playback.frame);
  const lanes = $derived(frame ? lanesOf(frame) : []);
  const window = $derived(frame ? windowOf(frame) : { from: 1, to: WINDOW });
  const leader = $derived(frame && leaderOf(frame));

  /** The SVG path of a cell at a horizontal position. */
  function outline(cell: Cell, x: number): string {
    if (cell === 'absent') return `M${x + 5} 12h0.1`;
    if (cell === 'compacted') return `M${x + 1.5} 12h7`;
    const square = `M${x + 1.5} 7h7v10h-7Z`;
    return cell === 'disk' ? `${square}M${x + 1.5} 17l7 -10` : square;
  }

  /** The SVG path of all cells of one sort in a lane. */
  function path(lane: Lane, cell: Cell): string {
    return lane.cells.map((each, i) => (each === cell ? outline(cell, i * CELL) : '')).join('');
  }

  /** The middle of the cell of an entry; null if the entry is not shown. */
  function middle(index: number): number | null {
    return index < window.from || index > window.to ? null : (index - window.from + 0.5) * CELL;
  }
</script>

<div class="head">
  <h2>Raft</h2>
</div>
<p class="summary muted">
  {leader === null ? 'There is no leader.' : `${nodeName(leader)} leads in term ${frame?.nodes.term[leader]}.`}
  Entries {window.from} to {window.to} of the log in which the nodes agree on changes to the cluster.
</p>
<ul class="lanes" aria-label="Logs of the metadata group">
  {#each lanes as lane (lane.node)}
    <li
      class:leads={lane.leads}
      class:off={!lane.up}
      data-node={lane.node}
      data-role={lane.role}
      data-term={lane.term}
      data-last={lane.last}
      data-commit={lane.commit}>
      <span class="hidden-text">{lane.text}</span>
      <b aria-hidden="true">{nodeName(lane.node)}</b>
      <span class="role" aria-hidden="true">{lane.role}</span>
      <span class="term number" aria-hidden="true">{lane.up ? `t${lane.term}` : ''}</span>
      <svg viewBox="0 0 {WINDOW * CELL} {LANE}" preserveAspectRatio="none" aria-hidden="true">
        {#each LEGEND as { cell } (cell)}<path class={cell} d={path(lane, cell)} />{/each}
        {#if lane.up}
          {@const [disk, commit] = [middle(lane.durable), middle(lane.commit)]}
          {#if disk !== null}<path class="tick" d="M{disk - 3.5} 24l3.5 -5 3.5 5Z" />{/if}
          {#if commit !== null}<path class="tick" d="M{commit - 3.5} 0l3.5 5 3.5 -5Z" />{/if}
        {/if}
      </svg>
    </li>
  {/each}
</ul>
<ul class="legend" aria-label="Legend">
  {#each LEGEND as { cell, label } (cell)}
    <li><svg viewBox="0 5 10 14" aria-hidden="true"><path class={cell} d={outline(cell, 0)} /></svg>{label}</li>
  {/each}
  <li><svg viewBox="0 -3 10 10" aria-hidden="true"><path class="tick" d="M1.5 0l3.5 5 3.5 -5Z" /></svg>commit</li>
  <li><svg viewBox="0 -2 10 10" aria-hidden="true"><path class="tick" d="M1.5 5l3.5 -5 3.5 5Z" /></svg>disk</li>
</ul>

<style>
  .head {
    display: flex;
    align-items: center;
    gap: 9px;
    margin-bottom: 6px;
  }
  .summary {
    font-size: 12px;
    line-height: 1.4;
    margin-bottom: 7px;
    min-height: 2.8em;
  }
  .lanes li {
    display: grid;
    grid-template-columns: 24px 94px 20px minmax(0, 1fr);
    align-items: center;
    gap: 4px;
    padding: 2px 0;
    border-bottom: 1px solid var(--line);
    font-size: 12px;
  }
  .lanes svg {
    width: 100%;
    height: 26px;
    overflow: visible;
  }
  .role {
    color: var(--soft);
    white-space: nowrap;
  }
  .term {
    color: var(--muted);
  }
  .leads .role {
    font-weight: 700;
    color: var(--ink);
  }
  .leads b {
    outline: 1.5px solid var(--ink);
    outline-offset: 1px;
    border-radius: 4px;
    text-align: center;
    justify-self: start;
    padding: 0 2px;
    line-height: 1.35;
  }
  [data-role$='candidate'] .role {
    font-weight: 650;
    color: var(--ink);
  }
  .off .role,
  .off b {
    color: var(--muted);
  }
  path {
    vector-effect: non-scaling-stroke;
    fill: none;
    stroke: var(--ink);
    stroke-width: 1.1;
  }
  .committed {
    fill: var(--ink);
  }
  .memory {
    stroke-dasharray: 2 2;
  }
  .absent {
    stroke: var(--muted);
    stroke-width: 2.2;
    stroke-linecap: round;
  }
  .compacted {
    stroke: var(--muted);
    stroke-width: 3;
  }
  .tick {
    fill: var(--ink);
    stroke: none;
  }
  .legend {
    display: flex;
    flex-wrap: wrap;
    gap: 1px 10px;
    margin-top: 7px;
    font-size: 11.5px;
    color: var(--soft);
  }
  .legend li {
    display: inline-flex;
    align-items: center;
    gap: 4px;
  }
  .legend svg {
    width: 10px;
    height: 14px;
  }
</style>
