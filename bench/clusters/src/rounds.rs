//! Compares systems with many short measurements. Also starts and fills clusters for the other benchmarks.
//!
//! A *row* is an operation with a number of clients, such as puts with 64 clients. A *comparison* measures one row on
//! each system, one right after the other. A *round* has a comparison for each row, and the next round takes the
//! systems in the opposite order. `table.rs` then prints the medians over all rounds.
//!
//! Other programs may slow the disk down meanwhile, which would be unfair to one system. So the disk's syncs per second
//! are measured before each system's turn. A comparison is *steady* if that rate changes by at most a factor of two.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use crate::client::{Connector, http};
use crate::load::{self, Data, Load, Numbers, OperationMix};
use crate::measure::syncs_per_second;
use crate::servers::{Cluster, NODES, System};
use crate::{Keyspace, Options, Plan, Via};

/// The time limit for starting a cluster.
const START_WAIT: Duration = Duration::from_secs(30);
/// How long the sync rate of the disk is measured before each measurement.
const SYNC_TIME: Duration = Duration::from_millis(200);
/// The factor by which the sync rate can change within a comparison that still counts.
const CHANGE_MAX: f64 = 2.0;
/// The number of keys in a page when `list` reads all keys.
const PAGE: i64 = 500;

/// A row of the table.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Row {
    pub(crate) operation: OperationMix,
    /// The number of clients.
    pub(crate) clients: usize,
}

/// The results of all measurements.
#[derive(Default)]
pub(crate) struct Results {
    /// The results of each row, one comparison for each round.
    pub(crate) rows: BTreeMap<Row, Vec<Comparison>>,
    /// The seconds that each system took to list all keys, in each round.
    pub(crate) listings: BTreeMap<System, Vec<f64>>,
}

/// The measurements of a row with all systems, one right after the other.
pub(crate) struct Comparison {
    /// The results of each system.
    pub(crate) systems: BTreeMap<System, Numbers>,
    /// The syncs per second of the disk before each measurement.
    pub(crate) syncs: Vec<f64>,
}

impl Results {
    /// The comparisons of a row that count: those in which the sync rate was steady. If fewer than half of
    /// them are steady, all count.
    pub(crate) fn counted(&self, row: Row) -> Vec<&Comparison> {
        let all = self.rows.get(&row).map_or(&[][..], Vec::as_slice);
        let steady: Vec<&Comparison> = all.iter().filter(|round| round.is_steady()).collect();
        if steady.len() * 2 < all.len() { all.iter().collect() } else { steady }
    }
}

impl Comparison {
    /// Whether the sync rate stayed about the same.
    pub(crate) fn is_steady(&self) -> bool {
        let least = self.syncs.iter().copied().fold(f64::MAX, f64::min);
        let most = self.syncs.iter().copied().fold(0.0, f64::max);
        most <= least * CHANGE_MAX
    }
}

/// One side of the comparison: the cluster of a system, and the connector for its clients.
pub(crate) struct Side {
    pub(crate) system: System,
    pub(crate) cluster: Cluster,
    pub(crate) connector: Connector,
}

/// Metrics of kv's nodes. Each is `None` if the nodes do not report it, as with other systems.
struct Counters {
    /// The seconds for which the tasks that own the nodes have been busy, summed over all nodes. Each node runs all of
    /// its protocols in one such task, which the metrics call *serial*.
    busy_seconds: Option<f64>,
    /// The sum of the terms of the first node's Raft groups. Each election raises a term.
    terms: Option<f64>,
}

impl Side {
    /// Measures a load, and adds what the nodes' own metrics say about it.
    async fn measure(&self, load: Load) -> Result<Numbers> {
        let processes = self.cluster.processes();
        let before = self.counters().await?;
        let (numbers, cached_p99) = tokio::join!(
            load::measure(&self.connector, &processes, load),
            self.cached_p99(&processes, load),
        );
        let numbers = numbers?;
        let after = self.counters().await?;

        let growth = |before: Option<f64>, after: Option<f64>| Some(after? - before?);
        let busy_seconds = growth(before.busy_seconds, after.busy_seconds);
        Ok(Numbers {
            // The counters also cover the warm-up, so divide by all operations, not only by the measured ones.
            serial: busy_seconds.map(|seconds| seconds * 1e6 / numbers.total),
            elections: growth(before.terms, after.terms),
            cached_p99: cached_p99?,
            ..numbers
        })
    }

    /// Measures whether reads that wait for the disk hold up reads that need no disk. One more client reads the same
    /// key again and again beside the load. Returns its 99th percentile of latency; `None` without `--slow-reads`.
    async fn cached_p99(&self, processes: &[u32], load: Load) -> Result<Option<f64>> {
        if self.cluster.slow_reads.is_none() {
            return Ok(None);
        }

        let one_key = Data { keys: 1, ..load.data };
        let reads = Load { operation: OperationMix::Read, data: one_key, clients: 1, ..load };
        let numbers = load::measure(&self.connector, processes, reads).await?;
        Ok(Some(numbers.p99))
    }

    /// Fetches the metrics of kv's nodes. Other systems are not asked.
    async fn counters(&self) -> Result<Counters> {
        let mut pages = Vec::new();
        if self.system.is_kv() {
            for address in &self.cluster.addresses {
                let mut client = http::Client::connect(Keyspace::Eventual, address).await?;
                pages.push(client.text_of("/metrics").await?);
            }
        }

        // The members of a Raft group all report its term, so a sum over all nodes would count each election again.
        let first_page = pages.get(..1).unwrap_or_default();
        Ok(Counters {
            busy_seconds: sum_of_metric(&pages, "kv_serial_busy_seconds_total"),
            terms: sum_of_metric(first_page, "kv_raft_term"),
        })
    }
}

/// The sum of a metric on pages of `/metrics`; `None` if no page has it.
fn sum_of_metric(pages: &[String], name: &str) -> Option<f64> {
    pages
        .iter()
        .flat_map(|page| page.lines())
        .filter(|line| line.starts_with(name))
        .filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok())
        .reduce(|sum, value| sum + value)
}

/// Runs all planned measurements.
pub(crate) async fn run(plan: &Plan, options: &Options) -> Result<Results> {
    let mut sides = start_all(plan, options).await?;
    let measures_listing = options.via() == Via::Etcd
        && options.is_usual()
        && plan.operations.contains(&OperationMix::Read);

    let mut results = Results::default();
    for round in 0..plan.rounds {
        for &operation in &plan.operations {
            for &clients in &plan.clients {
                let row = Row { operation, clients };
                let comparison = compare(plan, options, &mut sides, round, row).await?;
                results.rows.entry(row).or_default().push(comparison);
            }
        }

        if measures_listing {
            for side in &sides {
                results.listings.entry(side.system).or_default().push(list(side).await?);
            }
        }

        // The next round takes the systems in the opposite order, so that none is always measured first.
        sides.reverse();
    }
    Ok(results)
}

/// Lists all keys in pages as Kubernetes does, through each node. Returns the mean time in seconds.
async fn list(side: &Side) -> Result<f64> {
    let mut clients = side.connector.clients(NODES).await?;
    let start = Instant::now();
    for client in &mut clients {
        // "kez" is "key" with its last letter raised by one, so this range has all keys that begin with "key".
        let count = client.etcd()?.list("key", "kez", PAGE).await?;
        anyhow::ensure!(count == load::KEYS, "{} lists {count} keys", side.system.name());
    }
    Ok(start.elapsed().as_secs_f64() / NODES as f64)
}

/// Starts and fills the clusters of all planned systems.
pub(crate) async fn start_all(plan: &Plan, options: &Options) -> Result<Vec<Side>> {
    let mut sides = Vec::new();
    for &system in &plan.systems {
        sides.push(start(system, options).await?);
    }
    Ok(sides)
}

/// Starts a cluster and writes every key once.
pub(crate) async fn start(system: System, options: &Options) -> Result<Side> {
    let mut cluster = Cluster::start(system, options)?;
    let started = Instant::now();
    let connector = loop {
        cluster.check().with_context(|| format!("{} cannot start", system.name()))?;
        match reach(system, options, &cluster).await {
            Ok(connector) => break connector,
            Err(error) if started.elapsed() > START_WAIT => {
                return Err(error.context(format!("{} does not respond", system.name())));
            }
            Err(_) => tokio::time::sleep(Duration::from_millis(50)).await,
        }
    };

    let begin = Instant::now();
    load::fill(&connector, options.data()).await?;
    eprintln!("{}: filled in {:.1} s", system.name(), begin.elapsed().as_secs_f64());

    // Nodes and reads become slow only now, so that filling does not wait for them.
    if let Some(percent) = options.comparison().quota {
        cluster.impose_quota(percent)?;
    }
    if let Some(slow_reads) = &cluster.slow_reads {
        slow_reads.begin()?;
    }
    Ok(Side { system, cluster, connector })
}

/// Connects to a cluster, and checks that every node accepts a write.
async fn reach(system: System, options: &Options, cluster: &Cluster) -> Result<Connector> {
    let connector =
        Connector::new(system, options.keyspace, options.via(), &cluster.addresses).await?;
    for client in &mut connector.clients(cluster.addresses.len()).await? {
        client.put("ready", b"yes", false).await?;
    }
    Ok(connector)
}

/// Measures one row with each system.
async fn compare(
    plan: &Plan,
    options: &Options,
    sides: &mut [Side],
    round: usize,
    row: Row,
) -> Result<Comparison> {
    let Row { operation, clients: count } = row;
    let mut comparison = Comparison { systems: BTreeMap::new(), syncs: Vec::new() };
    for side in sides {
        // Mix E has scans, and Redis has no ordered keys.
        if side.system == System::Redis && operation == OperationMix::MixE {
            continue;
        }

        let syncs = syncs_per_second(&options.folder, SYNC_TIME)?;
        // All systems of a comparison get the same seed, and so the same keys and values.
        let seed = (round * 1_000 + count) as u64;
        // `count` is meant for three nodes. Nine nodes get three times as many clients, and so as many per node.
        let clients = count * side.system.nodes() / NODES;
        let load = Load { operation, data: options.data(), clients, time: plan.time, seed };
        let measured = side.measure(load).await;

        // If a node has ended, that is the better explanation of a failure.
        side.cluster.check()?;
        let numbers = measured.with_context(|| format!("cannot measure {}", side.system.name()))?;

        eprintln!(
            "round {} {operation:?} x{count:<4} {:<8} {:>8.0}/s  p99 {:>7.2} ms  {:>6.1} us  disk {syncs:.0} syncs/s",
            round + 1,
            side.system.name(),
            numbers.per_second,
            numbers.p99,
            numbers.server_processor,
        );
        comparison.syncs.push(syncs);
        comparison.systems.insert(side.system, numbers);
    }
    Ok(comparison)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unsteady_comparisons_count_only_if_most_are_unsteady() {
        let counted = |all: &[[f64; 2]]| {
            let comparison =
                |syncs: &[f64; 2]| Comparison { systems: BTreeMap::new(), syncs: syncs.to_vec() };
            let row = Row { operation: OperationMix::Put, clients: 1 };
            let results = Results {
                rows: [(row, all.iter().map(comparison).collect())].into(),
                ..Results::default()
            };
            results.counted(row).len()
        };
        assert_eq!(counted(&[[100.0, 190.0], [100.0, 210.0], [300.0, 200.0]]), 2);
        assert_eq!(counted(&[[100.0, 190.0], [100.0, 210.0], [900.0, 200.0]]), 3);
    }
}
