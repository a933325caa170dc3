<script lang="ts">
  // Four small charts on the axis of the timeline: what all clients see, and what the nodes send. A twin is dashed.
  import type { Overview } from 'kv-wasm';
  import { CHARTS, pathOf } from './charts';

  const { overview, frame, last }: { overview: Overview; frame: number; last: number } = $props();

  const current = $derived(overview.samples.findLast((sample) => sample.frame <= frame));
  const changes = $derived(overview.marks.filter(({ label }) => label.text.includes(' = ')));
  const charts = $derived(
    CHARTS.map((chart) => {
      const all = [...overview.samples, ...overview.twin_samples];
      const top = Math.max(chart.top, ...chart.lines.flatMap((line) => all.map((sample) => line(sample) ?? 0)));
      const paths = chart.lines.map((line) => pathOf(overview.samples, line, last, top));
      return { ...chart, paths, twin: pathOf(overview.twin_samples, chart.lines[0]!, last, top) };
    }),
  );
</script>

<div class="charts" role="group" aria-label="Charts">
  {#each charts as { name, warns, text, paths, twin }, row (name)}
    {@const [value, detail] = current ? text(current).split(', ') : ['–']}
    <span class="name" style:grid-row={row + 1}>{name}</span>
    <svg style:grid-row={row + 1} viewBox="0 0 1 1" preserveAspectRatio="none" aria-hidden="true">
      <path class="axis" d="M0 1H1" />
      {#each changes as change (change.number)}<path class="change" d="M{change.frame / last} -0.2V1.2" />{/each}
      {#each paths as d, index (index)}<path
          class:faint={index > 0}
          class:warns={warns && d.includes('V0')}
          {d} />{/each}
      <path class="twin" d={twin} />
    </svg>
    <output style:grid-row={row + 1} aria-live="off" aria-label={name}>
      {value}{#if detail}<span>, {detail}</span>{/if}
    </output>
  {/each}
</div>

<style>
  .charts {
    display: grid;
    grid-column: 1 / -1;
    grid-template-columns: subgrid;
    grid-auto-rows: clamp(15px, 2.5vh, 24px);
    align-items: center;
    padding-top: clamp(2px, 1vh, 12px);
    color: var(--muted);
    font-size: 12px;
    line-height: 1;
    white-space: nowrap;
  }
  .name {
    grid-column: 1;
  }
  svg {
    grid-column: 2;
    width: calc(100% - 16px);
    height: 72%;
    margin: 0 8px;
    overflow: visible;
  }
  path {
    fill: none;
    stroke: var(--new);
    stroke-width: 1.5;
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
  .change {
    stroke: var(--wire);
    stroke-width: 1;
  }
  .twin {
    stroke: var(--ink);
    stroke-dasharray: 3 3;
  }
  output {
    min-width: 9.5em;
    color: var(--ink);
    font-variant-numeric: tabular-nums;
  }
  @media (max-width: 760px) {
    .charts {
      grid-auto-rows: 13px;
      font-size: 11px;
    }
  }
  /* A narrow screen has the values beside their names, which leaves more room for the time. */
  @media (max-width: 760px) {
    output {
      grid-column: 1;
      justify-self: end;
      width: auto;
      min-width: 0;
    }
    output span {
      display: none;
    }
  }
</style>
