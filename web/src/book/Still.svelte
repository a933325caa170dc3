<script lang="ts">
  // A figure in a static page: as it begins, until it comes alive, and as it ends, for paper and readers without scripts.
  import FigureView from '../figure/Figure.svelte';
  import { Figure } from '../figure/state.svelte';
  import Pictures from '../figure/Pictures.svelte';
  import type { Opening, Snapshot } from '../source/source';
  import { figureAddress } from '../state/address';
  import type { Step } from './play';

  interface Props {
    /** Without one, it is only a picture of the end. */
    name?: string;
    step: Step;
    /** Whether it opens its page, and so brings along all that it needs besides the core. */
    isFirst?: boolean;
  }
  const { name, step, isFirst = false }: Props = $props();

  function opening({ script, first }: Step): string {
    const sliders = first.overview!.sliders.filter(({ name }) => first.scene.text.sliders.includes(name));
    const data: Opening = { script, snapshot: { ...first, overview: { ...first.overview!, sliders } } };
    return `<script type="application/json">${JSON.stringify(data).replaceAll('<', '\\u003c')}</${'script'}>`;
  }

  function showing(snapshot: Snapshot): Figure {
    const figure = new Figure();
    figure.run.show(snapshot);
    return figure;
  }
</script>

{#snippet ending()}
  <div
    class="run ending"
    role="img"
    aria-label="How it ends: {step.last.scene.sentence.map(({ text }) => text).join(' ')}">
    <div inert><Pictures figure={showing(step.last)} scene={step.last.scene} /></div>
  </div>
{/snippet}

{#if name}
  <div class="window" data-figure={figureAddress(name, step.text.step)}>
    <div class="still"><FigureView figure={showing(step.first)} size="inline" /></div>
    {#if isFirst}{@html opening(step)}{/if}
  </div>
  <noscript>{@render ending()}</noscript>
{:else}{@render ending()}{/if}
