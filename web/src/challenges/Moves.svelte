<script lang="ts">
  // The buttons for those moves of a challenge that the player cannot make by clicking in the picture: waiting,
  // deleting, and delivering, holding or dropping a message. Each subject, such as one message, gets a row.
  import type { Move } from 'kv-wasm';
  import { ACTS } from '../stage/acts';
  import type { Game } from './game.svelte';

  const { game }: { game: Game } = $props();

  /** The moves that concern one subject, such as one message. */
  interface Row {
    subject: string;
    moves: Move[];
    isMessage: boolean;
  }

  const LISTED_MOVE = /^(wait|delete|deliver|hold|drop)\b/;
  const MESSAGE_MOVE = /^(deliver|hold|drop) /;

  const { stops_messages } = $derived(game.board);
  const listedMoves = $derived(game.board.offered.filter(({ command }) => LISTED_MOVE.test(command)));
  /** The allowed moves that a player finds only behind the three dots of a server. `n1` stands for any server. */
  const verbsBehindDots = $derived((['freeze', 'wipe'] as const).filter((verb) => game.offers(`${verb} n1`)));

  const subjects = $derived([...new Set(listedMoves.map(({ subject }) => subject))]);
  const rows = $derived(subjects.map(rowOf));
  const messageRows = $derived(rows.filter(({ isMessage }) => isMessage));
  const otherRows = $derived(rows.filter(({ isMessage }) => !isMessage));
  const messageCount = $derived(messageRows.length);

  let list: HTMLElement;
  let lastPressed: HTMLElement | undefined;
  /** Begins above zero, so that messages which are there from the start do not scroll the page. */
  let previousMessageCount = Infinity;

  // Whenever the possible moves change, this keeps the keyboard focus in the list, and new messages in view.
  $effect(() => {
    if (listedMoves.length === 0) return;

    // A message's row disappears with the message, and takes the focus along. The focus then moves to the first
    // message, or else to the last button, which is Wait.
    const hasLostFocus = lastPressed?.isConnected === false && document.activeElement === document.body;
    if (hasLostFocus) {
      const firstMessageButton = list.querySelector<HTMLElement>('.message button');
      const successor = firstMessageButton ?? [...list.querySelectorAll('button')].at(-1);
      successor?.focus();
    }

    const haveMessagesAppeared = previousMessageCount === 0 && messageCount > 0;
    if (haveMessagesAppeared) list.lastElementChild?.scrollIntoView({ block: 'nearest' });
    previousMessageCount = messageCount;
  });

  function rowOf(subject: string): Row {
    const moves = listedMoves.filter((move) => move.subject === subject);
    return { subject, moves, isMessage: MESSAGE_MOVE.test(moves[0]!.command) };
  }
</script>

{#snippet buttons({ subject, moves, isMessage }: Row)}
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
            lastPressed = currentTarget;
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
    Make your moves in the picture.{#each verbsBehindDots as verb (verb)}{' '}The dots of a server have {ACTS[verb]
        .label}.{/each}
  </small>
  {#each otherRows as row (row.subject)}{@render buttons(row)}{/each}
  {#if messageCount > 0}
    <div class="messages">
      {#each messageRows as row (row.subject)}{@render buttons(row)}{/each}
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
