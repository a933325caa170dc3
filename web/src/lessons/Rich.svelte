<script lang="ts">
  // A text of a script, in which words between two pairs of asterisks are bold.
  const { text }: { text: string } = $props();
</script>

{#each text.split('**') as part, index (index)}{#if index % 2}<strong>{part}</strong>{:else}{part}{/if}{/each}

<style>
  strong {
    color: var(--strong, var(--ink));
    font-weight: 620;
  }
</style>
