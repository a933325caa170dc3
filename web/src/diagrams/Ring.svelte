<script lang="ts">
  // The ring: each partition or shard with its owners and its keys. The reader can drag a new server onto it.
  import type { Ring } from 'kv-wasm';
  import { count } from '../state/format';
  import Icon from '../stage/Icon.svelte';

  interface Props {
    ring: Ring;
    names: string[];
    key: string;
    keyspace: string;
    add: (() => void) | undefined;
  }
  const { ring, names, key, keyspace, add }: Props = $props();

  const TURN = 4_096;
  /** In percent of the picture: the outer radius of the ring, and its width. */
  const [RADIUS, WIDTH] = [41, 8];
  /** The most owners of an arc that are drawn, the most of its keys, and the most members in the legend. */
  const [BANDS_MAX, DOTS_MAX, LEGEND_MAX] = [5, 12, 12];
  /** None of them is red. */
  const HUES = [255, 90, 305, 190, 145, 65, 325, 225, 120];

  const home = $derived(ring.arcs.findIndex(({ span }) => ring.position < span[1]));
  const owners = $derived((ring.arcs[home]?.owners ?? []).map((node) => names[node]));
  const part = $derived(keyspace === 'eventual' ? 'partition' : 'shard');
  const legend = $derived(
    ring.members.length > LEGEND_MAX ? (ring.arcs[home]?.owners ?? []).slice(0, LEGEND_MAX) : ring.members,
  );
  const hasLabels = $derived(names.length < 10 && ring.arcs.flatMap(({ owners }) => owners).length <= 48);
  const colour = (node: number) => `oklch(${[0.58, 0.82, 0.68][node % 3]} 0.13 ${HUES[node % HUES.length]})`;

  function point(position: number, radius: number): [string, string] {
    const angle = (2 * Math.PI * position) / TURN;
    return [(50 + radius * Math.sin(angle)).toFixed(2), (50 - radius * Math.cos(angle)).toFixed(2)];
  }

  function arc([from, to]: [number, number], radius: number): string {
    const gap = Math.min(6, (to - from) / 10);
    const isLarge = Number(to - from - 2 * gap > TURN / 2);
    return `M${point(from + gap, radius)}A${radius} ${radius} 0 ${isLarge} 1 ${point(to - gap, radius)}`;
  }

  /** The keys of an arc, three abreast. */
  function dots([from, to]: [number, number], keys: number): string {
    const dot = (_: unknown, at: number) =>
      `M${point(from + ((to - from) * ((at % 3) + 0.75)) / 3.5, RADIUS - WIDTH - 2 - 2 * Math.floor(at / 3))}h0`;
    return Array.from({ length: Math.min(keys, DOTS_MAX) }, dot).join('');
  }

  let disc: HTMLElement;
  /** Where the drag of the new server began, how far it has come, and whether that is on the ring. */
  let drag = $state.raw<{ x: number; y: number; dx: number; dy: number; isOver: boolean } | null>(null);
  /** A drag ends with a click, which must not count. */
  let hasMoved = false;

  function move({ type, clientX, clientY, pointerId, currentTarget }: PointerEvent) {
    if (type === 'pointerdown') (currentTarget as Element).setPointerCapture(pointerId);
    else if (!drag) return;
    const [{ x, y } = { x: clientX, y: clientY }, box] = [drag ?? undefined, disc.getBoundingClientRect()];
    const isOver = Math.hypot(clientX - box.x - box.width / 2, clientY - box.y - box.height / 2) < 0.52 * box.width;
    hasMoved = Math.hypot(clientX - x, clientY - y) > 8;
    drag = type === 'pointerdown' || type === 'pointermove' ? { x, y, dx: clientX - x, dy: clientY - y, isOver } : null;
    if (type === 'pointerup' && isOver && hasMoved) add?.();
  }
</script>

<div class="ring">
  <div class="disc" class:over={drag?.isOver} bind:this={disc}>
    <svg viewBox="0 0 100 100" role="img" aria-label="{key} is in {part} {home}, on {owners.join(', ')}">
      {#each ring.arcs as { span, owners, moved, keys }, index (index)}
        {@const width = WIDTH / Math.min(owners.length, BANDS_MAX)}
        <g>
          <title>{part} {index}: {owners.map((node) => names[node]).join(', ')}</title>
          {#each owners.slice(0, BANDS_MAX) as node, band (band)}
            <path d={arc(span, RADIUS - (band + 0.5) * width)} style:stroke={colour(node)} stroke-width={width - 0.3} />
          {/each}
          {#if moved}<path class="mark" d={arc(span, RADIUS + 1.1)} />{/if}
          <path class="keys" class:moved d={dots(span, keys)} />
        </g>
      {/each}
      <path class="hand" d="M50 27V8" style:rotate="{(360 * (ring.position + 0.5)) / TURN}deg" />
    </svg>
    {#each hasLabels ? ring.arcs : [] as { span, owners }, index (index)}
      {@const [left, top] = point((span[0] + span[1]) / 2, RADIUS + 5.8)}
      <small style:left="{left}%" style:top="{top}%" aria-hidden="true">{owners.map((it) => it + 1).join('')}</small>
    {/each}
    <div class="middle">
      <b>{key.length > 12 ? `${key.slice(0, 11)}…` : key}</b>
      {owners.length > 3 ? count(owners.length, 'node') : owners.join(' ')}
    </div>
  </div>
  <div class="beside">
    {#if add}
      <button
        class="new-server"
        aria-label="n{names.length + 1}: drag it onto the ring, or press to add it"
        style:translate={drag && `${drag.dx}px ${drag.dy}px`}
        onpointerdown={move}
        onpointermove={move}
        onpointerup={move}
        onpointercancel={move}
        onclick={({ detail }) => (detail > 0 && hasMoved) || add()}>
        <Icon name="grip-vertical" />n{names.length + 1}
      </button>
      <p>Drag it onto the ring.</p>
    {/if}
    <ul aria-label="Members">
      {#each legend as node (node)}<li><i style:background={colour(node)}></i>{names[node]}</li>{/each}
    </ul>
    <p>
      {count(ring.keys, 'key')} in {count(ring.arcs.length, part)}.
      {#if ring.arcs.some(({ moved }) => moved) || ring.moved_keys > 0}
        <b>{ring.moved_keys} {ring.moving ? 'are getting' : 'got'} other owners</b>, in the marked arcs.
      {/if}
    </p>
  </div>
</div>

<style>
  .ring {
    display: flex;
    align-items: center;
    justify-content: center;
    gap: 0.8em;
  }
  .disc {
    position: relative;
    flex: 0 0 min(66cqw, 340px);
    border-radius: 50%;
    transition:
      scale 150ms,
      background 150ms;
  }
  :global(.full) .disc {
    flex-basis: min(66cqw, 58vh);
  }
  .over {
    background: var(--new-soft);
    scale: 1.04;
  }
  svg {
    display: block;
  }
  path {
    fill: none;
    transition:
      stroke 700ms,
      stroke-width 700ms;
  }
  .keys {
    stroke: var(--wire);
    stroke-width: 0.9;
    stroke-linecap: round;
  }
  .moved,
  .mark {
    stroke: var(--ink);
    stroke-width: 1.5;
  }
  .hand {
    stroke: var(--ink);
    stroke-width: 1;
    stroke-linecap: round;
    transform-origin: 50% 50%;
    transition: rotate 700ms;
  }
  small,
  .middle {
    position: absolute;
    color: var(--soft);
    text-align: center;
    translate: -50% -50%;
  }
  small {
    font-size: 11px;
    line-height: 1;
  }
  .middle {
    top: 50%;
    left: 50%;
    display: grid;
    b {
      font-size: 1.25em;
    }
  }
  b {
    color: var(--ink);
  }
  .beside {
    display: grid;
    flex: 0 1 13em;
    justify-items: center;
    gap: 0.5em;
  }
  .new-server {
    z-index: 2;
    display: flex;
    align-items: center;
    padding: 0.5em 1em 0.5em 0.4em;
    border-radius: 0.65em;
    background: var(--slate);
    box-shadow: var(--shadow);
    color: #fff;
    font-size: 1.2em;
    font-weight: 700;
    cursor: grab;
    touch-action: none;
    :global(svg) {
      width: 1.1em;
      height: 1.1em;
    }
  }
  ul {
    display: flex;
    flex-wrap: wrap;
    justify-content: center;
    gap: 0 0.7em;
  }
  i {
    display: inline-block;
    width: 0.8em;
    height: 0.8em;
    margin-right: 0.25em;
    border-radius: 50%;
  }
</style>
