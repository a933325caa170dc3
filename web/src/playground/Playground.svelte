<script lang="ts">
  // A figure with everything around it: causes on the left, the cluster in the middle, and effects below and beside it.
  // On a narrow screen, the stage and its four numbers stay at the top, and the other parts take turns below them.
  import type { Slider } from 'kv-wasm';
  import type { Snippet } from 'svelte';
  import Banner from '../book/Banner.svelte';
  import Bar from '../figure/Bar.svelte';
  import Pictures from '../figure/Pictures.svelte';
  import type { Figure } from '../figure/state.svelte';
  import { SMALL } from '../stage/layout';
  import { hasBook, root } from '../state/address';
  import Charts from './Charts.svelte';
  import Controls from './Controls.svelte';
  import Legend from './Legend.svelte';
  import { summaryOf } from './summary';
  import Terminal from './Terminal.svelte';
  import Toolbar from './Toolbar.svelte';
  import Views from './Views.svelte';

  interface Props {
    figure: Figure;
    /** The sliders that the script has chosen. */
    own: Slider[];
    /** Says why the figure is not there yet, or cannot go on. */
    notices: Snippet;
    close: (() => void) | undefined;
  }
  const { figure, own, notices, close }: Props = $props();
  const { run, isWhole } = $derived(figure);
  const { scene, overview } = $derived(run);

  /** Below this share of the chosen speed, the page says that the machine is too slow. */
  const SLOW = 0.85;
  const PARTS = ['Settings', 'Views', 'Commands'] as const;
  let part = $state<(typeof PARTS)[number]>('Settings');

  const hasTwin = $derived(Boolean(scene?.twin));
  const summary = $derived(overview && isWhole && !hasTwin ? summaryOf(overview) : null);
  const invitation = $derived(
    scene && scene.picture.servers.length > SMALL
      ? 'Each server shows its number of keys. Click one to break it.'
      : 'Click a server to crash it, or a cable to cut it.',
  );
  const crashed = $derived(scene?.picture.servers.find(({ state }) => state === 'down')?.name);
  const isSlow = $derived(run.isRunning && run.reached < SLOW);
</script>

<div class="page">
  {#if hasBook()}<Banner root={root()} isPlayground />{/if}
  {#if scene && overview}
    <div class="parts" class:twinned={hasTwin} class:whole={isWhole} data-part={part} data-keyspace={overview.keyspace}>
      <div class="toolbar">
        <Toolbar {figure} {scene} keyspace={overview.keyspace} {close} />
        <Bar {figure} {scene} size="full" />
      </div>

      <div class="cluster">
        {@render notices()}
        {#if isWhole && !hasTwin}<Legend {figure} {scene} keyspace={overview.keyspace} />{/if}
        <Pictures {figure} {scene} hasDiagram={hasTwin}>
          {#if summary}
            <span aria-live="off">{summary.text} <b class="harm">{summary.harm}</b></span>
          {/if}
          {#if isWhole && figure.changes === 0}
            <span class="invitation">{invitation}</span>
          {:else if isWhole && overview.acts.length === 1 && crashed}
            <span class="invitation">Click {crashed} to start it again.</span>
          {/if}
          {#if isSlow}
            <span class="slow">
              This machine cannot keep up, so time runs at {Math.round(run.reached * 20) * 5 || 'under 5'} % of its speed.
            </span>
          {/if}
        </Pictures>
      </div>

      <div class="effects"><Charts {figure} {scene} {overview} /></div>

      <div class="turns" role="group" aria-label="Part of the playground">
        {#each PARTS as name (name)}
          <button aria-pressed={part === name} onclick={() => (part = name)}>{name}</button>
        {/each}
      </div>
      <div class="causes"><Controls {figure} {scene} {overview} {own} /></div>
      <div class="closer"><Views {figure} {scene} keyspace={overview.keyspace} /></div>
      <div class="commands"><Terminal {figure} {overview} /></div>
    </div>
  {:else}
    {@render notices()}
  {/if}
</div>

<style>
  .page {
    --fill: 1 1 0;
    --across: stretch;
    --excess: auto;
    --small: 13px;
    display: flex;
    flex: 1;
    flex-direction: column;
    min-width: 0;
    font-size: 14px;
    > :global(.banner) {
      flex: none;
      padding-inline: 18px;
    }
  }
  .parts {
    --gap: clamp(6px, 1.1vh, 12px);
    display: grid;
    flex: 1;
    grid-template:
      'causes toolbar toolbar' auto
      'causes cluster closer' minmax(0, 12fr)
      'causes cluster commands' minmax(0, 8fr)
      'causes effects effects' auto
      / clamp(250px, 18.6vw, 300px) minmax(0, 1fr) clamp(310px, 25vw, 460px);
    gap: var(--gap) 14px;
    min-height: 0;
    padding: var(--gap) 16px var(--gap) 14px;
    > div {
      min-width: 0;
      min-height: 0;
    }
  }
  .whole:not([data-keyspace='strong']) {
    --swatches: inline-block;
  }
  .toolbar {
    display: flex;
    flex-wrap: wrap;
    grid-area: toolbar;
    align-items: center;
    gap: 6px 18px;
    --small: 14px;
  }
  .cluster {
    --least-height: 0px;
    position: relative;
    display: flex;
    flex-direction: column;
    grid-area: cluster;
    container-type: inline-size;
    font-size: 15px;
  }
  .effects {
    grid-area: effects;
  }
  .causes {
    grid-area: causes;
    margin: -3px;
    padding: 3px;
    overflow-y: auto;
    scrollbar-width: thin;
  }
  .closer,
  .commands {
    display: flex;
    flex-direction: column;
    contain: strict;
  }
  .closer {
    grid-area: closer;
  }
  .commands {
    grid-area: commands;
  }
  .turns {
    display: none;
  }
  .invitation {
    color: var(--new);
  }
  .slow {
    color: var(--muted);
    font-size: 13px;
  }

  /* Twins need the whole width, and each has its diagram with it. */
  @media (width > 1000px) {
    .twinned {
      grid-template-areas:
        'causes toolbar toolbar'
        'causes cluster cluster'
        'causes effects commands';
      grid-template-rows: auto minmax(0, 1fr) minmax(96px, auto);
      .closer {
        display: none;
      }
    }
  }

  @media (width <= 1000px) {
    .page {
      overflow-y: auto;
      > :global(.banner) {
        position: static;
        height: 38px;
        padding-inline: 10px;
      }
    }
    .parts {
      --gap: 4px;
      flex: 1 0 auto;
      grid-template:
        'toolbar' auto
        'cluster' max(270px, 42dvh)
        'effects' auto
        'turns' auto
        'part' minmax(150px, 1fr)
        / minmax(0, 1fr);
      padding: 4px 6px;
    }
    /* A view needs more room than is left, so the page scrolls. */
    .whole[data-part='Views']:not(.twinned) {
      grid-template-rows: auto max(270px, 42dvh) auto auto minmax(270px, 1fr);
    }
    /* A figure of the book has the height of its content. */
    .parts:not(.whole),
    .twinned {
      grid-template-rows: auto auto auto auto minmax(240px, 1fr);
      .cluster {
        --fill: none;
        --across: center;
        --excess: visible;
        --least-height: 240px;
      }
    }
    .toolbar {
      gap: 4px 8px;
      --small: 13px;
    }
    .cluster {
      font-size: 13px;
    }
    .parts .cluster :global(.sentence) {
      min-height: calc(2lh + 4px);
    }
    .turns {
      display: flex;
      grid-area: turns;
      border-bottom: 1px solid var(--line);
      button {
        flex: 1;
        padding-block: 4px;
        color: var(--soft);
        font-weight: 600;
        text-align: center;
      }
      [aria-pressed='true'] {
        box-shadow: inset 0 -2px var(--new);
        color: var(--ink);
      }
    }
    .causes,
    .closer,
    .commands {
      display: none;
      grid-area: part;
      contain: size;
    }
    [data-part='Settings'] .causes {
      display: block;
    }
    [data-part='Views'] .closer,
    [data-part='Commands'] .commands {
      display: flex;
    }
  }
</style>
