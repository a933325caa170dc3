<script lang="ts">
  // The transport bar: the timeline, the playback controls, and a hint or the next event.
  import type { Board } from '../board/board';
  import { EVERY_MESSAGE_UP_TO, speedReached, SPEEDS } from '../state/clock';
  import { dueText, nextDue } from '../state/due';
  import { formatClock, formatSpeed } from '../state/format';
  import { hint } from '../state/hint';
  import Scrubber from './Scrubber.svelte';

  const { board }: { board: Board } = $props();

  const { playing, speed, view } = $derived(board.playback.clock);
  const frame = $derived(board.playback.frame);
  const end = $derived(board.playback.end);
  const isHalted = $derived(board.playback.halt !== null);
  const isInPast = $derived(!playing && view < end - 1_000);
  const note = $derived.by(() => {
    const { hover } = board.selection;
    if (hover === null && frame && !playing) return dueText(nextDue(frame, view), view);
    const reached = speedReached(board.playback.clock);
    if (hover === null && reached !== null)
      return `Runs at ${formatSpeed(reached)}: this computer cannot simulate faster.`;
    if (hover === null && speed > EVERY_MESSAGE_UP_TO)
      return 'At this speed, only some messages and the busiest links are drawn.';
    return hint(hover, frame);
  });
</script>

<section class="bar" aria-label="Time">
  <div class="toast" role="status" class:shown={board.toast.text !== ''}>{board.toast.text}</div>
  <Scrubber {board} />
  <div class="row">
    <button
      class="play"
      aria-label={playing ? 'Pause' : 'Play'}
      title="{playing ? 'Pause' : 'Play'} (Space)"
      disabled={isHalted}
      onclick={() => board.playback.toggle()}>
      <svg viewBox="0 0 20 20" width="18" height="18" aria-hidden="true" fill="currentColor">
        {#if playing}<rect x="4" y="3" width="4.2" height="14" rx="1.2" /><rect
            x="11.8"
            y="3"
            width="4.2"
            height="14"
            rx="1.2" />
        {:else}<path d="M5.5 3.2v13.6a.8.8 0 0 0 1.2.7l10.6-6.8a.8.8 0 0 0 0-1.4L6.7 2.5a.8.8 0 0 0-1.2.7Z" />{/if}
      </svg>
    </button>
    <div class="steps" role="group" aria-label="Steps">
      <button
        class="button icon second"
        aria-label="−1s, back one second"
        title="Back one second (Shift ←)"
        disabled={isHalted}
        onclick={() => board.playback.skip(-1_000_000)}>
        −1s
      </button>
      <button
        class="button icon"
        aria-label="Back one event"
        title="Pause and go back one event (,)"
        disabled={isHalted}
        onclick={() => void board.playback.stepBack()}>
        <svg viewBox="0 0 16 16" width="13" height="13" aria-hidden="true" fill="currentColor">
          <path d="M13 2.8v10.4a.6.6 0 0 1-.9.5l-7.6-5.2a.6.6 0 0 1 0-1l7.6-5.2a.6.6 0 0 1 .9.5Z" /><rect
            x="1.8"
            y="2.2"
            width="2.2"
            height="11.6"
            rx="0.8" />
        </svg>
      </button>
      <button
        class="button icon"
        aria-label="Step"
        title="Pause and play only the next event (.)"
        disabled={isHalted}
        onclick={() => board.playback.step()}>
        <svg viewBox="0 0 16 16" width="13" height="13" aria-hidden="true" fill="currentColor">
          <path d="M3 2.8v10.4a.6.6 0 0 0 .9.5l7.6-5.2a.6.6 0 0 0 0-1L3.9 2.3a.6.6 0 0 0-.9.5Z" /><rect
            x="12"
            y="2.2"
            width="2.2"
            height="11.6"
            rx="0.8" />
        </svg>
      </button>
      <button
        class="button icon second"
        aria-label="+1s, forward one second"
        title="Forward one second, but not beyond the end of the branch (Shift →)"
        disabled={isHalted}
        onclick={() => board.playback.skip(1_000_000)}>
        +1s
      </button>
    </div>
    <div class="speed" role="group" aria-label="Speed">
      <button
        class="button icon"
        aria-label="Slower"
        title="Slower (-)"
        disabled={speed === SPEEDS[0]}
        onclick={() => board.playback.changeSpeed(-1)}>
        −
      </button>
      <output class="number">{formatSpeed(speed)}</output>
      <button
        class="button icon"
        aria-label="Faster"
        title="Faster (+)"
        disabled={speed === SPEEDS.at(-1)}
        onclick={() => board.playback.changeSpeed(1)}>
        +
      </button>
    </div>
    <output class="time number" aria-label="Simulated time">{formatClock(view)}</output>
    {#if isInPast}
      <p class="due"><span class="muted">of {formatClock(end)}</span> <strong>changes here start a branch</strong></p>
    {:else}<p class="due muted">{note}</p>{/if}
  </div>
</section>

<style>
  .bar {
    flex: none;
    display: grid;
    gap: 3px;
    padding: 0 8px 0 0;
    position: relative;
    background: var(--background);
  }
  /* In the header, next to its buttons, where it covers nothing that the user needs. */
  .toast {
    position: fixed;
    left: 16px;
    right: 480px;
    top: 7px;
    margin-inline: auto;
    transform: translateY(-12px);
    z-index: 20;
    width: fit-content;
    max-width: 560px;
    padding: 7px 15px;
    border-radius: 10px;
    line-height: 1.35;
    background: var(--ink);
    color: var(--background);
    font-size: 13px;
    box-shadow: var(--shadow);
    opacity: 0;
    pointer-events: none;
    visibility: hidden;
    transition:
      opacity 160ms,
      transform 160ms,
      visibility 160ms;
  }
  .toast.shown {
    opacity: 1;
    visibility: visible;
    transform: none;
  }
  .row {
    display: flex;
    align-items: center;
    gap: 10px;
    min-width: 0;
  }
  .play {
    width: 40px;
    height: 40px;
    border-radius: 50%;
    border: 0;
    background: var(--ink);
    color: var(--background);
    display: grid;
    place-items: center;
    cursor: pointer;
    flex: none;
  }
  .play:hover {
    background: var(--soft);
  }
  .play:focus-visible {
    border-radius: 50%;
  }
  .play:disabled {
    opacity: 0.4;
    cursor: default;
  }
  .steps {
    display: flex;
    gap: 2px;
  }
  .second {
    font-size: 12px;
    font-variant-numeric: tabular-nums;
  }
  .speed {
    display: flex;
    align-items: center;
    gap: 2px;
  }
  .speed output {
    width: 44px;
    text-align: center;
    font-weight: 600;
    font-size: 13px;
  }
  .time {
    font: 600 16px/1 var(--mono);
    letter-spacing: -0.02em;
    padding-left: 4px;
  }
  .due {
    margin-left: auto;
    font-size: 12px;
    line-height: 1.25;
    text-align: right;
    min-width: 0;
    display: -webkit-box;
    -webkit-box-orient: vertical;
    line-clamp: 2;
    -webkit-line-clamp: 2;
    overflow: hidden;
  }
  .due strong {
    display: block;
    font-weight: 600;
    color: var(--accent);
  }
  @media (max-width: 900px) {
    .due,
    .second {
      display: none;
    }
  }
  @media (max-width: 760px) {
    .bar {
      position: sticky;
      bottom: 0;
      border-top: 1px solid var(--line);
      order: 9;
      z-index: 10;
      padding: 5px 9px 6px 8px;
      margin-top: auto;
    }
    /* There is no room in the header, so it is above the bar, with the same width. */
    .toast {
      position: absolute;
      inset: auto 0 calc(100% + 6px);
      max-width: 100%;
      transform: translateY(8px);
    }
    .row {
      gap: 6px;
    }
    .time {
      margin-left: auto;
      font-size: 14px;
      padding-left: 0;
    }
    .speed output {
      width: 36px;
      font-size: 12.5px;
    }
  }
</style>
