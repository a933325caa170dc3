<script lang="ts">
  // The one dark button. It stays the same element through a step, so that it keeps the keyboard focus.
  import type { Runner } from './runner.svelte';
  import type { Text } from './scene';

  const { runner, text }: { runner: Runner; text: Text } = $props();
  const labels = $derived({
    asking: text.button,
    playing: 'Skip to the result',
    done: runner.following?.label ?? 'Start again',
  });
</script>

<!-- The second half of a double click would skip what the first half started. -->
<button class="main" class:quiet={text.phase === 'playing'} onclick={({ detail }) => detail < 2 && runner.proceed()}>
  {labels[text.phase]}
</button>
