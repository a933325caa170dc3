<script lang="ts">
  // The console's browser for the keys of a real cluster: a search by prefix, in pages, and the editor of one key.
  // If a search fails while the cluster has a problem, the user can repeat it without a quorum.
  import { untrack } from 'svelte';
  import { formatBytes } from '../state/format';
  import { Attempt } from './attempt.svelte';
  import type { Cluster } from './cluster.svelte';
  import { preview, timeOf } from './format';
  import KeyEditor from './KeyEditor.svelte';
  import { areSameBytes, list, type Keyspace, type Listed } from './keys';
  import type { OpenKeys } from './open-keys.svelte';
  import AttemptError from './AttemptError.svelte';

  interface Props {
    cluster: Cluster;
    keyspace: Keyspace;
    openKeys: OpenKeys;
    /** Whether this view is the one that is shown. */
    isOpen: boolean;
  }
  const { cluster, keyspace, openKeys, isOpen }: Props = $props();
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
  const edit = $derived(openKeys.edits[keyspace]);

  // The search runs again whenever the prefix changes, a key is written, or the view opens. Reading the first two makes
  // the effect depend on them, and `untrack` keeps it from depending on what `search` reads.
  $effect(() => {
    void [prefix, openKeys.writes];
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
    void openKeys.open({ keyspace, key: new TextEncoder().encode(prefix) });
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
    <ul class:short={edit} aria-label="Keys found">
      {#each keys as { key, values }, index (index)}
        {@const isEdited = edit !== undefined && areSameBytes(key, edit.subject.key)}
        <li>
          <button
            aria-current={isEdited}
            {@attach (row) => {
              if (isEdited) scrollToRow(row);
            }}
            onclick={() => openKeys.open({ keyspace, key, listed: values[0] })}>
            <code>{preview(key)}</code>
            <code class="value">{values.map((value) => preview(value)).join(' | ')}</code>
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

  {#key edit}
    {#if edit}
      <KeyEditor {edit} nodes={Object.keys(cluster.gateway?.nodes ?? {})} close={() => openKeys.close(edit)} />
    {/if}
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
