<script lang="ts">
  // The editor in which a teacher writes a lesson or a challenge, in the format of `docs/lessons.md`.
  //
  // Shortly after each change, `preview` plays the text in the simulator, and reports its first mistake or shows the
  // step at the cursor. Each change is saved at once, as a draft.
  //
  // A lesson consists of steps. A "demo" is a lesson with a recorded run: lines that give moves and captions a time.
  import type { Board, Text } from 'kv-wasm';
  import { onMount, untrack } from 'svelte';
  import { withoutSpoilers, isChallenge, titleOf } from '../challenges/solution';
  import type { SavedForm } from '../saved/form.svelte';
  import FormHeader from '../saved/FormHeader.svelte';
  import Stage from '../stage/Stage.svelte';
  import { entryNamed, textOf } from '../state/course';
  import { count } from '../state/format';
  import { pack } from '../state/link-encoding';
  import { Preview } from './preview.svelte';
  import Rich from './Rich.svelte';

  const { draft }: { draft: SavedForm<{ source: string }> } = $props();

  /** How long after the last keystroke the text is checked. */
  const CHECK_DELAY_MS = 400;
  /** A line that belongs to the recorded run of a demo. */
  const RECORDED_LINE = /^(at|pin) /m;
  /** The lines that end a step. */
  const STEP_ENDS = /^(take|lab)\b.*/gm;
  const EXAMPLES = [
    ['a lesson', entryNamed('timeout', 'lesson')],
    ['“break it”', entryNamed('stale-read', 'challenge')],
    ['“configure it”', entryNamed('two-crashes', 'challenge')],
    ['“remove a rule”', entryNamed('local-read', 'challenge')],
  ] as const;
  // The short reference beside the editor: sample lines, and what they mean.
  const LESSON_LINES = {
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
    'at 2s say …': 'A caption of a demo. Next stops there.',
    'at 2.5s crash n3': 'A move of a demo.',
    'view log': 'A diagram beside the stage.',
  };
  const CHALLENGE_LINES = {
    'goal … | stale': 'The goal, and its proof. Also siblings 3, leaders 2, broken linearizable.',
    'allow write read cut:2': 'The moves, here with two cuts at most. Also crash, freeze, wipe, deliver, hold, drop.',
    'par 3': 'The length of a good solution.',
    'hint …': 'Shown on request. The vaguest comes first.',
    'solution write phone; wait': 'It is checked here. Players do not get it.',
    'without read_index': 'Switches off a rule of the core.',
    'attacks 100': 'The commands below attack the player’s sliders.',
    'fail … | failed': 'The attack succeeds if this holds.',
  };

  const preview = new Preview();
  const source = $derived(draft.values.source);
  let field: HTMLTextAreaElement;
  let timer: number | undefined;

  const scriptKind = $derived(isChallenge(source) ? 'challenge' : 'lesson');
  const sampleLines = $derived(scriptKind === 'lesson' ? LESSON_LINES : CHALLENGE_LINES);
  const status = $derived.by(() => {
    if (preview.error) return '';
    return preview.verdict ? `✓ ${preview.verdict}` : 'Checking…';
  });

  // The editor has one draft for as long as it lives.
  untrack(() => draft).saveChanges(() => ({
    kind: 'draft',
    title: titleOf(source) || `A ${scriptKind} without a title`,
    detail: count(source.trim().split('\n').length, 'line'),
  }));

  onMount(() => {
    // The moves and captions of a demo follow the lines that prepare its cluster, so the field scrolls to them. Their
    // height in the field is estimated from their offset in the text.
    const recordingOffset = source.search(RECORDED_LINE);
    if (recordingOffset > 0)
      field.scrollTop = (field.scrollHeight * recordingOffset) / source.length - field.clientHeight / 2;

    void preview.check(source, { shownStep: stepToOpen() });
    return () => {
      clearTimeout(timer);
      preview.stop();
    };
  });

  /** The step to open, counted from 0. For a demo, that is the step with its recorded run. */
  function stepToOpen(): number {
    const recordingOffset = source.search(RECORDED_LINE);
    const preparation = source.slice(0, Math.max(recordingOffset, 0));
    return preparation.match(STEP_ENDS)?.length ?? 0;
  }

  /** The number of the step in which the cursor is, counted from 0. */
  function stepAtCursor(): number {
    // The last end is left out, because no further step begins after it.
    const ends = [...source.matchAll(STEP_ENDS)].slice(0, -1);
    return ends.filter((end) => end.index + end[0].length < field.selectionStart).length;
  }

  function checkSoon() {
    clearTimeout(timer);
    preview.stop();
    timer = window.setTimeout(() => void preview.check(source, { shownStep: stepAtCursor() }), CHECK_DELAY_MS);
  }

  /** Opens the text as its readers would see it, or else selects the line with its first mistake. */
  async function checkAndPlay() {
    clearTimeout(timer);
    // The preview has a verdict only if the current text has already passed the check.
    let isCorrect = preview.verdict !== '';
    if (!isCorrect) isCorrect = await preview.check(source, { shownStep: 0 });

    if (!isCorrect) {
      selectLine(preview.errorLine);
    } else if (scriptKind === 'lesson') {
      // Steps in an address are counted from 1.
      location.assign(`#own=${await pack(source)}/${stepToOpen() + 1}`);
    } else {
      // Players must not get the solution with the link.
      location.assign(`#challenge=${await pack(withoutSpoilers(source))}`);
    }
  }

  /** Selects a line of the text, counted from 1. */
  function selectLine(number: number) {
    const lines = source.split('\n').slice(0, number);
    const end = lines.join('\n').length;
    const start = end - (lines.at(-1)?.length ?? 0);
    field.setSelectionRange(start, end);
    field.focus();
  }

  /** What a player can choose in a challenge, or a reader in a lesson. */
  function choicesOf(board: Board | undefined, text: Text): string[] {
    if (!board) return text.choices;
    return [...board.offered.map(({ command }) => command), ...board.sliders.map(({ label }) => label)];
  }

  /** Opens another text at a new address, so that Back returns to this one. */
  async function leaveFor(screen: 'write' | 'grade', text: string) {
    location.assign(`#${screen}=${await pack(text)}`);
  }
</script>

<main>
  <div class="text">
    <FormHeader form={draft} onStartOver={checkSoon}>Write a {scriptKind}</FormHeader>
    <p class="examples">
      Start from
      {#each EXAMPLES as [label, entry] (label)}
        <button class="link" onclick={async () => leaveFor('write', await textOf(entry))}>{label}</button>
      {/each}
    </p>
    <textarea
      class="script"
      aria-label="Text of the {scriptKind}"
      spellcheck="false"
      bind:value={draft.values.source}
      bind:this={field}
      oninput={checkSoon}></textarea>
    <div class="check">
      <p class="failed" role="alert">{preview.error}</p>
      <p role="status">{status}</p>
    </div>
    <div class="actions">
      <button class="main" onclick={checkAndPlay}>Check and play</button>
      {#if scriptKind === 'challenge'}<button class="link" onclick={() => leaveFor('grade', source)}>
          Grade solutions
        </button>{/if}
    </div>
  </div>
  <aside>
    {#if preview.shown}
      {@const { scene, board, captions } = preview.shown}
      {@const { text, picture } = scene}
      <section aria-label="Preview">
        <h2>{text.title}{text.steps > 1 ? ` (step ${text.step + 1})` : ''}</h2>
        {#each text.introduction as paragraph, index (index)}<p><Rich text={paragraph} /></p>{/each}
        <p><b><Rich text={board ? `Goal: ${board.goal}` : text.question} /></b></p>
        <p class="choices">{choicesOf(board, text).join(' · ')}</p>
        <figure><Stage {picture} /></figure>
        {#each captions as caption, index (caption.frame)}<p>{index + 1}. <Rich text={caption.text} /></p>{/each}
      </section>
    {/if}
    <dl>
      {#each Object.entries(sampleLines) as [line, meaning] (line)}<dt>
          {line}
        </dt>
        <dd>{meaning}</dd>{/each}
      <dt>docs/{scriptKind}s.md</dt>
      <dd>This file in kv’s source has all the rest.</dd>
    </dl>
  </aside>
</main>

<style>
  main {
    display: flex;
    flex: 1;
    flex-wrap: wrap;
    gap: 32px;
    padding: 8px var(--edge);
    overflow-y: auto;
  }
  .text {
    display: flex;
    flex: 5 1 420px;
    flex-direction: column;
    gap: 8px;
    min-width: 0;
    height: max(420px, 100dvh - 86px);
  }
  textarea {
    flex: 1;
  }
  .examples,
  .actions {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    gap: 0 1em;
  }
  .examples,
  .check,
  aside {
    color: var(--soft);
    font-size: 14px;
  }
  .failed {
    color: var(--old);
  }
  aside {
    flex: 4 1 300px;
  }
  section {
    display: grid;
    gap: 6px;
    margin-bottom: 16px;
    padding: 14px;
    border: 1px solid var(--line);
    border-radius: 12px;
  }
  h2,
  b,
  dt {
    color: var(--ink);
  }
  figure {
    display: flex;
    height: 260px;
  }
  dl {
    display: grid;
    grid-template-columns: 2fr 3fr;
    gap: 4px 12px;
    font-size: 13px;
  }
  dt {
    font-family: var(--mono);
  }
  .choices,
  dd {
    color: var(--muted);
  }
</style>
