<script lang="ts">
  // How the heartbeats of one server spread: which of them each server knows, and the timer that they reset.
  import type { Gossip, Heartbeat } from 'kv-wasm';
  import Swatch from './Swatch.svelte';

  interface Props {
    gossip: Gossip;
    names: string[];
    /** The server whose heartbeats are shown; by default, the last one. */
    followed: number | undefined;
    follow: (node: number) => void;
  }
  const { gossip, names, followed, follow }: Props = $props();

  /** How many of the latest heartbeats are shown. */
  const BEATS = 6;
  /** A row of hearts is two paths, because each separate icon would cost time in every frame. */
  const PITCH = 40;
  const HEARTS = Array.from(
    { length: BEATS },
    (_, index) => `M${(index + 0.5) * PITCH} 21l-8.4 -8.4a5.4 5.4 0 1 1 8.4 -6.6a5.4 5.4 0 1 1 8.4 6.6z`,
  );
  const observers = $derived(gossip.tables.map(([node]) => node));
  const subject = $derived(observers.find((it) => it === followed) ?? observers.at(-1)!);
  const known = (node: number) => gossip.tables.find(([it]) => it === node)?.[1].find((it) => it.node === subject);
  const newest = $derived(Math.max(BEATS, ...observers.map((node) => known(node)?.count ?? 0)));
  const beats = $derived(Array.from({ length: BEATS }, (_, index) => newest - BEATS + 1 + index));
  /** In tenths, so that a large table changes seldom. */
  const silence = ({ silence_ms: [silent, allowed] }: Heartbeat, steps: number) =>
    allowed && Math.min(steps, Math.floor((steps * silent) / allowed)) / steps;
</script>

{#if names.length > 9}
  <div class="many">
    {#each gossip.tables[0]?.[1] ?? [] as row (row.node)}
      <span
        class:suspected={row.suspected}
        title={row.suspected ? 'suspected' : undefined}
        style:--silence={silence(row, 4)}>
        {names[row.node]}{row.suspected ? ' ✕' : ''}
      </span>
    {/each}
  </div>
  <p>A cell fills while its server is silent. When it is full, that server is suspected.</p>
{:else}
  <div class="follow" role="group" aria-label="Whose heartbeats">
    Heartbeats of
    {#each observers as node (node)}
      <button
        class="plain-button"
        aria-label="Follow {names[node]}"
        aria-pressed={node === subject}
        onclick={() => follow(node)}>
        {names[node]}
      </button>
    {/each}
  </div>
  <table>
    <thead>
      <tr>
        <td></td>{#each beats as beat, index (index)}<th scope="col">{beat}</th>{/each}<th scope="col">silence</th>
      </tr>
    </thead>
    <tbody>
      {#each [subject, ...observers.filter((it) => it !== subject)] as node (node)}
        {@const row = known(node)}
        <tr class:own={node === subject}>
          <th scope="row"><Swatch {node} />{names[node]} {node === subject ? 'sent' : 'has'}</th>
          {#if row}
            {@const had = Math.max(0, BEATS - (newest - row.count))}
            <td colspan={BEATS}>
              <svg class="icon" viewBox="0 0 {BEATS * PITCH} 24" role="img" aria-label="up to {row.count}">
                <path class="known" d={HEARTS.slice(0, had).join('')} /><path d={HEARTS.slice(had).join('')} />
              </svg>
            </td>
            <td class="timer">
              {#if row.suspected}<b title="suspected">suspected</b>
              {:else if node !== subject}<div><i style:scale="{silence(row, 40)} 1"></i></div>{/if}
            </td>
          {:else}<td class="down" colspan={BEATS + 1}>no power</td>{/if}
        </tr>
      {/each}
    </tbody>
  </table>
{/if}

<style>
  .follow {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    justify-content: center;
    gap: 3px;
    color: var(--soft);
    button {
      padding: 0.25em 0.5em;
    }
  }
  table {
    width: min(100%, 30em);
    margin-inline: auto;
    table-layout: fixed;
    text-align: center;
    white-space: nowrap;
  }
  thead {
    color: var(--muted);
    font-variant-numeric: tabular-nums;
    th {
      font-weight: 400;
    }
    td {
      width: 5em;
    }
    th:last-child {
      width: 6em;
    }
  }
  tbody th {
    font-weight: 600;
    text-align: left;
  }
  svg {
    width: 100%;
    stroke: var(--cable);
    vertical-align: middle;
  }
  .known {
    fill: var(--new);
    stroke: var(--new);
  }
  .own .known {
    fill: var(--term-ink);
    stroke: var(--term-ink);
  }
  .down {
    color: var(--muted);
  }
  .timer div {
    height: 0.6em;
    overflow: hidden;
    border-radius: 1em;
    background: var(--line);
  }
  i {
    display: block;
    height: 100%;
    background: var(--old);
    transform-origin: left;
  }
  b,
  .suspected {
    color: var(--old);
    font-weight: 700;
  }
  .many {
    display: grid;
    grid-template-columns: repeat(auto-fill, minmax(3.8em, 1fr));
    gap: 3px;
    font-size: 11px;
    text-align: center;
    span {
      padding-block: 0.4em;
      background: linear-gradient(var(--old-soft) 0 0) left / calc(100% * var(--silence)) no-repeat var(--field);
      white-space: nowrap;
    }
  }
</style>
