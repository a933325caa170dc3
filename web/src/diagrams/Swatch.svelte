<script lang="ts">
  // The colour of a server beside its name. Servers have colours of their own only in the playground.
  import { colourOf } from '../stage/scenery';

  const { node }: { node: number } = $props();
</script>

<i style:background={colourOf(node)}></i>

<style>
  i {
    display: var(--swatches, none);
    width: 0.7em;
    height: 0.7em;
    margin-right: 0.3em;
    border-radius: 0.2em;
  }
</style>
