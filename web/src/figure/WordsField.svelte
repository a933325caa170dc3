<script lang="ts">
  // A field for the title or a caption of a demo. Each key is an edit, so that a reload loses nothing.
  interface Props {
    text: string;
    maxlength: number;
    label?: string;
    edit: (text: string) => void;
  }
  const { text, maxlength, label, edit }: Props = $props();

  /** What the author is typing. It is shown instead of `text`, which comes from the worker later, and trimmed. */
  let typed = $state<string | null>(null);

  function type(value: string) {
    typed = value;
    // An empty text would remove the caption, while the author may be about to type another.
    if (value.trim() !== '') edit(value);
  }

  function finish() {
    if (typed?.trim() === '') edit('');
    typed = null;
  }
</script>

<input aria-label={label} {maxlength} bind:value={() => typed ?? text, type} onchange={finish} onblur={finish} />
