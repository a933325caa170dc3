<script lang="ts">
  // Partitions the network: the selected nodes are on one side, and all others are on the other side.
  import type { Board } from '../board/board';
  import { nodeName } from '../state/format';
  import { networkPartition } from '../state/partition';
  import { leaderOf } from '../state/raft';

  const { board }: { board: Board } = $props();

  const frame = $derived(board.playback.frame);
  const nodes = $derived(frame?.nodes.count ?? 0);
  const selected = $derived(board.selection.side.filter((node) => node < nodes));
  const leader = $derived(frame && leaderOf(frame));
  const hasCuts = $derived(frame !== null && networkPartition(frame) !== null);
  const isValid = $derived(selected.length > 0 && selected.length < nodes);

  const select = (side: readonly number[]) => (board.selection.side = side);

  function toggle(node: number) {
    select(selected.includes(node) ? selected.filter((other) => other !== node) : [...selected, node]);
  }
</script>

<div class="split" role="group" aria-label="Partition the network">
  <p class="muted">Select the nodes on one side. The two sides cannot reach each other until you heal the network.</p>
  <div class="row">
    <button
      class="button small"
      disabled={nodes < 2}
      onclick={() => select(Array.from({ length: nodes >> 1 }, (_, node) => node))}>
      Half of the nodes
    </button>
    <button
      class="button small"
      disabled={leader === null || nodes < 2}
      title={leader === null ? 'There is no leader right now' : `${nodeName(leader)} leads the metadata group`}
      onclick={() => leader !== null && select([leader])}>
      Only the leader
    </button>
  </div>
  <div class="nodes" role="group" aria-label="Nodes on one side">
    {#each { length: nodes } as _, node (node)}
      <button class="button small" aria-pressed={selected.includes(node)} onclick={() => toggle(node)}>
        {nodeName(node)}
      </button>
    {/each}
  </div>
  <div class="row last">
    <button class="button small primary" disabled={!isValid} onclick={() => void board.faults.partition(selected)}>
      {isValid ? `Cut off ${selected.length} of ${nodes} nodes` : 'Cut off'}
    </button>
    <button class="button small" disabled={!hasCuts} onclick={() => void board.act('heal')}>Heal</button>
  </div>
</div>

<style>
  .split {
    display: grid;
    gap: 8px;
    margin-bottom: 14px;
    padding: 10px 11px 11px;
    border-radius: 10px;
    background: var(--sunken);
    font-size: 12px;
    line-height: 1.42;
  }
  .nodes {
    display: grid;
    grid-template-columns: repeat(auto-fill, minmax(40px, 1fr));
    gap: 4px;
  }
  .nodes .button {
    padding: 0;
  }
  .row {
    display: flex;
    flex-wrap: wrap;
    gap: 5px;
  }
  /* Always visible, however many nodes there are. */
  .last {
    position: sticky;
    bottom: -14px;
    padding-block: 4px;
    background: var(--sunken);
  }
  .primary {
    flex: 1;
  }
  @media (max-width: 760px) {
    .nodes {
      grid-template-columns: repeat(auto-fill, minmax(46px, 1fr));
    }
    .last {
      bottom: 104px;
    }
    .button {
      min-height: 34px;
    }
  }
</style>
