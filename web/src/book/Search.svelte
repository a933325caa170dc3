<script lang="ts">
  // The search of the book and the manual. Enter opens the best topic.
  import { tick, untrack } from 'svelte';
  import type { Finder } from '../search/finder';
  import type { Part } from '../search/passage';
  import { scrollToQuote, type Quote } from '../search/quote';

  interface Props {
    /** The address of the root of the site. */
    root: string;
    /** The name in the page's address, if nothing has that name. The search field then starts with its words. */
    missing?: string;
  }
  const { root, missing = '' }: Props = $props();

  /** Further results show only their titles, so that the list stays short. */
  const QUOTES_MAX = 3;

  // Whatever is not a letter or a digit becomes a space: `read-repair` gives `read repair`.
  const initialQuery = untrack(() => missing.replace(/[^\p{L}\p{N}]+/gu, ' ').trim());
  let query = $state(initialQuery);
  let form: HTMLFormElement | null;
  let finder = $state.raw<Finder>();
  let hasFailed = $state(false);
  let loading: Promise<void> | undefined;

  const found = $derived(query.trim() ? finder?.find(query, currentPart()) : undefined);

  $effect(() => {
    if (query) void loadFinderOnce();
  });

  function currentPart(): Part {
    return document.querySelector('.manual') ? 'manual' : 'book';
  }

  /** Loads the finder once. After a failure, the next call tries again. */
  function loadFinderOnce(): Promise<void> {
    loading ??= loadFinder();
    return loading;
  }

  async function loadFinder(): Promise<void> {
    try {
      const { Finder } = await import('../search/finder');
      finder = await Finder.load(root);
    } catch {
      hasFailed = true;
      loading = undefined;
    }
  }

  /** Closes the results once the browser has followed the link that was clicked. */
  function closeAfterClick() {
    setTimeout(() => {
      query = '';
    });
  }

  function openResult({ currentTarget }: { currentTarget: HTMLAnchorElement }, quote: Quote | undefined) {
    closeAfterClick();

    // The browser first goes to the link's anchor.
    const staysOnPage = currentTarget.pathname === location.pathname;
    if (staysOnPage && quote?.directive) setTimeout(() => scrollToQuote(quote));
  }

  /** Follows the first result. The user may press Enter before the finder has loaded and the results are drawn. */
  async function onsubmit(event: SubmitEvent) {
    event.preventDefault();
    await loadFinderOnce();
    await tick();

    // The user may have left this screen meanwhile.
    form?.querySelector('a')?.click();
  }

  /** Escape closes the results, and the arrow keys move through the field and the results. */
  function onkeydown(event: KeyboardEvent) {
    if (event.key === 'Escape' && query) {
      event.preventDefault();
      query = '';
    }
    if (event.key !== 'ArrowDown' && event.key !== 'ArrowUp') return;

    event.preventDefault();
    const controls = [...form!.querySelectorAll<HTMLElement>('input, a')];
    const current = controls.indexOf(event.target as HTMLElement);
    const step = event.key === 'ArrowDown' ? 1 : -1;
    controls[current + step]?.focus();
  }
</script>

<!-- svelte-ignore a11y_no_noninteractive_element_interactions (the keys move between its controls) -->
<form role="search" bind:this={form} {onsubmit} {onkeydown}>
  <input
    type="search"
    aria-label="Find a topic"
    placeholder="Find a topic"
    autocomplete="off"
    onfocus={loadFinderOnce}
    bind:value={query} />
  <div class="results" aria-live="polite" hidden={!query.trim()}>
    {#if missing && query === initialQuery}<p>Nothing has the address “{missing}”.</p>{/if}
    {#if found?.areGuesses && found.results.length > 0}<p>No topic matches. These come closest:</p>{/if}
    {#each found?.results ?? [] as result, place (result.address)}
      {@const quote = place < QUOTES_MAX ? result.quote : undefined}
      <a href={root + result.address + (quote?.directive ?? '')} onclick={(event) => openResult(event, quote)}>
        <b>{result.term}</b>
        {result.title}
        {#if quote}<q>{quote.text}</q>{/if}
      </a>
    {:else}
      {#if found || hasFailed}
        <a href="{root}book/#index" onclick={closeAfterClick}>
          <b>{found ? 'No topic matches' : 'The search could not be loaded'}</b> See all terms in the index
        </a>
      {:else}<p>Searching…</p>{/if}
    {/each}
  </div>
</form>

<style>
  form {
    position: relative;
    flex: 0 1 17em;
    min-width: 0;
  }
  input {
    width: 100%;
    font-size: 16px;
    font-weight: 400;
  }
  input:placeholder-shown::-webkit-search-cancel-button {
    display: none;
  }
  .results {
    position: absolute;
    z-index: 5;
    top: calc(100% + 4px);
    width: min(26em, 100vw - 56px);
    max-height: calc(100dvh - 60px);
    padding: 5px;
    overflow-y: auto;
    border: 1px solid var(--wire);
    border-radius: 12px;
    background: var(--card);
    box-shadow: 0 8px 24px #0003;
    font-size: 14px;
    font-weight: 400;
    line-height: 1.3;
    white-space: normal;
  }
  :global(.book) form {
    position: static;
  }
  :global(.book) .results {
    right: var(--edge);
  }
  a,
  p {
    display: block;
    padding: 6px 9px;
    border-radius: 8px;
    color: var(--soft);
    outline-offset: -2px;
  }
  a:hover,
  input:focus + .results a:first-of-type {
    background: var(--new-soft);
  }
  b {
    display: block;
    color: var(--ink);
    font-weight: 600;
  }
  q {
    display: -webkit-box;
    margin-top: 3px;
    padding-left: 8px;
    overflow: hidden;
    border-left: 2px solid var(--wire);
    font-size: 13px;
    quotes: none;
    -webkit-box-orient: vertical;
    -webkit-line-clamp: 5;
    line-clamp: 5;
  }
</style>
