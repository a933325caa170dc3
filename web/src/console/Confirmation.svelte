<script lang="ts">
  // The dialog with the open question, if there is one. The focus starts on Cancel.
  import { confirmation } from './confirmation.svelte';
  import Dialog from './Dialog.svelte';

  const { question } = $derived(confirmation);
</script>

{#if question}
  <Dialog title={question.title} closeLabel="Cancel" close={() => confirmation.answer(false)}>
    <p>{question.text}</p>
    <button class="main" onclick={() => confirmation.answer(true)}>{question.action}</button>
  </Dialog>
{/if}
