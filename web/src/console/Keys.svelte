<script lang="ts">
  // The console's browser for the keys of a real cluster: a search by prefix, in pages, and the editor of one key.
  // If a search fails while the cluster has a problem, the user can repeat it without a quorum.
  import { untrack } from 'svelte';
  import { formatBytes } from '../state/format';
  import { Attempt } from './attempt.svelte';
  import type { Cluster } from './cluster.svelte';
  import { preview, timeOf } from './format';
  import KeyEditor from './KeyEditor.svelte';
  import { list, type Bytes, type Keyspace, type Listed } from './keys';
  import AttemptError from './AttemptError.svelte';

  const { cluster, keyspace, isOpen }: { cluster: Cluster; keyspace: Keyspace; isOpen: boolean } = $props();
  const attempt = new Attempt();

  /** The keys that have been listed so far. */
  interface Found {
    keys: Listed[];
    /** Where the next page begins; null after the last one. */
    cursor: string | null;
    /** Whether the keys were listed without a quorum. */
    isStale: boolean;
    /** When the first page arrived. */
    atMs: number;
  }

  const PAGE_SIZE = 50;
  let prefix = $state('');
  let found = $state.raw<Found | null>(null);
  /** The key that is open in the editor. It has `values` only if the user has picked it from the list. */
  let edited = $state.raw<{ keyspace: Keyspace; key: Bytes; values?: Bytes[] } | null>(null);

  // The search runs again whenever the prefix changes or the view opens. Reading `prefix` makes the effect depend on
  // it, and `untrack` keeps it from depending on what `search` reads.
  $effect(() => {
    void prefix;
    if (isOpen) untrack(() => search());
  });

  /** Lists the first page of keys, or the page that follows `earlier`. With `isStale`, no quorum is needed. */
  function search({ isStale = false, earlier = null }: { isStale?: boolean; earlier?: Found | null } = {}) {
    void attempt.run((isLatest) => loadPage({ isStale, earlier }, isLatest));
  }

  /** `isLatest()` is false once a newer search has begun. The result of this one is then ignored. */
  async function loadPage({ isStale, earlier }: { isStale: boolean; earlier: Found | null }, isLatest: () => boolean) {
    // Even if this search fails, the keys of the previous search must go.
    const dropPreviousKeys = () => {
      if (isLatest()) found = earlier;
    };
    const listing = { prefix, cursor: earlier?.cursor ?? null, limit: PAGE_SIZE, isStale };
    const page = await list(keyspace, listing).finally(dropPreviousKeys);

    // Only `strong` lists keys in order. The list is sorted only once it is complete, because a sorted part would
    // wrongly suggest that no keys lie between those shown.
    const keys = [...(earlier?.keys ?? []), ...page.keys];
    if (page.cursor === null) keys.sort((one, other) => (preview(one.key) < preview(other.key) ? -1 : 1));

    if (isLatest()) found = { keys, cursor: page.cursor, isStale, atMs: earlier?.atMs ?? Date.now() };
  }

  function summaryOf({ keys, isStale, atMs }: Found): string {
    const outcome = keys.length === 0 ? 'No key found' : 'Listed';
    const warning = isStale ? ', without a quorum: keys may be old or missing' : '';
    return `${outcome} at ${timeOf(atMs)}${warning}.`;
  }

  /** Scrolls the list so that this row is the second one in sight. */
  function scrollToRow(row: HTMLElement) {
    row.closest('ul')!.scrollTop = row.offsetTop - row.offsetHeight;
  }

  /** Opens the editor for the typed text, which now counts as a whole key. */
  function openTypedKey(event: SubmitEvent) {
    event.preventDefault();
    edited = { keyspace, key: new TextEncoder().encode(prefix) };
  }
</script>

<div class="stack">
  <form class="row" onsubmit={openTypedKey}>
    <input
      class="grow monospaced"
      aria-label="Prefix or key"
      placeholder="Prefix or key"
      spellcheck="false"
      bind:value={prefix} />
    <button class="plain-button" disabled={!prefix}>Open or create</button>
  </form>
  <AttemptError {attempt} />
  {#if attempt.error && cluster.latest?.diagnosis.findings.length}
    <button class="link" onclick={() => search({ isStale: true })}>List what can be reached, without a quorum</button>
  {/if}

  {#if found}
    {@const { keys, cursor, isStale } = found}
    {@const listMore = () => search({ isStale, earlier: found })}
    <ul class:short={edited} aria-label="Keys found">
      {#each keys as { key, values }, index (index)}
        {@const isEdited = String(key) === String(edited?.key)}
        <li>
          <button
            aria-current={isEdited}
            {@attach (row) => {
              if (isEdited) scrollToRow(row);
            }}
            onclick={() => (edited = { keyspace, key, values })}>
            <code>{preview(key)}</code>
            <code class="value">{values.map(preview).join(' | ')}</code>
            {#if values.length > 1}
              <b class="bad">{values.length} siblings</b>
            {:else}
              <span class="value">{formatBytes(values[0]?.length ?? 0)}</span>
            {/if}
          </button>
        </li>
      {/each}
    </ul>
    <p class="hint">
      {summaryOf(found)}
      <button class="link" onclick={() => search()}>Refresh</button>
      {#if cursor !== null}<button class="link" onclick={listMore}>More keys</button>{/if}
    </p>
  {/if}

  {#key edited}
    {#if edited}<KeyEditor {cluster} subject={edited} changed={() => search()} />{/if}
  {/key}
</div>

<style>
  ul {
    position: relative;
    margin-inline: -8px;
    overflow-y: auto;
  }
  ul:empty {
    display: none;
  }
  .short {
    max-height: 56px;
  }
  li button {
    display: grid;
    grid-template-columns: 3fr 2fr 62px;
    gap: 8px;
    width: 100%;
    padding: 4px 8px;
    border-radius: 8px;
    font-size: 12px;
    outline-offset: -3px;
  }
  li button > * {
    overflow: hidden;
    text-overflow: ellipsis;
    white-space: nowrap;
  }
  li button > :last-child {
    text-align: right;
  }
  li button:hover,
  [aria-current='true'] {
    background: var(--new-soft);
  }
  .value {
    color: var(--soft);
  }
</style>
