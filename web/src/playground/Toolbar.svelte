<script lang="ts">
  // The tabs of the playground, and the number of servers.
  import type { Snippet } from 'svelte';
  import { TABS, type Tab } from '../state/tabs';

  interface Props {
    /** None while a figure of the book is shown. */
    current: Tab | undefined;
    choose: (tab: Tab) => void;
    /** The names of the members. The last one is removed first. */
    members: string[];
    /** Without these, the buttons are disabled. If `add` returns a promise, the next addition waits for it. */
    add: (() => void | Promise<void>) | undefined;
    remove: ((name: string) => void) | undefined;
    /** What stands between the buttons in place of the plain number. */
    children?: Snippet;
  }
  const { current, choose, members, add, remove, children }: Props = $props();

  /** Settles once the latest addition has ended. */
  let latestAddition = Promise.resolve();
  /** The members that the current series of clicks has not removed yet. */
  let remaining: string[] = [];

  /** Which server comes next depends on the previous addition, whose result a quick second click has not seen. */
  function addInTurn() {
    latestAddition = Promise.allSettled([latestAddition]).then(() => add?.());
  }

  /** A server stays in `members` until the cluster knows that it leaves. So a series of clicks keeps its own list. */
  function removeLast({ detail: clickCount }: MouseEvent) {
    if (clickCount < 2) remaining = [...members];
    if (remaining.length > 1) remove?.(remaining.pop()!);
  }
</script>

<nav aria-label="Kind of cluster">
  {#each TABS as tab (tab.name)}
    <button aria-current={tab === current} onclick={() => choose(tab)}>{tab.label}</button>
  {/each}
</nav>
<div class="servers" role="group" aria-label="Servers">
  <span>Servers</span>
  <button
    class="plain-button"
    aria-label="Remove a server"
    title="Remove {members.at(-1)}"
    disabled={!remove || members.length < 2}
    onclick={removeLast}>
    −
  </button>
  {#if children}{@render children()}{:else}<b>{members.length}</b>{/if}
  <button class="plain-button" aria-label="Add a server" title="Add a server" disabled={!add} onclick={addInTurn}>
    +
  </button>
</div>

<style>
  nav {
    display: flex;
    padding: 3px;
    border-radius: 9px;
    background: var(--field);
    button {
      flex: auto;
      padding: 0.25em clamp(0.4em, 3vw - 30px, 1.4em);
      border-radius: 7px;
      color: var(--soft);
      font-size: var(--small);
      font-weight: 600;
      text-align: center;
      white-space: nowrap;
    }
    [aria-current='true'] {
      background: var(--card);
      box-shadow: 0 0 0 1px var(--line);
      color: var(--ink);
    }
  }
  .servers {
    display: flex;
    align-items: center;
    gap: 4px;
    color: var(--soft);
    font-size: var(--small);
    span {
      margin-right: 4px;
    }
    button {
      width: 2.15em;
      padding-inline: 0;
    }
  }
  b {
    width: 2em;
    color: var(--ink);
    text-align: center;
  }
  .servers :global(select) {
    width: 3.6em;
    padding-inline: 0.2em 0;
    border-color: transparent;
    font-weight: 700;
    text-align: center;
  }
  @media (width <= 520px) {
    nav {
      flex: 1;
    }
    .servers {
      gap: 0;
      span {
        display: none;
      }
    }
  }
</style>
