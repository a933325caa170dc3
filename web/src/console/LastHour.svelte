<script lang="ts">
  // The charts of a real cluster's last hour. Dragging along their time axis shows the cluster as it was.
  //
  // A `Moment` is the whole state of the cluster at one time, and a sample is only the numbers that the charts plot.
  // `Charts` also serves the simulator, so its axis counts frames of 1/60 s. `frameAt` converts a time into a frame.
  import Charts from '../playground/Charts.svelte';
  import type { Cluster } from './cluster.svelte';
  import { timeOf } from './format';
  import type { Keyspace } from './keys';
  import { chartsOf, forKeyspace, frameAt, merged, onsetsOf, sampleOf, unknownAt } from './samples';
  import type { Moment } from './recording';

  interface Props {
    cluster: Cluster;
    keyspace: Keyspace;
    /** The time of the newest moment. */
    latestMs: number;
    /** The moment on the screen: the present, or the earlier one that the user has dragged to. */
    shown: Moment;
  }
  const { cluster, keyspace, latestMs, shown }: Props = $props();

  const MINUTE_MS = 60_000;
  /** The period until the user chooses one. `kv play` runs nodes for brief experiments, so its period is shorter. */
  const DEFAULT_MINUTES = { kvPlay: 1, otherCluster: 5 };
  const PERIODS = [
    { minutes: 1, label: '1 minute' },
    { minutes: 5, label: '5 minutes' },
    { minutes: 15, label: '15 minutes' },
    { minutes: 60, label: '1 hour' },
  ];
  let chosenMinutes = $state<number>();
  const minutes = $derived(chosenMinutes ?? defaultMinutes());

  /** Where the axis ends while the past is shown. The axis then stands still. */
  let frozenEndMs = $state(Infinity);
  const endMs = $derived(cluster.past ? Math.min(frozenEndMs, latestMs) : latestMs);
  const span = $derived({ from: frameAt(endMs - minutes * MINUTE_MS), to: frameAt(endMs) });
  const cursorFrame = $derived(frameAt(shown.at_ms));

  // This page takes a sample every second while it is visible. The cluster's own history fills the gaps.
  const historySamples = $derived(cluster.moments.map((moment) => sampleOf(moment)));
  const samples = $derived(merged(cluster.liveSamples, historySamples).map((sample) => forKeyspace(sample, keyspace)));

  const sampleAtCursor = $derived.by(() => {
    if (cluster.isLive && cluster.isOld) return unknownAt(cursorFrame);
    if (cluster.file) return sampleOf(shown);
    return samples.find(({ frame }) => frame >= cursorFrame) ?? sampleOf(shown);
  });
  /** What the user has done, and when something began to fail. */
  const axisLabels = $derived(
    [...cluster.acts, ...onsetsOf(cluster.moments)].sort((one, other) => one.frame - other.frame),
  );
  /** Whether `kv play` runs the nodes, and can send them generated requests. */
  const hasClients = $derived(cluster.gateway !== null && !cluster.file);

  function defaultMinutes(): number {
    if (!cluster.file) return cluster.gateway ? DEFAULT_MINUTES.kvPlay : DEFAULT_MINUTES.otherCluster;

    // A file is saved after an incident, so it opens with the shortest period that shows all of it.
    const earliestMs = cluster.moments[0]?.at_ms ?? latestMs;
    const period = PERIODS.find(({ minutes }) => minutes * MINUTE_MS >= latestMs - earliestMs) ?? PERIODS.at(-1)!;
    return period.minutes;
  }

  /** Goes to the nearest moment in the direction of the drag. After the last one comes the present. */
  function seek(frame: number) {
    const earlier = cluster.moments.findLast(({ at_ms }) => frameAt(at_ms) <= frame) ?? cluster.moments[0];
    const later = cluster.moments.find(({ at_ms }) => frameAt(at_ms) >= frame);

    frozenEndMs = endMs;
    cluster.past = (frame < cursorFrame ? earlier : later) ?? null;
  }

  /** Changes the period, and centres it on the moment that is shown. */
  function zoom(wantedMinutes: number) {
    chosenMinutes = wantedMinutes;
    frozenEndMs = shown.at_ms + (wantedMinutes * MINUTE_MS) / 2;
  }
</script>

<Charts
  charts={chartsOf(keyspace, hasClients)}
  {samples}
  recent={sampleAtCursor}
  acts={axisLabels}
  {span}
  clock="wall"
  position={cursorFrame}
  positionText={timeOf(shown.at_ms)}
  length={span.to}
  {seek}>
  <select aria-label="Period" value={minutes} onchange={({ currentTarget }) => zoom(Number(currentTarget.value))}>
    {#each PERIODS as { minutes, label } (minutes)}<option value={minutes}>{label}</option>{/each}
  </select>
  <span>Drag to go back.</span>
</Charts>

<style>
  select {
    padding: 0.1em 0.2em;
  }
</style>
