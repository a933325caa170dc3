<script lang="ts" generics="Values extends Fields">
  // The heading of a screen whose fields are saved, with the buttons for its saved work.
  import type { Snippet } from 'svelte';
  import type { Fields, SavedForm } from './form.svelte';
  import Runs from './Runs.svelte';

  interface Props {
    form: SavedForm<Values>;
    /** Called once the fields have their initial values again. */
    onStartOver?: () => void;
    children: Snippet;
  }
  const { form, onStartOver, children }: Props = $props();

  function startOver() {
    form.startOver();
    onStartOver?.();
  }
</script>

<header>
  <h1>{@render children()}</h1>
  <Runs shownId={form.keeper.id} />
  <button class="plain-button" disabled={!form.isChanged} onclick={startOver}>Start over</button>
</header>

<style>
  header {
    position: relative;
    display: flex;
    align-items: center;
    gap: 6px;
    font-size: var(--small);
    > :global(button) {
      flex: none;
    }
  }
  h1 {
    flex: 1;
  }
</style>
