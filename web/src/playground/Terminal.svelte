<script lang="ts">
  // The input and the output of the command line. The parent component carries out the commands.
  import type { Overview, Printed } from 'kv-wasm';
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
    /** Carries out the words after `kv`. */
    run: (words: string) => void;
  }
  const { printed: given, isWaiting, keyspace, key, prefix, run }: Props = $props();

  /** The longest line that the simulator accepts. */
  const LINE_MAX = 4_000;
  let line = $state('');
  let input: HTMLInputElement;
  let screen: HTMLElement;
  /** The lines that were entered, and the index of the one that the arrow keys have recalled. */
  const enteredLines: string[] = [];
  let recalledIndex = 0;

  // The prop may be set anew in every frame, but a derived value notifies its readers only if it is another array.
  // So the effect below runs only for new output, and the reader can scroll back while the run goes on.
  const printed = $derived(given);
  const examples = $derived(examplesOf({ key, prefix, keyspace, printed }));

  // New output scrolls to its command, so that a long output is shown from its beginning.
  $effect(() => {
    if (printed.length === 0) return;
    const command = [...screen.querySelectorAll<HTMLElement>('.command')].at(-1);
    screen.scrollTop = command?.offsetTop ?? screen.scrollHeight;
  });

  function onsubmit(event: SubmitEvent) {
    event.preventDefault();
    if (line.trim() === '') return;

    // A pasted line may begin with the prompt and the name of the program.
    const words = line.trim().replace(/^(\$\s*)?kv(\s+|$)/, '');
    enteredLines.push(line);
    recalledIndex = enteredLines.length;
    line = '';

    // The Run button may have the focus, and disappears now that the line is empty.
    input.focus();
    run(words);
  }

  function onkeydown(event: KeyboardEvent) {
    const step = { ArrowUp: -1, ArrowDown: 1 }[event.key];
    if (step === undefined) return;

    event.preventDefault();
    // The index `enteredLines.length`, one past the latest entry, stands for an empty line.
    recalledIndex = Math.min(Math.max(recalledIndex + step, 0), enteredLines.length);
    line = enteredLines[recalledIndex] ?? '';
  }

  function useExample(example: string) {
    line = example;
    input.focus();
  }
</script>

<section aria-label="Command line">
  <!-- svelte-ignore a11y_no_noninteractive_tabindex (it scrolls) -->
  <div class="screen" role="log" aria-label="Output" tabindex="0" bind:this={screen}>
    {#each printed as { kind, text }, index (index)}<p class={kind}>{text}</p>{/each}
    {#if isWaiting}<p class="remark" aria-hidden="true">waiting…</p>{/if}
  </div>
  <form {onsubmit}>
    <span aria-hidden="true">$</span>
    <input
      aria-label="Command"
      placeholder="kv put KEY VALUE"
      maxlength={LINE_MAX}
      autocomplete="off"
      autocapitalize="off"
      spellcheck="false"
      enterkeyhint="send"
      bind:this={input}
      bind:value={line}
      {onkeydown} />
    {#if line}<button>Run</button>{/if}
  </form>
  <div class="examples" role="group" aria-label="Examples">
    {#each examples as { label, command } (label)}
      <button title={command} onclick={() => useExample(command)}>{label}</button>
    {/each}
  </div>
</section>

<style>
  section {
    display: flex;
    flex: 1;
    flex-direction: column;
    min-height: 0;
    padding: 8px 6px 8px 12px;
    border-radius: 12px;
    background: light-dark(#1b2030, #1d232d);
    color: #eef0f3;
    font: 12.5px/1.45 var(--mono);
    color-scheme: dark;
  }
  .screen {
    position: relative;
    flex: 0 1 auto;
    min-height: 0;
    overflow-y: auto;
    overflow-wrap: anywhere;
    scrollbar-width: thin;
    white-space: pre-wrap;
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
    flex: 1 0 auto;
    align-items: baseline;
    align-content: start;
    gap: 1ch;
    padding-right: 6px;
  }
  form input[aria-label] {
    flex: 1;
    padding: 3px 0;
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
    flex-wrap: wrap;
    gap: 3px;
    margin-top: 7px;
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
  /* A phone would zoom in on smaller text. */
  @media (pointer: coarse) {
    input {
      font-size: 16px;
    }
  }
</style>
