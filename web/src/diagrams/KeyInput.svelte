<script lang="ts">
  // The field in which the reader types a key that a view should follow.
  interface Props {
    /** The key that the view follows now. */
    key: string;
    followKey: (key: string) => void;
  }
  const { key, followKey }: Props = $props();

  /** The text while the reader is typing. `key` follows a moment later, and must not replace it. */
  let typed = $state<string | null>(null);

  function onType(text: string) {
    typed = text;
    if (text) followKey(text);
  }
</script>

<input
  maxlength="24"
  autocapitalize="off"
  spellcheck="false"
  value={typed ?? key}
  onblur={() => (typed = null)}
  oninput={({ currentTarget }) => onType(currentTarget.value)} />
