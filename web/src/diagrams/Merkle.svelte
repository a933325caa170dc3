<script lang="ts">
  // Draws the Merkle trees of two nodes side by side, to show how comparing hashes leads to the keys that differ.
  //
  // Below the root, a tree has a level of partitions, a level of buckets, and then keys. Each level shows a few
  // branches, each as `[number, hash on the first node, hash on the second]`. One branch is "open": the next level
  // shows its children. Both trees are open along the same path, and a click opens another.
  //
  // `trees.contest` has the version vectors that decide between the two copies of one key.
  import type { Focus, Merkle } from 'kv-wasm';
  import { root } from '../state/address';
  import { count } from '../state/format';
  import Swatch from './Swatch.svelte';
  import { compare, counterText, writersWorthShowing } from './vectors';

  interface Props {
    trees: Merkle;
    names: string[];
    open: (part: Pick<Focus, 'partition' | 'bucket'>) => void;
  }
  const { trees, names, open }: Props = $props();

  /** The root of the site. While the book is built, there is no document to ask, and the diagram is in a chapter. */
  const site = import.meta.env.SSR ? '../' : root();
  const DEPTH = { partitions: 0, buckets: 1 };
  const LEVELS = ['partition', 'bucket'];
  /** In percent of a tree's width: its middle, and the distance between two branches. */
  const MIDDLE = 50;
  const BRANCH_SPACING = 20;

  /** For each level, how many of its hashes differ. */
  const summary = $derived(
    trees.levels.map(({ count: [all, different] }, depth) => `${different || 'none'} of ${all} ${LEVELS[depth]}s`),
  );
  const doKeysDiffer = $derived(trees.keys.some(([, onFirst, onSecond]) => onFirst !== onSecond));

  /** The middle of a branch, in percent of the tree's width. The branches of a level are centred. */
  function branchX(depth: number, place: number): number {
    const middlePlace = (trees.levels[depth]!.branches.length - 1) / 2;
    return MIDDLE + BRANCH_SPACING * (place - middlePlace);
  }

  /** The middle of the open branch of a level. At depth -1, that is the root. */
  function openBranchX(depth: number): number {
    const level = trees.levels[depth];
    if (!level) return MIDDLE;

    const place = level.branches.findIndex(([number]) => number === level.open);
    return branchX(depth, place);
  }

  /** The path of a curve from a parent down to a child, in a box that is 10 high. */
  const curveBetween = (from: number, to: number) => `M${from} 0C${from} 6 ${to} 4 ${to} 10`;

  function openBranch(depth: number, number: number) {
    if (depth === DEPTH.partitions) open({ partition: number });
    else open({ partition: trees.levels[DEPTH.partitions]!.open, bucket: number });
  }

  const shownWriters = $derived(trees.contest ? writersWorthShowing(...trees.contest.vectors) : []);
  const omission = $derived.by(() => {
    const omitted = (trees.contest?.writers.length ?? 0) - shownWriters.length;
    return omitted > 0 ? `, without ${count(omitted, 'equal counter')}` : '';
  });

  /** Which copy of the key in `trees.contest` wins, and why. */
  const verdict = $derived.by(() => {
    if (!trees.contest) return '';
    const [first, second] = trees.nodes.map((node) => names[node]);
    const wins = (winner?: string, loser?: string) => `${winner} wins: it has seen all that ${loser} has, and more.`;

    switch (compare(...trees.contest.vectors)) {
      case 'after':
        return wins(first, second);
      case 'before':
        return wins(second, first);
      case 'concurrent':
        return 'Neither wins: each has a write that the other lacks.';
      case 'equal':
        return 'Both have seen the same writes.';
    }
  });
</script>

{#if trees.levels.length === 0}
  <p>{names[trees.nodes[0]]} or all nodes that share keys with it are down.</p>
{:else}
  <div class="trees" role="group" aria-label="Two Merkle trees">
    {#each trees.nodes as node, side (side)}
      <div class="tree">
        <b class="root"><Swatch {node} />{names[node]}</b>
        {#each trees.levels as level, depth (depth)}
          <svg viewBox="0 0 100 10" preserveAspectRatio="none" aria-hidden="true">
            {#each level.branches as [number, onFirst, onSecond], place (number)}
              <path
                class:differs={onFirst !== onSecond}
                class:open={number === level.open}
                d={curveBetween(openBranchX(depth - 1), branchX(depth, place))} />
            {/each}
          </svg>
          <div class="level">
            {#each level.branches as [number, ...hashes] (number)}
              {@const differs = hashes[0] !== hashes[1]}
              {@const sign = differs ? '≠' : '='}
              {@const comparison = differs ? 'different' : 'equal'}
              <button
                class:differs
                class:open={number === level.open}
                aria-label="{sign} {hashes[side]}: {LEVELS[depth]} {number} of {names[node]}, {comparison}. Open"
                onclick={() => openBranch(depth, number)}>
                <b>{sign}</b>{hashes[side]}
              </button>
            {/each}
          </div>
        {/each}
        <svg viewBox="0 0 100 10" preserveAspectRatio="none" aria-hidden="true">
          <path class="open" class:differs={doKeysDiffer} d={curveBetween(openBranchX(DEPTH.buckets), MIDDLE)} />
        </svg>
        <ul>
          {#each trees.keys as [key, ...values], row (row)}
            {@const differs = values[0] !== values[1]}
            <li class:differs>
              {differs ? '≠' : ''}
              {key}: {values[side] || 'nothing'}
            </li>
          {:else}<li>no keys</li>{/each}
        </ul>
        {#if trees.contest}
          {@const { writers, vectors } = trees.contest}
          <div class="vector">
            {#each shownWriters as place (place)}
              {@const counter = vectors[side]![place]!}
              {@const otherCounter = vectors[1 - side]![place]!}
              <span class:behind={counter < otherCounter}>
                {counter === 0 ? 'no write' : `up to write ${counterText(counter)}`} of {writers[place]}
              </span>
            {/each}
          </div>
        {/if}
      </div>
    {/each}
  </div>
  {#if trees.contest}
    <p class="verdict">
      These are the <a href="{site}order/#vectors">version vectors</a> of “{trees.contest.key}”{omission}. {verdict}
    </p>
  {/if}
  <p>Hashes that differ now: {summary[0]}, and {summary[1]} in partition {trees.levels[0]?.open}.</p>
{/if}

<style>
  .trees {
    display: grid;
    grid-template-columns: repeat(2, minmax(0, 22em));
    justify-content: center;
    gap: 0.6em;
    font-size: clamp(11px, 2.5cqw, 16px);
    text-align: center;
  }
  .root {
    display: inline-block;
    padding: 0.2em 0.9em;
    border-radius: 0.5em;
    background: var(--slate);
    color: #fff;
    font-size: 1.15em;
  }
  svg {
    display: block;
    width: 100%;
    height: 2em;
  }
  path {
    fill: none;
    stroke: var(--cable);
    stroke-width: 1.5;
    vector-effect: non-scaling-stroke;
  }
  path.open {
    stroke: var(--ink);
    stroke-width: 2.5;
  }
  path.differs {
    stroke: var(--old);
  }
  .level {
    display: flex;
    justify-content: center;
  }
  button {
    display: grid;
    width: 19%;
    margin-inline: 0.5%;
    padding-block: 0.1em;
    border: 1.5px solid var(--line);
    border-radius: 0.5em;
    color: var(--soft);
    text-align: center;
  }
  button:hover,
  button.open {
    border-color: var(--ink);
  }
  ul {
    min-height: 5.6em;
    padding: 0.2em;
    border-radius: 0.6em;
    background: var(--field);
    color: var(--soft);
    text-align: center;
  }
  .vector {
    display: flex;
    flex-wrap: wrap;
    justify-content: center;
    gap: 2px;
    margin-top: 0.3em;
    span {
      padding: 0.1em 0.5em;
      border: 1.5px solid var(--wire);
      border-radius: 0.5em;
    }
    .behind {
      border-color: var(--old);
      color: var(--old);
    }
  }
  a {
    color: var(--new);
    text-decoration: underline;
  }
  p.verdict {
    color: var(--ink);
  }
  :is(button, li).differs {
    border-color: var(--old);
    border-radius: 0.5em;
    background: var(--old-soft);
    color: var(--old);
    font-weight: 600;
  }
</style>
