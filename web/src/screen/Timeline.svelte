<script lang="ts">
  // The timeline: go back to any moment, and see what happened when and why.
  import type { Scene } from 'kv-wasm';
  import type { Page } from '../state/page.svelte';
  import { placeMarks } from './marks';

  const { page, scene, first, last }: { page: Page; scene: Scene; first: number; last: number } = $props();
  const run = $derived(page.run);

  let width = $state(0);
  const share = (frame: number) => (frame - first) / (last - first);
  const explained = $derived(run.reason?.mark);

  const marks = $derived.by(() => {
    const visible = (run.overview?.marks ?? []).filter(({ frame }) => frame >= first && frame <= last);
    const located = visible.map((mark) => ({ ...mark, x: share(mark.frame) * width }));
    return placeMarks(located, width, explained);
  });
</script>

<div class="tape" bind:clientWidth={width}>
  <div class="known" style:scale="{Math.min(share(scene.length), 1)} 1"></div>
  <div class="played" style:scale="{Math.min(Math.max(share(scene.frame), 0), 1)} 1"></div>
  {#each marks as { number, label, x, middle } (number)}
    <i class={label.tone} class:explained={explained === number} style:left="{x}px"></i>
    {#if middle !== null}<span class="label {label.tone}" style:left="{middle}px">{label.text}</span>{/if}
  {/each}
  <input
    type="range"
    aria-label="Position in the run"
    aria-valuetext={scene.sentence || 'the beginning'}
    min={first}
    max={last}
    value={scene.frame}
    oninput={({ currentTarget: input }) =>
      run.seek((input.valueAsNumber = Math.min(input.valueAsNumber, scene.length)))} />
  {#each marks as { number, label, pin } (number)}
    {#if pin !== null}
      <button
        class="pin {label.tone}"
        style:left="{pin}px"
        title="Why? {label.text}"
        aria-label="Why? {label.text}"
        aria-pressed={explained === number}
        onclick={() => (explained === number ? (run.reason = null) : run.explain({ mark: number }))}>
        ?
      </button>
    {/if}
  {/each}
</div>

<style>
  .tape {
    position: relative;
    height: 4px;
    margin: 0 8px;
    border-radius: 2px;
    background: var(--line);
  }
  .known,
  .played {
    position: absolute;
    inset: 0;
    background: var(--wire);
    transform-origin: left;
    will-change: scale;
  }
  .played {
    background: var(--ink);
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
    top: 12px;
    color: var(--tone);
    font-size: 13px;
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
  :global(:is(.embed, .present)) :is(.label, .pin) {
    display: none;
  }
  /* Where the buttons have no room, Earlier and Later below the stage lead to each mark. */
  @media (max-width: 760px), (max-height: 480px) {
    .pin,
    .label {
      display: none;
    }
  }
</style>
