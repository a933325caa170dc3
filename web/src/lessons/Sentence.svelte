<script lang="ts">
  // The sentence below the stage: what has just happened or, if the reader asks, why.
  import type { Runner } from './runner.svelte';
  import type { Scene, Subject } from './scene';

  const { runner, scene }: { runner: Runner; scene: Scene } = $props();

  let toggle: HTMLElement | undefined = $state();
  const reason = $derived(runner.reason);
  const position = $derived(reason?.mark ?? scene.marks.length);

  /** A question for each client that has cause to wonder, or else one about the latest mark. */
  const [first, ...others] = $derived.by((): { label: string; subject: Subject }[] => {
    const { clients } = scene.picture;
    const areSeveral = clients.filter(({ question }) => question).length > 1;
    const questions = clients.flatMap(({ name, question }, client) =>
      question ? [{ label: areSeveral ? `${name}: ${question}` : question, subject: { client } }] : [],
    );
    if (questions.length > 0 || scene.marks.length === 0) return questions;
    return [{ label: 'Why?', subject: { mark: scene.marks.length - 1 } }];
  });

  /** The first button becomes Close and the others disappear, so it takes the keyboard focus. */
  function ask(subject: Subject) {
    toggle?.focus();
    void runner.explain(subject);
  }
</script>

{#snippet neighbour(label: string, mark: number)}
  {@const exists = mark in scene.marks}
  <button class="link" aria-disabled={!exists} onclick={() => exists && runner.explain({ mark })}>{label}</button>
{/snippet}

<p class="sentence">
  <span role="status">{runner.refusal || (reason ?? scene).sentence}</span>
  {#if first}
    <span class="buttons" class:apart={reason && runner.mode === 'page'}>
      <button class="link" bind:this={toggle} onclick={() => (reason ? (runner.reason = null) : ask(first.subject))}>
        {reason ? 'Close' : first.label}
      </button>
      {#if !reason}
        {#each others as { label, subject } (label)}
          <button class="link" onclick={() => ask(subject)}>{label}</button>
        {/each}
      {:else if position > 0 || scene.marks.length > 1}
        {@render neighbour('Earlier', position - 1)}
        {@render neighbour('Later', position + 1)}
      {/if}
    </span>
  {/if}
</p>

<style>
  .sentence {
    flex: none;
    align-content: center;
    min-height: 2.9em;
    max-width: 46em;
    margin: 0.3em auto 0.5em;
    font-weight: 520;
    line-height: 1.35;
    text-align: center;
    text-wrap: balance;
  }
  .buttons {
    display: inline-flex;
    flex-wrap: wrap;
    justify-content: center;
    gap: 0 0.8em;
    margin-left: 0.2em;
  }
  /* On a line of their own, Earlier and Later stay under the pointer. */
  .apart {
    display: flex;
  }
  [aria-disabled='true'] {
    opacity: 0.4;
    cursor: default;
  }
  @media (max-width: 760px) {
    :global(:is(.page, .embed)) .sentence {
      margin: 0 auto 0.2em;
      font-size: clamp(13px, 3.6vw, 14px);
    }
  }
</style>
