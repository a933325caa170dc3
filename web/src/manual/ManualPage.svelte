<script lang="ts">
  // A page of the manual, between the list of all pages and that of its own sections.
  import Banner from '../book/Banner.svelte';
  import { rootOf } from './links';
  import type { Manual } from './manual';
  import type { Page } from './page';

  const { manual, page }: { manual: Manual; page: Page } = $props();
  const root = $derived(rootOf(page.folder));
  const isHere = ({ address }: { address: string }) => address === `${page.folder}/`;
  const group = $derived(manual.groups.find(({ links }) => links.some(isHere)));
  const order = $derived([{ text: 'Contents', address: 'manual/' }, ...manual.groups.flatMap(({ links }) => links)]);
  const [previous, next] = $derived([-1, 1].map((step) => order[order.findIndex(isHere) + step]));
  const headings = $derived(page.sections.filter(({ tag }) => tag === 'h2'));
</script>

{#snippet sections()}{#each headings as { id, name } (id)}<a href="#{id}">{name}</a>{/each}{/snippet}

<Banner {root} isManual />
<div class="manual">
  <main>
    {#if group}
      <div class="place">
        <p><a href="{root}manual/">Manual</a> › {group.name}</p>
        {#if headings.length > 2}<details><summary>On this page</summary>{@render sections()}</details>{/if}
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
      <details open={name === (group ?? manual.groups[0])?.name}>
        <summary>{name}</summary>
        {#each links as link (link.address)}<a
            href={root + link.address}
            aria-current={isHere(link) ? 'page' : undefined}>
            {link.text}
          </a>{/each}
      </details>
    {/each}
  </nav>
  {#if group && headings.length > 2}<nav class="headings" aria-label="On this page">
      <b>On this page</b>{@render sections()}
    </nav>{/if}
</div>
