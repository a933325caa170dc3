<script lang="ts">
  // The member or the link that the user has selected.
  import Findings from '../health/Findings.svelte';
  import type { Hand } from '../stage/acts';
  import type { Cluster } from './cluster.svelte';
  import Command from './Command.svelte';
  import Faults from './Faults.svelte';
  import { duration } from './format';
  import type { Change } from './MemberChange.svelte';
  import type { Moment } from './recording';

  const {
    cluster,
    hand,
    moment,
    selected,
    propose,
  }: { cluster: Cluster; hand: Hand; moment: Moment; selected: string[]; propose: (change: Change) => void } = $props();
  const { topology, diagnosis } = $derived(moment);
  const places = $derived(selected.map((name) => topology.members.findIndex((it) => it.name === name)));

  function factsOf(place: number) {
    const { name, address, zone, weight, release } = topology.members[place]!;
    const { safe_to_stop, needed_by, leads } = diagnosis.members[place]!;
    const vitals = moment.members.find((it) => it.name === name)?.vitals;
    const share = (parts: number[][]) => `${parts.filter((part) => part.includes(place)).length} of ${parts.length}`;
    return Object.entries({
      Address: address,
      Zone: zone || 'none',
      Weight: weight,
      Release: release,
      Partitions: share(topology.owners),
      'Strong shards': `${share(topology.strong)}, leads ${leads}`,
      'Causal shards': share(topology.causal),
      'Request p99': duration(vitals?.request_p99_us),
      'Free space': vitals?.disk_bytes ? `${(vitals.disk_free_bytes / 2 ** 30).toFixed(1)} GiB` : '–',
      'Safe to stop': safe_to_stop ? 'yes' : `no; it is needed by ${needed_by}`,
    });
  }
</script>

{#if places.length === 0 || places.includes(-1)}
  <p class="hint">The dots of a member open it here.</p>
{:else}
  {@const name = selected[0]!}
  <h2>{selected.length > 1 ? `The cable between ${selected.join(' and ')}` : name}</h2>
  <Findings findings={diagnosis.findings} about={places} />
  {#if cluster.isLive}<Faults {cluster} {hand} {name} />{/if}
  {#if selected.length === 1}
    <table>
      <tbody>
        {#each factsOf(places[0]!) as [label, value] (label)}<tr>
            <th class="hint" scope="row">{label}</th><td>{value}</td>
          </tr>{/each}
      </tbody>
    </table>
    {#if cluster.isLive}
      <Command words={['members', 'safe-to-stop', name, '--wait', '600']} />
      <div class="row">
        <button class="plain-button" onclick={() => propose({ kind: 'replace', name })}>Replace…</button>
        <button class="plain-button" onclick={() => propose({ kind: 'remove', name })}>Remove…</button>
      </div>
    {/if}
  {/if}
{/if}

<style>
  th {
    padding-left: 0;
    white-space: nowrap;
  }
</style>
