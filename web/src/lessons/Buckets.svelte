<script lang="ts">
  // A Merkle tree that two servers have compared, with the way to the buckets that differ.
  import type { Point } from './layout';

  const { buckets, at }: { buckets: boolean[]; at: Point } = $props();
  const WIDTH = 580;
  const step = $derived(WIDTH / buckets.length);
  const summary = $derived(
    `${buckets.filter((differs) => !differs).length} of its ${buckets.length} buckets are the same`,
  );
</script>

<g transform="translate({at.x} {at.y})">
  {#each buckets as differs, index (index)}
    {@const x = (index + 0.5) * step - WIDTH / 2}
    <g class:differs>
      <path d="M0 34C0 70 {x} 60 {x} 105" />
      <rect x={x - step * 0.36} y="105" width={step * 0.72} height={differs ? 32 : 22} rx="3" />
    </g>
  {/each}
  <circle cy="32" r="11" fill="var(--old)" />
  <text>the group that differed</text>
  <text y="158">{summary}</text>
</g>

<style>
  path {
    fill: none;
    stroke: var(--wire);
    stroke-width: 0.6;
  }
  rect {
    fill: var(--new-soft);
    stroke: var(--new);
  }
  .differs path {
    stroke: var(--old);
    stroke-width: 3.5;
  }
  .differs rect {
    fill: var(--old);
    stroke: var(--old);
  }
  text {
    fill: var(--soft);
    font-size: var(--stage-small);
    font-weight: 480;
  }
</style>
