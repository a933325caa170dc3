<script lang="ts">
  // The header of the site.
  import { switchTheme } from '../state/theme';
  import Search from './Search.svelte';

  interface Props {
    /** The address of the root of the site. */
    root?: string;
    isManual?: boolean;
    isPlayground?: boolean;
  }
  const { root = '../', isManual = false, isPlayground = false }: Props = $props();
</script>

<header class="banner">
  <a class="name" href={root}>kv</a>
  {#if isPlayground}<b aria-current="page">Playground</b>
  {:else}<a href="{isManual ? root : ''}#play">Playground</a>{/if}
  <a href="{root}book/">Book</a>
  <a href="{root}book/#challenges">Challenges</a>
  <a href="{root}manual/">Manual</a>
  <Search {root} />
  <button class="theme" aria-label="Theme" title="Light or dark" onclick={switchTheme}></button>
</header>
