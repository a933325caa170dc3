<script lang="ts" generics="Sample extends Period">
  // The lines of one chart, and the top of its scale. If the run has a twin (a copy with other settings), the twin's
  // main line is dashed. All paths lie in a box of 1 by 1, which is stretched to fit.
  import { highestOf, pathsOf, roundUp, type Chart, type Period, type Span } from './charts';

  interface Props {
    chart: Chart<Sample>;
    samples: Sample[];
    twinSamples: Sample[];
    span: Span;
  }
  const { chart, samples, twinSamples, span }: Props = $props();

  const top = $derived(roundUp(Math.max(highestOf(chart, samples), highestOf(chart, twinSamples))));
  const paths = $derived(chart.lines.map((line) => pathsOf(samples, line, span, top)));
</script>

<div class="plot" style:--colour="var(--{chart.colour})" aria-hidden="true">
  <svg viewBox="0 0 1 1" preserveAspectRatio="none">
    <path class="base" d="M0 1H1" />
    <path class="area" d={paths.at(-1)!.area} />
    {#each paths as { line }, index (index)}<path class:faint={index > 0} d={line} />{/each}
    <path class="twin" d={pathsOf(twinSamples, chart.lines[0]!, span, top).line} />
  </svg>
  <small>{top.toLocaleString('en')} {chart.unit}</small>
</div>

<style>
  .plot {
    position: relative;
    min-width: 0;
  }
  svg {
    position: absolute;
    width: 100%;
    height: 100%;
    overflow: visible;
  }
  path {
    fill: none;
    stroke: var(--colour);
    stroke-width: 1.8;
    stroke-linejoin: round;
    vector-effect: non-scaling-stroke;
  }
  .base {
    stroke: var(--line);
    stroke-width: 1;
  }
  .area {
    fill: var(--colour);
    fill-opacity: 0.12;
    stroke: none;
  }
  .faint {
    stroke-width: 1;
  }
  .twin {
    stroke: var(--ink);
    stroke-width: 1.5;
    stroke-dasharray: 3 3;
  }
  small {
    position: absolute;
    top: -0.15em;
    left: calc(100% + 8px);
    color: var(--muted);
    font-size: 11px;
    white-space: nowrap;
  }
</style>
