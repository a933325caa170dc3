<script lang="ts" generics="Sample extends Period">
  // Several charts over one time axis, each on one line with its name, its latest number and its scale. Time is counted
  // in frames. The axis marks each "act", such as "n4 crashed", and is also the timeline: dragging on it goes to another
  // moment.
  import type { Act } from 'kv-wasm';
  import type { Snippet } from 'svelte';
  import { labelsOf, placeOf, within, type Chart, type Period, type Span } from './charts';
  import Plot from './Plot.svelte';
  import { ticksOf, type Clock } from './time-axis';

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
    clock?: Clock;
    /** The frame that is shown, and its name for screen readers. */
    position: number;
    positionText?: string;
    /** The last frame that can be shown. The axis may reach beyond it. */
    length: number;
    seek: (frame: number) => void;
    /** What stands before the axis. */
    children: Snippet;
  }
  const {
    charts,
    samples,
    recent,
    twin,
    acts,
    span,
    clock = 'run',
    position,
    positionText,
    length,
    seek,
    children,
  }: Props = $props();
  /** The width of the axis in pixels. 600 stands in until the axis is measured. */
  let axisWidth = $state(600);

  const shownSamples = $derived(within(samples, span));
  const twinSamples = $derived(within(twin?.samples ?? [], span));
  const shownActs = $derived(acts.filter(({ frame }) => span.from <= frame && frame <= span.to));
  const ticks = $derived(ticksOf(span, axisWidth, clock));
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

<section aria-label="Charts">
  <div class="rows" class:twinned={twin} class:bare={charts.length === 0}>
    <div class="range">{@render children()}</div>

    {#each charts as chart (chart.name)}
      <div class="number">
        <span class="name">{twin ? chart.shortName : chart.name}</span>
        <span class="short">{chart.shortName}</span>
        <output
          aria-live="off"
          aria-label={chart.name}
          style:color={chart.warns?.(recent) ? `var(--${chart.colour})` : undefined}>
          {#each numberPartsOf(chart) as part, index (index)}<span>{part}</span>{/each}
        </output>
      </div>
      <Plot {chart} samples={shownSamples} {twinSamples} {span} />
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
      {#each ticks as { frame, text } (frame)}
        <small class="time" style:left="{100 * placeOf(frame, span)}%" aria-hidden="true">{text}</small>
      {/each}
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
  </div>
</section>

<style>
  section {
    border: 1px solid var(--line);
    border-radius: 12px;
    line-height: 1.2;
    white-space: nowrap;
    contain: layout paint;
    container: charts / inline-size;
  }
  /* The first row has the labels of the acts. The times lie in the padding below, and the scales in that on the right. */
  .rows {
    --row: clamp(15px, 7.4vh - 26px, 52px);
    --times: 15px;
    position: relative;
    display: grid;
    grid-template: 21px / 266px minmax(0, 1fr);
    grid-auto-rows: var(--row);
    gap: clamp(4px, 0.8vh, 7px) 10px;
    margin: 4px 66px calc(var(--times) + 2px) 12px;
  }
  .twinned {
    grid-template-columns: 206px minmax(0, 1fr);
  }
  .range {
    display: flex;
    grid-column: 1 / -1;
    align-items: center;
    color: var(--muted);
    font-size: 12px;
    :global(:is(button, select) + span) {
      display: none;
    }
  }
  .number {
    display: flex;
    align-items: baseline;
    align-self: center;
    justify-content: space-between;
    gap: 4px;
    color: var(--soft);
    font-size: 12.5px;
  }
  .name,
  .short {
    overflow: hidden;
    text-overflow: ellipsis;
  }
  .short {
    display: none;
  }
  output {
    color: var(--ink);
    font-size: 14px;
    font-weight: 700;
    font-variant-numeric: tabular-nums;
    span + span {
      font-size: 12.5px;
      font-weight: 400;
    }
  }
  /* The axis lies on top of all plots, so that a mark runs through them, and a drag anywhere moves the position. */
  .axis {
    position: absolute;
    grid-column: 2;
    inset: 0;
    svg {
      position: absolute;
      top: 20px;
      width: 100%;
      height: calc(100% - 20px);
      overflow: visible;
      stroke: var(--wire);
      stroke-dasharray: 3 3;
    }
    path {
      vector-effect: non-scaling-stroke;
    }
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
    border-top: 6px solid var(--soft);
    content: '';
  }
  .time {
    position: absolute;
    top: 100%;
    color: var(--muted);
    font-size: 11px;
    line-height: calc(var(--times) + 2px);
    translate: -50%;
  }
  /* The invisible slider sticks out by half its thumb on each side, so that the pointer and the line meet. */
  input {
    position: absolute;
    left: -8px;
    width: calc(100% + 16px);
    height: calc(100% + var(--times));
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

  /* With little width, the names are short, and each chart has one number. */
  @container charts (width < 480px) {
    .rows {
      --row: 15px;
      grid-template-columns: 132px minmax(0, 1fr);
      gap: 3px 8px;
      margin-inline: 8px 56px;
    }
    .number {
      font-size: 11px;
    }
    .name,
    output span + span {
      display: none;
    }
    .short {
      display: block;
    }
    output {
      font-size: 12.5px;
    }
  }

  /* Without charts, only the timeline is left. */
  .rows.bare {
    grid-template: 26px / 110px minmax(0, 1fr);
    margin-right: 24px;
    .axis {
      background: linear-gradient(var(--cable) 0 0) 0 22px / 100% 2px no-repeat;
    }
  }
</style>
