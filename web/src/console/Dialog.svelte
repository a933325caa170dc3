<script lang="ts">
  // A modal dialog that is open for as long as it exists.
  import type { Snippet } from 'svelte';

  const { title, close, children }: { title: string; close: () => void; children: Snippet } = $props();
  let dialog: HTMLDialogElement;
  $effect(() => dialog.showModal());
</script>

<dialog class="stack" aria-label={title} bind:this={dialog} onclose={close}>
  <div class="row">
    <h2 class="grow">{title}</h2>
    <button class="plain-button" onclick={() => dialog.close()}>Close</button>
  </div>
  {@render children()}
</dialog>

<style>
  dialog {
    width: 540px;
    margin: auto;
    padding: 18px;
    border: 1px solid var(--wire);
    border-radius: 16px;
    background: var(--card);
    color: inherit;
  }
  dialog::backdrop {
    background: #0007;
  }
</style>
