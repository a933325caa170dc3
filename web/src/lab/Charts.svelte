<script lang="ts">
  // A chart  of the run: what all clients see, or what the nodes send. A twin is dashed.
  import type { Overview } from 'kv-wasm';
  import { CHARTS, pathOf, roundUp } from './charts';

  const { overview, frame, last }: { overview: Overview; frame: number; last: number } = $props();

  let kind = $state<keyof typeof CHARTS>('success');
  const { name, warns, lines, unit, text, top: least } = $derived(CHARTS[kind]);
  const current = $derived(overview.samples.findLast((sample) => sample.frame <= frame));
  const all = $derived([...overview.samples, ...overview.twin_samples]);
  const top = $derived(roundUp(Math.max(least, ...lines.flatMap((line) => all.map((sample) => line(sample) ?? 0)))));
  const paths = $derived(lines.map((line) => pathOf(overview.samples, line, last, top)));
</script>

<div class="charts" role="group" aria-label="Charts">
  <div class="name">
    <select aria-label="Chart" bind:value={kind}>
      {#each Object.entries(CHARTS) as [value, { name }] (value)}<option {value}>{name}</option>{/each}
    </select>
    <output aria-live="off" aria-label={name}>{current ? text(current) : '–'}</output>
  </div>
  <svg viewBox="0 0 1 1" preserveAspectRatio="none" aria-hidden="true">
    <path class="axis" d="M0 0H1M0 .5H1M0 1H1" />
    {#each paths as d, index (index)}<path class:faint={index > 0} class:warns={warns && d.includes('V0')} {d} />{/each}
    <path class="twin" d={pathOf(overview.twin_samples, lines[0]!, last, top)} />
  </svg>
  <div class="scale" aria-hidden="true">
    <span>{top.toLocaleString('en')} {unit}</span><span>{(top / 2).toLocaleString('en')}</span><span>0</span>
  </div>
</div>

<style>
  .charts {
    display: grid;
    grid-template: auto 64px / minmax(0, 1fr) auto;
    row-gap: 10px;
    font-size: 12px;
    white-space: nowrap;
  }
  .name {
    display: flex;
    grid-column: 1 / -1;
    align-items: center;
    gap: 8px;
  }
  svg {
    width: calc(100% - 16px);
    height: 100%;
    margin: 0 8px;
    overflow: visible;
  }
  .scale {
    display: grid;
    align-content: space-between;
    margin-block: -0.5em;
    color: var(--muted);
    line-height: 1;
  }
  path {
    fill: none;
    stroke: var(--new);
    stroke-width: 2;
    vector-effect: non-scaling-stroke;
  }
  .faint {
    stroke-width: 1;
    opacity: 0.45;
  }
  .warns {
    stroke: var(--old);
  }
  .axis {
    stroke: var(--line);
    stroke-width: 1;
  }
  .twin {
    stroke: var(--ink);
    stroke-dasharray: 3 3;
  }
  output {
    min-width: 9.5em;
    font-weight: 600;
    font-variant-numeric: tabular-nums;
  }
</style>
