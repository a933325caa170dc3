/** The configuration of a new run. */
import type { RunConfig } from 'kv-wasm';

/**
 * The default configuration: slow enough to watch. Its clients wait until the prelude starts them. If the seed is
 * empty, the simulator chooses one at random.
 */
export function defaultConfig(nodes = 5, seed = ''): RunConfig {
  return {
    seed,
    nodes,
    partitions: 64,
    shards: 1,
    network: {
      latency_min_us: 120_000,
      latency_max_us: 320_000,
      loss_per_mille: 0,
      stragglers_per_mille: 0,
      straggle: 10,
      duplication_per_mille: 0,
      reordering_per_mille: 0,
    },
    sync_us: 8_000,
    settings: [],
    workload: { clients: 40, per_second: 0, keys: 12, writes_per_mille: 550 },
  };
}
