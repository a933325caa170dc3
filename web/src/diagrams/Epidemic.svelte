<script lang="ts">
  // Shows how gossip spreads one piece of news. The servers stand in a grid, each with the round in which it learned
  // the news, and with a line to the server that told it. A bar chart counts the servers that know after each round.
  //
  // `gossip.watchers` has all members, `informed` those that know the news, and `tellings` the messages that are
  // carrying it now. `names` and `states` are indexed by server.
  import type { Gossip, State } from 'kv-wasm';
  import { count } from '../state/format';

  interface Props {
    gossip: Gossip;
    names: string[];
    states: State[];
    /** Passes a command to the simulator. */
    runCommand: (command: string) => void;
  }
  const { gossip, names, states, runCommand }: Props = $props();

  /** The chart has room for this many rounds from the start, so that its bars seldom move. */
  const ROUNDS_MIN = 5;
  /** With more bars than this, only the first has the word "round" before its number. */
  const LABELLED_BARS_MAX = 7;
  /** With more servers than this, the grid is dense: it has no room for names, or for jitter. */
  const ROOMY_SERVERS_MAX = 50;
  /** How far a server may stand from the middle of its cell, as a share of the cell. */
  const JITTER = 0.13;

  /** The commands that a click on a running server can give, with their labels. */
  const TOOLS = { news: 'start news', power: 'crash it' };
  let tool = $state<keyof typeof TOOLS>('news');

  const isDense = $derived(names.length > ROOMY_SERVERS_MAX);
  /** How many times wider than high the grid of servers should be. */
  const aspect = $derived(isDense ? 1.4 : 1.6);
  const columns = $derived(Math.ceil(Math.sqrt(names.length * aspect)));
  const rows = $derived(Math.ceil(names.length / columns));

  const informed = $derived(new Map(gossip.informed.map((server) => [server.node, server])));
  /** The latest round in which a server has learned the news. */
  const latestRound = $derived(Math.max(0, ...gossip.informed.map(({ round }) => round)));
  /** How many servers know the news, or are running and can still learn it. */
  const reachableCount = $derived(
    gossip.watchers.filter(({ node }) => states[node] === 'up' || informed.has(node)).length,
  );
  const bars = $derived(
    Array.from({ length: Math.max(ROUNDS_MIN, latestRound) + 1 }, (_, round) => knowingAfter(round)),
  );

  /** How many servers know the news after a round. A round that is still to come has no bar. */
  function knowingAfter(lastRound: number): number {
    return lastRound > latestRound ? 0 : gossip.informed.filter(({ round }) => round <= lastRound).length;
  }

  /** The place of a server, in percent. Standing a little off the grid keeps lines from covering each other. */
  function placeOf(node: number) {
    const offset = isDense ? 0 : JITTER;
    // The sine and the cosine only serve as repeatable noise.
    const column = (node % columns) + 0.5 + offset * Math.sin(node * 2.4);
    const row = Math.floor(node / columns) + 0.5 + offset * Math.cos(node * 3.7);
    return { x: (100 * column) / columns, y: (100 * row) / rows };
  }

  /** The attributes of a line that covers this percentage of the way from one server to another. */
  function lineBetween(from: number, to: number, percent = 100) {
    const start = placeOf(from);
    const end = placeOf(to);
    const x2 = start.x + ((end.x - start.x) * percent) / 100;
    const y2 = start.y + ((end.y - start.y) * percent) / 100;
    return { x1: `${start.x}%`, y1: `${start.y}%`, x2: `${x2}%`, y2: `${y2}%` };
  }

  function describe(node: number): string {
    const server = informed.get(node);
    if (states[node] !== 'up') return `${names[node]} is ${states[node]}`;
    if (!server) return `${names[node]} has no news`;
    if (server.from == null) return `${names[node]} started the news`;
    return `${names[node]} learned it from ${names[server.from]} in round ${server.round}`;
  }

  /** The text in the circle of a server. */
  function labelOf(node: number, round: number | undefined) {
    if (states[node] !== 'up') return '✕';
    if (round != null) return round;
    return isDense ? '' : names[node];
  }

  /** Uses the chosen tool on a running server. A server that is not running gets `power`, which undoes a crash. */
  function applyTool(node: number) {
    const command = states[node] === 'up' ? tool : 'power';
    runCommand(`${command} ${names[node]}`);
  }

  /** The server under the pointer or the focus. */
  let pointedServer = $state<number>();
  /** The servers through which the news has come to that server. Their lines stand out. */
  const routeOfNews = $derived.by(() => {
    const nodes = new Set<number>();
    let node = pointedServer;
    while (node != null) {
      nodes.add(node);
      node = informed.get(node)?.from;
    }
    return nodes;
  });
</script>

<div class="epidemic">
  <div class="tools" role="group" aria-label="What a click on a server does">
    <span>Click a server to</span>
    {#each Object.entries(TOOLS) as [name, label] (name)}
      <label><input type="radio" value={name} bind:group={tool} />{label}</label>
    {/each}
  </div>

  <div class="field" class:crowd={isDense} style:aspect-ratio="{columns} / {rows}" style:--columns={columns}>
    <svg aria-hidden="true">
      {#each gossip.informed as { node, from, round } (node)}
        {#if from != null}<line
            class:latest={round === latestRound && informed.size < reachableCount}
            class:way={routeOfNews.has(node)}
            {...lineBetween(from, node)} />{/if}
      {/each}
      {#each gossip.tellings as { number, from, to, percent } (number)}
        <line class="telling" {...lineBetween(from, to, percent)} />
      {/each}
    </svg>
    {#each gossip.watchers as { node } (node)}
      {@const round = informed.get(node)?.round}
      {@const { x, y } = placeOf(node)}
      <button
        class:knows={round !== undefined}
        class:origin={round === 0}
        class:down={states[node] !== 'up'}
        style:left="{x}%"
        style:top="{y}%"
        style:--age={(round ?? 0) / (bars.length - 1)}
        title={describe(node)}
        aria-label={describe(node)}
        onpointerenter={() => (pointedServer = node)}
        onpointerleave={() => (pointedServer = undefined)}
        onfocus={() => (pointedServer = node)}
        onblur={() => (pointedServer = undefined)}
        onclick={() => applyTool(node)}>
        {labelOf(node, round)}
      </button>
    {/each}
  </div>

  <div class="chart">
    <div>
      <b class="headline">{informed.size} of {reachableCount}</b>
      servers know{latestRound > 0 ? `, after ${count(latestRound, 'round')}` : ''}
    </div>
    <ol aria-label="Servers that know after each round">
      {#each bars as knowing, round (round)}
        <li style:--age={round / (bars.length - 1)}>
          <b>{knowing || ''}</b>
          <i class:origin={round === 0} style:height="calc(var(--tallest) * {knowing / Math.max(1, reachableCount)})"
          ></i>
          <span>{bars.length <= LABELLED_BARS_MAX || round === 0 ? 'round ' : ''}{round}</span>
        </li>
      {/each}
    </ol>
    <div class="legend">A circle shows the round in which its server learned. A line shows who told it.</div>
  </div>
</div>

<style>
  .epidemic {
    --tallest: 9em;
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    justify-content: center;
    gap: 0.3em 1.5em;
  }
  .field {
    position: relative;
    flex: 2 1 24em;
    max-width: calc(var(--columns) * 5.5em);
    container-type: inline-size;
  }
  /* On a slide, the height limits the field too. */
  :global(.slide) .field {
    max-width: min(var(--columns) * 5.5em, max(128vh - 300px, 380px));
  }
  svg {
    position: absolute;
    width: 100%;
    height: 100%;
  }
  line {
    stroke: var(--new);
    stroke-opacity: 0.3;
    stroke-width: 1.2;
  }
  .latest {
    stroke-opacity: 0.8;
  }
  .telling {
    stroke-dasharray: 3 3;
    stroke-opacity: 0.8;
  }
  .way {
    stroke: var(--ink);
    stroke-opacity: 1;
    stroke-width: 2.5;
  }
  button {
    position: absolute;
    width: clamp(24px, 58cqw / var(--columns), 3em);
    aspect-ratio: 1;
    border: 1px solid var(--wire);
    border-radius: 50%;
    background: var(--card);
    color: var(--muted);
    font-size: 11px;
    line-height: 1;
    text-align: center;
    white-space: nowrap;
    translate: -50% -50%;
    transition: background 300ms;
  }
  .crowd button {
    width: max(18px, 70cqw / var(--columns));
  }
  /* The later the round, the paler the blue. All of them are dark enough for white digits. */
  .knows,
  i {
    background: color-mix(in srgb, #14307c, #3f6fdc calc(100% * var(--age)));
  }
  .knows {
    border-color: transparent;
    color: #fff;
    font-size: 1em;
    font-weight: 700;
  }
  .origin {
    background: var(--ink);
    color: var(--ground);
  }
  .down {
    border: 1px dashed var(--muted);
    background: var(--field);
    color: var(--muted);
  }
  .chart {
    display: grid;
    flex: 1 1 16em;
    gap: 0.4em;
    max-width: 26em;
    color: var(--soft);
  }
  b {
    color: var(--ink);
  }
  .headline {
    font-size: 1.4em;
  }
  ol {
    display: flex;
    gap: 2%;
    height: calc(var(--tallest) + 2.8em);
  }
  li {
    display: flex;
    flex: 1;
    flex-direction: column;
    justify-content: end;
    min-width: 0;
    text-align: center;
    white-space: nowrap;
  }
  i {
    border-radius: 0.25em 0.25em 0 0;
    transition: height 200ms;
  }
  li span {
    border-top: 1px solid var(--wire);
    font-size: max(11px, 0.86em);
  }
  .legend {
    font-size: max(11px, 0.86em);
  }
  .tools {
    display: flex;
    flex: 1 1 100%;
    flex-wrap: wrap;
    align-items: center;
    justify-content: center;
    gap: 0 0.7em;
    color: var(--soft);
  }
  label {
    display: flex;
    align-items: center;
    gap: 0.3em;
    min-height: 24px;
    color: var(--ink);
  }
  input {
    accent-color: var(--new);
  }
  @container diagram (width < 480px) {
    .epidemic {
      --tallest: 3.5em;
    }
  }
</style>
