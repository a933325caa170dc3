<script lang="ts">
  // Gossip, in two pictures: how news spreads, and the timers with which servers notice that another has fallen silent.
  import type { Gossip, State } from 'kv-wasm';
  import { RING_SERVERS_MAX } from '../stage/layout';
  import Epidemic from './Epidemic.svelte';
  import Timers from './Timers.svelte';

  interface Props {
    gossip: Gossip;
    names: string[];
    states: State[];
    /** Whether the reader can choose the picture. Otherwise, the size of the cluster decides. */
    offersBoth: boolean;
    /** Shows the timers for a server or, without one, for the latest that has failed. */
    showTimersOf: (node?: number) => void;
    runCommand: (command: string) => void;
  }
  const { gossip, names, states, offersBoth, showTimersOf, runCommand }: Props = $props();

  const PICTURES = ['Timers', 'News'] as const;
  let chosen = $state<(typeof PICTURES)[number]>();
  const picture = $derived(chosen ?? (names.length > RING_SERVERS_MAX ? 'News' : 'Timers'));

  // `troubled` is the server that has frozen or crashed last, and `subject` the one whose timers are shown. When
  // another server fails, show its timers, even if the reader has chosen a different server before.
  let lastTroubled: Gossip['troubled'];
  $effect(() => {
    if (gossip.troubled === lastTroubled) return;
    lastTroubled = gossip.troubled;
    if (gossip.troubled == null) return;

    if (gossip.subject !== gossip.troubled) showTimersOf();
    if (offersBoth && states[gossip.troubled] === 'frozen') chosen = 'Timers';
  });
</script>

{#if offersBoth}
  <div role="group" aria-label="Picture of gossip">
    {#each PICTURES as name (name)}
      <button class="plain-button" aria-pressed={name === picture} onclick={() => (chosen = name)}>{name}</button>
    {/each}
  </div>
{/if}
{#if picture === 'News'}<Epidemic {gossip} {names} {states} {runCommand} />
{:else}<Timers {gossip} {names} {states} {showTimersOf} />{/if}

<style>
  div {
    display: flex;
    justify-content: center;
    gap: 4px;
  }
  button {
    padding-block: 0.15em;
  }
</style>
