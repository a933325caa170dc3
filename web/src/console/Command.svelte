<script lang="ts">
  // The command that does the same as a button. One click selects all of it.
  import { shellWord } from './format';

  interface Props {
    words: (string | Uint8Array)[];
    /** Whether the command takes its value from a file. */
    readsFile?: boolean;
  }
  const { words, readsFile = false }: Props = $props();
</script>

<code>kv {words.map(shellWord).join(' ')}{readsFile ? ' < FILE' : ''}</code>

<style>
  code {
    padding: 5px 10px;
    border-radius: 8px;
    background: var(--ground);
    color: var(--soft);
    font-size: 12px;
    white-space: pre-wrap;
    user-select: all;
  }
</style>
