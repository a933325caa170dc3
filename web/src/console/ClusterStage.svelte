<script lang="ts">
  // Real nodes on the playground's stage, with the state of each keyspace above them, and the findings below.
  import type { Snippet } from 'svelte';
  import Findings from '../health/Findings.svelte';
  import type { Hand } from '../stage/acts';
  import Stage from '../stage/Stage.svelte';
  import type { Cluster } from './cluster.svelte';
  import { timeOf } from './format';
  import type { Keyspace } from './keys';
  import KeyspaceHealth from './KeyspaceHealth.svelte';
  import { pictureOf } from './picture';
  import type { Moment } from './recording';
  import { describeLoad, describeMembers } from './request-sentences';
  import { sampleOf } from './samples';

  interface Props {
    cluster: Cluster;
    /** The cluster at the time that is drawn: the present, or an earlier moment. */
    shown: Moment;
    keyspace: Keyspace;
    /** Carries out what the user does on the stage. */
    hand: Hand;
    /** What has come of the user's last act, if it has failed or is under way. */
    notice: string;
    /** The panels that lie on top of the stage. */
    children: Snippet;
  }
  const { cluster, shown, keyspace, hand, notice, children }: Props = $props();
  // `isLive`: the user looks at the present, not at the past or a file. `isOld`: the node has stopped reporting.
  // `gateway` is set only if `kv play` runs the cluster, so that the page can stop and start its nodes.
  const { isLive, isOld, gateway } = $derived(cluster);
  const { headline, findings } = $derived(shown.diagnosis);

  const isHeadlineAFinding = $derived(findings.some(({ summary }) => headline.startsWith(summary)));
  /** Whether the picture should be of the present, but no report has come lately. */
  const isOutdated = $derived(isOld && isLive);
  /** The name of the first node that is stopped in the playground, if any. */
  const stoppedNode = $derived(shown.topology.members.find(({ name }) => gateway?.nodes[name] === 'stopped')?.name);

  const load = $derived(
    isLive && gateway?.load.per_second ? describeLoad(gateway.measured, gateway.load.keyspace) : null,
  );
  /** What the members have counted. Failures are always told, because a finding may rest on them. */
  const atMembers = $derived.by(() => {
    const sample = sampleOf(shown);
    const hasRoom = !load && findings.length === 0;
    return !isOutdated && (sample.failed > 0 || hasRoom) ? describeMembers(sample) : '';
  });
</script>

<div role="status">
  {#if isOld || !isLive}
    <p class="dated problem">
      <b>This is the cluster as it was at {timeOf(shown.at_ms)}.</b>
      {#if isOld}
        {cluster.failure || 'The node does not answer.'}
        {gateway ? '' : 'Any other member has a console, too.'}
      {/if}
      {#if !isLive && cluster.missing.length > 0}Records of {cluster.missing.join(', ')} are missing.{/if}
    </p>
  {/if}
</div>

{#if !isOutdated}<KeyspaceHealth diagnosis={shown.diagnosis} />{/if}
<div class="drawing" class:outdated={isOutdated}>
  <Stage picture={pictureOf(shown, keyspace, isLive ? cluster : null)} {hand} />
</div>

<div class="verdict scrolls">
  {#if notice}<p class="problem" role="alert">{notice}</p>{/if}
  <p>
    <span class="headline" role="heading" aria-level="2">
      {isOutdated ? 'The present state is unknown.' : headline}
    </span>
    {atMembers}
    {#if load}{load.text} <b class="harm">{load.harm}</b>{/if}
    {#if isLive && stoppedNode}
      <span class="good">Click {stoppedNode} to start it again.</span>
    {:else if isLive && gateway && cluster.acts.length === 0}
      <span class="good">These are real processes. Click one to kill it, or drag Requests to send load.</span>
    {/if}
  </p>
  {#if !isOutdated}<Findings {findings} omitsFirstSummary={isHeadlineAFinding} />{/if}
</div>
{@render children()}

<style>
  .dated {
    margin-bottom: 4px;
    padding-block: 4px;
    font-size: 13px;
  }
  .drawing {
    display: flex;
    flex: 1 1 0;
    flex-direction: column;
    min-height: 0;
  }
  .outdated {
    filter: grayscale(1);
  }
  /* Its height is fixed, so that the servers stay in their places whatever is found. */
  .verdict {
    flex: none;
    align-content: center;
    height: round(clamp(3lh, 12.5vh, 7lh), 1lh);
    margin-top: 4px;
    font-size: 0.93em;
    line-height: 1.3;
    text-align: center;
    scrollbar-width: thin;
    .problem {
      padding-block: 2px;
    }
    :global(li) {
      margin-top: 2px;
      text-align: center;
    }
    :global(details p) {
      text-align: left;
    }
  }
  .headline {
    font-weight: 700;
  }
</style>
