<script lang="ts">
  // A button that copies a text, and says whether that has worked.
  const { label, text }: { label: string; text: string } = $props();
  let outcome = $state({ text: '', status: '' });

  async function copy() {
    try {
      await navigator.clipboard.writeText(text);
      outcome = { text, status: 'Copied.' };
    } catch {
      outcome = { text, status: 'The browser did not allow copying. Select the text and copy it.' };
    }
  }
</script>

<p>
  <button class="plain-button" disabled={!text} onclick={copy}>{label}</button>
  <span role="status">{outcome.text === text ? outcome.status : ''}</span>
</p>
