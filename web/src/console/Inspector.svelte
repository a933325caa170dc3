<script lang="ts">
  // A panel on the stage, about the member or the link that the user has selected.
  import Findings from '../health/Findings.svelte';
  import { ACTS, type Hand, type Verb } from '../stage/acts';
  import CableDelays from './CableDelays.svelte';
  import type { Cluster } from './cluster.svelte';
  import Command from './Command.svelte';
  import { duration } from './format';
  import { layer } from '../input/layers';
  import type { Change } from './MemberChange.svelte';
  import type { Moment } from './recording';

  interface Props {
    cluster: Cluster;
    /** Carries out the user's acts, such as freezing a server. */
    hand: Hand;
    /** The state of the cluster at the time that the console shows. */
    moment: Moment;
    /** The name of a member, or those of the two ends of a link. */
    selected: string[];
    /** Proposes to replace or remove a member. */
    propose: (change: Change) => void;
    close: () => void;
  }
  const { cluster, hand, moment, selected, propose, close }: Props = $props();
  const { topology, diagnosis } = $derived(moment);
  /** The index of each selected member in the topology; -1 for a name that is no member at this moment. */
  const memberIndexes = $derived(selected.map((name) => topology.members.findIndex((member) => member.name === name)));

  /** The faults that get a button here, because a click on the server does not cause them. */
  const FAULTS: Verb[] = ['freeze', 'split'];

  function causeFault(verb: Verb, name: string) {
    hand.make(verb, name);
    close();
  }

  /** The rows of a member's table, each with its label and its value. */
  function detailRowsOf(memberIndex: number) {
    const { name, address, zone, weight, release } = topology.members[memberIndex]!;
    const { safe_to_stop, needed_by, leads } = diagnosis.members[memberIndex]!;
    const vitals = moment.members.find((member) => member.name === name)?.vitals;
    // Each of `parts` lists the members that hold one partition or shard. The result reads like "16 of 64".
    const share = (parts: number[][]) =>
      `${parts.filter((part) => part.includes(memberIndex)).length} of ${parts.length}`;

    return Object.entries({
      'Safe to stop': safe_to_stop ? 'yes' : `no; it is needed by ${needed_by}`,
      Address: address,
      Zone: zone || 'none',
      Weight: weight,
      Release: release,
      Partitions: share(topology.owners),
      'Strong shards': `${share(topology.strong)}, leads ${leads}`,
      'Causal shards': share(topology.causal),
      'Request p99': duration(vitals?.request_p99_us),
      'Free space': vitals?.disk_bytes ? `${(vitals.disk_free_bytes / 2 ** 30).toFixed(1)} GiB` : '–',
    });
  }
</script>

{#if !memberIndexes.includes(-1)}
  {@const name = selected[0]!}
  <section
    class="panel"
    aria-label="Inspector"
    tabindex="-1"
    {@attach layer(() => close())}
    {@attach (panel) => panel.focus({ preventScroll: true })}>
    <header>
      <h2>{selected.length > 1 ? `The cable between ${selected.join(' and ')}` : name}</h2>
      <button class="link" onclick={close}>Close</button>
    </header>
    {#if cluster.isLive}
      <div class="buttons">
        {#if selected.length === 1}
          {#each FAULTS.filter((verb) => hand.can(verb, name)) as verb (verb)}
            <button class="plain-button" onclick={() => causeFault(verb, name)}>{ACTS[verb].label}</button>
          {/each}
          <button class="plain-button" onclick={() => propose({ kind: 'replace', name })}>Replace…</button>
          <button class="plain-button" onclick={() => propose({ kind: 'remove', name })}>Remove…</button>
        {/if}
      </div>
      <CableDelays {cluster} {name} />
    {/if}
    <Findings findings={diagnosis.findings} about={memberIndexes} />
    {#if selected.length === 1}
      <table>
        <tbody>
          {#each detailRowsOf(memberIndexes[0]!) as [label, value] (label)}
            <tr><th class="hint" scope="row">{label}</th><td>{value}</td></tr>
          {/each}
        </tbody>
      </table>
      {#if cluster.isLive}<Command words={['members', 'safe-to-stop', name, '--wait', '600']} />{/if}
    {/if}
  </section>
{/if}

<style>
  section {
    right: 6px;
    bottom: 6px;
    width: min(27em, 100% - 12px);
    max-height: calc(100% - 12px);
    outline: none;
  }
  th,
  td {
    padding: 2px 6px 2px 0;
  }
  th {
    white-space: nowrap;
  }
</style>
