<script lang="ts">
  // The sliders that matter most, grouped in cards. A card ends with a line about the present effect of its settings.
  // Touching a card shows the view that belongs to it.
  import type { Card, Slider as Setting, View } from 'kv-wasm';
  import type { Adjuster } from '../figure/adjuster';
  import Slider from '../figure/Slider.svelte';

  interface Props {
    adjuster: Adjuster;
    cards: Card[];
    /** A card shows only the sliders that are in this list, and is left out if it has none. */
    sliders: Setting[];
    show: (view: View) => void;
    /** Carries out the command of a card's offer, which is a button for a fault that makes the sliders matter. */
    runCommands?: (command: string) => void;
  }
  const { adjuster, cards, sliders, show, runCommands }: Props = $props();
  let touchedTitle = $state('');

  function slidersOf(card: Card) {
    return card.sliders.flatMap((name) => sliders.find((slider) => slider.name === name) ?? []);
  }

  function touch({ title, view }: Card) {
    touchedTitle = title;
    if (view) show(view);
  }
</script>

{#each cards as card (card.title)}
  {@const cardSliders = slidersOf(card)}
  {#if cardSliders.length > 0}
    <section
      class:touched={touchedTitle === card.title}
      aria-label={card.title}
      onpointerdown={() => touch(card)}
      onfocusin={() => touch(card)}>
      <header>
        <h2>{card.title}</h2>
        {#if card.offer && runCommands}
          {@const { label, help, command } = card.offer}
          <button title={help} onclick={() => runCommands(command)}>{label}</button>
        {/if}
      </header>
      {#each cardSliders as slider (slider.name)}<Slider {adjuster} {slider} isRow />{/each}
      {#if card.effect.text}<p class:harm={card.effect.tone === 'old'}>{card.effect.text}</p>{/if}
    </section>
  {/if}
{/each}

<style>
  section {
    display: grid;
    grid-template-columns: minmax(0, 1fr);
    gap: var(--air);
    padding: calc(2px + 2 * var(--air)) 11px;
    border: 1px solid var(--line);
    border-radius: 11px;
    line-height: 1.25;
    :global([type='range']) {
      height: var(--row);
    }
  }
  .touched {
    border-color: var(--new);
    box-shadow: 0 0 0 0.5px var(--new);
  }
  header {
    display: flex;
    align-items: baseline;
    justify-content: space-between;
  }
  h2 {
    font-size: 13.5px;
  }
  button {
    margin: -4px -6px;
    padding: 4px 6px;
    color: var(--new);
    font-size: 12px;
    font-weight: 600;
    white-space: nowrap;
  }
  button:hover {
    text-decoration: underline;
  }
  p {
    overflow: hidden;
    color: var(--muted);
    font-size: 12px;
    font-variant-numeric: tabular-nums;
    letter-spacing: -0.01em;
    text-overflow: ellipsis;
    white-space: nowrap;
  }
  p.harm {
    color: var(--harm);
    font-weight: 600;
  }
</style>
