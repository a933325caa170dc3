<script lang="ts">
  // What is behind Share: a link to this step, HTML to embed it, the same moment in the Lab, and the editor.
  import { embedSnippet, pack, urlOf } from './address';
  import { messageOf, type Runner } from './runner.svelte';

  const { runner, title }: { runner: Runner; title: string } = $props();

  let status = $state('');
  const fields = $derived([
    { label: 'Link to this step', what: 'link', text: urlOf('page', runner.fragment) },
    { label: 'Embed it in your page', what: 'HTML', text: embedSnippet(urlOf('embed', runner.fragment), title) },
  ]);

  async function copy(what: string, text: string) {
    try {
      await navigator.clipboard.writeText(text);
      status = `The ${what} was copied.`;
    } catch {
      status = 'The browser did not allow copying. Select the text and copy it.';
    }
  }

  async function openInLab() {
    try {
      runner.navigate(`#run=${await runner.engine.call('link')}`);
    } catch (error) {
      status = messageOf(error);
    }
  }
</script>

<button popovertarget="share" onclick={() => (status = '')}>Share</button>
<section id="share" popover aria-label="Share">
  {#each fields as { label, what, text } (what)}
    <div class="row">
      <label>{label} <input readonly value={text} onfocus={(event) => event.currentTarget.select()} /></label>
      <button class="link" onclick={() => copy(what, text)}>Copy {what}</button>
    </div>
  {/each}
  <div class="row">
    <button class="link" onclick={openInLab}>Open this moment in the Lab</button>
    <button class="link" onclick={async () => runner.navigate(`#write=${await pack(runner.source)}`)}>
      Edit a copy
    </button>
  </div>
  <p role="status">{status}</p>
</section>

<style>
  section {
    right: var(--edge);
    width: 460px;
  }
  .row {
    display: flex;
    align-items: end;
    justify-content: space-between;
    gap: 14px;
    padding: 8px;
  }
  .row button {
    min-width: 6em;
    padding: 7px 0;
  }
  label {
    flex: 1;
  }
  input {
    width: 100%;
    margin-top: 4px;
    padding: 6px 10px;
    border: 1px solid var(--wire);
    border-radius: 8px;
    color: var(--soft);
    font-weight: 400;
  }
  p {
    padding: 0 8px;
    color: var(--soft);
  }
</style>
