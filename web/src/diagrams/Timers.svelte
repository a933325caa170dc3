<script lang="ts">
  // The failure detector. One server is the subject. Every other server shows the latest heartbeat that it has of the
  // subject, and a timer of the silence since then.
  import type { Gossip, Heartbeat, State } from 'kv-wasm';
  import { RING_SERVERS_MAX } from '../stage/layout';
  import Swatch from './Swatch.svelte';

  interface Props {
    gossip: Gossip;
    names: string[];
    states: State[];
    showTimersOf: (node: number) => void;
  }
  const { gossip, names, states, showTimersOf }: Props = $props();

  const subjectName = $derived(names[gossip.subject]);
  // A watcher is a server with what it knows of the subject. Its `heartbeat` is missing while it is down.
  const ownHeartbeat = $derived(gossip.watchers.find(({ node }) => node === gossip.subject)?.heartbeat);
  const otherWatchers = $derived(gossip.watchers.filter(({ node }) => node !== gossip.subject));

  const seconds = (ms: number) => (ms / 1_000).toFixed(1);

  /** In how many steps a timer fills. The cells for many servers use few, so that they seldom have to be redrawn. */
  const FILL_STEPS = { cell: 4, bar: 50 };

  /** How full a timer is, from 0 to 1, rounded down to a multiple of 1 / `steps`. */
  function fullness({ silent_ms, allowed_ms }: Heartbeat, steps: number): number {
    const elapsed = Math.floor((steps * silent_ms) / Math.max(1, allowed_ms));
    return Math.min(steps, elapsed) / steps;
  }
</script>

<p>
  <select
    aria-label="Whose heartbeats"
    value={gossip.subject}
    onchange={(event) => showTimersOf(Number(event.currentTarget.value))}>
    {#each gossip.watchers as { node } (node)}<option value={node}>{names[node]}</option>{/each}
  </select>
  {#if !ownHeartbeat}is down, and sends no heartbeats.
  {:else if states[gossip.subject] === 'frozen'}is frozen after heartbeat {ownHeartbeat.count}.
  {:else}has sent heartbeat {ownHeartbeat.count}.{/if}
</p>
{#if names.length > RING_SERVERS_MAX}
  <div class="many">
    {#each otherWatchers as { node, heartbeat } (node)}
      <span
        class:suspects={heartbeat?.suspected}
        class:down={!heartbeat}
        title={heartbeat?.suspected ? `suspects ${subjectName}` : undefined}
        style:--silence={heartbeat ? fullness(heartbeat, FILL_STEPS.cell) : 0}>
        {names[node]}
      </span>
    {/each}
  </div>
  <p>
    Each cell fills while its server hears nothing new of {subjectName}. When it is full, it suspects {subjectName}.
  </p>
{:else}
  <table>
    <thead>
      <tr>
        <td></td>
        <th scope="col">has heartbeat</th>
        <th scope="col" colspan="2">silence since then</th>
      </tr>
    </thead>
    <tbody>
      {#each otherWatchers as { node, heartbeat } (node)}
        <tr>
          <th scope="row"><Swatch {node} />{names[node]}</th>
          {#if heartbeat}
            <td class="count">{heartbeat.count}</td>
            <td class="timer" class:full={heartbeat.suspected}>
              <div><i style:scale="{fullness(heartbeat, FILL_STEPS.bar)} 1"></i></div>
            </td>
            <td class="verdict">
              {#if heartbeat.suspected}<b class="suspects" title="suspects {subjectName}">suspects {subjectName}</b>
              {:else}{seconds(heartbeat.silent_ms)} of {seconds(heartbeat.allowed_ms)} s{/if}
            </td>
          {:else}<td colspan="3">is down</td>{/if}
        </tr>
      {/each}
    </tbody>
  </table>
{/if}

<style>
  table {
    width: min(100%, 30em);
    margin-inline: auto;
    border-spacing: 0.5em 0.6em;
    color: var(--soft);
    font-variant-numeric: tabular-nums;
    white-space: nowrap;
  }
  thead th {
    font-weight: 400;
  }
  tbody th,
  .count {
    color: var(--ink);
    font-weight: 600;
  }
  .count {
    text-align: center;
  }
  .timer {
    width: 100%;
    div {
      height: 1em;
      overflow: hidden;
      border-radius: 0.3em;
      background: var(--line);
    }
  }
  i {
    display: block;
    height: 100%;
    background: var(--new);
    transform-origin: left;
  }
  .full i {
    background: var(--old);
  }
  .verdict {
    min-width: 6.2em;
  }
  .suspects {
    color: var(--old);
    font-weight: 700;
  }
  .down {
    text-decoration: line-through;
  }
  .many {
    display: grid;
    grid-template-columns: repeat(auto-fill, minmax(2.7em, 1fr));
    gap: 2px;
    font-size: 11px;
    text-align: center;
    span {
      padding-block: 0.2em;
      background: linear-gradient(var(--old-soft) 0 0) left / calc(100% * var(--silence)) no-repeat var(--field);
      white-space: nowrap;
    }
  }
</style>
