<script lang="ts">
  // The timeline of a step: pause, go back to any moment, and see what happened when and why.
  import type { Runner } from './runner.svelte';
  import { FRAMES_PER_SECOND, type Scene } from './scene';

  const { runner, scene }: { runner: Runner; scene: Scene } = $props();

  /** The width of the button above a mark, in pixels. */
  const PIN = 24;

  let width = $state(0);
  const isRunning = $derived(scene.moving && !runner.isPaused && !runner.reason);
  /** The length of the step when it last came to its end. */
  let finalLength = $state(-1);
  /** How many frames the whole width stands for. */
  const span = $derived(runner.length === finalLength ? finalLength : Math.max(runner.length, 8 * FRAMES_PER_SECOND));

  $effect(() => {
    if (scene.text.phase === 'done' && !scene.moving) finalLength = runner.length;
    else if (runner.length === 0) finalLength = -1;
  });

  /** The marks with their positions. Where labels would overlap, the later one stays; buttons move aside. */
  const marks = $derived.by(() => {
    let [free, pin] = [Infinity, width + PIN];
    const placed = [...scene.marks.entries()].reverse().map(([index, mark]) => {
      const [x, half] = [(mark.frame / span) * width, mark.label.text.length * 3.8];
      const middle = Math.min(Math.max(x, half - 8), width - half + 8);
      const hasRoom = runner.reason?.mark === undefined ? middle + half < free : runner.reason.mark === index;
      if (hasRoom) free = middle - half - 8;
      pin = Math.min(Math.max(x, index * PIN), pin - PIN);
      return { ...mark, x, middle, hasRoom, pin };
    });
    return placed.reverse();
  });

  const pace = $derived.by(() => {
    const factor = (scene.pace * FRAMES_PER_SECOND) / 1e6;
    if (!runner.isLive) return 'starting…';
    if (runner.reason) return `${runner.reason.time} since start`;
    if (!isRunning) return runner.isPaused ? 'paused' : 'waiting for you';
    return factor < 0.9 ? 'slow motion' : factor > 1.5 ? `${Math.round(factor)} × as fast` : 'real time';
  });

  function toggle() {
    if (runner.reason) [runner.reason, runner.isPaused] = [null, false];
    else if (scene.moving) runner.isPaused = !runner.isPaused;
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
    <i class={label.tone} class:explained={runner.reason?.mark === index} style:left="{x}px"></i>
    {#if hasRoom}<span class="label {label.tone}" style:left="{middle}px">{label.text}</span>{/if}
  {/each}
  <input
    type="range"
    aria-label="Position in this step"
    aria-valuetext={scene.sentence}
    max={span}
    value={scene.frame}
    oninput={({ currentTarget: input }) =>
      runner.seek((input.valueAsNumber = Math.min(input.valueAsNumber, runner.length)))} />
  {#each marks as { label, pin }, mark (mark)}
    {@const isShown = runner.reason?.mark === mark}
    {#if pin >= 0}
      <button
        class="pin {label.tone}"
        style:left="{pin}px"
        title="Why? {label.text}"
        aria-label="Why? {label.text}"
        aria-pressed={isShown}
        onclick={() => (isShown ? (runner.reason = null) : runner.explain({ mark }))}>
        ?
      </button>
    {/if}
  {/each}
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
  .explained {
    scale: 1.7;
  }
  .label {
    position: absolute;
    top: 14px;
    color: var(--tone);
    font-size: 14px;
    white-space: nowrap;
    translate: -50%;
  }
  .pin {
    position: absolute;
    top: -31px;
    width: 24px;
    height: 24px;
    border: 2px solid transparent;
    border-radius: 50%;
    background: var(--card) padding-box;
    box-shadow: 0 0 0 1.5px var(--tone) inset;
    color: var(--tone);
    font-size: 13px;
    font-weight: 680;
    line-height: 1;
    text-align: center;
    translate: -50%;
  }
  .pin:hover,
  .pin[aria-pressed='true'] {
    background-color: var(--tone);
    color: var(--ground);
  }
  input {
    position: absolute;
    top: -10px;
    left: -8px;
    width: calc(100% + 16px);
  }
  .pace {
    width: 8.8em;
    color: var(--muted);
    font-size: var(--small);
    white-space: nowrap;
  }
  :global(:is(.embed, .present)) :is(.label, .pace, .pin) {
    display: none;
  }
  /* Where the buttons have no room, Earlier and Later below the stage lead to each mark. */
  @media (max-width: 760px), (max-height: 480px) {
    .pin,
    .label,
    .pace {
      display: none;
    }
  }
</style>
