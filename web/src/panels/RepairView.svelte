<script lang="ts">
  // What a node has yet to repair, and how far it is with comparing its copies with those of other owners.
  import type { ComparisonObject, RepairStatus } from 'kv-wasm';
  import type { Envelope } from '../stage/envelopes';
  import { formatSpan } from '../state/format';
  import { comparisonText } from '../state/merkle';
  import MerkleTree from './MerkleTree.svelte';

  interface Props {
    repairs: RepairStatus;
    comparisons: readonly ComparisonObject[];
    envelopes: readonly Envelope[];
  }

  const { repairs, comparisons, envelopes }: Props = $props();

  const rows = $derived.by(() => {
    const { unowned_keys, tombstones, differences, oldest_difference_ms } = repairs;
    const all = [
      { label: 'Writes kept for owners that missed them', value: envelopes.map(({ text }) => text).join(', ') },
      { label: 'Keys stored for other nodes', value: unowned_keys },
      { label: 'Delete markers', value: tombstones },
      {
        label: 'Partitions whose copies differ',
        value: differences && `${differences}, for ${formatSpan((oldest_difference_ms ?? 0) * 1_000)}`,
      },
    ];
    return all.filter(({ value }) => value);
  });

  const idOf = ({ peer, partition }: ComparisonObject) => `${peer} ${partition}`;
  /** The id of the comparison whose tree the user has chosen. Without one, the first tree is shown. */
  let chosen = $state('');
  const selected = $derived(comparisons.find((one) => idOf(one) === chosen) ?? comparisons[0]);
</script>

{#if rows.length === 0}
  <p class="muted">Nothing to repair.</p>
{:else}
  <dl class="stats wide">
    {#each rows as { label, value } (label)}
      <div>
        <dt>{label}</dt>
        <dd class="number">{value}</dd>
      </div>
    {/each}
  </dl>
{/if}
{#if selected}
  <ul aria-label="Comparisons with other owners">
    {#each comparisons as comparison (idOf(comparison))}
      <li>
        <button aria-pressed={comparison === selected} onclick={() => (chosen = idOf(comparison))}>
          {comparisonText(comparison)}
        </button>
      </li>
    {/each}
  </ul>
  <MerkleTree comparison={selected} />
{/if}

<style>
  p {
    font-size: 12.5px;
  }
  .stats dt {
    white-space: normal;
  }
  .stats dd {
    flex: none;
  }
  ul {
    display: grid;
    gap: 2px;
    margin-top: 8px;
  }
  button {
    width: 100%;
    padding: 4px 8px;
    border: 0;
    border-left: 3px solid transparent;
    border-radius: 4px;
    background: none;
    font-size: 12.5px;
    line-height: 1.4;
    text-align: left;
    color: var(--soft);
    cursor: pointer;
  }
  button:hover {
    background: var(--sunken);
  }
  button[aria-pressed='true'] {
    border-left-color: var(--ink);
    color: var(--ink);
  }
</style>
