<script lang="ts">
  // The controls of a simulated run: the sliders of its script, the cards, and behind one button everything else.
  import type { Overview, Scene, Slider as Setting, View } from 'kv-wasm';
  import Slider from '../figure/Slider.svelte';
  import type { Figure } from '../figure/state.svelte';
  import { turnTo } from '../state/address';
  import { SCENES } from '../state/course';
  import Cards from './Cards.svelte';
  import Checks from './Checks.svelte';
  import ControlColumn from './ControlColumn.svelte';
  import List from './List.svelte';
  import { showView } from './rows';

  interface Props {
    figure: Figure;
    scene: Scene;
    overview: Overview;
    /** The sliders that the script has chosen. */
    scriptSliders: Setting[];
  }
  const { figure, scene, overview, scriptSliders }: Props = $props();

  // A number in place of a script's name opens a scene with a single key and that many servers.
  const OTHER_SCENES = [{ name: '5', title: 'One key, two clients' }, ...SCENES];
  const scenes = $derived(OTHER_SCENES.filter(({ title }) => title !== figure.heading));
  /**
   * Whether the reader has started a twin: a copy of the run in which a slider has another value. A twin that the
   * script has started cannot be ended.
   */
  const canEndTwin = $derived(Boolean(scene.twin) && !/^twin /m.test(figure.script));
  const cardSliders = $derived(overview.sliders.filter((slider) => !scriptSliders.includes(slider)));
  let showsEvents = $state(false);
  let showsChecks = $state(false);

  function show(view: View) {
    if (figure.isWholeCluster && view !== figure.run.view) showView(figure, view);
  }
</script>

<ControlColumn
  heading={figure.isWholeCluster && figure.captions.length === 0 ? undefined : figure.heading}
  moreLabel="All settings, rules and faults">
  {#snippet first()}
    {#if scene.text.steps > 1}
      <select
        aria-label="Step"
        value={scene.text.step}
        onchange={({ currentTarget }) => figure.startOver(currentTarget.selectedIndex)}>
        {#each { length: scene.text.steps }, step (step)}
          <option value={step}>Step {step + 1} of {scene.text.steps}</option>
        {/each}
      </select>
    {/if}
    {#if scriptSliders.length > 0}
      <div class="sliders">
        {#each scriptSliders as slider (slider.name)}<Slider adjuster={figure} {slider} />{/each}
      </div>
    {/if}
    {#if canEndTwin}
      <button class="plain-button" onclick={() => figure.setTwin()}>End the twin</button>
    {/if}
  {/snippet}

  {#snippet cards()}
    <Cards
      adjuster={figure}
      cards={overview.cards}
      sliders={cardSliders}
      {show}
      runCommands={(command) => figure.runCommands(command)} />
  {/snippet}

  {#snippet more()}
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
      {:else}
        <p class="hint">Nothing has happened yet.</p>
      {/each}
    </details>
    <details bind:open={showsChecks}>
      <summary>Checks</summary>
      {#if showsChecks}<div class="checks"><Checks {figure} {scene} /></div>{/if}
    </details>
    <List {figure} {scene} />
  {/snippet}
</ControlColumn>

<style>
  .checks,
  .sliders {
    display: grid;
    grid-template-columns: minmax(0, 1fr);
    gap: 10px;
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
</style>
