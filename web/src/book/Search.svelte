<script lang="ts">
  // The search of the book and the manual. Enter opens the best topic.
  import { tick, untrack } from 'svelte';
  import { loadFinder, type Finder } from '../manual/search';
  import { searchSite } from './search';

  interface Props {
    /** The address of the root of the site. */
    root: string;
    /** The name in an address that nothing has. */
    missing?: string;
    /** Whether the reader is in the manual, whose results then come first. */
    isManual?: boolean;
  }
  const { root, missing = '', isManual = false }: Props = $props();

  const first = untrack(() => missing.replace(/[^\p{L}\p{N}]+/gu, ' ').trim());
  let query = $state(first);
  let form: HTMLFormElement;
  let findInManual = $state<Finder>();
  let isLoading = $state(false);
  const { topics, areGuesses } = $derived(
    query.trim() ? searchSite(query, findInManual?.(query) ?? [], isManual) : { topics: [], areGuesses: false },
  );
  const close = () => setTimeout(() => (query = ''));

  async function load() {
    isLoading = true;
    findInManual = await loadFinder(root);
    isLoading = false;
  }

  async function onsubmit(event: SubmitEvent) {
    event.preventDefault();
    // In the book, a match of its own does not wait for the manual.
    if (isManual || areGuesses) await load().then(tick);
    form.querySelector('a')?.click();
  }

  function onkeydown(event: KeyboardEvent) {
    const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
    const stops = [...form.querySelectorAll<HTMLElement>('input, a')];
    if (event.key === 'Escape') query = '';
    if (step === undefined) return;
    event.preventDefault();
    stops[stops.indexOf(event.target as HTMLElement) + step]?.focus();
  }
</script>

<!-- svelte-ignore a11y_no_noninteractive_element_interactions (the keys move between its controls) -->
<form role="search" bind:this={form} {onsubmit} {onkeydown}>
  <input
    type="search"
    aria-label="Find a topic"
    placeholder="Find a topic"
    autocomplete="off"
    onfocus={load}
    bind:value={query} />
  <div class="results" aria-live="polite" hidden={!query.trim()}>
    {#if missing && query === first}<p>Nothing has the address “{missing}”.</p>{/if}
    {#if areGuesses && topics.length > 0}<p>No topic matches. These are spelt much alike:</p>{/if}
    {#each topics as { term, title, address } (address)}
      <a href={root + address} onclick={close}><b>{term}</b> {title}</a>
    {:else}
      {#if isLoading}<p>Searching the manual…</p>{:else}<a href="{root}book/#index" onclick={close}>
          <b>No topic matches</b> See all terms in the index
        </a>{/if}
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
</style>
