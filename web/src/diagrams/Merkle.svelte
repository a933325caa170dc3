<script lang="ts">
  // The Merkle trees of two nodes, side by side. Both are open along the same path, and a click opens another.
  import type { Focus, Merkle } from 'kv-wasm';
  import { pressable } from './pressable';

  interface Props {
    trees: Merkle;
    names: string[];
    open: (part: Pick<Focus, 'partition' | 'bucket'>) => void;
  }
  const { trees, names, open }: Props = $props();

  const LEVELS = ['partition', 'bucket'];
  /** The width of a tree, and the distance between two branches and between two levels. */
  const [TREE, STEP, DROP] = [250, 48, 72];

  const x = (depth: number, place: number) => (place - ((trees.levels[depth]?.branches.length ?? 1) - 1) / 2) * STEP;
  /** Where the open branch of a level is; the root is above the first. */
  const parent = (depth: number) => {
    const level = trees.levels[depth];
    return level
      ? x(
          depth,
          level.branches.findIndex(([number]) => number === level.open),
        )
      : 0;
  };
  const summary = $derived(
    trees.levels.map(({ count: [all, different] }, depth) => `${different || 'none'} of ${all} ${LEVELS[depth]}s`),
  );
</script>

{#if trees.levels.length === 0}
  <p>{names[trees.nodes[0]]} or all nodes that share keys with it are down.</p>
{:else}
  <svg
    viewBox="0 0 {2 * TREE + 10} {2 * DROP + 78 + 19 * Math.max(trees.keys.length, 1)}"
    role="group"
    aria-label="Two Merkle trees">
    {#each trees.nodes as node, side (side)}
      <g transform="translate({TREE / 2 + side * (TREE + 10)} 14)">
        <text class="name">{names[node]}</text>
        {#each trees.levels as level, depth (depth)}
          {#each level.branches as [number, ...hashes], place (number)}
            {@const differs = hashes[0] !== hashes[1]}
            {@const label = `${LEVELS[depth]} ${number} of ${names[node]}, ${differs ? 'different' : 'equal'}`}
            {@const part = depth === 0 ? { partition: number } : { partition: trees.levels[0]!.open, bucket: number }}
            {@const [left, top] = [x(depth, place), DROP * (depth + 1)]}
            <g class:differs class:open={number === level.open}>
              <path
                d="M{parent(depth - 1)} {top - DROP + (depth ? 18 : 12)}C{parent(depth - 1)} {top - 30} {left} {top
                  - 42} {left} {top - 18}" />
              <rect
                x={left - 22}
                y={top - 18}
                width="44"
                height="36"
                rx="7"
                {...pressable(label, 'Open', () => open(part))} />
              <text class="number" x={left} y={top - 8}>{number}</text>
              <text x={left} y={top + 7}>{hashes[side]}</text>
            </g>
          {/each}
        {/each}
        <path d="M{parent(1)} {2 * DROP + 18}C{parent(1)} {2 * DROP + 38} 0 {2 * DROP + 28} 0 {2 * DROP + 46}" />
        {#each trees.keys as [key, ...values], row (row)}
          <text class:differs={values[0] !== values[1]} y={2 * DROP + 58 + 19 * row}>
            {key}: {values[side] || 'nothing'}
          </text>
        {:else}
          <text class="number" y={2 * DROP + 58}>no keys</text>
        {/each}
      </g>
    {/each}
  </svg>
  <p>Hashes that differ now: {summary[0]}, and {summary[1]} in partition {trees.levels[0]?.open}.</p>
{/if}

<style>
  svg {
    flex: 0 1 auto;
    min-height: 120px;
    max-height: 420px;
    font-size: 14px;
    font-weight: 560;
    text-anchor: middle;
  }
  text {
    fill: var(--ink);
    dominant-baseline: central;
    pointer-events: none;
  }
  .name {
    font-size: 18px;
    font-weight: 680;
  }
  .number {
    fill: var(--soft);
    font-size: 11px;
    font-weight: 450;
  }
  path {
    fill: none;
    stroke: var(--wire);
  }
  rect {
    fill: var(--card);
    stroke: var(--wire);
    cursor: pointer;
  }
  .open :is(rect, path) {
    stroke: var(--ink);
    stroke-width: 2.5;
  }
  .differs :is(rect, path) {
    stroke: var(--old);
  }
  .differs rect {
    fill: var(--old-soft);
  }
  .differs text,
  text.differs {
    fill: var(--old);
  }
</style>
