<script lang="ts">
  // A client: what its user was told last, and the buttons that this user has.
  import type { Device } from 'kv-wasm';
  import { ACTS, type Hand } from './acts';

  interface Props {
    client: Device;
    hand: Hand | undefined;
    /** What it would save next. */
    value: string | undefined;
    isCrowded: boolean;
  }
  const { client, hand, value, isCrowded }: Props = $props();
  const { name, told, note } = $derived(client);
</script>

<div
  class="client"
  class:harmed={told?.tone === 'old'}
  class:crowded={isCrowded}
  class:away={client.frozen || client.cut_off}
  role="group"
  aria-label={name}>
  <b>{name}</b>
  <p><strong class={told?.tone}>{told?.text}</strong> <small>{note}</small></p>
  <div>
    {#each ['write', 'read'] as const as verb (verb)}
      {#if hand?.can(verb, name)}
        <button class={verb} data-move="{verb} {name}" onclick={() => hand.make(verb, name)}>
          {ACTS[verb].label}{verb === 'write' && !isCrowded ? ` ${value}` : ''}
        </button>
      {/if}
    {/each}
  </div>
</div>

<style>
  .client {
    display: grid;
    gap: 0.25em;
    width: 8.6em;
    padding: 0.5em;
    border: 0.15em solid var(--ink);
    border-radius: 1em;
    background: var(--card);
    box-shadow: var(--shadow);
  }
  .away {
    border-style: dashed;
  }
  b,
  p {
    padding-inline: 0.3em;
  }
  p {
    display: grid;
    align-content: center;
    min-height: 2.7em;
    border-radius: 0.4em;
    overflow-wrap: anywhere;
  }
  strong {
    color: var(--tone);
    font-size: 1.1em;
  }
  small {
    color: var(--soft);
    font-size: 0.88em;
  }
  .harmed p {
    background: var(--harm-fill);
  }
  .harmed p * {
    color: #fff;
  }
  div div {
    display: grid;
    gap: 0.25em;
  }
  button {
    min-height: max(1.8em, 24px);
    padding: 0 0.4em;
    border: 1px solid var(--wire);
    border-radius: 0.5em;
    font-weight: 600;
    text-align: center;
    white-space: nowrap;
  }
  .write,
  button:hover {
    border-color: var(--ink);
    background: var(--ink);
    color: var(--ground);
  }
  .crowded {
    gap: 0;
    padding: 0.15em 0.3em 0.3em;
  }
  .crowded p {
    min-height: 2.3em;
  }
  .crowded div {
    grid-auto-flow: column;
  }
  @container (max-height: 220px) {
    button {
      min-height: 1.6em;
    }
  }
  @container (max-aspect-ratio: 8 / 5) {
    .client:not(.crowded) {
      grid-template-columns: minmax(0, 1fr) auto;
      gap: 0 0.2em;
      width: 14em;
      padding: 0.3em;
    }
    .client:not(.crowded) div {
      grid-area: 1 / 2 / 3;
      align-content: center;
    }
  }
</style>
