<script lang="ts">
  // The name of the page, the list of lessons, and the ways out: Present, Share and the Lab.
  import { urlOf } from './address';
  import { LESSONS } from './catalog';
  import type { Runner } from './runner.svelte';
  import Share from './Share.svelte';

  const { runner }: { runner: Runner } = $props();
  let list: HTMLElement | undefined = $state();
</script>

<header>
  <b>kv</b>
  <button class="contents" popovertarget="contents">
    Lessons
    <span class="dots">
      {#each LESSONS as { name }, index (name)}
        <i class:current={index === runner.index} class:finished={runner.finished.includes(name)}></i>
      {/each}
    </span>
    {#if runner.index >= 0}<span>{runner.index + 1} of {LESSONS.length}</span>{:else if runner.isLive}<span>
        by a reader
      </span>{/if}
  </button>
  <nav id="contents" popover aria-label="Lessons" bind:this={list}>
    {#each LESSONS as { name, title }, index (name)}
      <a href="#learn/{name}/1" aria-current={index === runner.index} onclick={() => list?.hidePopover()}>
        <span class="number">{index + 1}</span>
        {title}
        {#if runner.finished.includes(name)}<span class="check" role="img" aria-label="finished">✓</span>{/if}
      </a>
    {/each}
    <a href="#write" onclick={() => list?.hidePopover()}><span class="number">+</span> Write your own</a>
  </nav>
  {#if runner.scene && !runner.isEditing && !runner.error}
    <a class="projector" href={urlOf('present', runner.fragment)}>Present</a>
    <Share {runner} title={runner.scene.text.title} />
  {/if}
  <a href="#lab" title="The whole cluster, with all instruments">Lab</a>
</header>

<style>
  header {
    display: flex;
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
  @media (max-width: 760px) {
    header {
      height: 46px;
    }
    .dots,
    .projector {
      display: none;
    }
  }
</style>
