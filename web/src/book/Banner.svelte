<script lang="ts">
  // The header of the site.
  import Search from './Search.svelte';

  const { root = '../', isManual = false }: { root?: string; isManual?: boolean } = $props();
</script>

<header class="banner">
  <a class="name" href={root}>kv</a>
  <a href="{root}book/">Book</a>
  <a href="{isManual ? root : ''}#lab">Lab</a>
  <a href="{root}book/#challenges">Challenges</a>
  <a href="{root}manual/">Manual</a>
  <Search {root} />
  <button class="theme" aria-label="Theme" title="Light or dark"></button>
</header>
