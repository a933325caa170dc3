<script lang="ts">
  // The console: the state of a cluster on the left, and what the user can do with it on the right.
  import Findings from '../health/Findings.svelte';
  import Stage from '../stage/Stage.svelte';
  import { Cluster } from './cluster.svelte';
  import Events from './Events.svelte';
  import { Attempt } from './attempt.svelte';
  import AttemptError from './AttemptError.svelte';
  import { handOf } from './hand';
  import { timeOf } from './format';
  import Header from './Header.svelte';
  import RecordingCharts from './RecordingCharts.svelte';
  import Inspector from './Inspector.svelte';
  import Keys from './Keys.svelte';
  import MemberChange, { type Change } from './MemberChange.svelte';
  import Members from './Members.svelte';
  import Partitions from './Partitions.svelte';
  import { pictureOf } from './picture';
  import KeyspaceHealth from './KeyspaceHealth.svelte';
  import Settings from './Settings.svelte';
  import LoginOrHelp from './LoginOrHelp.svelte';

  const cluster = new Cluster();
  void cluster.follow();

  let chosen = $state('');
  /** One member, or the two ends of a link. */
  let selected = $state<string[]>([]);
  let change = $state<Change | null>(null);
  let panel: HTMLElement | undefined = $state();

  const { shown, latest, isLive, isOld } = $derived(cluster);
  const tabs = $derived([...(isLive ? ['Keys', 'Settings'] : []), 'Events', 'Inspector']);
  const tab = $derived(tabs.includes(chosen) ? chosen : tabs[0]);

  const attempt = new Attempt();
  const hand = handOf(
    cluster,
    attempt,
    (it) => 'message' in it || select(...('server' in it ? [it.server] : it.cable)),
  );

  function select(...members: number[]) {
    [selected, chosen] = [members.map((member) => shown!.topology.members[member]!.name), 'Inspector'];
    panel?.scrollIntoView({ block: 'nearest' });
  }
</script>

<div class="app console">
  <Header {cluster} />
  {#if shown && latest}
    {@const { headline, findings, members } = shown.diagnosis}
    <div role="status">
      {#if isOld || !isLive}
        <p class="dated problem">
          <b>This is the cluster as it was at {timeOf(shown.at_ms)}.</b>
          {#if isOld}{cluster.failure || 'The node does not answer.'}
            {cluster.playground ? '' : 'Any other member has a console, too.'}{/if}
          {#if !isLive && cluster.missing.length > 0}Records of {cluster.missing.join(', ')} are missing.{/if}
        </p>
      {/if}
    </div>
    <div class="columns">
      <main class:outdated={isOld && isLive}>
        <KeyspaceHealth diagnosis={shown.diagnosis} />
        <div class="verdict">
          <h1>{headline}</h1>
          <Findings {findings} isHeaded={findings.some(({ summary }) => headline.startsWith(summary))} />
        </div>
        <div class="cluster" class:large={members.length > 12}>
          <div class="drawing">
            <Stage picture={pictureOf(shown, isLive ? cluster : null)} {hand} />
            <AttemptError {attempt} />
            {#if isLive && cluster.playground}{@const { traffic } = cluster.playground}
              <div class="row hint">
                <span class="grow">These are real processes. Click one, or a cable, to break it.</span>
                <label>
                  <input
                    type="checkbox"
                    checked={traffic}
                    onchange={() => attempt.run(() => cluster.play({ traffic: !traffic }))} /> Send 20 requests per second
                </label>
              </div>{/if}
            <Partitions moment={shown} />
          </div>
          <Members moment={shown} {select} add={isLive ? () => (change = { kind: 'add', name: '' }) : undefined} />
        </div>
        <RecordingCharts {cluster} {latest} {shown} />
      </main>
      <aside bind:this={panel}>
        <nav aria-label="Panels">
          {#each tabs as name (name)}<button aria-pressed={tab === name} onclick={() => (chosen = name)}>
              {name}
            </button>{/each}
        </nav>
        <!-- An edit survives a look at another panel. -->
        {#if !cluster.file}<section hidden={tab !== 'Keys'} aria-label="Keys">
            <Keys {cluster} isOpen={tab === 'Keys'} />
          </section>{/if}
        {#if tab !== 'Keys'}
          <!-- svelte-ignore a11y_no_noninteractive_tabindex (the keyboard must be able to scroll it) -->
          <section class="stack" aria-label={tab} tabindex="0">
            {#if tab === 'Settings'}<Settings {latest} />
            {:else if tab === 'Events'}<Events moments={cluster.moments} until={shown.at_ms} />
            {:else}<Inspector {cluster} {hand} moment={shown} {selected} propose={(next) => (change = next)} />{/if}
          </section>
        {/if}
      </aside>
    </div>
    {#if change}<MemberChange {change} {latest} isPlay={!!cluster.playground} close={() => (change = null)} />{/if}
  {:else}
    <LoginOrHelp {cluster} />
  {/if}
</div>

<style>
  .dated {
    margin: 0 var(--edge) 8px;
  }
  .columns {
    display: grid;
    flex: 1;
    grid-template: minmax(0, 1fr) / minmax(0, 1fr) 380px;
    gap: var(--edge);
    min-height: 0;
    padding: 0 var(--edge) 14px;
  }
  main {
    display: flex;
    flex-direction: column;
    gap: 12px;
    overflow: hidden auto;
  }
  .outdated {
    filter: grayscale(1);
  }
  .verdict {
    flex: none;
    min-height: 56px;
    max-height: 30vh;
    padding-top: 4px;
    overflow-y: auto;
    font-size: 15px;
  }
  .cluster {
    display: grid;
    flex: 1;
    grid-template: minmax(0, 1fr) / minmax(0, 1fr) minmax(0, 1fr);
    gap: 20px;
    min-height: 300px;
  }
  .drawing {
    display: flex;
    flex-direction: column;
    gap: 8px;
  }
  .large .drawing {
    order: 1;
  }
  aside {
    display: flex;
    flex-direction: column;
    border: 1px solid var(--line);
    border-radius: 16px;
    background: var(--card);
  }
  nav {
    display: flex;
    padding: 0 8px;
    border-bottom: 1px solid var(--line);
  }
  nav button {
    padding: 11px 9px 9px;
    border-bottom: 2px solid transparent;
    color: var(--soft);
    font-weight: 600;
    white-space: nowrap;
  }
  nav [aria-pressed='true'] {
    border-color: var(--ink);
    color: var(--ink);
  }
  section {
    padding: 14px 16px;
    overflow-y: auto;
  }
  @media (max-width: 1150px) {
    .columns {
      grid-template: max-content max-content / minmax(0, 1fr);
      overflow-y: auto;
    }
    .verdict {
      max-height: none;
    }
    .cluster {
      flex: none;
      height: 380px;
    }
  }
  @media (max-width: 760px) {
    .cluster {
      grid-template: none / minmax(0, 1fr);
      height: auto;
    }
    .drawing {
      height: 320px;
    }
  }
</style>
