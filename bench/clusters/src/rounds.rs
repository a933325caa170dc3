//! Starts and fills the clusters of all systems, and then measures them in rounds.
//!
//! A round measures each row of the table once, with one system right after the other. The next round uses
//! the opposite order.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use crate::client::{Connector, http};
use crate::load::{self, Data, Load, Numbers, OperationMix};
use crate::measure::syncs_per_second;
use crate::servers::{Cluster, NODES, System};
use crate::slow_reads::SlowReads;
use crate::{Keyspace, Options, Plan, Via};

/// The time limit for starting a cluster.
const START_WAIT: Duration = Duration::from_secs(30);
/// How long the sync rate of the disk is measured before each measurement.
const SYNC_TIME: Duration = Duration::from_millis(200);
/// The factor by which the sync rate can change within a comparison that still counts.
const CHANGE_MAX: f64 = 2.0;
/// The number of keys in a page of a list.
const PAGE: i64 = 500;

/// A row of the table: an operation, and the number of clients.
pub(crate) type Row = (OperationMix, usize);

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
        let steady: Vec<&Comparison> = all.iter().filter(|it| it.is_steady()).collect();
        if steady.len() * 2 < all.len() { all.iter().collect() } else { steady }
    }
}

impl Comparison {
    /// Whether the sync rate stayed about the same.
    pub(crate) fn is_steady(&self) -> bool {
        let (least, most) =
            self.syncs.iter().fold((f64::MAX, 0.0_f64), |(a, b), it| (a.min(*it), b.max(*it)));
        most <= least * CHANGE_MAX
    }
}

/// A cluster and the connector for its clients.
pub(crate) struct Side {
    pub(crate) system: System,
    pub(crate) cluster: Cluster,
    pub(crate) connector: Connector,
}

impl Side {
    async fn measure(&self, load: Load) -> Result<Numbers> {
        let (processes, before) = (self.cluster.processes(), self.counters().await?);
        let one_key = Data { keys: 1, ..load.data };
        let cached = Load { operation: OperationMix::Read, data: one_key, clients: 1, ..load };
        let (numbers, cached) =
            tokio::join!(load::measure(&self.connector, &processes, load), async {
                self.cluster.slow_reads.as_ref()?;
                Some(load::measure(&self.connector, &processes, cached).await)
            });
        let (numbers, after) = (numbers?, self.counters().await?);
        let [busy, elections] = [0, 1].map(|at| Some(after[at]? - before[at]?));
        let serial = busy.map(|seconds| seconds * 1e6 / numbers.total);
        let cached_p99 = cached.transpose()?.map(|it| it.p99);
        Ok(Numbers { serial, elections, cached_p99, ..numbers })
    }

    /// The busy seconds of all serial tasks, and the sum of the terms on one node, as far as the nodes report them.
    async fn counters(&self) -> Result<[Option<f64>; 2]> {
        let mut pages = Vec::new();
        for address in self.cluster.addresses.iter().filter(|_| self.system.is_kv()) {
            let mut client = http::Client::connect(Keyspace::Eventual, address).await?;
            pages.push(client.text_of("/metrics").await?);
        }
        let sum = |pages: &[String], name: &str| {
            let lines = pages.iter().flat_map(|page| page.lines());
            let values = lines.filter(|line| line.starts_with(name));
            values
                .filter_map(|line| line.rsplit(' ').next()?.parse().ok())
                .reduce(|a: f64, b| a + b)
        };
        let first = pages.get(..1).unwrap_or_default();
        Ok([sum(&pages, "kv_serial_busy_seconds_total"), sum(first, "kv_raft_term")])
    }
}

/// Runs all planned measurements.
pub(crate) async fn run(plan: &Plan, options: &Options) -> Result<Results> {
    let mut sides = start_all(plan, options).await?;
    let mut results = Results::default();
    for round in 0..plan.rounds {
        for &operation in &plan.operations {
            for &count in &plan.clients {
                compare(plan, options, &mut sides, round, (operation, count), &mut results).await?;
            }
        }
        if options.via() == Via::Etcd
            && options.is_usual()
            && plan.operations.contains(&OperationMix::Read)
        {
            for side in &sides {
                results.listings.entry(side.system).or_default().push(list(side).await?);
            }
        }
        sides.reverse();
    }
    Ok(results)
}

/// Lists all keys in pages as Kubernetes does, through each node. Returns the mean time in seconds.
async fn list(side: &Side) -> Result<f64> {
    let mut clients = side.connector.clients(NODES).await?;
    let start = Instant::now();
    for client in &mut clients {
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
    cluster.slow_reads.iter().try_for_each(SlowReads::begin)?;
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

async fn compare(
    plan: &Plan,
    options: &Options,
    sides: &mut [Side],
    round: usize,
    row: Row,
    results: &mut Results,
) -> Result<()> {
    let (operation, count) = row;
    let mut comparison = Comparison { systems: BTreeMap::new(), syncs: Vec::new() };
    let is_able = |system| system != System::Redis || operation != OperationMix::MixE;
    for side in sides.iter_mut().filter(|side| is_able(side.system)) {
        let syncs = syncs_per_second(&options.folder, SYNC_TIME)?;
        let seed = (round * 1_000 + count) as u64;
        let clients = count * side.system.nodes() / NODES;
        let load = Load { operation, data: options.data(), clients, time: plan.time, seed };
        let numbers = side.measure(load).await;
        side.cluster.check()?;
        let numbers = numbers.with_context(|| format!("cannot measure {}", side.system.name()))?;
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
    results.rows.entry(row).or_default().push(comparison);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unsteady_comparisons_count_only_if_most_are_unsteady() {
        let counted = |all: &[[f64; 2]]| {
            let comparison =
                |syncs: &[f64; 2]| Comparison { systems: BTreeMap::new(), syncs: syncs.to_vec() };
            let row = (OperationMix::Put, 1);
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
