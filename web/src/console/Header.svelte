<script lang="ts">
  // Where the data comes from and how old it is, and the ways out: a file, the playground, and another user.
  import { count } from '../state/format';
  import { pack } from '../state/link-encoding';
  import { switchTheme } from '../state/theme';
  import { accepted, send, session } from './api';
  import { Attempt } from './attempt.svelte';
  import type { Cluster } from './cluster.svelte';
  import Dialog from './Dialog.svelte';
  import { modelOf } from './model-script';

  const { cluster }: { cluster: Cluster } = $props();
  const { shown, latest, file, playground, source } = $derived(cluster);
  const attempt = new Attempt();

  /** The page that belongs to this console, if there is one. */
  const page = $derived(
    playground
      ? `http://${location.hostname}:${playground.lab_port}/`
      : source === 'none'
        ? new URL('..', location.href).href
        : '',
  );
  let site = $derived(page || 'http://127.0.0.1:7700/');
  let model = $state('');
  let chooser: HTMLInputElement;

  async function save() {
    const href = URL.createObjectURL(await (await accepted(await send('v1/cluster/recording'))).blob());
    const download = `kv-report-${new Date().toISOString().slice(0, 19).replaceAll(':', '')}.json`;
    Object.assign(document.createElement('a'), { href, download }).click();
    URL.revokeObjectURL(href);
  }

  async function open() {
    const [chosen] = chooser.files ?? [];
    chooser.value = '';
    if (chosen) await cluster.open(chosen);
  }
</script>

<header class="row">
  <a class="name" href={page || undefined}><b>kv</b></a>
  {#if page}<a href="{page}#play">Playground</a> <a href="{page}book/">Book</a>
    <a href="{page}book/#challenges">Challenges</a> <a href="{page}manual/">Manual</a>{/if}
  <b class="kind">{file ? 'Saved report' : 'Real cluster'}</b>
  <span class="source">
    {#if shown && latest}
      {count(shown.topology.members.length, 'member')}, seen through {latest.seen_by}
      {#if cluster.isLive}<span class:bad={cluster.isOld}>
          {cluster.ageS < 2 && !cluster.isOld ? 'just now' : `${cluster.ageS} s ago`}
        </span>{/if}
    {/if}
  </span>
  <div class="row actions">
    {#if file}<button class="plain-button" onclick={() => cluster.connect()}>Close report</button>
    {:else if latest}<button
        class="plain-button"
        title="kv report FILE"
        disabled={attempt.isBusy}
        onclick={() => attempt.run(save)}>
        Save report
      </button>{/if}
    <button class="plain-button" onclick={() => chooser.click()}>Open report</button>
    <input type="file" hidden bind:this={chooser} onchange={() => attempt.run(open)} />
    {#if shown}<button
        class="plain-button"
        onclick={() => attempt.run(async () => (model = await pack(modelOf(shown))))}>
        Try it in the playground
      </button>{/if}
    {#if latest && session.token}<button class="plain-button" onclick={() => cluster.connect(null)}>
        Log out
      </button>{/if}
    <button class="plain-button" aria-label="Theme" onclick={switchTheme}><i></i></button>
  </div>
</header>

{#if attempt.error}
  <Dialog title="That did not work" close={() => (attempt.error = '')}><p role="alert">{attempt.error}</p></Dialog>
{:else if model}
  <Dialog title="Try it in the playground" close={() => (model = '')}>
    <p>
      The playground simulates a cluster with the layout, the settings and the outages that you see now. Nothing there
      can reach your nodes.
    </p>
    {#if !page}
      <label class="row">Address of the playground <input class="grow" type="url" bind:value={site} /></label>
      <p class="hint">Nodes do not serve the playground. <code>kv play</code> starts one on your own machine.</p>
    {/if}
    {#if /^https?:\/\//.test(site)}<a
        class="main"
        href="{site.replace(/#.*/, '')}#own={model}/1"
        target="_blank"
        rel="noreferrer">
        Open the model
      </a>{/if}
  </Dialog>
{/if}

<style>
  header {
    gap: 6px 16px;
    padding: 11px var(--edge);
    color: var(--soft);
  }
  header > a {
    font-weight: 600;
  }
  .name {
    color: var(--ink);
    font-size: 20px;
    font-weight: 700;
    letter-spacing: -0.03em;
  }
  .kind {
    padding: 0 10px;
    border: 1px solid;
    border-radius: 1em;
    color: var(--ink);
    font-size: 13px;
  }
  .source {
    flex: auto;
  }
  i {
    display: inline-block;
    width: 12px;
    height: 12px;
    border: 1.5px solid;
    border-radius: 50%;
    background: linear-gradient(90deg, transparent 50%, currentColor 0);
    vertical-align: -1px;
  }
  @media (max-width: 760px) {
    header {
      gap: 4px 10px;
      padding-block: 6px;
      font-size: 12px;
    }
  }
</style>
