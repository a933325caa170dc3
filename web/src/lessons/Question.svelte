<script lang="ts">
  // The text of a step: the situation, the guess, and afterwards what to remember.
  import MainButton from './MainButton.svelte';
  import type { Runner } from './runner.svelte';
  import type { Text } from './scene';

  const { runner, text, showsChoices }: { runner: Runner; text: Text; showsChoices: boolean } = $props();

  let article: HTMLElement | undefined = $state();
  let heading: HTMLElement | undefined = $state();
  const isDone = $derived(text.phase === 'done');
  const isPage = $derived(runner.mode === 'page');
  const step = $derived(`${text.title} ${text.step}`);
  let shownStep: string | undefined;

  // Keyboards and screen readers begin each new step at its top.
  $effect(() => {
    if (step !== (shownStep ?? step) && isPage) heading?.focus();
    shownStep = step;
  });
  $effect(() => article?.scrollTo(0, isDone ? article.scrollHeight : 0));

  function verdict(index: number): string {
    if (index === text.happened) return index === runner.guess ? '✓ as you guessed' : 'what happened';
    return index === runner.guess ? 'your guess' : '';
  }
</script>

{#snippet rich(paragraph: string)}
  {#each paragraph.split('**') as part, index (index)}{#if index % 2}<strong>{part}</strong>{:else}{part}{/if}{/each}
{/snippet}

<article bind:this={article}>
  <h1 tabindex="-1" bind:this={heading}>{text.title}</h1>
  {#if isPage && text.steps > 1}<p class="small step">Step {text.step + 1} of {text.steps}</p>{/if}
  {#if isPage || (!isDone && (runner.mode === 'embed' || !text.question))}
    {#each text.introduction as paragraph, index (index)}<p>{@render rich(paragraph)}</p>{/each}
  {/if}
  {#if text.question}<p class="ask">{@render rich(text.question)}</p>{/if}
  {#if text.question && showsChoices}
    <div class="choices" role="group" aria-label="Your guess">
      {#each text.choices as choice, index (index)}
        <button
          class:happened={index === text.happened}
          aria-pressed={index === runner.guess}
          aria-disabled={isDone}
          onclick={() => !isDone && (runner.guess = index)}>
          <span>{choice}</span> <small>{verdict(index)}</small>
        </button>
      {/each}
    </div>
  {/if}
  <div class="result" aria-live="polite">
    {#if isDone}
      {#if text.changed}
        <p>
          You changed this run. <button class="link" onclick={() => runner.replay()}>
            Watch it without your changes
          </button>
        </p>
      {:else if runner.mode !== 'present'}
        {#each text.explanation as paragraph, index (index)}<p>{@render rich(paragraph)}</p>{/each}
      {/if}
      <p class="takeaway">{@render rich(text.takeaway)}</p>
    {/if}
  </div>
  {#if isPage}
    <div class="action"><MainButton {runner} {text} /></div>
    {#if runner.index === 0 && !isDone}
      <p class="small">
        Guess, then press the button. Or click any server or cable to break it. Lesson 2 explains the sliders.
      </p>
    {/if}
  {/if}
</article>

<style>
  article {
    display: flex;
    flex-direction: column;
    gap: 0.85em;
    padding: var(--article-top) 8px 0 var(--edge);
    overflow-y: auto;
    scroll-padding-bottom: 5em;
  }
  p {
    color: var(--soft);
    text-wrap: pretty;
  }
  strong,
  .ask,
  .takeaway {
    color: var(--ink);
    font-weight: 620;
  }
  .small {
    color: var(--muted);
    font-size: var(--small);
  }
  .step {
    margin: -0.5em 0 -0.3em;
  }
  .choices {
    display: grid;
    gap: 0.45em;
  }
  .choices button {
    display: flex;
    align-items: center;
    justify-content: space-between;
    gap: 0.6em;
    padding: 0.62em 0.9em;
    border: 1.5px solid var(--line);
    border-radius: 0.7em;
    background: var(--card);
    font-weight: 540;
    line-height: 1.35;
  }
  .choices [aria-disabled='false']:hover {
    border-color: var(--wire);
  }
  .choices button[aria-pressed='true'][aria-disabled] {
    border-color: var(--ink);
  }
  .choices [aria-disabled='true'] {
    cursor: default;
  }
  .choices button.happened[aria-pressed][aria-disabled] {
    border-color: var(--new);
    background: var(--new-soft);
  }
  small {
    flex: none;
    color: var(--soft);
    font-size: var(--small);
    font-weight: 480;
  }
  .result {
    display: grid;
    gap: inherit;
  }
  .result:not(:has(p)) {
    margin-top: -0.85em;
  }
  .takeaway {
    padding-left: 0.8em;
    border-left: 3px solid var(--new);
  }
  .takeaway strong {
    color: var(--new);
  }
  .action {
    position: sticky;
    bottom: 0;
    margin: -6px 0;
    padding: 8px 0;
    background: var(--ground);
  }
  :global(:is(.embed, .present)) .choices button {
    padding: 0.3em 0.6em;
  }
  :global(.embed) .result {
    padding-bottom: 0.5em;
  }
  :global(.present) .choices button {
    flex-wrap: wrap;
    row-gap: 0;
  }
  :global(.present) article {
    gap: 0.6em;
  }
  /* A long result scrolls the text, but not its title. */
  @media (min-width: 761px) and (min-height: 600px) {
    :global(.page) h1 {
      position: sticky;
      top: 0;
      background: var(--ground);
      box-shadow:
        0 0 0 5px var(--ground),
        0 -1em var(--ground);
    }
  }
  @media (max-width: 760px) and (orientation: portrait) {
    :global(.page) article {
      order: 1;
      gap: 0.7em;
      padding-right: var(--edge);
      border-top: 1px solid var(--line);
    }
  }
</style>
