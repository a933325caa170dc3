<script lang="ts">
  // The playground: a simulated cluster (`figure`) on the full screen, with a toolbar, charts, settings, diagrams and a
  // command line. `Screen` arranges these parts, and each snippet below fills one of them.
  //
  // The playground's own tabs show a "whole" cluster, with many keys and steady traffic. Any figure of the
  // book can be opened here too. A "twin" is a copy of the run under other settings, shown beside it.
  import type { Slider } from 'kv-wasm';
  import type { Snippet } from 'svelte';
  import Banner from '../book/Banner.svelte';
  import Bar from '../figure/Bar.svelte';
  import Pictures from '../figure/Pictures.svelte';
  import type { Figure } from '../figure/state.svelte';
  import { focusPrompt } from '../input/keys';
  import { RING_SERVERS_MAX } from '../stage/layout';
  import { hasBook, root, turnTo } from '../state/address';
  import { findConsole } from '../state/kv-play';
  import { SERVERS_MAX, tabAddress, tabOf } from '../state/tabs';
  import Controls from './Controls.svelte';
  import Legend from './Legend.svelte';
  import Outcome from './Outcome.svelte';
  import RunCharts from './RunCharts.svelte';
  import Screen from './Screen.svelte';
  import SourceSwitch from './SourceSwitch.svelte';
  import Terminal from './Terminal.svelte';
  import Toolbar from './Toolbar.svelte';
  import Views from './Views.svelte';

  interface Props {
    figure: Figure;
    /** The sliders that the script has chosen. */
    scriptSliders: Slider[];
    /** Says why the figure is not there yet, or cannot go on. */
    notices: Snippet;
    /** Called by the button "Back". Without it, there is no such button. */
    close: (() => void) | undefined;
  }
  const { figure, scriptSliders, notices, close }: Props = $props();
  const { run, isWholeCluster } = $derived(figure);
  const isReady = $derived(run.scene !== null && run.overview !== null);
  // Only the parts use these two, and the parts are drawn only once the figure is ready.
  const scene = $derived(run.scene!);
  const overview = $derived(run.overview!);

  /** Below this share of the chosen speed, the page says that the reader's computer is too slow. */
  const SLOW_SHARE = 0.85;
  /** The longest command that the simulator accepts: `LINE_MAX` in `kv-stage/src/run/terminal.rs`. */
  const COMMAND_BYTES_MAX = 4_096;
  /** The numbers of servers with which the reader can start over. */
  const CLUSTER_SIZES = [3, 5, 9, 30, 100];

  const keyspace = $derived(run.overview?.keyspace);
  const tab = $derived(tabOf(keyspace ?? 'eventual'));
  const hasTwin = $derived(Boolean(run.scene?.twin));
  const servers = $derived(scene.picture.servers);
  const members = $derived(
    servers.filter(({ state, note }) => state !== 'removed' && note !== 'leaving').map(({ name }) => name),
  );

  /** The hint that is shown until the reader first changes the run. */
  const invitation = $derived(
    servers.length > RING_SERVERS_MAX
      ? 'Each server shows its number of keys. Click one to break it.'
      : 'Click a server to crash it, or a cable to cut it.',
  );
  /** A server that is down. If its crash is the only act so far, a second hint says how to start it again. */
  const crashedServer = $derived(servers.find(({ state }) => state === 'down')?.name);
  const isSlow = $derived(run.isRunning && run.reachedShare < SLOW_SHARE);
  /** The share of the chosen speed that this machine reaches, in steps of 5 %. */
  const reachedPercent = $derived(Math.round(run.reachedShare * 20) * 5);

  /** Adds a server. If one was removed, it comes back first, with an empty disk. Ends once the scene shows it. */
  async function addServer() {
    const removed = servers.find(({ state }) => state === 'removed');
    figure.runCommands(removed ? `power ${removed.name}` : 'add');
    await run.update();
  }

  /** Runs a command that the reader has typed. It can finish only while time passes, so a paused run resumes. */
  function runCommand(words: string) {
    run.resume();
    figure.runCommands(`kv ${words}`);
  }
</script>

{#snippet header()}
  {#if isReady}<button class="skip" onclick={focusPrompt}>Go to the command line</button>{/if}
  {#if hasBook()}
    <Banner root={root()} isPlayground>
      {#await findConsole(root()) then address}
        {#if address && isReady}<SourceSwitch source="simulated" other={address} {tab} />{/if}
      {/await}
    </Banner>
  {/if}
{/snippet}

{#snippet toolbar()}
  {#if close && !isWholeCluster}<button class="back" onclick={close}>← Back</button>{/if}
  <Toolbar
    current={isWholeCluster ? tab : undefined}
    choose={(chosen) => turnTo(tabAddress(chosen))}
    {members}
    add={members.length < SERVERS_MAX ? addServer : undefined}
    remove={(name) => figure.runCommands(`dismiss ${name}`)}>
    <select
      aria-label="Number of servers"
      onchange={({ currentTarget }) => turnTo(tabAddress(tab, Number(currentTarget.value)))}>
      <option value="">{members.length}</option>
      {#each CLUSTER_SIZES as size (size)}<option value={size}>Start over with {size}</option>{/each}
    </select>
  </Toolbar>
  <Bar {figure} {scene} size="full" />
{/snippet}

{#snippet cluster()}
  {@render notices()}
  {#if isWholeCluster && !hasTwin}<Legend {figure} {scene} keyspace={overview.keyspace} />{/if}
  <Pictures {figure} {scene} hasDiagram={hasTwin}>
    {#if isWholeCluster && !hasTwin}
      <Outcome recent={overview.recent} keyspace={overview.keyspace} hasLoad={figure.hasLoad} />
    {/if}
    {#if isWholeCluster && figure.changes === 0 && !figure.isRecorded}
      <span class="invitation">{invitation}</span>
    {:else if isWholeCluster && overview.acts.length === 1 && crashedServer && figure.captions.length === 0}
      <span class="invitation">Click {crashedServer} to start it again.</span>
    {/if}
    {#if isSlow}
      <span class="slow">
        This machine cannot keep up, so time runs at {reachedPercent || 'under 5'} % of its speed.
      </span>
    {/if}
  </Pictures>
{/snippet}

{#snippet charts()}<RunCharts {figure} {scene} {overview} />{/snippet}
{#snippet settings()}<Controls {figure} {scene} {overview} {scriptSliders} />{/snippet}
{#snippet views()}<Views {figure} {scene} keyspace={overview.keyspace} />{/snippet}

{#snippet commands()}
  <Terminal
    printed={overview.printed}
    isWaiting={overview.is_command_running}
    keyspace={overview.keyspace}
    key={overview.key}
    prefix="k10"
    bytesMax={COMMAND_BYTES_MAX}
    run={runCommand} />
{/snippet}

<Screen
  {header}
  parts={isReady ? { toolbar, cluster, charts, settings, views, commands } : undefined}
  waiting={notices}
  {keyspace}
  {isWholeCluster}
  {hasTwin} />

<style>
  .back {
    color: var(--soft);
    font-weight: 600;
  }
  /* Only the keyboard reaches it. */
  .skip {
    position: absolute;
    z-index: 3;
    top: 6px;
    left: 6px;
    padding: 0.3em 0.7em;
    border-radius: 0.5em;
    background: var(--card);
    font-weight: 600;
    &:not(:focus) {
      translate: 0 -200%;
    }
  }
  .invitation {
    color: var(--new);
  }
  .slow {
    color: var(--muted);
    font-size: 13px;
  }
</style>
