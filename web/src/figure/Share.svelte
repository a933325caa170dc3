<script lang="ts">
  // Copies the link to what is on the screen. Captions, embedding and the file are a second step.
  import { embedSnippet, isLocal, urlOf } from '../state/address';
  import { CAPTION_MAX, CAPTIONS_MAX, TITLE_MAX } from '../state/demo';
  import { download, wholePage } from '../state/export-files';
  import { messageOf } from '../state/format';
  import { pack } from '../state/link-encoding';
  import type { Figure } from './state.svelte';

  const { figure, frame }: { figure: Figure; frame: number } = $props();
  const { run, game, heading } = $derived(figure);
  /** What has come of the last button, and the text that could not be copied. It goes when the run changes. */
  let result = $derived<{ status: string; text?: string } | null>((figure.changes, null));

  /** Safari allows copying only during the click, so the clipboard gets a promise. */
  async function copy(what: string, text: Promise<string>) {
    try {
      const blob = text.then((it) => new Blob([it], { type: 'text/plain' }));
      blob.catch(() => {});
      await navigator.clipboard.write([new ClipboardItem({ 'text/plain': blob })]);
      result = { status: `${what} copied.` };
    } catch {
      result = await text.then(
        (text) => ({ status: 'The browser did not allow copying. Copy this yourself:', text }),
        failed,
      );
    }
  }

  const failed = (error: unknown) => ({ status: messageOf(error) });

  function share() {
    if (!game) run.pause('waiting');
    void copy(
      'Link',
      figure.fragment().then((it) => urlOf('page', it)),
    );
  }

  function caption(text: string) {
    const others = figure.captions.filter(([at]) => at !== frame).slice(0, CAPTIONS_MAX - 1);
    figure.captions = text ? [...others, [frame, text] as [number, string]].sort((a, b) => a[0] - b[0]) : others;
  }

  const others = $derived<Record<string, () => Promise<unknown>>>({
    'Copy HTML to embed': () =>
      copy(
        'HTML',
        figure.fragment().then((it) => embedSnippet(urlOf('embed', it), heading)),
      ),
    'Download as one file': async () => download(heading, 'html', await wholePage(heading, await figure.fragment())),
    'Edit a copy': async () =>
      (location.hash = `#write=${await pack(figure.isFree ? await run.source!.call('asLesson') : figure.script)}`),
    ...(game
      ? {
          'Copy link for homework': () =>
            copy(
              'Link',
              pack(figure.script).then((it) => urlOf('homework', `#challenge=${it}`)),
            ),
        }
      : {
          'Copy link for kv replay': () =>
            copy(
              'Link',
              run.source!.call('link').then((it) => urlOf('page', `#run=${it}`)),
            ),
        }),
  });
</script>

<button class="plain-button share" onclick={share}>Share</button>
{#if result}
  <section class="panel" aria-label="Sharing" {@attach (panel) => panel.scrollIntoView({ block: 'nearest' })}>
    <header>
      <b role="alert">{result.status}</b> <button class="link" onclick={() => (result = null)}>Close</button>
    </header>
    {#if result.text}<input readonly aria-label="Link" value={result.text} {@attach (input) => input.select()} />{/if}
    {#if game?.board.status === 'solved'}
      <p>
        Hand it in to your teacher. It has your moves, your number of hints, and {game.solution.student ? 'your' : 'no'} name.
      </p>
    {:else if isLocal(location)}<p>It opens only on this computer. Send others the file.</p>{/if}
    <details ontoggle={({ currentTarget }) => currentTarget.scrollIntoView({ block: 'nearest' })}>
      <summary>{game ? 'Homework' : 'Captions'}, embedding and file</summary>
      {#if !game}
        <div oninput={() => (result = { status: 'Press Share for the new link.' })}>
          <label>
            Title <input
              maxlength={TITLE_MAX}
              placeholder={heading}
              bind:value={() => figure.title, (it) => Object.assign(figure, { title: it })} />
          </label>
          <label>
            Caption for this moment <input
              maxlength={CAPTION_MAX}
              bind:value={() => figure.captions.find(([at]) => at === frame)?.[1] ?? '', caption} />
          </label>
        </div>
      {/if}
      {#each Object.entries(others) as [label, action] (label)}
        <button class="link" onclick={() => action().catch((error) => (result = failed(error)))}>{label}</button>
      {/each}
    </details>
  </section>
{/if}

<style>
  .share,
  button.share:hover:enabled {
    border-color: var(--ink);
    background: var(--ink);
    color: var(--ground);
  }
  section {
    right: 0;
    bottom: calc(100% + 6px);
    max-height: 70vh;
  }
  /* In the text, it leaves the outcome in view. */
  :global(:is(.inline, .playground)) section {
    top: calc(100% + 6px);
    bottom: auto;
  }
  @media (max-width: 680px) {
    :global(.full:has(.twins)) section {
      top: calc(100% + 6px);
      bottom: auto;
    }
  }
  label,
  details button {
    display: block;
    padding-block: 3px;
  }
  input {
    width: 100%;
  }
</style>
