<script lang="ts">
  // The buttons of a figure, and on the full screen its timeline. In the playground, the charts are the timeline.
  import type { Scene } from 'kv-wasm';
  import Runs from '../saved/Runs.svelte';
  import { figureAddress, urlOf } from '../state/address';
  import type { Figure, Size } from './state.svelte';
  import CaptionMarks from './CaptionMarks.svelte';
  import DemoButtons from './DemoButtons.svelte';
  import Share from './Share.svelte';

  const { figure, scene, size }: { figure: Figure; scene: Scene; size: Size } = $props();
  const run = $derived(figure.run);
  const isPlayground = $derived(figure.isInPlayground && size === 'full');
  const SPEEDS = [0.25, 1, 4, 64];

  /** While the run plays, the timeline moves in steps of this size, because each move costs a layout. */
  const TIMELINE_STEP_FRAMES = 10;

  function roundWhilePlaying(frame: number): number {
    return run.isRunning ? frame - (frame % TIMELINE_STEP_FRAMES) : frame;
  }

  const position = $derived(roundWhilePlaying(scene.frame));
  const length = $derived(roundWhilePlaying(scene.length));

  function togglePause() {
    if (run.isRunning) run.pause('paused');
    else figure.play();
  }

  function switchToBranch(branch: number) {
    run.requestJump((source) => source.call('switchTo', branch));
  }

  /** Shows the figure on the full screen. A figure that is embedded in another page opens a new window instead. */
  async function enlarge() {
    if (size === 'inline') location.hash = figureAddress(figure.entry!.name, scene.text.step);
    else window.open(urlOf('page', await figure.fragment()));
  }
</script>

<div class="bar" class:quiet={!isPlayground}>
  {#if scene.text.button && !figure.game}
    <button class="plain-button story" onclick={() => figure.playScript()}>{scene.text.button}</button>
  {/if}
  <button class="plain-button pause" disabled={!scene.moving} onclick={togglePause}>
    {run.isRunning || !scene.moving ? 'Pause' : 'Play'}
  </button>
  {#if isPlayground}
    <select aria-label="Speed" bind:value={run.speed}>
      {#each SPEEDS as speed (speed)}<option value={speed}>{speed < 1 ? '¼' : speed}×</option>{/each}
    </select>
  {:else if size === 'full'}
    <CaptionMarks captions={figure.validCaptions} {length}>
      <input
        type="range"
        aria-label="Position in the run"
        max={length}
        value={position}
        oninput={({ currentTarget }) => run.seek(currentTarget.valueAsNumber)} />
    </CaptionMarks>
  {/if}
  {#if size === 'full' && run.overview && run.overview.branches.length > 1}
    <select
      aria-label="Branch"
      value={run.overview.branch}
      onchange={({ currentTarget }) => switchToBranch(currentTarget.selectedIndex)}>
      {#each run.overview.branches as _, index (index)}<option value={index}>Branch {index + 1}</option>{/each}
    </select>
  {/if}
  {#if size === 'full'}
    <Runs
      shownId={figure.saver.keeper.id}
      bind:isOpen={() => figure.panel === 'runs', (isOpen) => (figure.panel = isOpen ? 'runs' : null)} />
  {/if}
  <button class="plain-button" onclick={() => figure.startOver()}>Start over</button>
  {#if size !== 'full'}
    <button class="plain-button enlarge" onclick={enlarge}>Enlarge</button>
  {:else if !figure.game && !(isPlayground && figure.isWholeCluster)}
    <button class="plain-button" aria-pressed={isPlayground} onclick={() => (figure.isInPlayground = !isPlayground)}>
      Playground
    </button>
  {/if}
  {#if !figure.game}<DemoButtons {figure} frame={scene.frame} {size} />{/if}
  <Share {figure} {size} />
</div>

<style>
  .bar {
    position: relative;
    display: flex;
    flex: auto;
    flex-wrap: wrap;
    align-items: center;
    justify-content: end;
    gap: 6px;
    font-size: var(--small);
  }
  .bar:has(.story) {
    flex-basis: 100%;
  }
  :global(.slide) .bar {
    flex-basis: 42em;
  }
  .story {
    margin-right: auto;
    white-space: normal;
  }
  /* A figure has one prominent button. The others are quiet, except in the playground's toolbar. */
  .bar > .story,
  .bar > .story:hover:enabled {
    padding: 0.42em 1em;
    border-color: var(--new);
    background: var(--new);
    color: var(--ground);
  }
  .bar.quiet > :global(.plain-button:not(.story, .next)) {
    padding-inline: 0.5em;
    border-color: transparent;
    background: none;
    color: var(--soft);
    font-weight: 400;
    &:hover:enabled {
      background: var(--new-soft);
      color: var(--ink);
    }
  }
  .quiet .pause:disabled {
    visibility: hidden;
  }
  .story::before {
    display: inline-block;
    width: 0.65em;
    height: 0.75em;
    margin-right: 0.5em;
    background: currentColor;
    clip-path: polygon(0 0, 100% 50%, 0 100%);
    content: '';
  }
  .pause {
    min-width: 4.5em;
  }
  input {
    flex: 1 1 4em;
  }
  @media (max-height: 330px) {
    .bar {
      gap: 2px;
    }
    .bar.bar > :global(.plain-button.plain-button) {
      padding: 0.3em;
    }
    .pause:disabled {
      display: none;
    }
  }
  @media screen and (max-width: 680px) {
    .bar > :global(button) {
      flex: auto;
    }
    :global(.run:not(.embed)) .story {
      flex-basis: 100%;
    }
  }
</style>
