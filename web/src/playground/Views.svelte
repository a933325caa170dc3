<script lang="ts">
  // One mechanism in detail, and the tabs that choose it.
  import type { Overview, Scene } from 'kv-wasm';
  import Diagram from '../diagrams/Diagram.svelte';
  import type { Figure } from '../figure/state.svelte';
  import { VIEWS } from '../state/demo';
  import { tabOf } from '../state/tabs';
  import { showView } from './rows';

  const { figure, scene, keyspace }: { figure: Figure; scene: Scene; keyspace: Overview['keyspace'] } = $props();
  const run = $derived(figure.run);

  /** The list of all settings has the other views. One of those gets a tab while it is shown. */
  const views = $derived([...new Set([...tabOf(keyspace).views, ...(run.view ? [run.view] : [])])]);
  const diagram = $derived(run.diagram?.kind === run.view ? run.diagram : null);
</script>

<div class="views">
  <div class="tabs" role="group" aria-label="Views">
    {#each views as view (view)}
      <button aria-pressed={view === run.view} onclick={() => showView(figure, view)}>{VIEWS[view]}</button>
    {/each}
  </div>
  <div class="view">
    {#if scene.twin}<p>Each twin has the view below its stage.</p>
    {:else if diagram}<Diagram {figure} {scene} {diagram} />
    {:else if !run.view}<p>Choose a view to look inside the servers.</p>{/if}
  </div>
</div>

<style>
  .views {
    display: flex;
    flex: 1;
    flex-direction: column;
    min-height: 0;
    border: 1px solid var(--line);
    border-radius: 12px;
  }
  .tabs {
    display: flex;
    flex: none;
    padding-inline: 6px;
    overflow-x: auto;
    border-bottom: 1px solid var(--line);
    scrollbar-width: none;
    button {
      flex: none;
      padding: clamp(3px, 0.8vh, 7px) 8px;
      outline-offset: -3px;
      color: var(--soft);
      font-size: 13px;
      font-weight: 600;
    }
    [aria-pressed='true'] {
      box-shadow: inset 0 -2px var(--new);
      color: var(--ink);
    }
  }
  .view {
    display: flex;
    flex: 1;
    flex-direction: column;
    min-height: 0;
    margin: 4px 6px;
    container-type: size;
    > p {
      margin: auto;
      color: var(--soft);
    }
    :global(.ring .disc) {
      flex-basis: min(100cqh - 8px, 70cqw);
    }
  }
</style>
