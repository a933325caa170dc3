<script lang="ts">
  // The header of the site.
  import Search from './Search.svelte';

  const { root = '../' }: { root?: string } = $props();
</script>

<header class="banner">
  <a class="name" href={root}>kv</a>
  <a href="{root}book/">Book</a>
  <a href="#lab">Lab</a>
  <a href="{root}book/#challenges">Challenges</a>
  <Search {root} />
  <button class="theme" aria-label="Theme" title="Light or dark"></button>
</header>
