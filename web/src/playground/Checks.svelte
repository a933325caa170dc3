<script lang="ts">
  // The playground's panel Checks. It shows which guarantees this simulated run has kept, according to the checkers,
  // and offers two ways to look for a run that breaks one:
  // - "Break it for me" tries random faults on this cluster, and then plays those that cause a stale read.
  // - "Search thoroughly" attacks many new clusters with the same settings, each with its own seed, in further workers.
  import type { Scene } from 'kv-wasm';
  import { onMount } from 'svelte';
  import Verdict from '../health/Verdict.svelte';
  import { Simulated } from '../source/simulated';
  import { count, messageOf } from '../state/format';
  import type { Figure } from '../figure/state.svelte';
  import { PROPERTIES, violationTitle } from './properties';
  import { Search, type Progress } from './seed-search';

  const { figure, scene }: { figure: Figure; scene: Scene } = $props();
  const run = $derived(figure.run);

  const RESULTS = { holds: '✓', broken: '✕ broken:', undecided: '? undecided:' };
  /** How many times faults are injected or repaired in each run of a search. */
  const ROUNDS = 20;
  /** The most nodes in a run of a search. */
  const NODES_MAX = 9;
  /** The topics whose sliders are not settings of the nodes, and so are not passed to a search. */
  const NON_NODE_TOPICS = ['Network', 'Regions', 'Clients', 'Other clients', 'Constants', 'Rules', 'Shards', 'Lesson'];

  let search: Search | null = null;
  let progress = $state.raw<Progress | null>(null);
  const checks = $derived(run.details?.checks ?? []);
  const isSearching = $derived(progress?.phase === 'trying' || progress?.phase === 'shrinking');

  // The worker sends the verdicts only while this panel is open.
  onMount(() => {
    const { run } = figure;
    run.wantsDetails = true;
    void run.update();
    return () => {
      run.wantsDetails = false;
      search?.stop();
    };
  });

  /** "Break it for me": tries up to 40 runs. The `commands` are given first, to change the settings. */
  function breakItForMe(...commands: string[]) {
    run.resume();
    figure.runCommands(...commands, 'attack runs=40');
  }

  function startSearch() {
    const sliders = (run.overview?.sliders ?? []).filter(({ topic }) => !NON_NODE_TOPICS.includes(topic));
    const settings = sliders.map(({ name, values, position }): [string, number] => {
      const [value] = values[position]!;
      return [name, value];
    });
    const wanted = {
      nodes: Math.min(scene.picture.servers.length, NODES_MAX),
      settings,
      // `recovers` adds a second phase to each run, which checks that the cluster recovers from the faults.
      properties: [...Object.keys(PROPERTIES), 'recovers'],
      rounds: ROUNDS,
    };

    // A repeated search continues with new seeds.
    const isRepeated = JSON.stringify(wanted) === JSON.stringify(search?.attack);
    const triedSeeds = isRepeated ? progress?.runs : 0;
    // One processor core is left to the page.
    const workers = (navigator.hardwareConcurrency || 2) - 1;
    const showProgress = (next: Progress) => {
      progress = next;
    };

    run.pause('waiting');
    search = new Search(wanted, () => new Simulated(), workers, showProgress, triedSeeds);
    progress = search.progress;
  }

  function toggleSearch() {
    if (isSearching) search?.stop();
    else startSearch();
  }
</script>

{#if scene.twin}<p class="hint">These checks are about the first cluster: <b>{scene.twin.settings[0]}</b>.</p>{/if}
<ul>
  {#each checks as { property, guaranteed, result, violation, description, checked } (property)}
    <li>
      <b class={result}>{RESULTS[result]} {PROPERTIES[property]}</b>
      <p class="hint">
        {#if violation}
          {@const [guarantee, time] = violation}
          {violationTitle(guarantee)}, first at {time}.
        {:else if description}
          {messageOf(description)}
        {:else}
          Checked in {count(checked, 'request')}.
        {/if}
        {guaranteed ? '' : 'These settings do not promise it.'}
      </p>
      {#if violation}<details class="hint"><summary>The checker’s evidence</summary>{description}</details>{/if}
    </li>
  {/each}
</ul>

{#if run.details?.health}
  {@const [member, diagnosis] = run.details.health}
  <h3>What {member} would tell an operator</h3>
  <Verdict {diagnosis} />
{/if}

<h3>Break it for me</h3>
<p class="hint">A program crashes servers and cuts cables until a read is stale, and shows you the shortest way.</p>
<div class="buttons">
  <button class="plain-button" onclick={() => breakItForMe()}>With these settings</button>
  {#if run.overview?.keyspace === 'eventual'}
    <button class="plain-button" onclick={() => breakItForMe('slide read_quorum 1', 'slide write_quorum 1')}>
      With R = 1, W = 1
    </button>
  {/if}
</div>

<h3>Search thoroughly</h3>
<p class="hint" role="status">
  {#if progress === null}
    Attacks a thousand other clusters with these settings and all kinds of faults.
  {:else if progress.phase === 'trying'}
    {progress.runs} of {progress.limit} runs survived…
  {:else if progress.phase === 'shrinking'}
    Run {progress.runs} failed. Making it smaller…
  {:else if progress.phase === 'nothing'}
    The store survived {count(progress.runs, 'run')} without a wrong answer.
  {:else if progress.phase === 'failed'}
    The search failed: {progress.error}
  {:else if progress.found}
    {violationTitle(progress.found.guarantee)}, after {count(progress.found.actions.length, 'action')}.
  {/if}
</p>
<div class="buttons">
  <button class="plain-button" onclick={toggleSearch}>
    {isSearching ? 'Stop' : 'Search'}
  </button>
  {#if progress?.phase === 'found' && progress.found}
    <a class="plain-button" href="#run={progress.found.link}">Watch it</a>
    {#if progress.script}
      <a
        class="plain-button"
        download="found.script"
        href="data:text/plain;charset=utf-8,{encodeURIComponent(progress.script)}">
        Save as a test
      </a>
    {/if}
  {/if}
</div>

<style>
  li + li {
    margin-top: 6px;
  }
  b {
    font-weight: 600;
  }
  .broken {
    color: var(--old);
  }
</style>
