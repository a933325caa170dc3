<script lang="ts">
  // The input and the output of the command line. The parent component carries out the commands.
  //
  // At rest, it fills its box. While it is in use, or has a long answer, it grows upwards over whatever lies there, as
  // far as `--grown-max`. The prompt and the buttons are at the bottom, so that growing moves none of them.
  import type { Overview, Printed } from 'kv-wasm';
  import { tick } from 'svelte';
  import { layer } from '../input/layers';
  import { count } from '../state/format';
  import { examplesOf } from './examples';

  interface Props {
    printed: Printed[];
    /** Whether a command has yet to end. */
    isWaiting: boolean;
    /** The keyspace and the key that the examples are about. */
    keyspace: Overview['keyspace'];
    key: string;
    /** The prefix for the examples that are about several keys. */
    prefix: string;
    /** The most bytes after `kv` that `run` accepts. A longer line is refused, and stays at the prompt. */
    bytesMax?: number;
    /** Carries out the words after `kv`. */
    run: (words: string) => void;
  }
  const {
    printed: givenPrinted,
    isWaiting: givenIsWaiting,
    keyspace,
    key,
    prefix,
    bytesMax = Infinity,
    run,
  }: Props = $props();

  /** A command and its answer are long if they have more lines than this. */
  const SHORT_LINES_MAX = 3;

  let line = $state('');
  /** Why the line at the prompt was not carried out. */
  let refusal = $state('');
  let isGrown = $state(false);
  /** The height of the latest command with its answer, in pixels. */
  let answerHeight = $state(0);
  let section: HTMLElement | undefined;
  let input: HTMLInputElement;
  let screen: HTMLElement;
  /** The lines that were entered, and the index of the one that the arrow keys have recalled. */
  const enteredLines: string[] = [];
  let recalledIndex = 0;
  /** What was at the prompt before the arrow keys recalled a line. */
  let unsentLine = '';

  // The props may be set anew in every frame, but a derived value notifies its readers only if it has changed.
  // So the effects below run only for new output, and the reader can scroll back while the run goes on.
  const printed = $derived(givenPrinted);
  const isWaiting = $derived(givenIsWaiting);
  const examples = $derived(examplesOf({ key, prefix, keyspace, printed }));

  /** The lines from the latest command on. If that command has left the screen, these are all lines. */
  function latestLines(): HTMLElement[] {
    const lines = [...screen.querySelectorAll('p')];
    const command = lines.findLastIndex(({ classList }) => classList.contains('command'));
    return lines.slice(Math.max(command, 0));
  }

  // New output decides the height.
  $effect(() => {
    void [printed, isWaiting];
    const lines = latestLines();
    answerHeight = lines.reduce((height, shown) => height + shown.offsetHeight, 0);

    if (lines.length > SHORT_LINES_MAX) isGrown = true;
    else if (!section?.contains(document.activeElement)) isGrown = false;
  });

  // New output or a new height scrolls to the latest command, so that a long answer is shown from its beginning.
  $effect(() => {
    void [printed, isGrown, answerHeight, refusal];
    const [command] = latestLines();
    // The new height must be in the document first.
    void tick().then(() => command?.parentElement?.scrollTo({ top: command.offsetTop }));
  });

  function onsubmit(event: SubmitEvent) {
    event.preventDefault();
    if (line.trim() === '') return;

    // A pasted line may begin with the prompt and the name of the program.
    const words = line.trim().replace(/^(\$\s*)?kv(\s+|$)/, '');
    // The Run button may have the focus, and disappears once the line is empty.
    focusPrompt();

    const bytes = new TextEncoder().encode(words).length;
    if (bytes > bytesMax) {
      const excess = count(bytes - bytesMax, 'byte');
      refusal = `kv: a command can have at most ${count(bytesMax, 'byte')} here; nothing was run. Remove ${excess}`;
      return;
    }

    enteredLines.push(line);
    recalledIndex = enteredLines.length;
    setLine('');
    run(words);
  }

  function setLine(text: string) {
    line = text;
    refusal = '';
    isGrown = true;
  }

  function focusPrompt() {
    input.focus();
    isGrown = true;
  }

  function recallLine(event: KeyboardEvent) {
    const step = { ArrowUp: -1, ArrowDown: 1 }[event.key];
    if (step === undefined) return;

    event.preventDefault();
    // The index `enteredLines.length`, one past the latest entry, stands for the line that is being typed.
    if (recalledIndex === enteredLines.length) unsentLine = line;
    recalledIndex = Math.min(Math.max(recalledIndex + step, 0), enteredLines.length);
    setLine(enteredLines[recalledIndex] ?? unsentLine);
  }

  function useExample(example: string) {
    setLine(example);
    input.focus();
  }

  /** A click that selects text leaves the focus alone, so that the text can be copied. */
  function clickOutput() {
    const hasSelected = getSelection()?.isCollapsed === false;
    if (!hasSelected) focusPrompt();
  }

  /** What is typed or pasted while the output has the focus goes to the prompt. */
  function typeOnOutput(event: KeyboardEvent) {
    const { key, ctrlKey, metaKey } = event;
    const isShortcut = (ctrlKey || metaKey) && !event.getModifierState('AltGraph');

    // The browser carries these keys out in the field that has the focus afterwards.
    const editsText = isShortcut ? key === 'v' : key === 'Backspace' || key === 'Dead';
    if (editsText) focusPrompt();

    const isLetter = !isShortcut && [...key].length === 1;
    if (!isLetter) return;

    event.preventDefault();
    setLine(line + key);
    focusPrompt();
  }

  /** A reader who turns to another part of the page gets the covered view back. */
  function shrinkIfOutside({ target }: Event) {
    // A dialog that opens around the command line takes the focus before this has its element.
    if (!section?.contains(target as Node)) isGrown = false;
  }
</script>

<svelte:document onpointerdown={shrinkIfOutside} onfocusin={shrinkIfOutside} />

<section
  aria-label="Command line"
  class:grown={isGrown}
  bind:this={section}
  {@attach isGrown && layer(() => (isGrown = false), { returnsFocus: false })}>
  <!-- svelte-ignore a11y_no_noninteractive_tabindex, a11y_no_noninteractive_element_interactions (it scrolls) -->
  <div
    class="screen"
    role="log"
    aria-label="Output"
    tabindex="0"
    style:--answer="{answerHeight}px"
    bind:this={screen}
    onclick={clickOutput}
    onkeydown={typeOnOutput}>
    {#each printed as { kind, text }, index (index)}<p class={kind}>{text}</p>{/each}
    {#if isWaiting}<p class="remark" aria-hidden="true">waiting…</p>{/if}
  </div>
  {#if refusal}<p class="error" role="alert">{refusal}</p>{/if}
  <form {onsubmit}>
    <span aria-hidden="true">$</span>
    <input
      aria-label="Command"
      placeholder="kv put KEY VALUE"
      autocomplete="off"
      autocapitalize="off"
      spellcheck="false"
      enterkeyhint="send"
      bind:this={input}
      bind:value={() => line, setLine}
      onfocus={() => (isGrown = true)}
      onkeydown={recallLine} />
    {#if line}<button>Run</button>{/if}
  </form>
  <div class="examples" role="group" aria-label="Examples">
    {#each examples as { label, command } (label)}
      <button title={command} onclick={() => useExample(command)}>{label}</button>
    {/each}
  </div>
  <button
    class="size"
    aria-label="More lines"
    aria-expanded={isGrown}
    data-toggles
    onclick={() => (isGrown = !isGrown)}>
    <i></i>
  </button>
</section>

<style>
  section {
    position: absolute;
    inset: auto 0 0;
    display: flex;
    flex-direction: column;
    height: 100%;
    padding: 6px 6px 6px 12px;
    border-radius: 12px;
    background: light-dark(#1b2030, #1d232d);
    color: #eef0f3;
    font: 12.5px/18px var(--mono);
    color-scheme: dark;
  }
  .grown {
    height: auto;
    min-height: 100%;
    max-height: var(--grown-max);
    box-shadow: 0 0 0 3px var(--ground);
  }
  .screen {
    position: relative;
    flex: 1 1 max(5lh, var(--answer));
    align-content: safe end;
    min-height: 0;
    overflow-y: auto;
    overflow-wrap: anywhere;
    cursor: text;
    scrollbar-width: thin;
    p {
      white-space: pre-wrap;
    }
  }
  .screen:not(:has(p))::before {
    color: #a3adc2;
    font-style: italic;
    content: '# Type a command, or choose an example.';
  }
  .command::before {
    content: '$ ';
  }
  .output {
    color: #8fe0b8;
  }
  .error {
    color: #ffc08a;
  }
  .remark {
    color: #a3adc2;
    font-style: italic;
  }
  .remark::before {
    content: '# ';
  }
  form {
    display: flex;
    flex: none;
    align-items: center;
    gap: 1ch;
    height: 24px;
    padding-right: 28px;
  }
  form input[aria-label] {
    flex: 1;
    height: 22px;
    padding: 0;
    border: 0;
    border-radius: 0;
    outline: none;
    background: none;
    box-shadow: 0 1px #3a435c;
    color: inherit;
  }
  form input[aria-label]:focus {
    box-shadow: 0 2px #8db4ff;
  }
  input::placeholder {
    color: #8f9ab3;
  }
  .examples {
    display: flex;
    flex: none;
    gap: 3px;
    margin-top: 4px;
    button {
      flex: 1 0 auto;
      padding-inline: 4px;
      text-align: center;
    }
  }
  button {
    flex: none;
    padding: 3px 7px;
    border-radius: 1em;
    background: #39425c;
    font:
      600 11.5px/18px Inter,
      sans-serif;
  }
  button:hover {
    background: #4d5878;
  }
  /* This button stands at the end of the prompt. It points the way that the top edge would move. */
  .size {
    position: absolute;
    right: 6px;
    bottom: 34px;
    display: grid;
    place-items: center;
    width: 24px;
    height: 24px;
    padding: 0;
    background: none;
    i {
      width: 8px;
      height: 8px;
      border: solid #a3adc2;
      border-width: 2px 0 0 2px;
      transform: translateY(2px) rotate(45deg);
    }
  }
  .grown .size i {
    transform: translateY(-2px) rotate(225deg);
  }
  /* On a narrow screen, the command line has a part of its own, and never grows. */
  @media (width <= 1000px) {
    .size {
      display: none;
    }
    form {
      padding-right: 0;
    }
  }
  /* A phone would zoom in on smaller text. */
  @media (pointer: coarse) {
    input {
      font-size: 16px;
    }
  }
</style>
