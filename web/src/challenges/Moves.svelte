<script lang="ts">
  // The moves that have no place on the stage: waiting, deleting, and what becomes of each waiting message.
  import { ACTS } from '../stage/acts';
  import type { Game } from './game.svelte';

  const { game }: { game: Game } = $props();
  const { stops_messages } = $derived(game.board);
  const offered = $derived(
    game.board.offered.filter(({ command }) => /^(wait|delete|deliver|hold|drop)\b/.test(command)),
  );
  const inside = $derived((['freeze', 'wipe'] as const).filter((verb) => game.offers(`${verb} n1`)));
  const rows = $derived(
    [...new Set(offered.map(({ subject }) => subject))].map((subject) => {
      const moves = offered.filter((move) => move.subject === subject);
      return { subject, moves, isMessage: /^(deliver|hold|drop) /.test(moves[0]!.command) };
    }),
  );
  const messages = $derived(rows.filter(({ isMessage }) => isMessage).length);

  let list: HTMLElement;
  let pressed: HTMLElement | undefined;
  let shown = Infinity;

  $effect(() => {
    if (offered.length === 0) return;
    // The row of a message disappears with it. The keyboard then goes on at the first message, or at Wait.
    if (pressed?.isConnected === false && document.activeElement === document.body)
      (list.querySelector<HTMLElement>('.message button') ?? [...list.querySelectorAll('button')].at(-1))?.focus();
    if (shown === 0 && messages > 0) list.lastElementChild?.scrollIntoView({ block: 'nearest' });
    shown = messages;
  });
</script>

{#snippet row({ subject, moves, isMessage }: (typeof rows)[number])}
  <div class="row" class:message={isMessage}>
    <span>{subject}</span>
    <div>
      {#each moves as { command, label, description, obstacle }, index (index)}
        <button
          class="plain-button"
          class:active={label === 'Held'}
          aria-label={description}
          aria-disabled={obstacle !== ''}
          data-move={command}
          onclick={({ currentTarget }) => {
            pressed = currentTarget;
            game.make(command);
          }}>
          {label}
        </button>
      {/each}
      {#if moves[0]?.command === 'wait'}
        <small>
          {stops_messages ? 'Delivers all messages, unless you hold them.' : 'Between moves, time stands still.'}
        </small>
      {/if}
    </div>
  </div>
{/snippet}

<div class="moves" role="group" aria-label="Moves" bind:this={list}>
  <small>
    Make your moves in the picture.{#each inside as verb (verb)}{' '}The dots of a server have {ACTS[verb]
        .label}.{/each}
  </small>
  {#each rows.filter(({ isMessage }) => !isMessage) as it (it.subject)}{@render row(it)}{/each}
  {#if messages > 0}
    <div class="messages">
      {#each rows.filter(({ isMessage }) => isMessage) as it (it.subject)}{@render row(it)}{/each}
    </div>
  {/if}
</div>

<style>
  .moves,
  .messages {
    display: grid;
    gap: 5px;
  }
  .moves {
    font-size: 0.93em;
  }
  .row,
  .row > div {
    display: flex;
    align-items: center;
    gap: 5px;
  }
  .row > div {
    flex-wrap: wrap;
  }
  span {
    flex: 0 0 4em;
    color: var(--ink);
    font-weight: 600;
  }
  .message span {
    flex: 1;
    color: var(--new);
  }
  button {
    min-height: 28px;
  }
  small {
    flex: 1;
    color: var(--muted);
  }
  .active {
    border-color: var(--old);
    background: var(--old-soft);
  }
  [aria-disabled='true']:not(.active) {
    opacity: 0.45;
  }
</style>
