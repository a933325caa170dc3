<script lang="ts">
  // Copies the link to what is on the screen, and offers the other ways to pass it on.
  import { embedSnippet, isLocal, urlOf } from '../state/address';
  import { copy, type Copied } from '../state/clipboard';
  import { download, wholePage } from '../state/export-files';
  import { messageOf } from '../state/format';
  import { pack } from '../state/link-encoding';
  import Panel from './Panel.svelte';
  import type { Figure, Size } from './state.svelte';

  const { figure, size }: { figure: Figure; size: Size } = $props();
  const { run, game, heading, captions, validCaptions } = $derived(figure);
  let result = $state<Copied>({ status: '' });

  /** Waits until something is copied, and opens the panel with the outcome. */
  async function showOutcome(copied: Promise<Copied>) {
    result = await copied;
    figure.panel = 'share';
  }

  async function link(mode: 'page' | 'embed'): Promise<string> {
    return urlOf(mode, await figure.sharedFragment());
  }

  function share() {
    if (!game) run.pause('waiting');
    void showOutcome(copy('Link', link('page')));
  }

  async function embedHtml(): Promise<string> {
    return embedSnippet(await link('embed'), heading);
  }

  async function replayLink(): Promise<string> {
    return urlOf('page', `#run=${await run.source!.call('link')}`);
  }

  async function editCopy() {
    const fragment = `#write=${await pack(await figure.scriptToEdit())}`;
    // In a frame, the editor would take the place of the figure, with no way back.
    if (size === 'embed') window.open(urlOf('page', fragment));
    else location.hash = fragment;
  }

  async function downloadPage() {
    const page = await wholePage(heading, await figure.sharedFragment());
    download(heading, 'html', page);
  }

  /** The other ways to pass the figure on, by the labels of their buttons. */
  const otherActions = $derived.by(() => {
    const actions: Record<string, () => Promise<unknown>> = {
      'Copy HTML to embed': () => showOutcome(copy('HTML', embedHtml())),
      'Download as one file': downloadPage,
      'Edit a copy': editCopy,
    };
    if (!game) actions['Copy link for kv replay'] = () => showOutcome(copy('Link', replayLink()));
    return actions;
  });

  async function runAction(action: () => Promise<unknown>) {
    try {
      await action();
    } catch (error) {
      result = { status: messageOf(error) };
    }
  }
</script>

<button class="plain-button share" onclick={share}>Share</button>
{#if figure.panel === 'share'}
  <Panel label="Sharing" status={result.status} close={() => (figure.panel = null)}>
    {#if result.text}<input readonly aria-label="Link" value={result.text} {@attach (input) => input.select()} />{/if}
    {#if validCaptions.length < captions.length}
      <p>The link lacks the captions after your change. To share the whole demo, press Start over first.</p>
    {:else if captions.length > 0}
      <p>The demo opens at its start, and Next steps from caption to caption.</p>
    {:else if !game && size !== 'embed'}
      <p>It opens at this moment. To make a demo, press {size === 'inline' ? 'Enlarge, and then ' : ''}Add caption.</p>
    {/if}
    {#if isLocal(location)}<p>The link works only on this computer. Send others the file.</p>{/if}
    {#each Object.entries(otherActions) as [label, action] (label)}
      <button class="link other" onclick={() => runAction(action)}>{label}</button>
    {/each}
  </Panel>
{/if}

<style>
  .share,
  button.share:hover:enabled {
    border-color: var(--ink);
    background: var(--ink);
    color: var(--ground);
  }
  .other {
    justify-self: start;
    padding-block: 3px;
  }
</style>
