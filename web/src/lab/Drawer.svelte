<script lang="ts">
  // What makes a figure the Lab: the scene with its sliders, the list of all else, the events and the checks.
  import type { Scene } from 'kv-wasm';
  import type { Snippet } from 'svelte';
  import type { Figure } from '../figure/state.svelte';
  import { turnTo } from '../state/address';
  import { SCENES } from '../state/course';
  import Charts from './Charts.svelte';
  import Checks from './Checks.svelte';
  import List from './List.svelte';

  const { figure, scene, sliders }: { figure: Figure; scene: Scene; sliders: Snippet } = $props();
  const { overview } = $derived(figure.run);
  const hasTraffic = $derived(overview?.sliders.some(({ name, position }) => name === 'requests' && position > 0));
  const scenes = $derived([{ name: '5', title: 'Quorums' }, ...SCENES].filter(({ title }) => title !== figure.heading));
  let [showsEvents, showsChecks] = $state([false, false]);
</script>

<div class="lab">
  <h1>Lab</h1>
  <select aria-label="Scene" onchange={({ currentTarget }) => turnTo(`#lab/${currentTarget.value}`)}>
    <option>{figure.heading}</option>
    {#each scenes as { name, title } (name)}<option value={name}>{title}</option>{/each}
  </select>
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
  {@render sliders()}
  {#if scene.twin && !/^twin /m.test(figure.script)}<button class="plain-button" onclick={() => figure.compare()}>
      End the twin
    </button>{/if}
  {#if overview && hasTraffic}<Charts {overview} frame={scene.frame} last={Math.max(scene.length, 1)} />{/if}
  <List {figure} {scene} />
  <details bind:open={showsEvents}>
    <summary>Events</summary>
    {#each (showsEvents && overview?.marks.toReversed()) || [] as { number, frame, sentence } (number)}
      <button class="event" class:harm={sentence.tone === 'old'} onclick={() => figure.run.seek(frame + 1)}>
        {sentence.text}
      </button>
    {:else}<p class="hint">Nothing has happened yet.</p>{/each}
  </details>
  <details bind:open={showsChecks}>
    <summary>Checks</summary>
    {#if showsChecks}<div class="lab"><Checks {figure} {scene} /></div>{/if}
  </details>
</div>

<style>
  .lab {
    display: grid;
    grid-template-columns: minmax(0, 1fr);
    gap: 10px;
    font-size: 14px;
  }
  h1 {
    font-size: 24px;
  }
  @media (max-width: 680px) {
    h1 {
      display: none;
    }
  }
  .event {
    display: block;
    padding-block: 3px;
    font-size: 13px;
  }
  .lab :global(.hint) {
    color: var(--muted);
    font-size: 13px;
    line-height: 1.35;
  }
  .lab :global(h3) {
    font-size: 1em;
  }
</style>
