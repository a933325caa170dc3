<script lang="ts">
  // The button "Runs", and its list of the work that this browser has saved.
  import { untrack } from 'svelte';
  import Panel from '../figure/Panel.svelte';
  import { openSaved } from '../state/address';
  import { download } from '../state/export-files';
  import { KINDS, type Entry } from './entry';
  import { savedWork } from './store.svelte';

  /** `shownId` is the id of the work on the screen. */
  let { shownId, isOpen = $bindable(false) }: { shownId: string | null; isOpen?: boolean } = $props();

  const TIME = new Intl.DateTimeFormat(undefined, { dateStyle: 'medium', timeStyle: 'short' });

  /** The rows as they were when the list opened, so that none moves under the pointer. */
  const rows = $derived(isOpen ? untrack(() => savedWork.entries.filter(({ isBlank }) => !isBlank)) : []);
  /** The contents of the rows that were removed since, by their ids. */
  let removed = $state.raw<Record<string, string>>({});

  async function toggle() {
    await savedWork.load();
    removed = {};
    isOpen = !isOpen;
  }

  async function contentOf({ id }: Entry): Promise<string> {
    return String(await savedWork.read(id));
  }

  async function choose(entry: Entry) {
    if (entry.kind === 'damaged') return download(entry.title, 'txt', await contentOf(entry));

    isOpen = false;
    if (entry.id !== shownId) openSaved(entry.fragment, entry.id);
  }

  async function removeOrRestore(entry: Entry) {
    const { [entry.id]: content, ...others } = removed;
    if (content === undefined) {
      removed = { ...removed, [entry.id]: await contentOf(entry) };
      await savedWork.remove(entry.id);
    } else {
      removed = others;
      savedWork.write(entry, content);
    }
  }
</script>

<button class="plain-button" aria-expanded={isOpen} onclick={toggle}>Runs</button>
{#if isOpen}
  <Panel label="Saved work" status="Saved in this browser" close={() => (isOpen = false)}>
    <ul>
      {#each rows as entry (entry.id)}
        {@const isRemoved = entry.id in removed}
        <li>
          <button class="work" disabled={isRemoved} aria-current={entry.id === shownId} onclick={() => choose(entry)}>
            <b>{entry.title}</b>
            <span>{entry.kind === 'damaged' ? 'Click to download it.' : entry.detail}</span>
            <small>{KINDS[entry.kind]} · {entry.id === shownId ? 'open now' : TIME.format(entry.savedAt)}</small>
          </button>
          {#if entry.id !== shownId}
            <button class="link" onclick={() => removeOrRestore(entry)}>{isRemoved ? 'Undo' : 'Remove'}</button>
          {/if}
        </li>
      {:else}
        <li><p>Nothing yet. Whatever you change in a run, write or solve is saved, and listed here.</p></li>
      {/each}
    </ul>
  </Panel>
{/if}

<style>
  ul {
    min-width: 0;
  }
  li {
    display: flex;
    align-items: center;
    gap: 0.6em;
    border-top: 1px solid var(--line);
  }
  .work {
    display: grid;
    flex: 1;
    margin: 3px 0 3px -0.4em;
    padding: 0.3em 0.4em;
    border-radius: 0.5em;
    > * {
      overflow: hidden;
      text-overflow: ellipsis;
      white-space: nowrap;
    }
    &:hover:enabled,
    &[aria-current='true'] {
      background: var(--new-soft);
    }
  }
  .link {
    flex: none;
    padding-block: 0.5em;
  }
  p {
    margin-top: 0.5em;
  }
  span,
  small {
    color: var(--soft);
  }
</style>
