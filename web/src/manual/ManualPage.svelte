<script lang="ts">
  // A page of the manual, between the list of all pages and that of its own sections.
  import Banner from '../book/Banner.svelte';
  import { rootOf } from './links';
  import type { Manual } from './manual';
  import type { Page } from './page';

  const { manual, page }: { manual: Manual; page: Page } = $props();

  /** With fewer headings, a page has no list of them. */
  const HEADINGS_MIN = 3;

  const root = $derived(rootOf(page.folder));
  const isHere = ({ address }: { address: string }) => address === `${page.folder}/`;
  const group = $derived(manual.groups.find(({ links }) => links.some(isHere)));
  /** The group whose pages are listed. The table of contents is in no group, and lists the first. */
  const openGroup = $derived(group ?? manual.groups[0]);

  const readingOrder = $derived([
    { text: 'Contents', address: 'manual/' },
    ...manual.groups.flatMap(({ links }) => links),
  ]);
  const position = $derived(readingOrder.findIndex(isHere));
  const previous = $derived(readingOrder[position - 1]);
  const next = $derived(readingOrder[position + 1]);

  const headings = $derived(page.sections.filter(({ tag }) => tag === 'h2'));
  const listsHeadings = $derived(headings.length >= HEADINGS_MIN);
</script>

{#snippet headingLinks()}{#each headings as { id, name } (id)}<a href="#{id}">{name}</a>{/each}{/snippet}

<Banner {root} isManual />
<div class="manual">
  <main>
    {#if group}
      <div class="place">
        <p><a href="{root}manual/">Manual</a> › {group.name}</p>
        {#if listsHeadings}<details><summary>On this page</summary>{@render headingLinks()}</details>{/if}
      </div>
    {/if}
    <article>{@html page.html}</article>
    <nav class="neighbours" aria-label="Previous and next page">
      {#if previous}<a rel="prev" href={root + previous.address}><small>Previous</small> {previous.text}</a>{/if}
      {#if next}<a rel="next" href={root + next.address}><small>Next</small> {next.text}</a>{/if}
    </nav>
  </main>
  <nav class="pages" aria-label="Manual">
    {#each manual.groups as { name, links } (name)}
      <details open={name === openGroup?.name}>
        <summary>{name}</summary>
        {#each links as link (link.address)}<a
            href={root + link.address}
            aria-current={isHere(link) ? 'page' : undefined}>
            {link.text}
          </a>{/each}
      </details>
    {/each}
  </nav>
  {#if group && listsHeadings}<nav class="headings" aria-label="On this page">
      <b>On this page</b>{@render headingLinks()}
    </nav>{/if}
</div>
