<script lang="ts">
  // Draws the hash ring as a band of arcs, one for each partition or shard. A partition has the colour of its first
  // owner. The arcs that have changed their owner can be lifted out of the band.
  //
  // If the reader follows a key, a hand like that of a clock points at its hash. The "walk" goes clockwise from there
  // to the key's owners, and each of its stops gets a numbered badge.
  import type { Ring, RingArc } from 'kv-wasm';
  import type { Snippet } from 'svelte';
  import { colourOf } from '../stage/scenery';
  import {
    badgePositions,
    CENTRE,
    curve,
    degreesOf,
    FULL_CIRCLE,
    arcOfKey,
    middleOf,
    pointAt,
    type Stop,
  } from './ring';

  interface Props {
    ring: Ring;
    names: string[];
    /** For each server, whether it is stopped. */
    down: boolean[];
    label: string;
    /** Whether the arcs are partitions. Otherwise they are shards. */
    isPartitioned: boolean;
    hasKey: boolean;
    walk: Stop[];
    /** Whether the arcs that have changed hands are lifted out of the ring. */
    showsMoves: boolean;
    /** What stands in the middle. */
    children: Snippet;
  }
  const { ring, names, down, label, isPartitioned, hasKey, walk, showsMoves, children }: Props = $props();

  /** In percent of the picture: the radius of the band's middle, its width, and how far an arc is lifted out. */
  const BAND_RADIUS = 35;
  const BAND_WIDTH = 12;
  const LIFT = 4;
  /** The radius of the arrow that shows the walk, outside the band. */
  const WALK_RADIUS = 46;
  /** The y at which the hand that points at the key touches the band, before the hand is rotated. */
  const HAND_TIP = CENTRE - BAND_RADIUS + BAND_WIDTH / 2;

  /** The most that is left free at each end of an arc. Like all positions on the ring, in 4,096ths of the circle. */
  const INSET_MAX = 7;
  /** How far the arrow extends beyond the last badge: 8 degrees. */
  const ARROW_OVERHANG = FULL_CIRCLE / 45;

  /** With more arcs than this, they have no labels. */
  const LABELS_MAX = 32;
  /** With more arcs than this, a label does not fit along its arc, and lies along the radius. */
  const WIDE_ARCS_MAX = 16;
  /** With more arcs than this, "shard 3" becomes "#3". */
  const LONG_NAMES_MAX = 8;
  const BADGES_MAX = 9;

  /** The index of the arc in which the key lies, or -1. */
  const keyArc = $derived(hasKey ? arcOfKey(ring) : -1);
  const badges = $derived(badgePositions(ring, walk.slice(0, BADGES_MAX)));
  const isLifted = (arc: RingArc) => showsMoves && arc.taken_from != null;
  const hasLifted = $derived(ring.arcs.some(isLifted));
  const labelledArcs = $derived(ring.arcs.length <= LABELS_MAX ? ring.arcs : []);

  /** Whether an arc has its full colour. If a key or a move is shown, the arcs that have no part in it fade. */
  function hasFullColour(arc: RingArc, index: number): boolean {
    if (!hasLifted && !hasKey) return true;
    return isLifted(arc) || index === keyArc || walk.some((stop) => stop.arc === index);
  }

  /** The SVG path of an arc. It is a little shorter than its span, which leaves a gap to its neighbours. */
  function pathOf({ span: [from, to] }: RingArc): string {
    const inset = Math.min(INSET_MAX, (to - from) / 10);
    return curve(from + inset, to - inset, BAND_RADIUS);
  }

  /** The CSS translation that moves a lifted arc away from the centre. */
  function liftOffsetOf(arc: RingArc): string | undefined {
    if (!isLifted(arc)) return undefined;
    const { x, y } = pointAt(middleOf(arc), LIFT);
    return `${x - CENTRE}px ${y - CENTRE}px`;
  }

  /**
   * The rotation of an arc's label. On a narrow arc, it lies along the radius. Otherwise, the name of a server stays
   * level, and the longer name of a shard lies along its arc. `% 180` keeps the text from being upside down.
   */
  function labelRotationOf(arc: RingArc): string | undefined {
    const degrees = degreesOf(middleOf(arc));
    if (ring.arcs.length > WIDE_ARCS_MAX) return `${(degrees % 180) - 90}deg`;
    return isPartitioned ? undefined : `${((degrees + 90) % 180) - 90}deg`;
  }

  function nameOf(arc: RingArc, index: number): string {
    if (isPartitioned) return names[arc.owners[0] ?? 0] ?? '';
    return ring.arcs.length > LONG_NAMES_MAX ? `#${index}` : `shard ${index}`;
  }
</script>

<div class="disc">
  <svg viewBox="0 0 100 100" role="img" aria-label={label}>
    {#each ring.arcs as arc, index (index)}
      {@const node = arc.owners[0] ?? 0}
      <path
        class="arc"
        class:faint={!hasFullColour(arc, index)}
        class:down={isPartitioned && down[node]}
        class:lifted={isLifted(arc)}
        d={pathOf(arc)}
        stroke-width={BAND_WIDTH}
        style:stroke={isPartitioned ? colourOf(node) : 'var(--slate)'}
        style:translate={liftOffsetOf(arc)}>
        <title>
          {isPartitioned ? 'partition' : 'shard'}
          {index}: {arc.owners.map((owner) => names[owner]).join(', ')}
        </title>
      </path>
    {/each}
    {#if badges.length > 1}
      {@const end = badges.at(-1)! + ARROW_OVERHANG}
      <path class="line" d={curve(badges[0]!, end, WALK_RADIUS)} />
      <path class="tip" d="M50 {CENTRE - WALK_RADIUS - 1.5}l2.6 1.5l-2.6 1.5z" style:rotate="{degreesOf(end)}deg" />
    {/if}
    {#if hasKey}
      <g class="hand" style:rotate="{degreesOf(ring.position + 0.5)}deg">
        <path class="line" d="M50 33V{HAND_TIP}" />
        <circle cx="50" cy={HAND_TIP} r="1.4" />
      </g>
    {/if}
  </svg>
  {#each labelledArcs as arc, index (index)}
    {@const { x, y } = pointAt(middleOf(arc), BAND_RADIUS + (isLifted(arc) ? LIFT : 0))}
    {@const isDown = isPartitioned && down[arc.owners[0] ?? 0]}
    <small
      class:strong={hasFullColour(arc, index) && !isDown}
      class:down={isDown}
      style:rotate={labelRotationOf(arc)}
      style:left="{x}%"
      style:top="{y}%"
      aria-hidden="true">
      {nameOf(arc, index)}
    </small>
  {/each}
  {#each badges as position, step (step)}
    {@const { x, y } = pointAt(position, WALK_RADIUS)}
    <small class="step" style:left="{x}%" style:top="{y}%" aria-hidden="true">{step + 1}</small>
  {/each}
  <div class="middle">{@render children()}</div>
</div>

<style>
  .disc {
    position: relative;
    flex: none;
    width: var(--disc, min(100cqw, 330px));
    container-type: inline-size;
  }
  :global(.full:not(.playground)) .disc {
    width: min(max(50cqw, 300px), 100cqw, max(80vh - 150px, 260px));
  }
  /* A row of servers and clients takes a part of the height. */
  :global(.full:not(.playground):has(.stage.outline)) .disc {
    width: min(max(50cqw, 300px), 100cqw, max(80vh - 255px, 260px));
  }
  :global(.embed) .disc {
    width: min(100cqw, max(100vh - 250px, 170px), 330px);
  }
  svg {
    display: block;
    fill: var(--ink);
  }
  .arc {
    fill: none;
    transition:
      stroke 700ms,
      stroke-opacity 300ms,
      translate 700ms;
  }
  .faint {
    stroke-opacity: 0.3;
  }
  .arc.down {
    stroke-opacity: 0.08;
  }
  .line {
    fill: none;
    stroke: var(--ink);
    stroke-width: 0.6;
    stroke-linecap: round;
  }
  .hand,
  .tip {
    transform-origin: 50% 50%;
  }
  .hand {
    transition: rotate 400ms;
  }
  small,
  .middle {
    position: absolute;
    font-size: max(11px, 4cqw);
    text-align: center;
    white-space: nowrap;
    translate: -50% -50%;
  }
  small {
    line-height: 1;
    pointer-events: none;
  }
  .strong {
    color: #fff;
    font-weight: 700;
  }
  small.down {
    color: var(--muted);
    text-decoration: line-through;
  }
  .step {
    width: 1.5em;
    border-radius: 50%;
    background: var(--ink);
    color: var(--ground);
    font-weight: 700;
    line-height: 1.5;
  }
  .middle {
    top: 50%;
    left: 50%;
    display: grid;
    justify-items: center;
    gap: 0.15em;
    color: var(--soft);
  }
</style>
