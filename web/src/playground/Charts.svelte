<script lang="ts" generics="Sample extends Period">
  // Several charts over one time axis, each with its latest number beside it. Time is counted in frames. The axis marks
  // each "act", such as "n4 crashed", and is also the timeline: dragging on it goes to another moment.
  import type { Act } from 'kv-wasm';
  import type { Snippet } from 'svelte';
  import { labelsOf, placeOf, within, type Chart, type Period, type Span } from './charts';
  import Plot from './Plot.svelte';

  interface Props {
    charts: Chart<Sample>[];
    samples: Sample[];
    /** The sample whose numbers stand beside the charts. */
    recent: Sample;
    /** The samples of a copy of the run under other settings, which are drawn into the same charts. */
    twin?: { samples: Sample[]; recent: Sample } | undefined;
    acts: Act[];
    /** The frames that the axis covers. */
    span: Span;
    /** The frame that is shown, and its name for screen readers. */
    position: number;
    positionText?: string;
    /** The last frame that can be shown. The axis may reach beyond it. */
    length: number;
    seek: (frame: number) => void;
    /** What stands before the axis. */
    children: Snippet;
  }
  const { charts, samples, recent, twin, acts, span, position, positionText, length, seek, children }: Props = $props();
  /** The width of the axis in pixels. 600 stands in until the axis is measured. */
  let axisWidth = $state(600);

  const shownSamples = $derived(within(samples, span));
  const twinSamples = $derived(within(twin?.samples ?? [], span));
  const shownActs = $derived(acts.filter(({ frame }) => span.from <= frame && frame <= span.to));
  /** An SVG path with a vertical line at each act. Both of its coordinates go from 0 to 1. */
  const actMarksPath = $derived(shownActs.map(({ frame }) => `M${placeOf(frame, span).toFixed(4)} 0V1`).join(''));

  /**
   * The parts of the text beside a chart. "5 ms, 20 ms" becomes "5 ms" and ", 20 ms". With a twin, there is only room
   * for the first number of each run: "5 ms" and ", twin 7 ms".
   */
  function numberPartsOf(chart: Chart<Sample>): string[] {
    const partsOf = (sample: Sample) => chart.numberText(sample).split(/(?=, )/);
    const ownParts = partsOf(recent);
    if (!twin) return ownParts;

    // "3 of 64" becomes "3".
    const twinNumber = partsOf(twin.recent)[0]!.replace(/ of .*/, '');
    return [ownParts[0]!, `, twin ${twinNumber}`];
  }

  /** Goes to the frame under the thumb, which cannot pass the end of the run. */
  function drag({ currentTarget }: { currentTarget: HTMLInputElement }) {
    const frame = Math.min(currentTarget.valueAsNumber, length);
    currentTarget.valueAsNumber = frame;
    seek(frame);
  }
</script>

<section aria-label="Charts" style:--charts={charts.length} class:bare={charts.length === 0}>
  <div class="range">{@render children()}</div>

  {#each charts as chart (chart.name)}
    <div class="chart">
      <div class="number">
        <span class="name">{twin ? chart.name.replace(' and p99', '') : chart.name}</span><span class="short">
          {chart.shortName}
        </span>
        <output
          aria-live="off"
          aria-label={chart.name}
          style:color={chart.warns?.(recent) ? `var(--${chart.colour})` : undefined}>
          {#each numberPartsOf(chart) as part, index (index)}<span>{part}</span>{/each}
        </output>
      </div>
      <Plot {chart} samples={shownSamples} {twinSamples} {span} marks={actMarksPath} />
    </div>
  {/each}

  <div class="axis" bind:clientWidth={axisWidth}>
    <svg viewBox="0 0 1 1" preserveAspectRatio="none" aria-hidden="true"><path d={actMarksPath} /></svg>
    <ul aria-label="Acts">
      {#each labelsOf(shownActs, span, axisWidth) as label, index (index)}
        <li
          style:left="{label.left}px"
          style:width="{label.width}px"
          style:--mark="{placeOf(label.frame, span) * axisWidth - label.left}px">
          {label.label}
        </li>
      {/each}
    </ul>
    <input
      type="range"
      aria-label="Position in the run"
      aria-valuetext={positionText}
      min={span.from}
      max={span.to}
      value={position}
      oninput={drag} />
    <i style:left="{100 * placeOf(position, span)}%"></i>
  </div>
</section>

<style>
  section {
    --name: 12.5px;
    display: grid;
    grid-template: 22px repeat(var(--charts), clamp(36px, 4.5vh, 52px)) / 186px minmax(0, 1fr);
    gap: 7px 8px;
    padding: 7px 70px 10px 15px;
    border: 1px solid var(--line);
    border-radius: 12px;
    line-height: 1.2;
    white-space: nowrap;
    contain: layout paint;
  }
  .range {
    display: flex;
    align-items: center;
    gap: 0.5em;
    color: var(--muted);
    font-size: 12px;
    :global(:is(button, select) + span) {
      display: none;
    }
  }
  .chart {
    display: grid;
    grid-column: 1 / -1;
    grid-template-columns: subgrid;
  }
  .number {
    display: grid;
    align-content: center;
    color: var(--soft);
    font-size: var(--name);
  }
  .short {
    display: none;
  }
  output {
    color: var(--ink);
    font-size: 18px;
    font-weight: 700;
    font-variant-numeric: tabular-nums;
  }
  /* The axis lies on top of all plots, so that a drag anywhere on them moves the position. */
  .axis {
    position: relative;
    grid-area: 1 / 2 / -1;
    svg {
      position: absolute;
      top: 18px;
      width: 100%;
      height: 11px;
      stroke: var(--wire);
    }
    path {
      vector-effect: non-scaling-stroke;
    }
  }
  /* The axis covers the rows of the charts, so the grid would not put the charts there by itself. */
  .chart:nth-of-type(2) {
    grid-row: 2;
  }
  .chart:nth-of-type(3) {
    grid-row: 3;
  }
  .chart:nth-of-type(4) {
    grid-row: 4;
  }
  .chart:nth-of-type(5) {
    grid-row: 5;
  }
  li {
    position: absolute;
    padding-block: 2px;
    border: 1px solid var(--wire);
    border-radius: 1em;
    background: var(--card);
    font-size: 11.5px;
    font-weight: 600;
    text-align: center;
  }
  /* A label's arrow points at the mark of its own act, because the marks of other acts may be below the label too. */
  li::after {
    position: absolute;
    top: 100%;
    left: calc(var(--mark) - 5px);
    border: 4px solid transparent;
    border-top: 7px solid var(--soft);
    content: '';
  }
  /* The invisible slider sticks out by half its thumb on each side, so that the pointer and the line meet. */
  input {
    position: absolute;
    left: -8px;
    width: calc(100% + 16px);
    height: 100%;
    opacity: 0;
    cursor: ew-resize;
    touch-action: pan-y;
  }
  /* The line at the shown frame. */
  i {
    position: absolute;
    top: 20px;
    bottom: 0;
    width: 2px;
    margin-left: -1px;
    background: var(--ink);
    pointer-events: none;
  }
  i::before {
    position: absolute;
    top: -2px;
    left: -4px;
    width: 10px;
    height: 10px;
    border-radius: 50%;
    background: inherit;
    content: '';
  }
  input:focus-visible + i::before {
    outline: 3px solid var(--new);
    outline-offset: 2px;
  }
  .bare {
    grid-template: 30px / 100px minmax(0, 1fr);
    padding: 6px 20px 4px 15px;
  }
  .bare .axis {
    background: linear-gradient(var(--cable) 0 0) 0 22px / 100% 2px no-repeat;
  }

  /* With less room, the charts are one row of tiles below the axis. */
  @media (height < 780px), (width <= 1000px) {
    section:not(.bare) {
      /* This hides the labels of the scale in `Plot`. */
      --scale: none;
      grid-template: 28px 38px / repeat(var(--charts), minmax(0, 1fr));
      gap: 3px 16px;
      padding: 4px 14px 7px;
      .range {
        position: absolute;
        top: 15px;
        left: 14px;
      }
      .axis {
        grid-area: 1 / 1 / 2 / -1;
        margin-left: 104px;
        background: linear-gradient(var(--cable) 0 0) 0 22px / 100% 2px no-repeat;
      }
      .chart {
        grid-row: 2;
        grid-column: auto;
        grid-template-columns: auto minmax(0, 1fr);
        gap: 8px;
      }
    }
    section {
      --name: 12px;
    }
    .number {
      min-width: 7.5em;
    }
    output {
      font-size: 16px;
    }
  }
  @media (width <= 1000px) {
    section:not(.bare) {
      --name: 11px;
      grid-template-rows: 26px auto;
      gap: 0 8px;
      padding: 2px 8px 4px;
      .range {
        display: none;
      }
      .axis {
        margin-left: 0;
      }
      .chart {
        grid-template: auto 13px / minmax(0, 1fr);
        gap: 2px;
      }
    }
    .name,
    output span + span {
      display: none;
    }
    .short {
      display: block;
    }
    output {
      font-size: 14px;
    }
  }
</style>
