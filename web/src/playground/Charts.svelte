<script lang="ts">
  // What the clients get, over one time axis. That axis marks each act, and is the timeline of the run.
  import type { Overview, Sample, Scene } from 'kv-wasm';
  import type { Figure } from '../figure/state.svelte';
  import { FRAMES_PER_SECOND } from '../source/source';
  import { chartsOf, labelsOf, placeOf, within, type Chart } from './charts';
  import Plot from './Plot.svelte';

  const { figure, scene, overview }: { figure: Figure; scene: Scene; overview: Overview } = $props();
  const { run, isWhole } = $derived(figure);

  const MINUTE = 60 * FRAMES_PER_SECOND;
  /** While the run plays, the axis follows in steps of this many frames, because each costs a layout. */
  const STEP = 15;
  let wantsAll = $state(false);
  let width = $state(600);

  const coarse = (frame: number) => (run.isRunning ? Math.ceil(frame / STEP) * STEP : frame);
  const position = $derived(coarse(scene.frame));
  const length = $derived(coarse(scene.length));
  const showsAll = $derived(wantsAll || !isWhole || position < length - MINUTE);
  const from = $derived(showsAll ? 0 : Math.max(length - MINUTE, 0));
  const to = $derived(Math.max(length, isWhole ? MINUTE : 1));
  const span = $derived({ from, to });

  const hasTraffic = $derived(overview.sliders.some(({ name, position }) => name === 'requests' && position > 0));
  const charts = $derived(isWhole || hasTraffic ? chartsOf(overview.keyspace, isWhole) : []);
  const samples = $derived(within(overview.samples, span));
  const twinSamples = $derived(within(overview.twin_samples, span));
  const acts = $derived(overview.acts.filter(({ frame }) => frame >= from));
  const marks = $derived(acts.map(({ frame }) => `M${placeOf(frame, span).toFixed(4)} 0V1`).join(''));

  /** The parts of a chart's number. Beside that of a twin, there is only room for the first. */
  function figuresOf(chart: Chart): string[] {
    const partsOf = (recent: Sample) => chart.figure(recent).split(/(?=, )/);
    const own = partsOf(overview.recent);
    if (!overview.twin_recent) return own;

    const twins = partsOf(overview.twin_recent);
    return [own[0]!, `, twin ${twins[0]!.replace(/ of .*/, '')}`];
  }

  function seek({ currentTarget }: { currentTarget: HTMLInputElement }) {
    // The axis may reach into the future.
    const frame = Math.min(currentTarget.valueAsNumber, scene.length);
    currentTarget.valueAsNumber = frame;
    run.seek(frame);
  }
</script>

<section aria-label="Charts" style:--charts={charts.length} class:bare={charts.length === 0}>
  <div class="range">
    {#if isWhole && length > MINUTE}
      <button class="link" onclick={() => (wantsAll = !wantsAll)}>
        {showsAll ? 'The whole run' : 'The last minute'}
      </button>
    {/if}
    <span>{overview.twin_recent && charts.length > 0 ? 'The twin is dashed.' : 'Drag to go back.'}</span>
  </div>

  {#each charts as chart (chart.name)}
    <div class="chart">
      <div class="number">
        <span class="name">{overview.twin_recent ? chart.name.replace(' and p99', '') : chart.name}</span><span
          class="short">
          {chart.short}
        </span>
        <output
          aria-live="off"
          aria-label={chart.name}
          style:color={chart.warns?.(overview.recent) ? `var(--${chart.colour})` : undefined}>
          {#each figuresOf(chart) as part, index (index)}<span>{part}</span>{/each}
        </output>
      </div>
      <Plot {chart} {samples} {twinSamples} {span} {marks} />
    </div>
  {/each}

  <div class="axis" bind:clientWidth={width}>
    <svg viewBox="0 0 1 1" preserveAspectRatio="none" aria-hidden="true"><path d={marks} /></svg>
    <ul aria-label="Acts">
      {#each labelsOf(acts, span, width) as label, index (index)}
        <li
          style:left="{label.left}px"
          style:width="{label.width}px"
          style:--mark="{placeOf(label.frame, span) * width - label.left}px">
          {label.label}
        </li>
      {/each}
    </ul>
    <input type="range" aria-label="Position in the run" min={from} max={to} value={position} oninput={seek} />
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
    button + span {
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
  /* It lies on top of all plots. */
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
  /* It points at its own mark, because others may be below it too. */
  li::after {
    position: absolute;
    top: 100%;
    left: calc(var(--mark) - 5px);
    border: 4px solid transparent;
    border-top: 7px solid var(--soft);
    content: '';
  }
  /* Its thumb is as wide as this margin, so that the pointer and the line meet. */
  input {
    position: absolute;
    left: -8px;
    width: calc(100% + 16px);
    height: 100%;
    opacity: 0;
    cursor: ew-resize;
    touch-action: pan-y;
  }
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
