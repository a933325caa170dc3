<script lang="ts">
  // Says that work cannot be saved, or that saved work was damaged.
  import { savedWork } from './store.svelte';

  /** The problem that the visitor has closed. Each further change would report it again. */
  let dismissed = $state('');
</script>

{#if savedWork.problem && savedWork.problem !== dismissed}
  <p role="alert">
    {savedWork.problem}
    <button class="link" onclick={() => (dismissed = savedWork.problem)}>OK</button>
  </p>
{/if}

<style>
  p {
    position: fixed;
    z-index: 3;
    inset: auto 12px 12px;
    display: flex;
    align-items: center;
    gap: 1em;
    width: fit-content;
    margin-inline: auto;
    padding: 0.5em 0.9em;
    border: 1px solid var(--old);
    border-radius: 10px;
    background: var(--old-soft);
    box-shadow: var(--shadow);
    font-size: 14px;
  }
  button {
    flex: none;
    padding: 0.3em;
  }
</style>
