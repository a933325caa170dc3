<script lang="ts">
  // The faults of a node of `kv play` that a click does not cause. Elsewhere, this is empty.
  import { ACTS, type Hand } from '../stage/acts';
  import { Attempt } from './attempt.svelte';
  import AttemptError from './AttemptError.svelte';
  import type { Cluster } from './cluster.svelte';
  import { faultOf } from './hand';

  const { cluster, hand, name }: { cluster: Cluster; hand: Hand; name: string } = $props();
  const attempt = new Attempt();
  const DELAYS = [0, 50, 200, 1_000];
</script>

{#if cluster.playground}
  <div class="row">
    {#each ['freeze', 'split'] as const as verb (verb)}<button
        class="plain-button"
        onclick={() => hand.make(verb, name)}>
        {ACTS[verb].label}
      </button>{/each}
  </div>
  {#each Object.keys(cluster.playground.nodes).filter((it) => it !== name) as other (other)}
    {@const { cut, delay_ms } = faultOf(cluster, [name, other])}
    <label class="row">
      <span class="grow">Cable to {other}</span>
      <select
        value={delay_ms}
        onchange={({ currentTarget }) =>
          attempt.run(() => cluster.play({ link: { between: [name, other], cut, delay_ms: +currentTarget.value } }))}>
        {#each new Set([...DELAYS, delay_ms]) as value (value)}<option {value}>
            {value ? `+${value} ms round trip` : 'no delay'}
          </option>{/each}
      </select>
    </label>
  {/each}
  <AttemptError {attempt} />
{/if}
