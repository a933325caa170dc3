<script lang="ts">
  // The text above an enlarged figure: the situation and a guess, and at the end what to remember.
  import type { Text } from 'kv-wasm';
  import Rich from '../lessons/Rich.svelte';
  import Sources from '../lessons/Sources.svelte';
  import type { Figure } from './state.svelte';
  import { walk } from './walk';

  const { figure, text }: { figure: Figure; text: Text } = $props();
  const question = $derived(text.question);
  const NO_GUESS = -1;
  /**
   * The index of the reader's guess, and null without a question. A click overwrites the value. It is derived all the
   * same, so that each new question resets it.
   */
  let guess = $derived<number | null>(question ? NO_GUESS : null);
</script>

<h1>{figure.heading}</h1>
<!-- svelte-ignore a11y_no_noninteractive_tabindex (it scrolls) -->
<div class="text scrolls" tabindex="0" role="group" aria-label="The text">
  {#if text.takeaway}
    <p class="conclusion"><Rich text={text.takeaway} /></p>
  {:else}
    {#if text.changed && text.button && text.introduction.length > 0}<b>Before your changes</b>{/if}
    {#each text.introduction as paragraph, index (index)}<p><Rich text={paragraph} /></p>{/each}
  {/if}

  {#if question && !text.changed}
    <b><Rich text={question} /></b>
    {#each text.choices as choice, index (index)}
      <button
        class="plain-button"
        class:happened={index === text.happened}
        aria-pressed={index === guess}
        onclick={() => (guess = index)}>
        {choice}{index === text.happened ? ' ✓' : ''}
      </button>
    {/each}
  {/if}

  {#each text.explanation as paragraph, index (index)}<p><Rich text={paragraph} /></p>{/each}
  {#if text.references && !figure.entry}<Sources references={text.references} />{/if}
</div>
{#if figure.captions.length === 0}
  <nav aria-label="Slides">
    <button class="plain-button" title="Left arrow" onclick={() => walk(figure, -1)}>Previous</button>
    <button class="plain-button" title="Right arrow" onclick={() => walk(figure, 1)}>Next</button>
  </nav>
{/if}

<style>
  h1 {
    font-size: 1.4em;
    overflow-wrap: anywhere;
  }
  .text {
    display: grid;
    flex: auto;
    align-content: start;
    gap: 0.5em;
    font-size: max(14px, 0.9em);
  }
  p:not(.conclusion) {
    color: var(--soft);
  }
  .text button {
    text-align: left;
    white-space: normal;
  }
  .text .happened {
    border-color: var(--new);
    color: var(--new);
  }
  b {
    font-weight: 600;
  }
  nav {
    display: grid;
    grid-template-columns: 1fr 1fr;
    gap: 6px;
    font-size: var(--small);
  }
  @media (max-width: 680px) {
    nav {
      order: -1;
    }
  }
</style>
