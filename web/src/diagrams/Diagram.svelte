<script lang="ts">
  // The diagram beside the stage. In the Lab, it has the controls that set its mechanism in motion.
  import type { Diagram, Focus, Scene } from 'kv-wasm';
  import { VIEWS } from '../state/demo';
  import { quoted } from '../state/format';
  import type { Figure } from '../figure/state.svelte';
  import Gossip from './Gossip.svelte';
  import Merkle from './Merkle.svelte';
  import RaftLog from './RaftLog.svelte';
  import Ring from './Ring.svelte';
  import SpaceTime from './SpaceTime.svelte';
  import Storage from './Storage.svelte';
  import Versions from './Versions.svelte';

  const { figure, scene, diagram }: { figure: Figure; scene: Scene; diagram: Diagram } = $props();
  const run = $derived(figure.run);

  // These change with every frame, but their texts do not.
  const serverNames = $derived(scene.picture.servers.map(({ name }) => name).join('\n'));
  const clientNames = $derived(scene.picture.clients.map(({ name }) => name).join('\n'));
  const names = $derived(serverNames.split('\n'));
  const key = $derived(run.overview?.key ?? '');
  const keyspace = $derived(run.overview?.keyspace ?? 'eventual');
  const isOfOneNode = $derived(
    ['storage', 'merkle'].includes(diagram.kind) || (diagram.kind === 'gossip' && names.length > 9),
  );

  const focus = (part: Omit<Focus, 'view'>) => run.focus(run.view, part);

  /** Divides the causal keyspace into one more shard or, if there are too few nodes for that, into one. */
  function reshard(shards: number, members: number) {
    const wanted = keyspace !== 'causal' ? 2 : 2 * (shards + 1) <= members ? shards + 1 : 1;
    figure.give(...(keyspace === 'causal' ? [] : [`show causal ${quoted(key)}`]), `reshard ${wanted}`);
  }
</script>

{#snippet button(label: string, command: string)}
  <button class="plain-button" onclick={() => figure.give(command)}>{label}</button>
{/snippet}

{#snippet chooser(label: string, nodes: number[], chosen: number, choose: (node: number) => void)}
  <select aria-label={label} value={chosen} onchange={({ currentTarget }) => choose(Number(currentTarget.value))}>
    {#each nodes as node (node)}<option value={node}>{names[node]}</option>{/each}
  </select>
{/snippet}

<section aria-label={VIEWS[diagram.kind]}>
  <!-- svelte-ignore a11y_no_noninteractive_tabindex (it scrolls) -->
  <div class="drawing scrolls" tabindex="0" role="group" aria-label="Diagram">
    {#if diagram.kind === 'log'}
      <RaftLog log={diagram.data} {names} {keyspace} />
    {:else if diagram.kind === 'space_time'}
      <SpaceTime
        diagram={diagram.data}
        {names}
        clients={clientNames ? clientNames.split('\n') : []}
        title={figure.heading} />
    {:else if diagram.kind === 'versions'}
      <Versions versions={diagram.data} />
    {:else if diagram.kind === 'storage'}
      <Storage
        storage={diagram.data}
        name={names[diagram.data.node] ?? ''}
        {key}
        showsFilter={figure.hasDrawer || scene.text.filters} />
    {:else if diagram.kind === 'ring'}
      <Ring ring={diagram.data} {names} {key} {keyspace} />
    {:else if diagram.kind === 'merkle' && keyspace !== 'eventual'}
      <p>Merkle trees compare only eventual keys, and this key is {keyspace}.</p>
    {:else if diagram.kind === 'merkle'}
      <Merkle
        trees={diagram.data}
        {names}
        open={(part) => focus({ node: run.part.node, peer: diagram.data.nodes[1], ...part })} />
    {:else}
      <Gossip gossip={diagram.data} {names} />
    {/if}
  </div>
  <div class="controls">
    {#if isOfOneNode && names.length > (diagram.kind === 'merkle' ? 2 : 1)}{@render chooser(
        'Node',
        [...names.keys()],
        run.part.node,
        (node) => focus({ node }),
      )}{/if}
    {#if diagram.kind === 'merkle' && diagram.data.peers.length > 1}
      {@render chooser('Compared with', diagram.data.peers, diagram.data.nodes[1], (peer) =>
        focus({ node: run.part.node, peer }),
      )}
    {/if}
    {#if figure.hasDrawer && diagram.kind === 'storage'}
      {@render button('Save 250 keys', `load ${names[diagram.data.node]} 250`)}
    {:else if figure.hasDrawer && diagram.kind === 'ring'}
      {@const { members, arcs } = diagram.data}
      {@render button('Add a server', 'add')}
      {#if members.length > 1}{@render button('Remove a server', `dismiss ${names[members.at(-1)!]}`)}{/if}
      {#if members.length > 3}<button class="plain-button" onclick={() => reshard(arcs.length, members.length)}>
          Reshard
        </button>{/if}
      {@render button('Save 250 keys', 'load any 250')}
    {/if}
  </div>
</section>

<style>
  section {
    display: flex;
    flex: 1;
    flex-direction: column;
    justify-content: center;
    gap: 6px;
    min-height: 0;
    padding-top: 4px;
    font-size: var(--small);
  }
  .drawing {
    display: flex;
    flex: 1;
    flex-direction: column;
    justify-content: safe center;
    gap: 0.7em;
    min-height: 0;
    overflow: auto;
    outline-offset: -3px;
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
  @container (max-width: 620px) {
    section {
      gap: 2px;
      font-size: 12px;
      line-height: 1.25;
    }
    .drawing {
      gap: 0.3em;
    }
  }
</style>
