<script lang="ts">
  // All settings, rules, faults and views, in one list with a search.
  import type { Scene, Slider as Setting } from 'kv-wasm';
  import type { Figure } from '../figure/state.svelte';
  import Slider from '../figure/Slider.svelte';
  import { fillIn } from '../stage/acts';
  import { exampleOf } from '../state/course';
  import { rowsOf, type Row } from './rows';
  import SearchableList from './SearchableList.svelte';

  const { figure, scene }: { figure: Figure; scene: Scene } = $props();

  // The servers change with every frame, but their names do not. The detour through a string, which stays equal, keeps
  // the list from being built again for each frame.
  const namesAsJson = $derived(
    JSON.stringify({
      servers: scene.picture.servers.map(({ name }) => name),
      clients: scene.picture.clients.map(({ name }) => name),
    }),
  );
  const { servers, clients } = $derived<{ servers: string[]; clients: string[] }>(JSON.parse(namesAsJson));

  /** The sliders that affect only some keyspaces, and are hidden in the others. */
  const KEYSPACES_BY_SLIDER: Record<string, string[]> = {
    replicas: ['eventual', 'strong'],
    read_quorum: ['eventual'],
    write_quorum: ['eventual'],
    sloppy_quorum: ['eventual'],
    causal_second_disk: ['causal'],
    shards: ['causal'],
  };

  const { overview } = $derived(figure.run);
  const sliders = $derived(
    overview?.sliders.filter(({ name }) => KEYSPACES_BY_SLIDER[name]?.includes(overview.keyspace) ?? true) ?? [],
  );
  const rows = $derived(
    Object.entries(rowsOf(figure, servers, clients)).flatMap(([topic, rows]) => rows.map((row) => ({ ...row, topic }))),
  );

  /** Carries out a row. `on` has the servers or clients chosen in its menus, which replace `$1`, `$2` in commands. */
  function submit(event: SubmitEvent & { currentTarget: HTMLFormElement }, { press, commands = [] }: Row) {
    event.preventDefault();
    const on = new FormData(event.currentTarget).getAll('on').map(String);
    if (press) press();
    else figure.runCommands(...commands.map((command) => fillIn(command, on)));
  }
</script>

<!-- A twin is a copy of the run in which the slider has another value, here an adjacent one. -->
{#snippet setting(slider: Setting)}
  {@const adjacentValue = slider.values[slider.position - 1] ?? slider.values[slider.position + 1]}
  {@const example = exampleOf(slider.name)}
  <Slider adjuster={figure} {slider} />
  <p class="hint">
    {slider.help}
    {slider.position === 0 ? slider.rule_hint : ''}
    {#if adjacentValue && slider.topic !== 'Lesson'}
      {@const [value, text] = adjacentValue}
      <button class="link" onclick={() => figure.setTwin(slider.name, value)}>Twin with {slider.label} = {text}</button>
    {/if}
    {#if example}<a class="link" href={example} aria-label="Example of {slider.label}">Example</a>{/if}
  </p>
{/snippet}

<SearchableList label="Find a setting, rule, fault or view" items={[...sliders, ...rows]}>
  {#snippet item(row)}
    {#if 'values' in row}
      <div class="wide">{@render setting(row)}</div>
    {:else}
      <form class:wide={row.help || row.on?.length} onsubmit={(event) => submit(event, row)}>
        <button class="plain-button">{row.label}</button>
        {#each row.on ?? [] as kind, place (place)}
          <select name="on" aria-label="{row.label}: {kind} {place + 1}">
            {#each kind === 'server' ? servers : clients as name, index (name)}
              <option selected={index === place}>{name}</option>
            {/each}
          </select>{' '}
        {/each}
        {#if row.help}<p class="hint">{row.help}</p>{/if}
      </form>
    {/if}
  {/snippet}
</SearchableList>

<style>
  .wide {
    width: 100%;
  }
  .link {
    margin-right: 0.5em;
    font-weight: inherit;
  }
</style>
