<script lang="ts">
  // The diagram of the hash ring: the drawing (`RingDisc`), and beside it in words who owns the key that the reader
  // follows. It can also show how the keys are spread over the servers (`RingLoads`).
  //
  // An arc of the ring is a partition in `eventual`, and a shard in the other keyspaces. The owners of a partition are
  // found by a "walk": clockwise from the key, taking each server that has not been met yet.
  import type { Ring } from 'kv-wasm';
  import { colourOf } from '../stage/scenery';
  import { count, fitted } from '../state/format';
  import { arcOfKey, walkOf } from './ring';
  import KeyInput from './KeyInput.svelte';
  import RingDisc from './RingDisc.svelte';
  import RingLoads from './RingLoads.svelte';

  interface Props {
    ring: Ring;
    names: string[];
    /** Empty if no key is followed. */
    key: string;
    keyspace: string;
    /** For each server, whether it is stopped. */
    down: boolean[];
    /** Whether the whole cluster is shown beside the ring. The ring then has little room, and stays after a change. */
    isWholeCluster: boolean;
    followKey?: ((key: string) => void) | undefined;
  }
  const { ring, names, key, keyspace, down, isWholeCluster, followKey }: Props = $props();

  /** With more shards than this, only the shard of the followed key is listed. */
  const SHARDS_MAX = 4;
  /** With more owners than this, a shard shows only their number. */
  const OWNERS_MAX = 9;
  /** The room for a key, in letters. */
  const KEY_ROOM = 9;

  const isPartitioned = $derived(keyspace === 'eventual');
  /** What an arc of the ring stands for. */
  const arcNoun = $derived(isPartitioned ? 'partition' : 'shard');
  /** The index of the arc in which the key lies, or -1 without a key. */
  const keyArc = $derived(key ? arcOfKey(ring) : -1);
  const walk = $derived(key && isPartitioned ? walkOf(ring) : []);
  const ownerNames = $derived((ring.arcs[keyArc]?.owners ?? []).map((node) => names[node]).join(', '));
  const label = $derived(
    key ? `${key} is in ${arcNoun} ${keyArc}, on ${ownerNames}` : count(ring.arcs.length, arcNoun),
  );

  const shards = $derived([...ring.arcs.keys()].filter((shard) => ring.arcs.length <= SHARDS_MAX || shard === keyArc));
  /** `modulo_percent` is the share of keys that would have moved without a ring. Null until the members change. */
  const haveMembersChanged = $derived(ring.modulo_percent != null);
  const hasLoadsBeside = $derived(isPartitioned && !isWholeCluster && (!key || haveMembersChanged));

  /** What a shard holds, in words. Real nodes do not report how many keys that is. */
  function contentsOf(shard: number): string {
    const keys = ring.keys > 0 ? count(ring.arcs[shard]!.keys, 'key') : '';
    const keyRemark = shard === keyArc ? `with “${fitted(key, KEY_ROOM)}”` : '';
    return [keys, keyRemark].filter(Boolean).join(', ');
  }
</script>

{#snippet server(node: number)}
  <b class="server-name" class:down={down[node]} style:--colour={colourOf(node)}>{names[node]}</b>
{/snippet}

<div class="ring" class:compact={isWholeCluster}>
  <RingDisc
    {ring}
    {names}
    {down}
    {isPartitioned}
    {walk}
    hasKey={key !== ''}
    showsMoves={!isWholeCluster || ring.moving}
    {label}>
    {#if key}
      <b class="key">{fitted(key, KEY_ROOM)}</b>
      {#if ring.hash}<code>hash {ring.hash}…</code>{:else}{arcNoun} {keyArc}{/if}
    {:else if ring.givers > 0}
      <!-- `givers` counts the servers that have given up partitions in the latest change. -->
      <b class="large">{ring.moved_keys}</b>
      <span>of {count(ring.keys, 'key')} {ring.moving ? 'move' : 'moved'},</span>
      <span>from {count(ring.givers, 'server')}</span>
    {:else}
      <b class="large">{ring.arcs.length}</b>
      <span>{arcNoun}{ring.arcs.length === 1 ? '' : 's'}</span>
    {/if}
  </RingDisc>

  <div class="beside">
    {#if followKey && (key || isWholeCluster)}
      <label>
        Type a key
        <KeyInput {key} {followKey} />
      </label>
    {/if}
    {#if walk.length > 0}
      <ol aria-label="Owners">
        {#each walk as { node }, step (step)}
          <li>
            <b class="step">{step + 1}</b>
            {@render server(node)}
            {#if !isWholeCluster}{step === 0 ? 'has the arc of the key' : 'is the next different server'}{/if}
          </li>
        {/each}
      </ol>
    {:else if !isPartitioned}
      <ul aria-label="Shards">
        {#each shards as shard (shard)}
          {@const replicas = ring.arcs[shard]!.owners.toSorted((one, other) => one - other)}
          <li>
            <span> <b>Shard {shard}:</b> {contentsOf(shard)}</span>
            {#if replicas.length > OWNERS_MAX}
              {count(replicas.length, 'server')}
            {:else}
              {#each replicas as node (node)}{@render server(node)}{/each}
            {/if}
          </li>
        {/each}
      </ul>
    {/if}
    {#if hasLoadsBeside}<RingLoads {ring} {names} />{/if}
  </div>
  <!-- The stage of a whole cluster counts the keys itself, so the bars only add something after a change. -->
  {#if isWholeCluster && haveMembersChanged}<div class="below"><RingLoads {ring} {names} /></div>{/if}
</div>

<style>
  .ring {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    justify-content: center;
    gap: 0.4em 2.5em;
  }
  .beside {
    display: grid;
    flex: 0 1 21em;
    gap: 0.9em;
    min-width: 0;
  }
  .compact {
    column-gap: 0.3em;
    font-size: 12px;
    .beside {
      flex: 1 1 6em;
      gap: 0.5em;
      max-width: 14em;
      padding-right: 4px;
    }
  }
  .below {
    display: flex;
    flex: 1 1 100%;
    flex-direction: column-reverse;
    padding-inline: 4px;
  }
  .key {
    padding: 0.15em 0.8em;
    border-radius: 1em;
    background: var(--ink);
    color: var(--ground);
  }
  code {
    font: inherit;
    font-variant-numeric: tabular-nums;
  }
  .large {
    color: var(--ink);
    font-size: 2.2em;
    line-height: 1;
  }
  label {
    display: grid;
    gap: 0.25em;
    color: var(--soft);
  }
  label :global(input) {
    width: 100%;
    padding: 0.35em 0.6em;
    border: 1px solid var(--wire);
    border-radius: 0.5em;
    background: var(--card);
    color: var(--ink);
    font-size: 1.15em;
  }
  ol,
  ul {
    display: grid;
    gap: 0.5em;
  }
  li {
    display: flex;
    align-items: center;
    gap: 0.3em 0.5em;
    color: var(--soft);
  }
  ul li {
    flex-wrap: wrap;
    span {
      flex: 1 1 100%;
    }
    span b {
      color: var(--ink);
    }
  }
  .step {
    flex: none;
    width: 1.5em;
    border-radius: 50%;
    background: var(--ink);
    color: var(--ground);
    line-height: 1.5;
    text-align: center;
  }
  .server-name {
    min-width: 2.6em;
    padding: 0.2em 0.4em;
    border-radius: 0.4em;
    background: var(--colour);
    color: #fff;
    text-align: center;
  }
  .down {
    background: var(--line);
    color: var(--soft);
    text-decoration: line-through;
  }
</style>
