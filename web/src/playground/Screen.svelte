<script lang="ts" module>
  // The screen of the playground, for a simulated cluster and for real nodes. The settings ("causes") are on the left,
  // and the cluster is in the middle. The charts ("effects") are below it, and the views ("closer", for a closer look)
  // and the commands are on its right.
  //
  // On a narrow screen, the cluster and its four numbers stay at the top. The other parts take turns below them, chosen
  // by a row of buttons ("turns").
  import type { Snippet } from 'svelte';

  export interface Parts {
    toolbar: Snippet;
    cluster: Snippet;
    charts: Snippet;
    settings: Snippet;
    views: Snippet;
    commands: Snippet | undefined;
  }
</script>

<script lang="ts">
  import type { Overview } from 'kv-wasm';

  interface Props {
    header: Snippet;
    /** None until the cluster is known. */
    parts: Parts | undefined;
    /** What is shown while `parts` is undefined. */
    waiting: Snippet;
    keyspace: Overview['keyspace'] | undefined;
    /** Whether a whole cluster is shown, as in the playground's tabs. False for a figure of the book. */
    isWholeCluster?: boolean;
    /** Whether a twin is shown: a second run for comparison, such as with one setting changed. */
    hasTwin?: boolean;
  }
  const { header, parts, waiting, keyspace, isWholeCluster = true, hasTwin = false }: Props = $props();

  /** The parts of which a narrow screen shows only one at a time. */
  const tabNames = $derived(parts?.commands ? ['Settings', 'Views', 'Commands'] : ['Settings', 'Views']);
  let chosenTab = $state('Settings');
  /** The part that is shown. The chosen one may be gone, because not every cluster has commands. */
  const shownTab = $derived(tabNames.includes(chosenTab) ? chosenTab : 'Views');

  /** The views and the commands together are as high as the cluster. */
  let clusterHeight = $state(0);
</script>

<div class="page">
  {@render header()}
  {#if parts}
    <div
      class="parts"
      class:twinned={hasTwin}
      class:whole={isWholeCluster}
      data-part={shownTab}
      data-keyspace={keyspace}>
      <div class="toolbar">{@render parts.toolbar()}</div>
      <div class="cluster" bind:clientHeight={clusterHeight}>{@render parts.cluster()}</div>
      <div class="effects">{@render parts.charts()}</div>

      <div class="turns" role="group" aria-label="Part of the playground">
        {#each tabNames as name (name)}
          <button aria-pressed={shownTab === name} onclick={() => (chosenTab = name)}>{name}</button>
        {/each}
      </div>
      <div class="causes">{@render parts.settings()}</div>
      <div class="closer">{@render parts.views()}</div>
      {#if parts.commands}<div class="commands" style:--column="{clusterHeight}px">{@render parts.commands()}</div>{/if}
    </div>
  {:else}
    {@render waiting()}
  {/if}
</div>

<style>
  /* The pictures and diagrams inside read --fill as their flex, --across as align-items, and --excess as overflow. */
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
    /* The height of the command line at rest: three lines and the examples. */
    --three-lines: 100px;
    display: grid;
    flex: 1;
    grid-template:
      'causes toolbar toolbar' auto
      'causes cluster closer' minmax(0, var(--views, 12fr))
      'causes cluster commands' minmax(var(--three-lines), var(--commands, 8fr))
      'causes effects effects' auto
      / clamp(250px, 18.6vw, 300px) minmax(0, 1fr) var(--side, clamp(310px, 27vw, 460px));
    gap: var(--gap) 14px;
    min-height: 0;
    padding: var(--gap) 16px var(--gap) 14px;
    > div {
      min-width: 0;
      min-height: 0;
    }
  }
  /* Swatch.svelte shows itself only where --swatches is set. */
  .whole:not([data-keyspace='strong']) {
    --swatches: inline-block;
  }
  .toolbar {
    display: flex;
    flex-wrap: wrap;
    grid-area: toolbar;
    align-items: center;
    gap: 6px 12px;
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
  .closer {
    display: flex;
    flex-direction: column;
    grid-area: closer;
    contain: strict;
  }
  /* The command line may grow upwards out of this box, as far as the tabs of the views. */
  .commands {
    --grown-max: calc(var(--column) - 34px);
    position: relative;
    z-index: 1;
    grid-area: commands;
    contain: size layout style;
  }
  /* Without commands, the views take their room too. */
  .closer:last-child {
    grid-row-end: commands;
  }
  .turns {
    display: none;
  }

  /* In a low window, the views get all the height that the command line can spare. */
  @media (height < 800px) {
    .parts {
      --commands: var(--three-lines);
    }
  }

  /* The toolbar keeps to one row. */
  @media (width < 1400px) {
    .toolbar {
      --small: 13px;
    }
  }

  /* Twins need the whole width, and each has its diagram with it. */
  @media (width > 1000px) {
    .twinned {
      grid-template-areas:
        'causes toolbar toolbar'
        'causes cluster cluster'
        'causes effects commands';
      grid-template-rows: auto minmax(0, 1fr) minmax(var(--three-lines), auto);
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
        'cluster' var(--cluster, max(270px, 42dvh))
        'effects' auto
        'turns' auto
        'part' minmax(150px, 1fr)
        / minmax(0, 1fr);
      padding: 4px 6px;
    }
    /* A demo's caption takes room from the stage. */
    .parts:has(:global(.strip)) {
      --cluster: max(330px, 50dvh);
    }
    /* A view needs more room than is left, so the page scrolls. */
    .whole[data-part='Views']:not(.twinned) {
      grid-template-rows: auto var(--cluster, max(270px, 42dvh)) auto auto minmax(270px, 1fr);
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
    .parts > :is(.causes, .closer, .commands) {
      display: none;
      grid-area: part;
      contain: size;
    }
    .commands {
      --grown-max: 100%;
    }
    .parts[data-part='Settings'] .causes,
    .parts[data-part='Commands'] .commands {
      display: block;
    }
    .parts[data-part='Views'] .closer {
      display: flex;
    }
  }
</style>
