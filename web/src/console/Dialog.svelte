<script lang="ts">
  // A modal dialog that is open for as long as it exists.
  import type { Snippet } from 'svelte';
  import { layer } from '../input/layers';

  interface Props {
    title: string;
    closeLabel?: string;
    close: () => void;
    children: Snippet;
  }
  const { title, closeLabel = 'Close', close, children }: Props = $props();
</script>

<dialog
  class="stack"
  aria-label={title}
  onclose={close}
  {@attach layer(() => close())}
  {@attach (dialog) => dialog.showModal()}>
  <div class="row">
    <h2 class="grow">{title}</h2>
    <button class="plain-button" onclick={close}>{closeLabel}</button>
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
