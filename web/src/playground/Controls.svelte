<script lang="ts">
  // All that changes the run: the sliders of its script, the cards, and behind one button everything else.
  import type { Overview, Scene, Slider as Setting } from 'kv-wasm';
  import Slider from '../figure/Slider.svelte';
  import type { Figure } from '../figure/state.svelte';
  import { turnTo } from '../state/address';
  import { SCENES } from '../state/course';
  import Cards from './Cards.svelte';
  import Checks from './Checks.svelte';
  import List from './List.svelte';

  interface Props {
    figure: Figure;
    scene: Scene;
    overview: Overview;
    /** The sliders that the script has chosen. */
    own: Setting[];
  }
  const { figure, scene, overview, own }: Props = $props();

  const OTHER_SCENES = [{ name: '5', title: 'One key, two clients' }, ...SCENES];
  const scenes = $derived(OTHER_SCENES.filter(({ title }) => title !== figure.heading));
  let showsAll = $state(false);
  let showsEvents = $state(false);
  let showsChecks = $state(false);
</script>

<div class="controls">
  <h1 class:plain={figure.isWhole && !figure.title}>
    {figure.isWhole ? figure.title || 'Live settings' : figure.heading}
  </h1>
  {#if scene.text.steps > 1}
    <select
      aria-label="Step"
      value={scene.text.step}
      onchange={({ currentTarget }) => figure.startOver(currentTarget.selectedIndex)}>
      {#each { length: scene.text.steps }, step (step)}<option value={step}>
          Step {step + 1} of {scene.text.steps}
        </option>{/each}
    </select>
  {/if}
  {#if own.length > 0}
    <div class="sliders">
      {#each own as slider (slider.name)}<Slider {figure} {slider} />{/each}
    </div>
  {/if}
  {#if scene.twin && !/^twin /m.test(figure.script)}<button class="plain-button" onclick={() => figure.compare()}>
      End the twin
    </button>{/if}

  {#if !showsAll}<Cards {figure} {overview} taken={own.map(({ name }) => name)} />{/if}
  <button class="plain-button" aria-expanded={showsAll} onclick={() => (showsAll = !showsAll)}>
    {showsAll ? '← Fewer settings' : 'All settings, rules and faults'}
  </button>

  {#if showsAll}
    <div class="everything">
      <select aria-label="Scene" onchange={({ currentTarget }) => turnTo(`#scene/${currentTarget.value}`)}>
        <option>Open another scene…</option>
        {#each scenes as { name, title } (name)}<option value={name}>{title}</option>{/each}
      </select>
      <details bind:open={showsEvents}>
        <summary>Events</summary>
        {#each showsEvents ? overview.marks.toReversed() : [] as { number, frame, sentence } (number)}
          <button class="event" class:harm={sentence.tone === 'old'} onclick={() => figure.run.seek(frame + 1)}>
            {sentence.text}
          </button>
        {:else}<p class="hint">Nothing has happened yet.</p>{/each}
      </details>
      <details bind:open={showsChecks}>
        <summary>Checks</summary>
        {#if showsChecks}<div class="everything"><Checks {figure} {scene} /></div>{/if}
      </details>
      <List {figure} {scene} />
    </div>
  {/if}
</div>

<style>
  .controls,
  .everything,
  .sliders {
    display: grid;
    grid-template-columns: minmax(0, 1fr);
    gap: var(--gap);
  }
  /* All cards are in view on a low screen, too. */
  .controls {
    --air: clamp(0px, 1.2vh - 6.6px, 4px);
    --row: clamp(21px, 3.4vh, 25px);
    gap: clamp(4px, 1.6vh - 6.5px, 9px);
    font-size: 13.5px;
  }
  .everything {
    gap: 10px;
  }
  h1 {
    padding: 6px 8px;
    font-size: 16px;
    letter-spacing: 0;
    overflow-wrap: anywhere;
  }
  .sliders {
    gap: 4px;
    padding-inline: 8px;
  }
  .event {
    display: block;
    padding-block: 3px;
    font-size: 13px;
  }
  .everything :global(.hint) {
    color: var(--muted);
    font-size: 13px;
    line-height: 1.35;
  }
  .everything :global(h3) {
    font-size: 1em;
  }
  @media (height < 800px), (width <= 1000px) {
    h1.plain {
      position: absolute;
      clip-path: inset(50%);
    }
  }
  @media (width <= 1000px) {
    .controls {
      --air: 2px;
      --row: 28px;
      grid-template-columns: repeat(auto-fill, minmax(260px, 1fr));
    }
    .controls > :not(:global(section)) {
      grid-column: 1 / -1;
    }
  }
</style>
