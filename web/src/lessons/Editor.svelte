<script lang="ts">
  // Where a teacher writes a lesson. The text is kept in the address, so Back and reload do not lose it.
  import { onDestroy, untrack } from 'svelte';
  import { Simulated } from '../source/simulated';
  import { LESSONS } from '../state/catalog';
  import { messageOf } from '../state/format';
  import { pack } from '../state/packing';
  import type { Page } from '../state/page.svelte';

  const { page }: { page: Page } = $props();

  /** How long after the last keystroke the text is saved. Browsers limit how often an address may change. */
  const SAVE_MS = 400;
  const LINES = {
    'say …': 'A paragraph.',
    'ask …': 'What the reader should guess.',
    '- …': 'A wrong answer.',
    '= … | told phone milk': 'The right answer, and its proof.',
    'do …': 'The button. The reader watches the commands after it.',
    'crash n3': 'Also restart, pause, partition and heal.',
    'phone: get n1 cart': 'A request. Also put and delete.',
    'until quiet': 'Waits for all answers.',
    'take …': 'The sentence to remember. It ends a step.',
    'sliders read_quorum': 'Sliders below the stage.',
    'view log': 'A diagram beside the stage.',
  };

  let source = $state(untrack(() => page.script) || (LESSONS.find(({ name }) => name === 'timeout')?.source ?? ''));
  let error = $state('');
  let field: HTMLTextAreaElement | undefined = $state();
  let timer: number | undefined;
  /** A worker of its own, because a text may keep it busy for a long time. */
  let checker = $state.raw<Simulated | null>(null);
  onDestroy(() => {
    clearTimeout(timer);
    checker?.close();
  });

  async function save(): Promise<string> {
    clearTimeout(timer);
    const packed = await pack(source);
    history.replaceState(null, '', `#write=${packed}`);
    return packed;
  }

  function saveSoon() {
    clearTimeout(timer);
    error = '';
    timer = window.setTimeout(save, SAVE_MS);
  }

  async function play() {
    const packed = await save();
    checker?.close();
    [checker, error] = [new Simulated(), ''];
    try {
      await checker.call('check', source);
      page.navigate(`#own=${packed}/1`);
    } catch (thrown) {
      error = messageOf(thrown);
      const line = thrown instanceof Error && typeof thrown.cause === 'number' ? thrown.cause : 0;
      const lines = source.split('\n').slice(0, line);
      const end = lines.join('\n').length;
      field?.setSelectionRange(end - (lines.at(-1)?.length ?? 0), end);
      field?.focus();
    }
  }
</script>

<main>
  <div class="text">
    <h1>Write a lesson</h1>
    <textarea
      aria-label="Text of the lesson"
      spellcheck="false"
      bind:value={source}
      bind:this={field}
      oninput={saveSoon}></textarea>
    <p role="alert">{error}</p>
    <div><button class="main" onclick={play}>Check and play</button></div>
  </div>
  <dl>
    {#each Object.entries(LINES) as [line, meaning] (line)}<dt>{line}</dt>
      <dd>{meaning}</dd>{/each}
    <dt>docs/lessons.md</dt>
    <dd>This file in kv’s source has all the rest.</dd>
  </dl>
</main>

<style>
  main {
    display: flex;
    flex: 1;
    flex-wrap: wrap;
    gap: 32px;
    padding: var(--edge);
    overflow-y: auto;
  }
  .text {
    display: flex;
    flex: 3 1 480px;
    flex-direction: column;
    gap: 12px;
  }
  textarea,
  dt {
    font-family: ui-monospace, Menlo, Consolas, monospace;
    font-size: 14px;
  }
  textarea {
    flex: 1;
    min-height: 300px;
    padding: 14px;
    border: 1px solid var(--wire);
    border-radius: 12px;
    background: var(--card);
    resize: none;
  }
  p {
    color: var(--old);
  }
  dl {
    flex: 1 1 240px;
    padding-top: 50px;
  }
  dd {
    margin-bottom: 12px;
    color: var(--muted);
    font-size: 14px;
  }
</style>
