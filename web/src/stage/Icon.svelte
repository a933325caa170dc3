<script module lang="ts">
  // An icon in the colour of its text. It always stands beside a word, so a screen reader skips it.
  import shapes from 'virtual:icons';

  export type IconName = keyof typeof shapes;
</script>

<script lang="ts">
  const { name, isOdd = false }: { name: IconName; isOdd?: boolean } = $props();
</script>

<svg class="icon" class:odd={isOdd} viewBox="0 0 24 24" aria-hidden="true">{@html shapes[name]}</svg>
