<script lang="ts">
  // What the key editor shows if its key has changed since it was read: the other value, and the ways to go on.
  import { brief } from './format';
  import type { Conflict, KeyEdit } from './key-edit.svelte';
  import { describeLifetime } from './lifetime';

  const { edit, conflict }: { edit: KeyEdit; conflict: Conflict } = $props();
  const { found, method } = $derived(conflict);
  const { isBusy } = $derived(edit.attempt);
  const isGone = $derived(found.values.length === 0);
</script>

<div class="problem stack" {@attach (box) => box.scrollIntoView({ block: 'nearest' })}>
  <div role="alert">
    <b>The key has changed since you read it, so nothing was {method === 'PUT' ? 'stored' : 'deleted'}.</b>
    {isGone ? 'It was deleted, or has expired.' : 'It now holds:'}
    {#each found.values as { bytes, lifetime }, index (index)}
      <p>
        <code>{brief(bytes) || '(empty)'}</code>
        {#if lifetime.kind !== 'unlimited'}({describeLifetime(lifetime)}){/if}
      </p>
    {/each}
  </div>

  <div class="row">
    <button class="plain-button" disabled={isBusy} onclick={() => edit.load(found)}>
      {edit.isUnsaved ? 'Discard mine' : 'Show it'}
    </button>
    {#if method === 'PUT'}
      <button class="plain-button" disabled={isBusy} onclick={() => edit.put(found)}>Put mine anyway</button>
      {#if edit.subject.keyspace === 'eventual' && !isGone}
        <button class="plain-button" disabled={isBusy} onclick={() => edit.putAsSibling(conflict)}>Keep both</button>
      {/if}
    {/if}
  </div>
</div>
