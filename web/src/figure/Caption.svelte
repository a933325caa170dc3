<script lang="ts">
  // The current caption of a demo, between the buttons that step from caption to caption.
  import Rich from '../lessons/Rich.svelte';
  import type { Figure } from './state.svelte';
  import { walk } from './walk';

  const { figure, frame }: { figure: Figure; frame: number } = $props();
  const { captions, validCaptions } = $derived(figure);
  const current = $derived(captions.findLastIndex((caption) => caption.frame <= frame));
  /** Whether the reader has changed the run, so that some captions no longer describe it. */
  const hasLeftDemo = $derived(validCaptions.length < captions.length);
  const isOver = $derived(!hasLeftDemo && current === captions.length - 1 && frame >= (figure.run.scene?.length ?? 0));
</script>

<div class="strip" role="group" aria-label="Demo">
  <button class="plain-button" title="Left arrow" onclick={() => walk(figure, -1)}>Previous</button>
  <p aria-live="polite">
    {#if hasLeftDemo}
      <small>You have changed the run. Next returns to the demo.</small>
    {:else if current < 0}
      <small>Press Next for the first caption.</small>
    {:else}
      <small>{current + 1} of {captions.length}</small>
      <span class="caption"><Rich text={captions[current]!.text} /></span>
    {/if}
  </p>
  <button class="plain-button next" title="Right arrow" aria-disabled={isOver} onclick={() => walk(figure, 1)}>
    Next
  </button>
</div>

<style>
  .strip {
    display: flex;
    flex: none;
    align-items: center;
    gap: 0.6em;
    margin-top: 4px;
    padding: 0.3em 0.4em;
    border-radius: 0.7em;
    background: var(--new-soft);
  }
  p {
    flex: 1;
    max-height: 5lh;
    overflow-y: auto;
    font-size: 1.1em;
    line-height: 1.3;
    text-align: center;
    overflow-wrap: anywhere;
  }
  small {
    margin-right: 0.4em;
    color: var(--soft);
    font-size: var(--small);
  }
  button {
    font-size: var(--small);
  }
  .next {
    border-color: var(--new);
    color: var(--new);
  }
  [aria-disabled='true'] {
    opacity: 0.45;
  }
</style>
