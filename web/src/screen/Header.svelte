<script lang="ts">
  // The name of the page, the list of lessons, and the ways out: Present, Share, the Lab and the console.
  import { urlOf } from '../state/address';
  import { LESSONS } from '../state/catalog';
  import type { Page } from '../state/page.svelte';
  import { switchTheme } from '../state/theme';

  let { page, isSharing = $bindable() }: { page: Page; isSharing: boolean } = $props();
  let list: HTMLElement | undefined = $state();
  const index = $derived(page.isFree ? -1 : page.index);
</script>

<header>
  <b>kv</b>
  <button class="contents" popovertarget="contents">
    Lessons
    {#if index >= 0}
      <span class="dots">
        {#each LESSONS as { name }, place (name)}
          <i class:current={place === index} class:finished={page.finished.includes(name)}></i>
        {/each}
      </span>
      <span>{index + 1} of {LESSONS.length}</span>
    {/if}
  </button>
  <nav id="contents" popover aria-label="Lessons" bind:this={list}>
    {#each LESSONS as { name, title }, place (name)}
      <a href="#learn/{name}/1" aria-current={place === index} onclick={() => list?.hidePopover()}>
        <span class="number">{place + 1}</span>
        {title}
        {#if page.finished.includes(name)}<span class="check" role="img" aria-label="finished">✓</span>{/if}
      </a>
    {/each}
    <a href="#write" onclick={() => list?.hidePopover()}><span class="number">+</span> Write your own</a>
  </nav>
  {#if page.run.scene && !page.isEditing && !page.run.failure}
    {#if !page.isLab}<a class="projector" href={urlOf('present', page.fragment)}>Present</a>{/if}
    <button aria-expanded={isSharing} onclick={() => (isSharing = !isSharing)}>Share</button>
  {/if}
  {#if page.isLab && !page.isEditing}
    <button onclick={switchTheme}>Theme</button>
  {:else}
    <a href="#lab" title="The whole cluster, with all instruments">Lab</a>
  {/if}
  {#if location.protocol !== 'file:'}
    <a href="console/" aria-label="Real cluster" title="The console of running nodes">
      Real<span class="wide">&nbsp;cluster</span>
    </a>
  {/if}
</header>

<style>
  header {
    display: flex;
    flex: none;
    align-items: center;
    gap: 18px;
    height: 3.3rem;
    padding: 0 var(--edge);
    color: var(--soft);
    font-size: 14px;
    font-weight: 550;
  }
  header > :global(:is(a, button)) {
    padding: 10px 2px;
  }
  b {
    color: var(--ink);
    font-size: 20px;
    font-weight: 800;
    letter-spacing: -0.03em;
  }
  .contents {
    display: flex;
    align-items: center;
    gap: 12px;
    margin-right: auto;
  }
  .dots {
    display: flex;
    gap: 5px;
  }
  i {
    width: 8px;
    height: 8px;
    border: 1px solid var(--wire);
    border-radius: 4px;
  }
  i.finished {
    border: 0;
    background: var(--ink);
  }
  i.current {
    width: 24px;
    border: 0;
    background: var(--new);
  }
  nav {
    left: var(--edge);
  }
  nav a {
    display: flex;
    gap: 12px;
    padding: 6px 10px;
    border-radius: 8px;
  }
  nav a:hover,
  [aria-current='true'] {
    background: var(--new-soft);
  }
  .number {
    flex: none;
    width: 1.3em;
    color: var(--soft);
    text-align: right;
  }
  .check {
    margin-left: auto;
    color: var(--new);
  }
  @media (max-width: 760px), (max-height: 700px) {
    header {
      height: 42px;
    }
  }
  @media (max-width: 760px) {
    header {
      gap: 12px;
    }
    .wide,
    .dots,
    .projector {
      display: none;
    }
  }
</style>
