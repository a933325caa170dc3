<script lang="ts">
  // A figure in a static page: as it begins, until it comes alive, and as it ends, for paper and readers without scripts.
  import FigureView from '../figure/Figure.svelte';
  import { Figure } from '../figure/state.svelte';
  import Pictures from '../figure/Pictures.svelte';
  import type { Snapshot } from '../source/source';
  import { figureAddress } from '../state/address';
  import type { Step } from './play';

  const { name, step }: { name: string; step: Step } = $props();

  function showing(snapshot: Snapshot): Figure {
    const figure = new Figure();
    figure.run.show(snapshot);
    return figure;
  }
</script>

<div class="window" data-figure={figureAddress(name, step.text.step)}>
  <div class="still"><FigureView figure={showing(step.first)} size="inline" /></div>
</div>
<div
  class="run ending"
  role="img"
  aria-label="How it ends: {step.last.scene.sentence.map(({ text }) => text).join(' ')}">
  <div inert><Pictures figure={showing(step.last)} scene={step.last.scene} /></div>
</div>
