<script lang="ts">
  // Shows the diagram that stands beside the drawing of a simulated cluster. Each kind explains one mechanism, such as
  // the Raft log, and has a component of its own. This one chooses that component, connects its controls to the
  // `figure`, and adds the menus for the nodes that the diagram is about, its "focus".
  import type { Diagram, Focus, Scene } from 'kv-wasm';
  import { VIEWS } from '../state/demo';
  import { quoted } from '../state/format';
  import type { Figure } from '../figure/state.svelte';
  import Bloom from './Bloom.svelte';
  import Gossip from './Gossip.svelte';
  import Leases from './Leases.svelte';
  import Merkle from './Merkle.svelte';
  import RaftLog from './RaftLog.svelte';
  import Ring from './Ring.svelte';
  import SpaceTime from './SpaceTime.svelte';
  import Storage from './Storage.svelte';
  import StorageForm from './StorageForm.svelte';
  import Versions from './Versions.svelte';

  interface Props {
    figure: Figure;
    scene: Scene;
    diagram: Diagram;
    /** Whether the diagram is of the twin, a copy of the run under other settings. */
    isTwin?: boolean;
  }
  const { figure, scene, diagram, isTwin = false }: Props = $props();
  const run = $derived(figure.run);

  // The scene is a new object in every frame, and a new list of names would update every diagram. Equal strings count
  // as unchanged, so the lists that are split from these strings change only when a name does.
  const serverNames = $derived(scene.picture.servers.map(({ name }) => name).join('\n'));
  const clientNames = $derived(scene.picture.clients.map(({ name }) => name).join('\n'));
  const names = $derived(serverNames.split('\n'));
  const clients = $derived(clientNames ? clientNames.split('\n') : []);

  const states = $derived(scene.picture.servers.map(({ state }) => state));
  const stopped = $derived(states.map((state) => state !== 'up' && state !== 'frozen'));
  /** The key that the reader follows. */
  const key = $derived(run.overview?.key ?? '');
  const keyspace = $derived(run.overview?.keyspace ?? 'eventual');

  /** Whether the cluster has more nodes than the diagram shows: one for storage, and two for a Merkle comparison. */
  const offersNodes = $derived.by(() => {
    if (diagram.kind === 'storage') return names.length > 1;
    if (diagram.kind === 'merkle') return names.length > 2;
    return false;
  });
  /** Whether the reader may give commands here. A twin gets the same ones, and a challenge has its own moves. */
  const takesCommands = $derived(!isTwin && !figure.game);

  const focus = (subject: Omit<Focus, 'view'>) => run.focus(run.view, subject);
  const followKey = (typed: string) => figure.runCommands(`show ${keyspace} ${quoted(typed)}`);

  /** The node that the diagram is about. Until the reader chooses both nodes of a comparison, the simulator may. */
  const shownNode = $derived(diagram.kind === 'merkle' ? diagram.data.nodes[0] : run.viewSubject.node);

  function focusOnNode(node: number) {
    focus(diagram.kind === 'merkle' ? { node, peer: diagram.data.nodes[1] } : { node });
  }

  /** Chooses the second node of a Merkle comparison, or whose heartbeats are shown. By default, the simulator picks. */
  function focusOnPeer(peer?: number) {
    focus(peer === undefined ? { node: shownNode } : { node: shownNode, peer });
  }
</script>

{#snippet nodeMenu(label: string, nodes: number[], chosen: number, choose: (node: number) => void)}
  <select aria-label={label} value={chosen} onchange={({ currentTarget }) => choose(Number(currentTarget.value))}>
    {#each nodes as node (node)}<option value={node}>{names[node]}</option>{/each}
  </select>
{/snippet}

<section class="diagram {diagram.kind}" aria-label="{VIEWS[diagram.kind]}{isTwin ? ' of the twin' : ''}">
  <!-- svelte-ignore a11y_no_noninteractive_tabindex (it scrolls) -->
  <div class="drawing" tabindex="0" role="group" aria-label={isTwin ? 'The same for the twin' : 'Diagram'}>
    {#if diagram.kind === 'log'}
      <RaftLog log={diagram.data} {names} {keyspace} />
    {:else if diagram.kind === 'space_time'}
      <SpaceTime diagram={diagram.data} {names} {clients} title={figure.heading} />
    {:else if diagram.kind === 'versions'}
      <Versions
        versions={diagram.data}
        {key}
        {names}
        chosen={run.choices['versions'] ?? []}
        choose={(rows) => figure.choose('versions', rows)} />
    {:else if diagram.kind === 'storage' && scene.text.filters}
      <Bloom tables={diagram.data.tables} {key} {followKey} />
    {:else if diagram.kind === 'storage'}
      {@const node = names[diagram.data.node] ?? ''}
      <!-- Beside a stage of several servers, a lesson has its own buttons. -->
      {#if takesCommands && (figure.isFree || names.length === 1)}
        <StorageForm
          {node}
          client={figure.isWholeCluster ? undefined : (clients[0] ?? 'phone')}
          {keyspace}
          {key}
          runCommands={(...commands) => figure.runCommands(...commands)} />
      {/if}
      <Storage storage={diagram.data} {key} {keyspace} />
    {:else if diagram.kind === 'ring'}
      <Ring
        ring={diagram.data}
        {names}
        {key}
        {keyspace}
        down={stopped}
        isWholeCluster={figure.isWholeCluster}
        followKey={takesCommands ? followKey : undefined} />
    {:else if diagram.kind === 'merkle' && keyspace !== 'eventual'}
      <p>Merkle trees compare only eventual keys, and this key is {keyspace}.</p>
    {:else if diagram.kind === 'merkle'}
      <Merkle
        trees={diagram.data}
        {names}
        open={(subject) => focus({ node: shownNode, peer: diagram.data.nodes[1], ...subject })} />
    {:else if diagram.kind === 'leases'}
      <Leases leases={diagram.data} {clients} />
    {:else}
      <Gossip
        gossip={diagram.data}
        {names}
        {states}
        offersBoth={figure.isInPlayground}
        showTimersOf={focusOnPeer}
        runCommand={(command) => figure.runCommands(command)} />
    {/if}
  </div>
  {#if !isTwin}
    <div class="controls">
      {#if offersNodes}
        {@render nodeMenu('Node', [...names.keys()], shownNode, focusOnNode)}
      {/if}
      {#if diagram.kind === 'merkle' && diagram.data.peers.length > 1}
        {@render nodeMenu('Compared with', diagram.data.peers, diagram.data.nodes[1], focusOnPeer)}
      {/if}
    </div>
  {/if}
</section>

<style>
  section {
    display: flex;
    flex: var(--fill);
    flex-direction: column;
    justify-content: center;
    gap: 4px;
    min-width: 0;
    min-height: 0;
    font-size: var(--small);
    line-height: 1.25;
    container: diagram / inline-size;
  }
  /* Below a ring of servers, the diagram takes the smaller part of the height. */
  :global(.stage:not(.outline)) + section {
    max-height: var(--lesser-part, 42%);
  }
  .drawing {
    display: flex;
    flex: var(--fill);
    flex-direction: column;
    justify-content: safe center;
    gap: 0.6em;
    min-height: 0;
    overflow: var(--excess, auto);
    outline-offset: -3px;
    /* Keeps the browser from painting the diagram again whenever it paints the stage. */
    isolation: isolate;
  }
  :global(.slide) .storage {
    font-size: min(var(--small), max(2.1vh, 13px));
  }
  :global(.slide .stage.outline) + .storage {
    font-size: min(var(--small), max(1.6vh, 12px));
  }
  /* The space-time diagram grows without a limit, so it gets a fixed height and scrolls. */
  .space_time .drawing {
    height: max(190px, var(--stage, 0px));
    contain: strict;
  }
  .drawing :global(p) {
    color: var(--soft);
    text-align: center;
    text-wrap: balance;
  }
  .controls {
    display: flex;
    flex-wrap: wrap;
    justify-content: center;
    gap: 4px 6px;
  }
  @container diagram (width < 480px) {
    .drawing,
    .controls {
      gap: 0.3em;
      font-size: 12px;
    }
  }
</style>
