<script lang="ts">
  // Shows whether a share link could be replayed. While it is being replayed, the user can start a new run instead.
  import type { Board } from '../board/board';
  import { defaultConfig } from '../state/config';
  import type { LinkStatus } from '../state/share-link';

  const { board, status }: { board: Board; status: LinkStatus } = $props();

  const isGood = $derived(status.kind === 'same' || status.kind === 'replaying');

  function close() {
    if (status.kind === 'replaying') void board.beginAnother(defaultConfig());
    else board.sharing.status = null;
  }
</script>

<div class="notice" data-kind={status.kind} role={isGood ? 'status' : 'alert'}>
  <span class="mark" aria-hidden="true">{status.kind === 'same' ? '✓' : status.kind === 'replaying' ? '…' : '!'}</span>
  <p>
    {status.text}{#if status.kind === 'same'}&nbsp;Press play to continue.{/if}
  </p>
  <button class="button small" onclick={close}>
    {status.kind === 'replaying' ? 'Start a new run instead' : 'Close'}
  </button>
</div>

<style>
  .notice {
    display: flex;
    align-items: center;
    gap: 11px;
    padding: 5px 8px;
    background: var(--accent-soft);
    border-radius: 10px;
    font-size: 13px;
  }
  p {
    flex: 1;
    min-width: 0;
    overflow-wrap: anywhere;
  }
  .mark {
    flex: none;
    width: 21px;
    height: 21px;
    border-radius: 50%;
    display: grid;
    place-items: center;
    background: var(--accent);
    color: var(--on-accent);
    font-weight: 700;
    font-size: 12px;
  }
  [data-kind='broken'],
  [data-kind='different'] {
    background: var(--sunken);
  }
  [data-kind='broken'] .mark,
  [data-kind='different'] .mark {
    background: var(--client);
    color: var(--card);
  }
</style>
