<script lang="ts">
  // Draws a picture: servers, cables, clients and messages. It knows nothing of where the picture comes from.
  import type { Inspected, Picture } from 'kv-wasm';
  import type { Hand } from './acts';
  import Client from './Client.svelte';
  import Ground from './Ground.svelte';
  import Icon from './Icon.svelte';
  import { islandsOf, RING_SERVERS_MAX } from './layout';
  import Server from './Server.svelte';

  interface Props {
    picture: Picture;
    /** Carries out the reader's clicks. Without it, the stage is only a picture. */
    hand?: Hand | undefined;
    label?: string;
    /** What a client would save next. */
    value?: string | undefined;
    /** The server or the message that stands out. */
    marked?: Inspected | null;
    /** Whether the servers are only a row of switches, because a diagram needs the room. */
    isOutline?: boolean;
    /** The key whose values the servers show. */
    followed?: string | undefined;
  }
  const {
    picture,
    hand,
    label = 'The cluster',
    value,
    marked = null,
    isOutline = false,
    followed = '',
  }: Props = $props();
  const { servers, clients, figures: measurements } = $derived(picture);

  /** The groups of servers in the outline: one for each island, which is a side of a split of the network. */
  const groups = $derived.by(() => {
    const all = [...servers.keys()];
    const islands = islandsOf(all, picture.cuts);
    return [...new Set(islands)].map((island) => all.filter((_, index) => islands[index] === island));
  });

  /** The numbers above the stage. If the clients count their things with icons, only plain measurements remain here. */
  const shownMeasurements = $derived.by(() => {
    const doClientsCount = clients.some(({ receipt }) => receipt.some(({ icon }) => icon));
    return doClientsCount ? measurements.filter(({ tone }) => tone === 'plain') : measurements;
  });
  const outlineDetail = $derived(servers.length > RING_SERVERS_MAX ? 'number' : 'name');
</script>

<div class="stage" class:outline={isOutline} role="group" aria-label={label} inert={!hand}>
  {#if shownMeasurements.length > 0}
    <p class="figures">
      {#each shownMeasurements as { text, tone }, index (index)}<b class:harm={tone === 'old'}>{text}</b>{/each}
    </p>
  {/if}
  {#if !isOutline}<Ground {picture} {hand} {value} {marked} {followed} />
  {:else}
    <div class="crowd">
      {#each clients as client (client.name)}<Client {client} {hand} {value} shape="flat" />{/each}
      {#each groups as nodes, index (index)}
        {#if index > 0}<i class="gap" role="img" aria-label="cut off from"><Icon name="unplug" /></i>{/if}
        <div class="crowd">
          {#each nodes as node (node)}
            <Server server={servers[node]!} {node} {hand} detail={outlineDetail} />
          {/each}
        </div>
      {/each}
    </div>
  {/if}
</div>

<style>
  .stage {
    display: flex;
    flex: var(--fill);
    flex-direction: column;
    min-width: 0;
    min-height: 0;
    overflow: clip;
    border-radius: 12px;
    background: var(--field);
    line-height: 1.2;
    user-select: none;
    container: stage / inline-size;
  }
  .outline {
    flex: none;
  }
  .figures,
  .crowd {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    justify-content: center;
    gap: 4px 0.6em;
  }
  /* A gap in the ground passes below the text. */
  .figures {
    z-index: 1;
    padding: 6px 6px 0;
    font-size: var(--small);
  }
  .stage > .crowd {
    padding: 6px 4px;
    font-size: var(--outline-text, clamp(12px, 2.2cqw, 15px));
  }
  .gap {
    display: grid;
    align-content: center;
    align-self: stretch;
    width: 1.7em;
    margin-block: -6px;
    padding-inline: 0.25em;
    background: var(--ground);
  }
  .crowd .crowd {
    gap: 3px;
    max-height: 30vh;
    overflow-y: auto;
    contain: paint;
  }
</style>
