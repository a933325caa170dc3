/** What the charts show of each sample of a simulated run. */
import type { Overview, Sample } from 'kv-wasm';
import { OUTDATED, share, STALE, SUCCESS, type Chart } from './charts';

const duration = (ms: number) => (ms < 1_000 ? `${ms} ms` : `${(ms / 1_000).toFixed(1)} s`);

const LATENCY: Chart<Sample> = {
  name: 'Latency, median and p99',
  shortName: 'Latency',
  colour: 'new',
  lines: [
    ({ answered, median_ms }) => (answered ? median_ms : null),
    ({ answered, p99_ms }) => (answered ? p99_ms : null),
  ],
  scaleMin: 10,
  unit: 'ms',
  numberText: ({ answered, median_ms, p99_ms }) => (answered ? `${duration(median_ms)}, ${duration(p99_ms)}` : '–'),
};

const MISSING_COPIES: Chart<Sample> = {
  name: 'Keys short of a copy',
  shortName: 'Lack a copy',
  colour: 'old',
  lines: [({ short_keys }) => short_keys],
  scaleMin: 10,
  unit: 'keys',
  numberText: ({ short_keys, keys }) => `${short_keys} of ${keys}`,
  warns: ({ short_keys }) => short_keys > 0,
};

const LAG: Chart<Sample> = {
  name: 'Lag of replicas',
  shortName: 'Lag',
  colour: 'old',
  lines: [({ lag_ms }) => lag_ms],
  scaleMin: 200,
  unit: 'ms',
  numberText: ({ lag_ms }) => duration(lag_ms),
  // Some lag is normal, because each write needs time to reach the replicas. `short_keys` counts the keys whose lag is
  // longer than the network's latency explains, so the chart warns only if there is such a key.
  warns: ({ short_keys }) => short_keys > 0,
};

const TERM: Chart<Sample> = {
  name: 'Term',
  shortName: 'Term',
  colour: 'new',
  lines: [({ term }) => (term === 0 ? null : term)],
  scaleMin: 4,
  unit: '',
  numberText: ({ term }) => (term === 0 ? '–' : String(term)),
};

const LEADERLESS: Chart<Sample> = {
  name: 'Time without a leader',
  shortName: 'No leader',
  colour: 'old',
  lines: [({ leaderless_ms, observed_ms }) => share(leaderless_ms, observed_ms)],
  scaleMin: 100,
  unit: '%',
  numberText: ({ leaderless_ms, observed_ms }) => {
    if (observed_ms === 0) return '–';

    const observedSeconds = Math.max(Math.round(observed_ms / 1_000), 1);
    return `${(leaderless_ms / 1_000).toFixed(1)} of ${observedSeconds} s`;
  },
  warns: ({ leaderless_ms }) => leaderless_ms > 0,
};

/** The charts of a run. Copies are counted only in a whole cluster, so only that gets the charts of its keyspace. */
export function chartsOf(keyspace: Overview['keyspace'], isWholeCluster: boolean): Chart<Sample>[] {
  if (!isWholeCluster) return [SUCCESS, LATENCY, STALE];
  const byKeyspace = { eventual: [STALE, MISSING_COPIES], causal: [LAG, OUTDATED], strong: [TERM, LEADERLESS] };
  return [SUCCESS, LATENCY, ...byKeyspace[keyspace]];
}
