<script lang="ts">
  // The buttons of the console's toolbar: back to the present, reports as files, and a simulation of this cluster.
  import { pack } from '../state/link-encoding';
  import { ensureOk, send } from './api';
  import { Attempt } from './attempt.svelte';
  import type { Cluster } from './cluster.svelte';
  import Dialog from './Dialog.svelte';
  import { modelOf } from './model-script';

  interface Props {
    cluster: Cluster;
    /** The address of the page that belongs to this console, if there is one. */
    page: string | undefined;
  }
  const { cluster, page }: Props = $props();
  const { shown, latest, file } = $derived(cluster);
  const attempt = new Attempt();

  /** The address of the playground that opens the model. The user can overwrite it. */
  let playgroundAddress = $derived(page ?? 'http://127.0.0.1:7700/');
  /** The packed script that simulates this cluster; empty while its dialog is closed. */
  let packedModel = $state('');
  let fileInput: HTMLInputElement;

  async function saveReport() {
    const response = await ensureOk(await send('v1/cluster/recording'));

    const link = document.createElement('a');
    link.href = URL.createObjectURL(await response.blob());
    const timestamp = new Date().toISOString().slice(0, 19).replaceAll(':', '');
    link.download = `kv-report-${timestamp}.json`;
    link.click();
    URL.revokeObjectURL(link.href);
  }

  async function openReport() {
    const [chosen] = fileInput.files ?? [];
    // Without this, choosing the same file again would fire no `change` event.
    fileInput.value = '';
    if (chosen) await cluster.open(chosen);
  }

  async function makeModel() {
    packedModel = await pack(modelOf(shown!));
  }
</script>

<div class="row actions">
  {#if cluster.past}
    <button class="main" onclick={() => (cluster.past = null)}>{file ? 'End' : 'Live'}</button>
  {/if}
  {#if file}
    <button class="plain-button" onclick={() => cluster.connect()}>Close report</button>
  {:else if latest}
    <button
      class="plain-button"
      title="kv report FILE"
      disabled={attempt.isBusy}
      onclick={() => attempt.run(saveReport)}>
      Save report
    </button>
  {/if}
  <button class="plain-button" onclick={() => fileInput.click()}>Open report</button>
  <input type="file" hidden bind:this={fileInput} onchange={() => attempt.run(openReport)} />
  {#if shown}<button class="plain-button" onclick={() => attempt.run(makeModel)}>Simulate it…</button>{/if}
</div>

{#if attempt.error}
  <Dialog title="That did not work" close={() => (attempt.error = '')}><p role="alert">{attempt.error}</p></Dialog>
{:else if packedModel}
  <Dialog title="Simulate this cluster" close={() => (packedModel = '')}>
    <p>
      The playground simulates a cluster with the layout, the settings and the outages that you see now. Nothing there
      can reach your nodes.
    </p>
    {#if !page}
      <label class="row">
        Address of the playground <input class="grow" type="url" bind:value={playgroundAddress} />
      </label>
      <p class="hint">Nodes do not serve the playground. <code>kv play</code> starts one on your own machine.</p>
    {/if}
    {#if /^https?:\/\//.test(playgroundAddress)}
      <a
        class="main"
        href="{playgroundAddress.replace(/#.*/, '')}#own={packedModel}/1"
        target="_blank"
        rel="noreferrer">
        Open the model
      </a>
    {/if}
  </Dialog>
{/if}

<style>
  .actions {
    flex: auto;
    justify-content: var(--justify, end);
    gap: 6px;
    font-size: var(--small);
  }
  @media (width <= 680px) {
    button {
      flex: auto;
    }
  }
</style>
