<script lang="ts">
  // The console: the page on which an operator watches and changes real nodes. It fills the same screen as the
  // simulator's playground, with one tab for each keyspace. Each snippet below is one part of that screen.
  //
  // `cluster` polls a node for reports. `latest` is the newest report, and `shown` is the moment on the screen, which
  // may lie in the past or come from a saved `file`. `gateway` is set if `kv play` has started the nodes for
  // experiments. The user can then also cause faults and start nodes.
  import type { Inspected } from 'kv-wasm';
  import { untrack } from 'svelte';
  import Header from '../book/Header.svelte';
  import Screen from '../playground/Screen.svelte';
  import SourceSwitch from '../playground/SourceSwitch.svelte';
  import Terminal from '../playground/Terminal.svelte';
  import Toolbar from '../playground/Toolbar.svelte';
  import { count } from '../state/format';
  import { tabAddress, TABS, type Tab } from '../state/tabs';
  import type { Login } from './api';
  import { Cluster } from './cluster.svelte';
  import ClusterStage from './ClusterStage.svelte';
  import ClusterViews, { type ViewName } from './ClusterViews.svelte';
  import Confirmation from './Confirmation.svelte';
  import { confirmation } from './confirmation.svelte';
  import { textOf } from './format';
  import { handOf } from './hand';
  import Inspector from './Inspector.svelte';
  import LastHour from './LastHour.svelte';
  import LoginOrHelp from './LoginOrHelp.svelte';
  import { stayingMembers } from './losses';
  import MemberChange, { type Change } from './MemberChange.svelte';
  import { OpenKeys } from './open-keys.svelte';
  import Proposal from './Proposal.svelte';
  import ReportButtons from './ReportButtons.svelte';
  import SettingsColumn from './SettingsColumn.svelte';
  import { Settings } from './settings.svelte';
  import { Shell } from './shell.svelte';

  const cluster = new Cluster();
  void cluster.pollForever();
  const { isLive, gateway, file } = $derived(cluster);
  // Only the parts of the screen use these two, and the parts are drawn only once there is a report.
  const shown = $derived(cluster.shown!);
  const latest = $derived(cluster.latest!);

  let tab = $state.raw(TABS.find((known) => tabAddress(known) === location.hash) ?? TABS[0]!);
  const keyspace = $derived(tab.keyspace);
  let view = $state<ViewName>();
  /** The name of one member, or those of the two ends of a link. */
  let inspected = $state<string[]>([]);
  /** The change of members whose dialog is open. */
  let change = $state<Change | null>(null);

  const settings = new Settings(cluster, () => keyspace);
  /** Keeps the error of the user's last act. */
  const { attempt } = settings;
  /** Carries out the clicks on servers and cables, which are the nodes and links in the picture of the cluster. */
  const hand = handOf(cluster, attempt, inspect);

  /** Stays the same if a user logs in again after the token has expired. */
  const user = $derived(cluster.login?.user || cluster.login?.token);

  // The next user must see neither the output, the edits nor the proposed settings of the previous one. Reading `user`
  // makes each of them anew whenever the user changes.
  const shell = $derived.by(() => {
    void user;
    return new Shell(cluster, settings);
  });
  const openKeys = $derived.by(() => {
    void user;
    return new OpenKeys(cluster);
  });
  $effect(() => {
    void [user, isLive];
    untrack(() => settings.cancel());
  });

  /** The address of the site with the book and the simulator, if one belongs to this console. */
  const siteAddress = $derived.by(() => {
    if (gateway) return `http://${location.hostname}:${gateway.page_port}/`;
    // If no node has served the console, it is a folder of that site.
    return cluster.servedBy === 'none' ? new URL('..', location.href).href : undefined;
  });

  /** Empty if the user has not asked for a key yet, or if that key is not text. */
  const lastKeyAsText = $derived((cluster.lastAnswer && textOf(cluster.lastAnswer.key)) ?? '');

  /** The line below the stage. A proposal shows its error in its own panel. */
  const notice = $derived.by(() => {
    if (cluster.nodesToStart > 0) return `Starting ${count(cluster.nodesToStart, 'new node')}…`;
    return settings.proposal ? '' : attempt.error;
  });

  function inspect(subject: Inspected) {
    // The console cannot inspect a message. A server is the index of a member, and a cable is a pair of such indexes.
    if ('message' in subject) return;
    const members = 'server' in subject ? [subject.server] : subject.cable;
    inspected = members.map((member) => shown.topology.members[member]!.name);
  }

  /** Switches to a tab. Any generated clients move to its keyspace. */
  function switchTab(chosen: Tab) {
    tab = chosen;
    // `hasTurned` tells `SourceSwitch` that Back would now return to the simulation of another tab.
    history.replaceState({ hasTurned: true }, '', tabAddress(tab));

    const load = gateway?.load;
    const loadsOtherKeyspace = load?.per_second && load.keyspace !== keyspace;
    if (!isLive || !loadsOtherKeyspace) return;

    void attempt.run(async () => {
      await cluster.tellGateway({ load: { ...load, keyspace } });
      cluster.mark(`Load on ${keyspace}`);
    });
  }

  function planAddition() {
    change = { kind: 'add', name: '' };
  }

  function planRemoval(name: string) {
    change = { kind: 'remove', name };
  }

  /** Runs a typed command. Commands act on the present, so the screen returns to it. */
  function runCommand(words: string) {
    cluster.past = null;
    shell.run(words, keyspace);
  }

  function startNode() {
    void attempt.run(() => cluster.startNode());
  }

  /** A new token may be somebody else's, so the question names no key. */
  async function logIn(login: Login) {
    const losesEdit = openKeys.hasUnsavedEdit && (login.user || login.token) !== user;
    const text = 'An edit of the last login has not been stored. It is kept only for the same user name or token.';
    if (losesEdit && !(await confirmation.ask({ title: 'Discard the edit?', text, action: 'Discard' }))) return;

    await cluster.connect(login);
  }

  async function logOut() {
    if (await openKeys.mayDiscardAll()) await cluster.connect(null);
  }

  /** Lets the browser ask before an edit is lost with the page. */
  function onbeforeunload(event: BeforeUnloadEvent) {
    if (openKeys.hasUnsavedEdit) event.preventDefault();
  }
</script>

<svelte:window {onbeforeunload} />

{#snippet header()}
  <Header root={siteAddress} current={gateway ? 'Playground' : 'Console'}>
    {#if gateway && siteAddress}<SourceSwitch source="real" other={siteAddress} {tab} />{/if}
    <span class="source">
      {#if file}
        Saved report, seen through {latest.seen_by}
      {:else if cluster.latest}
        <span class="long">Real nodes, seen</span> through {latest.seen_by}
        {#if cluster.ageS >= 2 || cluster.isOld}<span class:bad={cluster.isOld}>{cluster.ageS} s ago</span>{/if}
      {/if}
    </span>
    {#if cluster.latest && cluster.login}<button class="link" onclick={logOut}>Log out</button>{/if}
  </Header>
{/snippet}

{#snippet toolbar()}
  {@const add = gateway ? startNode : planAddition}
  <Toolbar
    current={tab}
    choose={switchTab}
    members={stayingMembers(shown.topology)}
    add={isLive ? add : undefined}
    remove={isLive ? planRemoval : undefined} />
  <ReportButtons {cluster} page={siteAddress} />
{/snippet}

{#snippet stage()}
  <ClusterStage {cluster} {shown} {keyspace} {hand} {notice}>
    {#if settings.proposal}<Proposal {settings} proposal={settings.proposal} />{/if}
    {#if inspected.length > 0}
      <Inspector
        {cluster}
        {hand}
        moment={shown}
        selected={inspected}
        propose={(proposed) => (change = proposed)}
        close={() => (inspected = [])} />
    {/if}
  </ClusterStage>
  {#if change}<MemberChange {change} {cluster} {latest} close={() => (change = null)} />{/if}
{/snippet}

{#snippet charts()}<LastHour {cluster} {keyspace} latestMs={latest.at_ms} {shown} />{/snippet}

{#snippet sliders()}
  <SettingsColumn
    {cluster}
    {latest}
    {keyspace}
    {settings}
    show={(wanted) => {
      if (wanted === 'ring' && gateway) view = 'Ring';
    }} />
{/snippet}

{#snippet views()}
  <ClusterViews
    {cluster}
    {shown}
    {keyspace}
    {openKeys}
    bind:chosen={view}
    inspect={(server) => inspect({ server })}
    add={isLive ? planAddition : undefined} />
{/snippet}

{#snippet commands()}
  {#key shell}
    <div class="terminal" onpaste={(event) => shell.checkPaste(event)}>
      <Terminal
        printed={shell.printed}
        isWaiting={shell.running > 0}
        {keyspace}
        key={lastKeyAsText}
        prefix="t"
        run={runCommand} />
    </div>
  {/key}
{/snippet}

{#snippet waiting()}
  <LoginOrHelp {cluster} connect={logIn}><ReportButtons {cluster} page={siteAddress} /></LoginOrHelp>
{/snippet}

<div class="app console" class:editing={view === 'Keys'}>
  <Screen
    {header}
    parts={cluster.shown
      ? { toolbar, cluster: stage, charts, settings: sliders, views, commands: file ? undefined : commands }
      : undefined}
    {waiting}
    {keyspace} />
  <Confirmation />
</div>

<style>
  /* `Screen` reads these: the width of the right column, the height of the views in it, and the height of the cluster
     on a narrow screen. */
  .console {
    --side: clamp(340px, 28vw, 520px);
    --views: 14fr;
    --cluster: max(380px, 56dvh);
    flex-direction: row;
  }
  .editing {
    --views: 40fr;
  }
  .terminal {
    display: contents;
  }
  .source {
    flex: auto;
    overflow: hidden;
    font-size: 13px;
    font-weight: 400;
    text-align: right;
    text-overflow: ellipsis;
  }
  @media (width <= 700px) {
    .long,
    :global(.sources) + .source {
      display: none;
    }
  }
</style>
