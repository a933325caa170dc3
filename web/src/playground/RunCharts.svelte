<script lang="ts">
  // The charts of a simulated run: its last minute, or all of it.
  import type { Overview, Scene } from 'kv-wasm';
  import type { Figure } from '../figure/state.svelte';
  import { FRAMES_PER_SECOND } from '../source/source';
  import Charts from './Charts.svelte';
  import { chartsOf } from './run-charts';

  interface Props {
    figure: Figure;
    scene: Scene;
    overview: Overview;
  }
  const { figure, scene, overview }: Props = $props();
  const { run, isWholeCluster, hasLoad } = $derived(figure);

  const FRAMES_PER_MINUTE = 60 * FRAMES_PER_SECOND;
  /** While the run plays, the axis moves in steps of this many frames, because each move costs a page layout. */
  const AXIS_STEP_FRAMES = 15;
  const wantsAll = $derived(run.choices['charts']?.[0] === 'all');

  // A demo is a run with captions.
  const isDemo = $derived(figure.captions.length > 0);

  function roundWhilePlaying(frame: number): number {
    return run.isRunning ? Math.ceil(frame / AXIS_STEP_FRAMES) * AXIS_STEP_FRAMES : frame;
  }

  const position = $derived(roundWhilePlaying(scene.frame));
  const length = $derived(roundWhilePlaying(scene.length));

  // The axis of a whole cluster shows the last minute, unless the run is a demo or the reader has gone further back.
  const hasMinuteAxis = $derived(isWholeCluster && !isDemo);
  const showsAll = $derived(wantsAll || !hasMinuteAxis || position < length - FRAMES_PER_MINUTE);
  const from = $derived(showsAll ? 0 : Math.max(length - FRAMES_PER_MINUTE, 0));
  const to = $derived(Math.max(length, hasMinuteAxis ? FRAMES_PER_MINUTE : 1));
  const span = $derived({ from, to });

  // The charts mark only the captions before the reader's first change. The later ones describe another run.
  const captionMarks = $derived(
    figure.validCaptions.map(({ frame }, index) => ({ frame, label: `Caption ${index + 1}` })),
  );
  const acts = $derived([...overview.acts, ...captionMarks].sort((first, second) => first.frame - second.frame));

  const charts = $derived(isWholeCluster || hasLoad ? chartsOf(overview.keyspace, isWholeCluster) : []);
  // A twin is a second cluster that gets the same commands, but differs in one slider or in its rules.
  const twin = $derived(overview.twin_recent && { samples: overview.twin_samples, recent: overview.twin_recent });
</script>

<Charts
  {charts}
  samples={overview.samples}
  recent={overview.recent}
  {twin}
  {acts}
  {span}
  {position}
  length={scene.length}
  seek={(frame) => run.seek(frame)}>
  {#if hasMinuteAxis && length > FRAMES_PER_MINUTE}
    <button class="link" onclick={() => figure.choose('charts', wantsAll ? [] : ['all'])}>
      {showsAll ? 'The whole run' : 'The last minute'}
    </button>
  {/if}
  <span>{twin && charts.length > 0 ? 'The twin is dashed.' : 'Drag to go back.'}</span>
</Charts>
