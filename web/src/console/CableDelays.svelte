<script lang="ts">
  // Under `kv play`, a delay for each cable of a node. Elsewhere, this is empty.
  import { Attempt } from './attempt.svelte';
  import AttemptError from './AttemptError.svelte';
  import type { Cluster } from './cluster.svelte';
  import { faultOf } from './hand';

  const { cluster, name }: { cluster: Cluster; name: string } = $props();
  const attempt = new Attempt();
  const DELAYS_MS = [0, 50, 200, 1_000];

  async function setDelay(other: string, delay_ms: number) {
    const between = [name, other];
    await cluster.tellGateway({ link: { between, ...faultOf(cluster, between), delay_ms } });
    cluster.mark(`${between.join('–')} +${delay_ms} ms`);
  }
</script>

{#if cluster.gateway}
  {#each Object.keys(cluster.gateway.nodes).filter((node) => node !== name) as other (other)}
    {@const { delay_ms } = faultOf(cluster, [name, other])}
    <label class="row">
      <span class="grow">Cable to {other}</span>
      <select
        value={delay_ms}
        onchange={({ currentTarget }) => attempt.run(() => setDelay(other, Number(currentTarget.value)))}>
        {#each new Set([...DELAYS_MS, delay_ms]) as value (value)}
          <option {value}>{value ? `+${value} ms round trip` : 'no delay'}</option>
        {/each}
      </select>
    </label>
  {/each}
  <AttemptError {attempt} />
{/if}
