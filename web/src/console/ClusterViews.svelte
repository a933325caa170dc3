<script lang="ts" module>
  // The views of real nodes: the playground's ring, and what operators need.
  export type ViewName = 'Ring' | 'Members' | 'Keys' | 'Events';
</script>

<script lang="ts">
  import Ring from '../diagrams/Ring.svelte';
  import ViewTabs from '../playground/ViewTabs.svelte';
  import type { Cluster } from './cluster.svelte';
  import Events from './Events.svelte';
  import { preview } from './format';
  import type { Keyspace } from './keys';
  import Keys from './Keys.svelte';
  import Members from './Members.svelte';
  import type { OpenKeys } from './open-keys.svelte';
  import { ringOf } from './picture';
  import type { Moment } from './recording';

  interface Props {
    cluster: Cluster;
    shown: Moment;
    keyspace: Keyspace;
    openKeys: OpenKeys;
    /** The view that the user has chosen, if any. */
    chosen: ViewName | undefined;
    inspect: (member: number) => void;
    /** Plans the addition of a member. Undefined while a file or a past moment is shown. */
    add: (() => void) | undefined;
  }
  let { cluster, shown, keyspace, openKeys, chosen = $bindable(), inspect, add }: Props = $props();

  const views = $derived<ViewName[]>(
    cluster.isLive ? ['Ring', 'Members', 'Keys', 'Events'] : ['Ring', 'Members', 'Events'],
  );
  /** The view until the user chooses one. `cluster.gateway` is set if `kv play` runs the nodes. */
  const defaultView = $derived(cluster.gateway && !cluster.file ? 'Ring' : 'Members');
  const view = $derived(chosen && views.includes(chosen) ? chosen : defaultView);

  /** The last answer, if the ring has a place for its key. `part` is the number of the key's partition or shard. */
  const answerOnRing = $derived.by(() => {
    const { lastAnswer, isLive } = cluster;
    const isOnThisRing = lastAnswer?.keyspace === keyspace && lastAnswer.part !== undefined;
    return isLive && isOnThisRing ? lastAnswer : undefined;
  });
  const ring = $derived(ringOf(shown, keyspace, answerOnRing?.part));
</script>

<ViewTabs {views} chosen={view} choose={(name) => (chosen = name)}>
  {#if view === 'Ring' && ring.arcs.length === 0}
    <p>No key has been stored in {keyspace} yet.</p>
  {:else if view === 'Ring'}
    <section class="centred" aria-label="Ring">
      <Ring
        {ring}
        names={shown.topology.members.map(({ name }) => name)}
        key={answerOnRing ? preview(answerOnRing.key) : ''}
        {keyspace}
        down={shown.diagnosis.members.map(({ presence }) => presence === 'silent')}
        isWholeCluster />
    </section>
  {:else if view === 'Members'}
    <Members moment={shown} select={inspect} {add} />
  {:else if view === 'Events'}
    <!-- svelte-ignore a11y_no_noninteractive_tabindex (the keyboard must be able to scroll it) -->
    <section class="stack scrolling" aria-label="Events" tabindex="0">
      <Events moments={cluster.moments} until={shown.at_ms} />
    </section>
  {/if}

  <!-- The view of the keys is hidden instead of removed, so that its search survives a look at another view. -->
  {#if !cluster.file}
    <section class="scrolling" hidden={view !== 'Keys'} aria-label="Keys">
      {#key keyspace}<Keys {cluster} {keyspace} {openKeys} isOpen={view === 'Keys'} />{/key}
    </section>
  {/if}
</ViewTabs>

<style>
  .centred {
    margin-block: auto;
  }
  .scrolling {
    padding: 6px 8px;
    overflow-y: auto;
    scrollbar-width: thin;
  }
</style>
