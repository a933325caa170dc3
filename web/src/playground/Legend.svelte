<script lang="ts">
  // The top edge of a whole cluster's stage: what the dots mean, and a button that splits the network.
  import type { DotKind, Overview, Scene } from 'kv-wasm';
  import type { Figure } from '../figure/state.svelte';
  import { DOTS } from '../stage/dots';

  const { figure, scene, keyspace }: { figure: Figure; scene: Scene; keyspace: Overview['keyspace'] } = $props();

  const GOSSIP_LABELS = { write: 'write', read: 'read', heartbeat: 'gossip', repair: 'repair', move: 'moving data' };
  const RAFT_LABELS = { write: 'write', read: 'read', heartbeat: 'heartbeat', vote: 'vote', move: 'snapshot' };
  const kinds = $derived(Object.entries(keyspace === 'strong' ? RAFT_LABELS : GOSSIP_LABELS) as [DotKind, string][]);
  const { servers } = $derived(scene.picture);

  /** Cuts the first servers off: as many as are still a minority, or else one. */
  function cutOffMinority() {
    const largestMinority = Math.floor((servers.length - 1) / 2);
    const minority = servers.slice(0, Math.max(1, largestMinority));
    figure.hand.make('split', minority.map(({ name }) => name).join('-'));
  }
</script>

<div class="edge">
  <ul aria-label="What the dots are">
    {#each kinds as [kind, label] (kind)}
      {@const { colour, shape, radius } = DOTS[kind]}
      <li>
        <i class={shape} style:--dot={colour} style:width="{shape === 'diamond' ? 7 : 2 * radius + 1}px"></i>{label}
      </li>
    {/each}
  </ul>
  {#if servers.length > 1}<button class="link" onclick={cutOffMinority}>Split</button>{/if}
</div>

<style>
  .edge {
    position: relative;
    z-index: 1;
    display: flex;
    align-items: start;
    height: 0;
    padding-inline: 12px 6px;
    color: var(--soft);
    font-size: 12px;
    line-height: 26px;
    white-space: nowrap;
  }
  ul {
    display: flex;
    gap: 0.9em;
    pointer-events: none;
  }
  li {
    display: flex;
    align-items: center;
    gap: 0.35em;
  }
  i {
    aspect-ratio: 1;
    background: var(--dot);
  }
  .disc,
  .ring {
    border-radius: 50%;
  }
  .ring {
    border: 1.5px solid var(--dot);
    background: none;
  }
  .diamond {
    rotate: 45deg;
  }
  button {
    margin-left: auto;
    padding-inline: 6px;
  }
  @media (prefers-reduced-motion: reduce) {
    ul {
      display: none;
    }
  }
  @media (width <= 520px) {
    .edge {
      padding-left: 8px;
      font-size: 11px;
    }
  }
</style>
