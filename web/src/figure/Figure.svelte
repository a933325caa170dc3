<script lang="ts">
  // Lays out a figure, which is a simulated cluster with its pictures, sliders and buttons, and drives its clock.
  //
  // `size` says whether the figure stands in the text, fills the screen, or is embedded in another site. On the full
  // screen, its text stands beside it, or the whole playground surrounds it. The panel of a challenge (`game`) is shown
  // in every size. The static pages of the book are rendered with the same markup.
  import Challenge from '../challenges/Challenge.svelte';
  import Outcome from '../playground/Outcome.svelte';
  import Playground from '../playground/Playground.svelte';
  import RunCharts from '../playground/RunCharts.svelte';
  import Bar from './Bar.svelte';
  import type { Figure, Size } from './state.svelte';
  import Pictures from './Pictures.svelte';
  import Slide from './Slide.svelte';
  import Slider from './Slider.svelte';

  const { figure, size, close }: { figure: Figure; size: Size; close?: (() => void) | undefined } = $props();
  const { run, game } = $derived(figure);
  const scene = $derived(run.scene);
  const isPlayground = $derived(figure.isInPlayground && size === 'full');

  /**
   * The names of the sliders that the script has chosen, joined by commas. An array would be a new object in each
   * frame. An equal string counts as unchanged, so it does not make Svelte compute `scriptSliders` again.
   */
  const sliderNames = $derived(game ? '' : (scene?.text.sliders.join() ?? ''));
  const scriptSliders = $derived.by(() => {
    const names = [...new Set(sliderNames.split(','))];
    return names.flatMap((name) => run.overview?.sliders.find((slider) => slider.name === name) ?? []);
  });

  /** The heading of an embedded figure: its step's question, unless it has none or is a demo (which has captions). */
  const embedHeading = $derived.by(() => {
    if (figure.captions.length > 0) return figure.heading;
    return scene?.text.question.replaceAll('**', '') || figure.heading;
  });

  let isVisible = $state(false);

  function trackVisibility(element: HTMLElement) {
    const observer = new IntersectionObserver((entries) => {
      isVisible = entries.at(-1)!.isIntersecting;
    });
    observer.observe(element);
    return () => observer.disconnect();
  }

  // The run moves on only while the reader can see it.
  $effect(() => {
    if (!isVisible || !run.isRunning) return;

    let request = requestAnimationFrame(function draw(nowMs) {
      run.advanceTo(nowMs);
      request = requestAnimationFrame(draw);
    });
    return () => cancelAnimationFrame(request);
  });
</script>

<!-- `scene.without` is a caption such as "Without pre-vote", if a rule of the protocol is switched off. -->
{#snippet notices()}
  {#if figure.notice}<p class="notice" role="alert">{figure.notice}</p>{/if}
  {#if run.failure}
    <p class="notice" role="alert">
      {scene?.without ? `${scene.without}, a server has broken one of its own invariants.` : 'This run cannot go on.'}
      {run.failure}
    </p>
  {:else if !scene}
    <label class="loading">
      Starting the servers…
      <!-- Only the replay of a link knows its progress. A bar without a value keeps moving while a large cluster starts. -->
      {#if figure.progress > 0}<progress value={figure.progress}></progress>{:else}<progress></progress>{/if}
    </label>
  {:else if figure.framesToRestore > 0 && run.reachedFrame !== null}
    <label class="restoring">
      Playing your run again, up to here
      <progress value={run.reachedFrame} max={figure.framesToRestore}></progress>
    </label>
  {/if}
{/snippet}

<!-- page.css reads `data-live` and `data-running` to prepare moving parts, and `data-changed` to allow transitions. -->
<div
  class="run {size}"
  class:playground={isPlayground}
  class:slide={size === 'full' && !isPlayground && !game}
  class:scripted={Boolean(scene?.text.button)}
  data-live={scene !== null && run.source !== null && !run.isWorking}
  data-changed={figure.changes > 0 || Boolean(scene?.frame)}
  data-running={run.isRunning}
  data-phase={scene?.text.phase}
  data-frame={scene?.frame}
  {@attach trackVisibility}>
  {#if isPlayground}
    <Playground {figure} {scriptSliders} {notices} {close} />
  {:else}
    {#if size === 'full' || game}
      <div class="side">
        {#if close}<button class="back" onclick={close}>← Back</button>{/if}
        {#if scene && game}
          {#key game}<Challenge {figure} {game} text={scene.text} />{/key}
        {:else if scene}
          <Slide {figure} text={scene.text} />
        {/if}
      </div>
    {/if}
    <div class="screen">
      {#if size === 'embed' && !game}<h1>{embedHeading}</h1>{/if}
      {@render notices()}
      {#if scene}
        <!-- A demo of a whole cluster is about its numbers, so the charts go with it. -->
        {@const overview = figure.isWholeCluster ? run.overview : null}
        <Pictures {figure} {scene}>
          {#if overview && !scene.twin}
            <Outcome recent={overview.recent} keyspace={overview.keyspace} hasLoad={figure.hasLoad} />
          {/if}
        </Pictures>
        {#if overview}<div class="charts"><RunCharts {figure} {scene} {overview} /></div>{/if}
        <div class="hands">
          <div class="sliders">
            {#each scriptSliders as slider (slider.name)}<Slider adjuster={figure} {slider} />{/each}
          </div>
          <Bar {figure} {scene} {size} />
        </div>
      {/if}
    </div>
  {/if}
</div>

<style>
  .run {
    display: flex;
    font-size: 16px;
    line-height: 1.4;
  }
  .screen,
  .side {
    position: relative;
    display: flex;
    flex-direction: column;
    min-width: 0;
    min-height: 0;
  }
  .screen {
    flex: 1;
    container-type: inline-size;
  }
  .side {
    flex: none;
    gap: 0.6em;
    width: max(290px, 27vw);
    padding: 8px 14px 8px 18px;
    overflow-y: auto;
    scrollbar-width: thin;
  }
  .back {
    align-self: start;
    padding-block: 4px;
    color: var(--soft);
    font-size: var(--small);
    font-weight: 600;
  }
  .charts {
    flex: none;
    margin-bottom: 4px;
  }
  /* The reader's controls: the sliders and the bar of buttons. */
  .hands,
  .sliders {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    gap: 6px 22px;
  }
  .sliders {
    align-items: start;
  }
  .sliders:not(:has(:global(*))) {
    display: none;
  }
  .full,
  .embed {
    --stage: 0px;
    position: fixed;
    inset: 0;
    background: var(--ground);
  }
  :is(.full, .embed) .screen {
    padding: 6px;
    overflow-y: auto;
  }
  .full:not(.playground) {
    --small: max(14px, 1.05vw);
    font-size: max(16px, min(1.45vw, 2.7vh));
  }
  /* Beside the figure, the text would leave it less room than it has in the book. So the text stands above it. */
  @media (width > 680px) and (height > 480px) {
    .full.slide {
      --small: max(14px, min(1.3vw, 2.5vh));
      --outline-text: max(12px, min(1.2vw, 2.4vh));
      --most-em: 36px;
      flex-direction: column;
    }
    .slide .side {
      display: grid;
      grid-template:
        'back text' auto
        'title text' minmax(0, 1fr)
        'slides text' auto
        / max(230px, 25vw) minmax(0, 1fr);
      gap: 2px 2.5vw;
      width: auto;
      height: clamp(120px, 20vh, 260px);
      padding: 6px 18px;
      font-size: max(15px, min(1.3vw, 2.1vh));
      --small: 0.85em;
      > :global(h1) {
        grid-area: title;
        overflow-y: auto;
        font-size: 1.25em;
      }
      > :global(nav) {
        grid-area: slides;
      }
      > :global(.text) {
        display: flex;
        flex-wrap: wrap;
        grid-area: text;
        align-content: safe center;
        gap: 0.3em 0.5em;
        line-height: 1.3;
      }
      > :global(.text > :not(button)) {
        width: 100%;
      }
    }
    /* A slide without any text needs only one row, for the back button, the title and the navigation. */
    .slide .side:has(> :global(.text)):not(:has(> :global(.text > *))) {
      grid-template: 'back title slides' auto / auto minmax(0, 1fr) max(230px, 20vw);
      align-items: center;
      height: auto;
      > :global(.text) {
        display: none;
      }
    }
    .slide .back {
      grid-area: back;
      align-self: center;
      justify-self: start;
    }
    .slide .screen {
      padding: 0 12px 8px;
    }
  }
  .embed {
    --least-em: 0px;
    --fine: 0.9em;
    --small: clamp(11px, 2.2vw, 14px);
    font-size: clamp(12px, 2.4vw, 16px);
  }
  h1 {
    margin-bottom: 4px;
    font-size: 1em;
    letter-spacing: 0;
    text-wrap: wrap;
  }
  .notice {
    margin-bottom: 6px;
    padding: 0.4em 0.8em;
    border-radius: 8px;
    background: var(--old-soft);
    font-size: var(--small);
    overflow-wrap: anywhere;
  }
  .loading {
    display: grid;
    margin: auto;
    color: var(--soft);
  }
  /* It lies on the stage, so that nothing moves when it goes. */
  .restoring {
    position: absolute;
    z-index: 1;
    inset: 8px 0 auto;
    display: grid;
    width: fit-content;
    margin-inline: auto;
    padding: 0.3em 0.8em;
    border-radius: 8px;
    background: var(--card);
    box-shadow: var(--shadow);
    font-size: var(--small);
    pointer-events: none;
    progress {
      width: 100%;
    }
  }
  @media screen and (max-width: 680px) {
    .run:not(.embed) {
      --small: 13px;
      font-size: 14px;
    }
    .sliders {
      flex: 1 1 100%;
      column-gap: 14px;
    }
    /* Twins, two runs that are compared, fill the screen. So the controls come first, next to the run they change. */
    .run:not(.embed) .screen:has(:global(.twins)) .hands {
      order: -1;
      margin-bottom: 10px;
    }
    .run:has(.side) {
      flex-direction: column;
      padding-top: 28px;
      overflow-y: auto;
    }
    .run:has(.side) > * {
      position: static;
      flex: none;
      width: auto;
      overflow: visible;
    }
    .side {
      order: 1;
    }
    .back {
      position: absolute;
      top: 2px;
    }
  }
  @media (max-height: 330px) {
    .embed {
      font-size: 11px;
      line-height: 1.1;
    }
    .embed :is(h1, .charts) {
      display: none;
    }
    .embed .hands {
      gap: 0 8px;
    }
  }
</style>
