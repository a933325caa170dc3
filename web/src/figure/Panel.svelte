<script lang="ts">
  // A panel that opens from the button before it.
  import type { Snippet } from 'svelte';
  import { layer } from '../input/layers';

  interface Props {
    label: string;
    status: string;
    close: () => void;
    children: Snippet;
  }
  const { label, status, close, children }: Props = $props();
  let panel: HTMLElement;

  /** A field in the panel may have taken the focus as it opened, so the layer does not know that button. */
  function returnToButton() {
    const button = panel.previousElementSibling as HTMLElement | null;
    button?.focus({ preventScroll: true });
    close();
  }
</script>

<section
  class="panel"
  aria-label={label}
  bind:this={panel}
  {@attach layer(returnToButton)}
  {@attach (panel) => panel.scrollIntoView({ block: 'nearest' })}>
  <header><b role="alert">{status}</b> <button class="link" onclick={returnToButton}>Close</button></header>
  {@render children()}
</section>

<style>
  section {
    right: 0;
    bottom: calc(100% + 6px);
    max-height: 70vh;
    :global(input) {
      width: 100%;
      min-width: 0;
    }
    :global(p) {
      color: var(--soft);
    }
  }
  /* In the text, it leaves the outcome in view. */
  :global(:is(.inline, .playground, .desk)) section {
    top: calc(100% + 6px);
    bottom: auto;
  }
  @media (max-width: 680px) {
    :global(.full:has(.twins)) section {
      top: calc(100% + 6px);
      bottom: auto;
    }
  }
</style>
