<script lang="ts">
  // "Break it for me": searches for a run that breaks a guarantee, and shows the smallest one that was found.
  import type { Board } from '../board/board';
  import { count, formatClock } from '../state/format';
  import { PROPERTIES, RECOVERS, violationTitle } from '../state/properties';

  const { board }: { board: Board } = $props();

  /** The most actions of a run that are listed. */
  const ACTIONS_MAX = 12;

  const choices = Object.entries({ ...PROPERTIES, recovers: RECOVERS });
  let selected = $state(['latest', 'sessions']);
  let isScriptOpen = $state(false);

  const progress = $derived(board.search.progress);
  const isBusy = $derived(progress?.phase === 'trying' || progress?.phase === 'shrinking');
  const found = $derived(progress?.found ?? null);
  const script = $derived(progress?.script ?? null);

  const setting = (name: string) => board.settings.value(name) ?? '–';
  const formatRate = (rate: number) => `${Math.round(rate).toLocaleString('en')} events per second`;
</script>

<h2>Break it for me</h2>
<p>This attacks one cluster after another with crashes, cuts and full disks, until a client gets a wrong answer.</p>
<div class="choices">
  <button class="button" disabled={isBusy} onclick={() => board.search.start(['latest'], 1)}>
    One server’s word is enough <span>Reads and writes wait for 1 of 3 copies. This breaks at once.</span>
  </button>
  <button class="button" disabled={isBusy} onclick={() => board.search.start(Object.keys(PROPERTIES), 2)}>
    Two must agree <span>They wait for 2 of 3 copies, so they always meet. Try to prove us wrong.</span>
  </button>
</div>
<details>
  <summary>
    With your own settings: N {setting('replicas')}, R {setting('read_quorum')}, W {setting('write_quorum')}
  </summary>
  <fieldset disabled={isBusy}>
    <legend>Which guarantees should be checked?</legend>
    {#each choices as [name, { label, meaning }] (name)}
      <label title={meaning}><input type="checkbox" value={name} bind:group={selected} /> {label}</label>
    {/each}
  </fieldset>
  <button class="button" disabled={isBusy || selected.length === 0} onclick={() => board.search.start([...selected])}>
    Search
  </button>
</details>
<div class="row">
  {#if progress?.phase === 'trying'}
    <button class="button primary" onclick={() => board.search.stop()}>Stop searching</button>
  {:else if progress?.phase === 'shrinking'}
    <button class="button primary" onclick={() => board.search.stop()}>Stop shrinking</button>
  {/if}
  <p class="state" role="status" data-phase={progress?.phase ?? 'idle'}>
    {#if progress === null}A failing run is made as small as possible, so that you can follow it.
    {:else if progress.phase === 'trying'}{progress.runs} of {progress.limit} runs survived, {formatRate(
        progress.rate,
      )}…
    {:else if progress.phase === 'shrinking'}Run {progress.runs} failed. Making it smaller:
      {found?.actions.length} actions left after {found?.trials} attempts…
    {:else if progress.phase === 'nothing'}The store survived {count(progress.runs, 'run')} without a wrong answer.
    {:else if progress.phase === 'failed'}The search failed: {progress.error}
    {:else}Run {progress.runs} failed. It was made smaller in {found?.trials} attempts.{/if}
  </p>
</div>
{#if found && !isBusy}
  {@const actions = found.actions.length === 0 ? 'no faults' : count(found.actions.length, 'action')}
  <div class="found">
    <h3>{violationTitle(found.guarantee)}: {count(found.nodes, 'node')}, {actions}</h3>
    {#if found.why}<p class="sentence">{found.why.sentence}</p>{/if}
    <button class="button primary" onclick={() => void board.watch(found)}>Watch it happen</button>
    <details open={!found.why}>
      <summary>Details</summary>
      <ol>
        {#each found.actions.slice(0, ACTIONS_MAX) as action, index (index)}<li class="mono">{action}</li>{/each}
      </ol>
      {#if found.actions.length > ACTIONS_MAX}<p class="muted">and {found.actions.length - ACTIONS_MAX} more</p>{/if}
      <p class="muted small">At {formatClock(found.at_us)}: {found.description}</p>
      <div class="row">
        {#if script}
          <button class="button" aria-expanded={isScriptOpen} onclick={() => (isScriptOpen = !isScriptOpen)}>
            Show as a test
          </button>
        {/if}
      </div>
      {#if script && isScriptOpen}
        <p class="muted">
          This is a script for the core’s test suite. Save it in a folder below
          <span class="mono">kv-core/sim/tests/scripts</span>. It passes as long as the bug exists. Once the bug is
          fixed, its last line must change.
        </p>
        <!-- svelte-ignore a11y_no_noninteractive_tabindex (it scrolls) -->
        <pre tabindex="0" role="region" aria-label="Script">{script}</pre>
        <div class="row">
          <button class="button" onclick={() => void board.sharing.copy(script, 'Script copied.')}>Copy</button>
          <a class="button" download="found.script" href="data:text/plain;charset=utf-8,{encodeURIComponent(script)}">
            Download
          </a>
        </div>
      {/if}
    </details>
  </div>
{/if}

<style>
  .choices {
    display: grid;
    grid-template-columns: repeat(auto-fit, minmax(220px, 1fr));
    gap: 8px;
  }
  .choices button {
    display: grid;
    gap: 2px;
    justify-content: start;
    align-content: start;
    padding: 10px 14px;
    border-color: var(--strong-line);
    font-size: 15px;
    text-align: left;
    white-space: normal;
  }
  .choices span {
    color: var(--soft);
    font-size: 13px;
    font-weight: 400;
  }
  details {
    justify-self: stretch;
    min-width: 0;
  }
  details > :not(summary) {
    margin-top: 7px;
  }
  summary {
    cursor: pointer;
  }
  h2,
  .sentence {
    font-size: 15px;
  }
  h3 {
    font-size: 13.5px;
    color: var(--ink);
  }
  p {
    max-width: 74ch;
  }
  fieldset {
    display: flex;
    flex-wrap: wrap;
    gap: 4px 16px;
    border: 0;
    margin: 0;
    padding: 0;
  }
  legend {
    padding: 0;
    margin-bottom: 4px;
    font-weight: 600;
    font-size: 12.5px;
  }
  label {
    display: inline-flex;
    align-items: center;
    gap: 6px;
    min-height: 26px;
  }
  input {
    accent-color: var(--ink);
    margin: 0;
    width: 15px;
    height: 15px;
  }
  .row {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    gap: 8px 12px;
  }
  .state {
    flex: 1 1 220px;
    font-variant-numeric: tabular-nums;
  }
  .found {
    display: grid;
    gap: 7px;
    justify-items: start;
    padding: 11px 14px;
    border-left: 3px solid var(--wrong);
    border-radius: 0 8px 8px 0;
    background: var(--sunken);
  }
  ol {
    padding-left: 20px;
    list-style: decimal;
    font-size: 12.5px;
    overflow-wrap: anywhere;
  }
  pre {
    justify-self: stretch;
    margin: 0;
    max-height: 240px;
    overflow: auto;
    padding: 9px 11px;
    border: 1px solid var(--line);
    border-radius: 8px;
    background: var(--card);
    font: 11.5px/1.5 var(--mono);
  }
  a {
    text-decoration: none;
  }
</style>
