<script lang="ts">
  // The button "Add caption" and its panel. Captions turn a run into a "demo": a recording that stops at each of them.
  // The panel adds a caption to the current frame, and lists the others, to change or remove them.
  // `validCaptions` are the captions before the reader's first change to the run. Later captions were written for the
  // unchanged run, and may no longer be true.
  import type { Caption, CaptionView } from 'kv-wasm';
  import { FRAMES_PER_SECOND } from '../source/source';
  import { CAPTION_MAX, TITLE_MAX } from '../state/demo';
  import Panel from './Panel.svelte';
  import type { Figure } from './state.svelte';
  import WordsField from './WordsField.svelte';

  const { figure, frame }: { figure: Figure; frame: number } = $props();
  const { run, captions, validCaptions } = $derived(figure);
  const hasCaptionNow = $derived(captions.some((caption) => caption.frame === frame));

  function openPanel() {
    run.pause('waiting');
    figure.panel = 'captions';

    // A frame has one caption at most. The next frame looks the same, and can have a caption for another view.
    let freeFrame = frame;
    while (captions.some((caption) => caption.frame === freeFrame)) freeFrame += 1;
    if (freeFrame > frame) run.playTo(freeFrame);
  }

  function addCaption(event: SubmitEvent) {
    event.preventDefault();
    const view: CaptionView = run.view ? { open: { ...run.viewSubject, view: run.view } } : 'closed';
    const added = { frame, text: figure.captionDraft, view };
    figure.editWords((words) => ({
      captions: [...words.captions, added].sort((first, second) => first.frame - second.frame),
    }));
    figure.captionDraft = '';
  }

  /** An empty text removes the caption. */
  function setCaptionText({ frame }: Caption, text: string) {
    figure.editWords((words) => ({
      captions: words.captions.map((old) => (old.frame === frame ? { ...old, text } : old)),
    }));
  }

  function setTitle(title: string) {
    figure.editWords(() => ({ title }));
  }

  function timeOf(caption: Caption): string {
    return `${(caption.frame / FRAMES_PER_SECOND).toFixed(1)} s`;
  }
</script>

<button class="plain-button open" aria-expanded={figure.panel === 'captions'} onclick={openPanel}>Add caption</button>
{#if figure.panel === 'captions'}
  <Panel
    label="Captions"
    status={captions.length > 0 ? 'Edit the demo' : 'Make a demo'}
    close={() => (figure.panel = null)}>
    <label>
      Title
      <WordsField maxlength={TITLE_MAX} text={figure.heading} edit={setTitle} />
    </label>

    {#each captions as caption, index (caption.frame)}
      <div class="row">
        <button class="link time" title="Go to this moment" onclick={() => figure.goToCaption(index)}>
          {timeOf(caption)}
        </button>
        <WordsField
          label="Caption {index + 1}"
          maxlength={CAPTION_MAX}
          text={caption.text}
          edit={(text) => setCaptionText(caption, text)} />
        <button class="link" aria-label="Remove caption {index + 1}" onclick={() => setCaptionText(caption, '')}>
          Remove
        </button>
      </div>
    {/each}

    {#if !hasCaptionNow}
      <form class="row" onsubmit={addCaption}>
        <input
          required
          aria-label="Caption for this moment"
          placeholder="Caption for this moment"
          maxlength={CAPTION_MAX}
          bind:value={() => figure.captionDraft, (text) => figure.typeCaption(text)}
          {@attach (input) => input.focus()} />
        <button class="plain-button">Add</button>
      </form>
    {/if}

    {#if validCaptions.length < captions.length}
      <p>
        You have changed the run before caption {validCaptions.length + 1}. An edit here keeps the new run. Start over
        returns to the old one.
      </p>
    {:else}
      <p>
        Your moves are recorded. Make the next one or press Play, and then add another caption. At the end, Share gives
        a link and the HTML to embed.
      </p>
    {/if}
  </Panel>
{/if}

<style>
  /* On a phone, the buttons of the playground share one line. */
  @media (width <= 520px) {
    .open {
      padding-inline: 0.1em;
    }
  }
  .row {
    display: flex;
    align-items: center;
    gap: 0.6em;
  }
  .row button {
    flex: none;
  }
  .time {
    min-width: 3em;
    font-variant-numeric: tabular-nums;
    text-align: right;
  }
</style>
