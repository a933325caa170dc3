<script lang="ts">
  // Draws a space-time diagram. Each client and server has a vertical lane, and time runs downwards. Requests are bars,
  // messages are arrows, and faults are bands. `layOut` computes their coordinates, and this file places the labels.
  import type { SpaceTime } from 'kv-wasm';
  import { download, standaloneSvg } from '../state/export-files';
  import { layOut, WIDTH, type Line } from './space-time';

  interface Props {
    diagram: SpaceTime;
    /** The names of the servers, and those of the clients. */
    names: string[];
    clients: string[];
    /** The name of the file if the diagram is saved. */
    title: string;
  }
  const { diagram, names, clients, title }: Props = $props();

  const NAMES_HEIGHT = 24;
  /**
   * The label of a message: the room that it takes, its horizontal distance from the end of its arrow, and how far it
   * stands above that arrow.
   */
  const LABEL = { width: 50, height: 14, fromEnd: 42, above: 9 };
  /** Half the width of the band that shows a fault of a single node. */
  const NODE_BAND_HALF = 13;
  /** The paths at the end of a line: a cross if its message is lost, and otherwise an arrowhead. */
  const CROSS = 'M-5-5L5 5M-5 5L5-5';
  const ARROWHEAD = 'M-8-4L0 0-8 4';

  let svg: SVGSVGElement | undefined = $state();
  const layout = $derived(layOut(diagram, clients.length));
  const height = $derived(layout.height);

  const laneNames = $derived([...clients, ...diagram.nodes.map((node) => names[node])]);
  const startMicros = $derived(layout.times[0]?.at ?? 0);

  const degreesOf = ({ x1, y1, x2, y2 }: Line) => (Math.atan2(y2 - y1, x2 - x1) * 180) / Math.PI;
  const millisecondsAt = (micros: number) => Math.round((micros - startMicros) / 1_000).toLocaleString('en');

  /**
   * Whether a line gets a label. Several messages with the same text share one if they set out together, or if their
   * labels would overlap. The first of them then has it.
   */
  function hasLabel(line: Line): boolean {
    const sharesLabel = (other: Line) =>
      other.word.text === line.word.text && (setOutTogether(other, line) || doLabelsOverlap(other, line));
    // A line shares its label with itself too, so the search always finds one.
    return layout.lines.find(sharesLabel) === line;
  }

  /** Whether two lines leave the same point to the same side. */
  function setOutTogether(one: Line, other: Line): boolean {
    const goesLeft = ({ x1, x2 }: Line) => x2 < x1;
    return one.x1 === other.x1 && one.y1 === other.y1 && goesLeft(one) === goesLeft(other);
  }

  function doLabelsOverlap(one: Line, other: Line): boolean {
    const a = labelPositionOf(one);
    const b = labelPositionOf(other);
    return Math.abs(a.x - b.x) < LABEL.width && Math.abs(a.y - b.y) < LABEL.height;
  }

  /** A label stands near the end of its arrow, where arrows from one node have parted. */
  function labelPositionOf({ x1, y1, x2, y2, lost }: Line) {
    // How far along the line the label stands, from 0 at its start to 1 at its end. It is never before the middle.
    const share = lost ? 0.5 : Math.max(0.5, 1 - LABEL.fromEnd / Math.abs(x2 - x1));
    return { x: x1 + (x2 - x1) * share, y: y1 + (y2 - y1) * share - LABEL.above };
  }

  function save() {
    if (!svg) return;

    // On the page, the names are in a picture of their own, which does not scroll. The main picture draws them too, but
    // above its view box. So the box grows while the picture is saved.
    svg.setAttribute('viewBox', `0 ${-NAMES_HEIGHT} ${WIDTH} ${height + NAMES_HEIGHT}`);
    download(title, 'svg', standaloneSvg(svg));
    svg.setAttribute('viewBox', `0 0 ${WIDTH} ${height}`);
  }
</script>

{#snippet namesAboveLanes()}
  {#each laneNames as name, lane (lane)}<text class="name" x={layout.lanes[lane]} y={-NAMES_HEIGHT / 2}>
      {name}
    </text>{/each}
{/snippet}

{#if layout.lines.length === 0}
  <p>Your requests and their messages will appear here, from top to bottom.</p>
{:else}
  <svg class="heads" viewBox="0 {-NAMES_HEIGHT} {WIDTH} {NAMES_HEIGHT}" aria-hidden="true">
    {@render namesAboveLanes()}
  </svg>
  <!-- svelte-ignore a11y_no_noninteractive_tabindex (it scrolls) -->
  <div tabindex="0" role="group" aria-label="Requests and messages">
    <svg
      viewBox="0 0 {WIDTH} {height}"
      role="img"
      aria-label={layout.lines.map(({ word }) => word.text).join(', ')}
      bind:this={svg}>
      <rect class="ground" y={-NAMES_HEIGHT} width={WIDTH} height={height + NAMES_HEIGHT} />
      {@render namesAboveLanes()}
      {#each layout.bands as { x1, x2, y1, y2, label }, index (index)}
        {@const isOfOneNode = x1 === x2}
        {@const half = isOfOneNode ? NODE_BAND_HALF : 0}
        <rect class="band" x={x1 - half} y={y1} width={x2 - x1 + 2 * half} height={y2 - y1} />
        <text class="failed" x={isOfOneNode ? x1 : x2 - 22} y={y2 - 9}>{label}</text>
      {/each}
      {#each layout.lanes as x, lane (lane)}<path class="lane" d="M{x} 0V{height}" />{/each}
      {#each layout.times as { at, y } (at)}<text class="time" x="62" {y}>{millisecondsAt(at)} ms</text>{/each}
      {#each layout.bars as { x, y1, y2, word }, index (index)}
        <rect class="bar {word?.tone ?? 'plain'}" x={x - 4} y={y1} width="8" height={y2 - y1} rx="3" />
      {/each}
      {#each layout.lines as line, index (index)}
        <g class={line.lost ? 'failed' : line.word.tone}>
          <path d="M{line.x1} {line.y1}L{line.x2} {line.y2}" />
          <path
            d={line.lost ? CROSS : ARROWHEAD}
            transform="translate({line.x2} {line.y2}) rotate({degreesOf(line)})" />
          {#if hasLabel(line)}<text {...labelPositionOf(line)}>{line.word.text}</text>{/if}
        </g>
      {/each}
    </svg>
  </div>
  <p><button class="link" onclick={save}>Save as SVG</button></p>
{/if}

<style>
  /* With `column-reverse`, the box starts out scrolled to its end, so the latest messages show without any script. */
  div {
    display: flex;
    flex-direction: column-reverse;
    min-height: 0;
    margin-top: -0.7em;
    overflow-y: auto;
    scrollbar-width: none;
  }
  svg {
    display: block;
    flex: none;
    width: 100%;
    max-width: 600px;
    margin: 0 auto;
    font-size: 13px;
    font-weight: 600;
    text-anchor: middle;
  }
  text {
    fill: var(--tone);
    stroke: var(--ground);
    stroke-width: 3;
    paint-order: stroke;
    dominant-baseline: central;
  }
  path {
    fill: none;
    stroke: var(--tone);
    stroke-width: 1.5;
  }
  .routine {
    --tone: var(--muted);
  }
  .ground {
    fill: var(--ground);
  }
  .name {
    fill: var(--ink);
    font-size: 15px;
    font-weight: 700;
  }
  .time {
    fill: var(--muted);
    font-weight: 400;
    text-anchor: end;
  }
  .lane {
    stroke: var(--wire);
    stroke-width: 1;
  }
  .bar {
    fill: var(--tone);
  }
  .band {
    fill: var(--old);
    opacity: 0.1;
  }
</style>
