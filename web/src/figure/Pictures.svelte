<script lang="ts">
  // What there is to watch: the stage with its twin or a diagram, and the sentence.
  import type { Scene, Word } from 'kv-wasm';
  import Diagram from '../diagrams/Diagram.svelte';
  import Rich from '../lessons/Rich.svelte';
  import Stage from '../stage/Stage.svelte';
  import { captionAt } from '../state/demo';
  import { unbroken } from '../state/format';
  import type { Figure } from './state.svelte';
  import Inspector from './Inspector.svelte';

  const { figure, scene }: { figure: Figure; scene: Scene } = $props();
  const { run, hand } = $derived(figure);
  const { twin, offer, value, text } = $derived(scene);
  const diagram = $derived(run.diagram?.kind === run.view ? run.diagram : null);
  const twinHand = $derived({ ...hand, inspect: () => run.refuse('Only the first cluster can be inspected.') });
  const caption = $derived(captionAt(figure, scene.frame));
  const marked = $derived(run.inspected ?? (text.target === undefined || figure.game ? null : { server: text.target }));
  /** The message that is inspected may be too routine to be drawn otherwise. */
  const picture = $derived.by(() => {
    const [flight, { messages }] = [run.inspection?.flight, scene.picture];
    return !flight || messages.some((it) => it.number === flight.number)
      ? scene.picture
      : { ...scene.picture, messages: [...messages, flight] };
  });
</script>

{#snippet say(sentence: Word[])}
  {#each sentence as { text, tone }, index (index)}<span class:harm={tone === 'old'}>{unbroken(text)}</span>{' '}{/each}
{/snippet}

<div class="pictures" style:--panes={1 + Number(Boolean(twin)) + Number(Boolean(diagram))}>
  <div class="pane">
    {#if twin || (scene.without && figure.hasDrawer)}<b>{twin?.settings[0] ?? scene.without}</b>{/if}
    <Stage {picture} {hand} {value} {marked} />
    {#if offer && !figure.game}<button class="plain-button offer" onclick={() => figure.give(offer.command)}>
        {offer.label}
      </button>{/if}
  </div>
  {#if twin}
    <div class="pane">
      <b>{twin.settings[1]}</b><Stage picture={twin.picture} label="The twin" hand={twinHand} {value} />
    </div>
  {/if}
  {#if diagram}
    <div class="pane diagram" class:first={text.diagram_first}>
      {#if twin}<b>{twin.settings[0]}</b>{/if}<Diagram {figure} {scene} {diagram} />
    </div>
  {/if}
  {#if run.inspected && run.inspection}<Inspector
      {figure}
      {scene}
      inspected={run.inspected}
      inspection={run.inspection} />{/if}
</div>
<p class="sentence" role="status">
  {#if caption}<span class="caption"><Rich text={caption} /></span>{/if}
  {#if run.refusal}{run.refusal}
  {:else}
    {#if twin || scene.held}<b>{twin?.settings[0] ?? scene.held}:</b>{/if}
    {@render say(scene.sentence)}
    {#if twin}<br /><b>{twin.settings[1]}:</b> {@render say(twin.sentence)}{/if}
    <span class="advice">{text.advice}</span>
  {/if}
</p>

<style>
  .pictures {
    position: relative;
    display: flex;
    flex: auto;
    gap: 12px;
    height: var(--stage);
    min-height: 0;
    content-visibility: auto;
  }
  .pane {
    position: relative;
    display: flex;
    flex: 1;
    flex-direction: column;
    min-width: 0;
    min-height: 0;
  }
  .first {
    flex-grow: 1.2;
  }
  .pane > b {
    font-size: var(--small);
    text-align: center;
  }
  .offer {
    position: absolute;
    bottom: 6px;
    left: 6px;
    font-size: 13px;
  }
  .sentence {
    flex: none;
    align-content: center;
    min-height: calc(2lh + 4px);
    font-weight: 480;
    line-height: 1.3;
    text-align: center;
    text-wrap: balance;
    overflow-wrap: anywhere;
  }
  b {
    font-weight: 650;
  }
  .advice,
  .caption {
    color: var(--new);
  }
  .caption {
    display: block;
  }
  @media screen and (max-width: 680px) {
    :global(.run:not(.embed)) .pictures {
      flex-direction: column;
      gap: 4px;
      height: calc(var(--panes) * 360px);
    }
    :global(.run:not(.embed)) .pictures:has(.diagram) {
      height: calc(var(--panes) * 370px - 110px);
    }
    :global(.run:not(.embed)) .diagram {
      flex: 0.7;
    }
    :global(.run:not(.embed)) .sentence {
      min-height: calc(3lh + 4px);
    }
  }
</style>
