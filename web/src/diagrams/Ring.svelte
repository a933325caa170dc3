<script lang="ts">
  // The ring: each partition or shard in the colours of its owners, and the place to which the key's hash points.
  import type { Ring } from 'kv-wasm';
  import { count } from '../state/format';

  const { ring, names, key, keyspace }: { ring: Ring; names: string[]; key: string; keyspace: string } = $props();

  const TURN = 4_096;
  /** The outer radius of the ring, and its width. */
  const [RADIUS, WIDTH] = [88, 27];
  /** The most owners of an arc that are drawn, and the most members in the legend. */
  const [BANDS_MAX, LEGEND_MAX] = [5, 12];

  const home = $derived(ring.arcs.findIndex(({ span }) => ring.position < span[1]));
  const owners = $derived((ring.arcs[home]?.owners ?? []).map((node) => names[node]));
  const part = $derived(keyspace === 'eventual' ? 'partition' : 'shard');
  const legend = $derived(
    ring.members.length > LEGEND_MAX ? (ring.arcs[home]?.owners ?? []).slice(0, LEGEND_MAX) : ring.members,
  );

  /** Neighbours differ in hue and in lightness. */
  const colour = (node: number) => `oklch(${[0.62, 0.8, 0.5][node % 3]} 0.12 ${(250 + 137.5 * node) % 360})`;

  function arc([from, to]: [number, number], radius: number): string {
    const gap = Math.min(5, (to - from) / 10);
    const point = (position: number) => {
      const angle = (2 * Math.PI * position) / TURN;
      return `${(radius * Math.sin(angle)).toFixed(2)} ${(-radius * Math.cos(angle)).toFixed(2)}`;
    };
    return `M${point(from + gap)}A${radius} ${radius} 0 ${Number(to - from - 2 * gap > TURN / 2)} 1 ${point(to - gap)}`;
  }
</script>

<svg viewBox="-106 -106 212 212" role="img" aria-label="{key} is in {part} {home}, on {owners.join(', ')}">
  {#each ring.arcs as { span, owners, moved }, index (index)}
    {@const width = WIDTH / Math.min(owners.length, BANDS_MAX)}
    <g>
      <title>{part} {index}: {owners.map((node) => names[node]).join(', ')}</title>
      {#each owners.slice(0, BANDS_MAX) as node, band (band)}
        <path d={arc(span, RADIUS - (band + 0.5) * width)} style:stroke={colour(node)} stroke-width={width - 0.8} />
      {/each}
      {#if moved}<path d={arc(span, RADIUS + 3)} stroke="var(--ink)" stroke-width="2.5" />{/if}
    </g>
  {/each}
  <path class="hand" d="M0 -46V-96" style:rotate="{(360 * (ring.position + 0.5)) / TURN}deg" />
  <text class="key" y="-17">{key.length > 12 ? `${key.slice(0, 11)}…` : key}</text>
  <text y="0">{part} {home}</text>
  <text class="owners" y="15">{owners.length > 4 ? count(owners.length, 'node') : owners.join(' ')}</text>
</svg>
<ul aria-label="Members">
  {#each legend as node (node)}<li><i style:background={colour(node)}></i>{names[node]}</li>{/each}
</ul>
<p>
  {count(ring.keys, 'key')} in {count(ring.arcs.length, part)}.
  {#if ring.arcs.some(({ moved }) => moved) || ring.moved_keys > 0}
    {ring.moved_keys} {ring.moving ? 'are getting' : 'got'} other owners, in the marked arcs.
  {/if}
</p>

<style>
  svg {
    flex: 0 1 auto;
    min-height: 90px;
    max-height: 460px;
    text-anchor: middle;
  }
  path {
    fill: none;
    transition: stroke 600ms;
  }
  .hand {
    stroke: var(--ink);
    stroke-width: 2;
    stroke-linecap: round;
    transition: rotate 700ms;
  }
  text {
    fill: var(--soft);
    font-size: 10.5px;
    dominant-baseline: central;
  }
  .key,
  .owners {
    fill: var(--ink);
    font-weight: 680;
  }
  .key {
    font-size: 13px;
  }
  ul {
    display: flex;
    flex-wrap: wrap;
    justify-content: center;
    gap: 0 0.9em;
  }
  i {
    display: inline-block;
    width: 0.8em;
    height: 0.8em;
    margin-right: 0.3em;
    border-radius: 50%;
  }
</style>
