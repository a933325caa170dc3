<script lang="ts">
  // The tabs of the playground, and the number of servers.
  import type { Overview, Scene } from 'kv-wasm';
  import type { Figure } from '../figure/state.svelte';
  import { turnTo } from '../state/address';
  import { SERVERS_MAX, tabAddress, tabOf, TABS } from '../state/tabs';

  interface Props {
    figure: Figure;
    scene: Scene;
    keyspace: Overview['keyspace'];
    close: (() => void) | undefined;
  }
  const { figure, scene, keyspace, close }: Props = $props();

  const SIZES = [3, 5, 9, 30, 100];
  const { servers } = $derived(scene.picture);
  const members = $derived(servers.filter(({ state, note }) => state !== 'removed' && note !== 'leaving'));
  const count = $derived(members.length);

  /** A server that was removed comes back first, with an empty disk. */
  function add() {
    const removed = servers.find(({ state }) => state === 'removed');
    figure.give(removed ? `power ${removed.name}` : 'add');
  }
</script>

{#if close && !figure.isWhole}<button class="back" onclick={close}>← Back</button>{/if}
<nav aria-label="Kind of cluster">
  {#each TABS as tab (tab.name)}
    <button aria-current={figure.isWhole && tab.keyspace === keyspace} onclick={() => turnTo(tabAddress(tab))}>
      {tab.label}
    </button>
  {/each}
</nav>
<div class="servers" role="group" aria-label="Servers">
  <span>Servers</span>
  <button
    class="plain-button"
    aria-label="Remove a server"
    title="Remove {members.at(-1)?.name}"
    disabled={count < 2}
    onclick={() => figure.give(`dismiss ${members.at(-1)!.name}`)}>
    −
  </button>
  <select
    aria-label="Number of servers"
    onchange={({ currentTarget }) => turnTo(tabAddress(tabOf(keyspace), Number(currentTarget.value)))}>
    <option value="">{count}</option>
    {#each SIZES as size (size)}<option value={size}>Start over with {size}</option>{/each}
  </select>
  <button
    class="plain-button"
    aria-label="Add a server"
    title="Add a server"
    disabled={count >= SERVERS_MAX}
    onclick={add}>
    +
  </button>
</div>

<style>
  .back {
    color: var(--soft);
    font-weight: 600;
  }
  nav {
    display: flex;
    padding: 3px;
    border-radius: 9px;
    background: var(--field);
    button {
      flex: auto;
      padding: 0.25em clamp(0.4em, 1.2vw, 1.4em);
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
  select {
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
