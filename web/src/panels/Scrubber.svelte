<script lang="ts">
  // The timeline of the run, with the actions of the user and the leaders of the metadata group, and a track for each
  // branch. Drag, click or use the arrow keys to go to any moment, or click a track to go to a moment of its branch.
  import type { Mark } from 'kv-wasm';
  import type { Board } from '../board/board';
  import { formatClock, nodeName } from '../state/format';
  import { leaderText } from '../state/raft';
  import { extent, trackText } from '../state/tracks';
  import Marks from './Marks.svelte';

  const { board }: { board: Board } = $props();

  /** Half the width of the slider's thumb, in pixels. The marks are inset by it, so that they match the thumb. */
  const INSET = 8;
  /** How close to the pointer a mark must be to appear in the tooltip, as a share of the timeline. */
  const NEAR = 0.008;

  let slider: HTMLInputElement;
  /** The moment under the pointer. */
  let pointedAt = $state<number | null>(null);
  /** Whether the timeline has the keyboard focus. */
  let isFocused = $state(false);

  const tracks = $derived(board.playback.tracks);
  const length = $derived(extent(tracks));
  const shown = $derived(board.playback.target ?? board.playback.clock.view);
  const end = $derived(board.playback.end);
  const marks = $derived(board.monitor.marksShown());
  const leaders = $derived(board.monitor.leaders());
  const tip = $derived.by(() => {
    const at = pointedAt ?? (isFocused ? shown : null);
    const text = at === null ? '' : tipText(at);
    return at === null || text === '' ? null : { share: Math.max(0, share(at)), text };
  });

  const valueText = $derived.by(() => {
    const leader = leaderText(leaders, shown);
    return `${formatClock(shown)} of ${formatClock(end)}${leader === '' ? '' : `, ${leader}`}`;
  });

  $effect(() => {
    // The maximum must be set first, or else it would limit the value.
    slider.max = String(length);
    slider.value = String(shown);
  });

  const share = (at: number) => Math.min(1, at / length);
  const place = (at: number) => `${(100 * share(at)).toFixed(3)}%`;

  /** The SVG path of a vertical line for each action of one kind. */
  function strokes(list: readonly Mark[], kind: Mark['kind'], height: number): string {
    const stroke = ({ at_us }: Mark) => `M${(1000 * share(at_us)).toFixed(1)} ${10 - height / 2}v${height}`;
    return list
      .filter((mark) => mark.kind === kind)
      .map(stroke)
      .join('');
  }

  function seek() {
    board.playback.seek(slider.valueAsNumber);
    // Beyond the end of the branch, the moment shown may not change. Then the effect above does not run, so the thumb
    // must be moved back here.
    slider.value = String(shown);
  }

  function onKey(event: KeyboardEvent) {
    const steps: Record<string, number> = {
      ArrowLeft: -100_000,
      ArrowDown: -100_000,
      PageDown: -5_000_000,
      ArrowRight: 100_000,
      ArrowUp: 100_000,
      PageUp: 5_000_000,
    };
    const step = steps[event.key];
    if (event.key === 'Home') board.playback.seek(0);
    else if (event.key === 'End') board.playback.seek(end);
    else if (step !== undefined) board.playback.skip(event.shiftKey ? step * 10 : step);
    else return;
    isFocused = true;
    event.preventDefault();
    event.stopPropagation();
  }

  /** The moment at the position of the pointer. */
  function momentAt(event: MouseEvent): number {
    const box = (event.currentTarget as HTMLElement).getBoundingClientRect();
    return ((event.clientX - box.left - INSET) / (box.width - 2 * INSET)) * length;
  }

  /** Describes a moment: its leader, and the actions near it. */
  function tipText(at: number): string {
    const near = marks.filter(({ at_us }) => Math.abs(at_us - at) < NEAR * length);
    const parts = near.slice(0, 3).map((mark) => `${formatClock(mark.at_us)} ${mark.text}`);
    if (near.length > 3) parts.push(`${near.length - 3} more`);
    return [at > end ? '' : leaderText(leaders, at), ...parts].filter((part) => part !== '').join('; ');
  }

  function goToBranch(event: MouseEvent, branch: number) {
    // A click by keyboard has no position.
    if (event.detail === 0) return board.playback.switchTo(branch);
    board.playback.seek(Math.max(0, momentAt(event)), branch);
  }
</script>

<div class="scrubber" class:seeking={board.playback.target !== null}>
  <Marks {board} {length} />
  <div
    class="line"
    role="presentation"
    onpointermove={(event) => (pointedAt = momentAt(event))}
    onpointerleave={() => (pointedAt = null)}>
    <div class="inset leaders" aria-hidden="true">
      {#each leaders as { node, term, from, to } (term)}
        <span data-leader={nodeName(node)} data-term={term} style:left={place(from)} style:width={place(to - from)}>
          <i>{nodeName(node)} leads</i>
        </span>
      {/each}
    </div>
    <div class="inset" aria-hidden="true">
      <span class="rail"></span>
      <span class="rail played" style:width={place(end)}></span>
      <span class="rail past" style:width={place(shown)}></span>
      <svg viewBox="0 0 1000 20" preserveAspectRatio="none">
        <path class="setting" d={strokes(marks, 'setting', 8)} />
        <path class="client" d={strokes(marks, 'client', 10)} />
        <path class="fault" d={strokes(marks, 'fault', 16)} />
      </svg>
      {#if tip}<span class="tip" class:right={tip.share > 0.5} style:left="{100 * tip.share}%">{tip.text}</span>{/if}
    </div>
    <input
      type="range"
      aria-label="Position in the run"
      min="0"
      step="1"
      bind:this={slider}
      disabled={board.playback.halt !== null}
      aria-valuetext={valueText}
      onfocus={(event) => (isFocused = event.currentTarget.matches(':focus-visible'))}
      onblur={() => (isFocused = false)}
      onkeydown={onKey}
      oninput={seek} />
  </div>
  {#if tracks.all.length > 1}
    <div class="tracks" role="group" aria-label="Branches">
      {#each tracks.all as { from, end: to }, branch (branch)}
        {@const text = trackText(tracks, branch)}
        {@const own = board.monitor.marks[branch] ?? []}
        <button
          aria-pressed={branch === tracks.shown}
          aria-label={text}
          title={text}
          onclick={(event) => goToBranch(event, branch)}>
          <span class="inset" aria-hidden="true">
            <span class="own" style:left={place(from)} style:width={place(Math.max(to - from, length / 400))}></span>
            <svg viewBox="0 0 1000 20" preserveAspectRatio="none">
              <path class="client" d={strokes(own, 'client', 8)} />
              <path class="fault" d={strokes(own, 'fault', 12)} />
            </svg>
          </span>
          <span class="name" aria-hidden="true">{branch + 1}</span>
        </button>
      {/each}
    </div>
  {/if}
</div>

<style>
  .scrubber {
    display: grid;
    gap: 1px;
  }
  .line {
    position: relative;
    height: 24px;
    margin-bottom: 13px;
  }
  .inset {
    position: absolute;
    inset: 0 8px;
    pointer-events: none;
  }
  .leaders {
    bottom: -13px;
  }
  .leaders span {
    position: absolute;
    top: 0;
    bottom: 0;
    min-width: 1px;
    border-left: 1.5px solid var(--strong-line);
    overflow: hidden;
    container-type: inline-size;
  }
  .leaders span:nth-child(odd) {
    background: var(--sunken);
  }
  .leaders i {
    position: absolute;
    left: 4px;
    bottom: 0;
    font: 500 10.5px/13px var(--sans);
    white-space: nowrap;
    color: var(--muted);
  }
  /* A name that does not fit is hidden. */
  @container (max-width: 46px) {
    .leaders i {
      display: none;
    }
  }
  .rail {
    position: absolute;
    left: 0;
    top: 10px;
    height: 4px;
    width: 100%;
    border-radius: 2px;
    background: var(--line);
  }
  .rail.played {
    background: var(--strong-line);
  }
  .rail.past {
    background: var(--ink);
  }
  svg {
    position: absolute;
    inset: 2px 0;
    width: 100%;
    height: 20px;
    overflow: visible;
  }
  path {
    fill: none;
    stroke-width: 2;
    vector-effect: non-scaling-stroke;
  }
  .fault {
    stroke: var(--ink);
  }
  .client {
    stroke: var(--client);
  }
  .setting {
    stroke: var(--muted);
  }
  .tip {
    position: absolute;
    bottom: 46px;
    z-index: 12;
    max-width: 320px;
    padding: 4px 9px;
    border-radius: 7px;
    background: var(--ink);
    color: var(--background);
    font-size: 12px;
    pointer-events: none;
  }
  .tip.right {
    transform: translateX(-100%);
  }
  input {
    position: absolute;
    inset: 0;
    width: 100%;
    height: 24px;
    margin: 0;
    appearance: none;
    background: none;
    cursor: pointer;
    touch-action: pan-y;
  }
  input::-webkit-slider-runnable-track {
    height: 24px;
    background: none;
  }
  input::-moz-range-track {
    height: 24px;
    background: none;
  }
  input::-webkit-slider-thumb {
    appearance: none;
    width: 16px;
    height: 16px;
    margin-top: 4px;
    border-radius: 50%;
    background: var(--card);
    border: 3px solid var(--ink);
  }
  input::-moz-range-thumb {
    width: 10px;
    height: 10px;
    border-radius: 50%;
    background: var(--card);
    border: 3px solid var(--ink);
  }
  .seeking input {
    cursor: progress;
  }
  .tracks {
    max-height: 68px;
    overflow-y: auto;
    scrollbar-width: thin;
  }
  button {
    position: relative;
    display: block;
    width: 100%;
    height: 17px;
    padding: 0;
    border: 0;
    border-radius: 5px;
    background: none;
    cursor: pointer;
  }
  button:hover {
    background: var(--sunken);
  }
  button:focus-visible {
    outline-offset: -2px;
  }
  .own {
    position: absolute;
    top: 6px;
    height: 5px;
    border-radius: 3px;
    background: var(--strong-line);
  }
  [aria-pressed='true'] .own {
    background: var(--accent);
  }
  button svg {
    inset: -1px 0;
  }
  button path {
    opacity: 0.8;
  }
  .name {
    position: absolute;
    left: 9px;
    top: 0;
    font-size: 11px;
    line-height: 17px;
    padding-right: 4px;
    background: var(--background);
    color: var(--muted);
    font-variant-numeric: tabular-nums;
  }
  [aria-pressed='true'] .name {
    color: var(--accent);
    font-weight: 700;
  }
</style>
