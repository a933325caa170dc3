<script lang="ts">
  // The reader's own requests: which key the stage shows, and what each client does with it.
  import type { Device } from 'kv-wasm';
  import { quoted } from '../state/format';
  import type { Page } from '../state/page.svelte';

  const { page, clients, names }: { page: Page; clients: Device[]; names: string[] } = $props();

  /** After a save, the next of these is suggested. */
  const VALUES = ['eggs', 'tea', 'jam', 'rice', 'cake', 'milk'];

  let value = $state('eggs');
  const key = $derived(page.run.overview?.key ?? '');
  const keyspace = $derived(page.run.overview?.keyspace ?? 'eventual');

  function show(keyspace: string, name: string) {
    if (name) page.press(`show ${keyspace} ${quoted(name)}`);
  }

  function save(client: string) {
    page.press(value ? `${client}: save ${quoted(value)}` : `${client}: erase`);
    if (VALUES.includes(value)) value = VALUES[(VALUES.indexOf(value) + 1) % VALUES.length]!;
  }
</script>

<div class="line">
  <label>
    Keyspace
    <select value={keyspace} onchange={({ currentTarget }) => show(currentTarget.value, key)}>
      {#each ['eventual', 'causal', 'strong'] as name (name)}<option>{name}</option>{/each}
    </select>
  </label>
  <label class="short">
    Key <input
      maxlength="40"
      value={key}
      onchange={({ currentTarget }) => show(keyspace, currentTarget.value)}
      onblur={({ currentTarget }) => (currentTarget.value ||= key)} />
  </label>
  <label class="short">Value <input maxlength="40" placeholder="none" bind:value /></label>
</div>
<div class="clients">
  {#each clients as { name, node } (name)}
    <b>{name}</b>
    <select
      aria-label="Node of the {name}"
      value={node}
      onchange={({ currentTarget }) => page.press(`clients ${name}@${names[currentTarget.selectedIndex]}`)}>
      {#each names as server, index (server)}<option value={index}>at {server}</option>{/each}
    </select>
    <button class="plain-button" aria-label="{value ? 'Save' : 'Delete'} with the {name}" onclick={() => save(name)}>
      {value ? 'Save' : 'Delete'}
    </button>
    <button class="plain-button" aria-label="Read with the {name}" onclick={() => page.press(`${name}: look`)}>
      Read
    </button>
  {/each}
</div>

<style>
  .line > label.short {
    flex: 0.7;
  }
  .clients {
    display: grid;
    grid-template-columns: auto auto 1fr 1fr;
    align-items: center;
    gap: 5px 6px;
  }
  b {
    font-weight: 620;
  }
</style>
