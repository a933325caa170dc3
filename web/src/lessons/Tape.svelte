<script lang="ts">
  // The timeline of a step: pause, go back to any moment, and see what happened when.
  import type { Runner } from './runner.svelte';
  import { FRAMES_PER_SECOND, type Scene } from './scene';

  const { runner, scene }: { runner: Runner; scene: Scene } = $props();

  let width = $state(0);
  const isRunning = $derived(scene.moving && !runner.isPaused);
  /** How many frames the whole width stands for. */
  const span = $derived(Math.max(runner.length, 8 * FRAMES_PER_SECOND));

  /** The marks with their positions. Where labels would overlap, the later one stays. */
  const marks = $derived.by(() => {
    let free = Infinity;
    return scene.marks.toReversed().map((mark) => {
      const [x, half] = [(mark.frame / span) * width, mark.label.text.length * 3.8];
      const middle = Math.min(Math.max(x, half - 8), width - half + 8);
      const hasRoom = middle + half < free;
      if (hasRoom) free = middle - half - 8;
      return { ...mark, x, middle, hasRoom };
    });
  });

  const pace = $derived.by(() => {
    const factor = (scene.pace * FRAMES_PER_SECOND) / 1e6;
    if (!runner.isLive) return 'starting…';
    if (!isRunning) return runner.isPaused ? 'paused' : 'waiting for you';
    return factor < 0.9 ? 'slow motion' : factor > 1.5 ? `${Math.round(factor)} × as fast` : 'real time';
  });

  function toggle() {
    if (scene.moving) runner.isPaused = !runner.isPaused;
    else if (scene.text.phase === 'asking') runner.proceed();
    else runner.replay();
  }
</script>

<button class="play" aria-label={isRunning ? 'Pause' : 'Play'} onclick={toggle}>
  <svg viewBox="0 0 18 18" aria-hidden="true">
    <path d={isRunning ? 'M4 2h4v14H4zM10 2h4v14h-4z' : 'M5 2l11 7-11 7z'} />
  </svg>
</button>
<div class="tape" bind:clientWidth={width}>
  <div class="played" style:scale="{scene.frame / span} 1"></div>
  {#each marks as { label, x, middle, hasRoom }, index (index)}
    <i class={label.tone} style:left="{x}px"></i>
    {#if hasRoom}<span class="label {label.tone}" style:left="{middle}px">{label.text}</span>{/if}
  {/each}
  <input
    type="range"
    aria-label="Moment of this step"
    aria-valuetext={scene.sentence}
    max={span}
    value={scene.frame}
    oninput={({ currentTarget: input }) =>
      runner.seek((input.valueAsNumber = Math.min(input.valueAsNumber, runner.length)))} />
</div>
<span class="pace">{pace}</span>

<style>
  .play {
    display: grid;
    flex: none;
    place-items: center;
    width: 2.6em;
    height: 2.6em;
    border: 1.5px solid var(--wire);
    border-radius: 50%;
  }
  svg {
    width: 1em;
    fill: var(--ink);
  }
  .tape {
    position: relative;
    flex: 1;
    height: 4px;
    margin: 0 8px;
    border-radius: 2px;
    background: var(--line);
  }
  .played {
    height: 100%;
    background: var(--ink);
    transform-origin: left;
  }
  i {
    position: absolute;
    top: -6px;
    width: 4px;
    height: 16px;
    border-radius: 2px;
    background: var(--tone);
    translate: -50%;
  }
  .label {
    position: absolute;
    top: 14px;
    color: var(--tone);
    font-size: 14px;
    white-space: nowrap;
    translate: -50%;
  }
  input {
    position: absolute;
    top: -10px;
    left: -8px;
    width: calc(100% + 16px);
  }
  .pace {
    width: 7.6em;
    color: var(--muted);
    font-size: var(--small);
    white-space: nowrap;
  }
  :global(:is(.embed, .present)) :is(.label, .pace) {
    display: none;
  }
  @media (max-width: 760px) {
    .label,
    .pace {
      display: none;
    }
  }
</style>
