//! Overloads each keyspace, the proxy and etcd with writes, and checks that this only slows the clients down.
//!
//! The number of clients doubles until the rate stops growing. That many saturate the system. Then it gets one, three
//! and ten times as many, in turns, because the state of its files also changes the rate. Each client waits for its answer, and pauses as long as a refusal says.

mod clients;

use std::fmt::Write;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use clap::ValueEnum;
use tokio::time::sleep;

use crate::client::http;
use crate::measure::peak_mib;
use crate::servers::{Cluster, NODES, System};
use crate::{Keyspace, Options};
use clients::{Clients, Outcomes};

/// The sizes of values, each with the least number of clients to try.
const SIZES: [(usize, usize); 2] = [(256, 64), (512 << 10, 8)];
const FACTORS: [usize; 3] = [1, 3, 10];
/// For each round, the order of the factors. Each comes first, second and last once.
const ROUNDS: [[usize; 3]; 3] = [[2, 0, 1], [1, 2, 0], [0, 1, 2]];

/// Twice as many clients must raise the rate by this factor, or the system is saturated.
const GAIN_MIN: f64 = 1.1;
/// The time after the load in which latency must return to normal.
const RECOVERY: Duration = Duration::from_secs(5);
const START_WAIT: Duration = Duration::from_secs(20);

/// What is overloaded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Target {
    Strong,
    Etcd,
    Eventual,
    Causal,
    Proxy,
}

/// The results for one target and size.
struct Results {
    /// Each number of clients with its outcomes.
    loads: Vec<(usize, Outcomes)>,
    elections: u64,
    /// The most resident memory that any process has had, in MiB.
    memory: u64,
    /// The median latency of occasional writes before the load and after [`RECOVERY`], in milliseconds.
    latency: (f64, f64),
    /// How many keys lack their last acknowledged write, and how many were read.
    lost: (u64, u64),
}

/// Runs the measurements, and prints the results as they come.
pub(crate) async fn run(targets: &[Target], size: Option<usize>, options: &Options) -> Result<()> {
    let budget = options.small_memory();
    println!("kv's processes have a memory budget of {budget} MiB.\n");
    let mut missed = Vec::new();
    for (bytes, least) in
        SIZES.into_iter().filter(|(bytes, _)| size.is_none_or(|only| only == *bytes))
    {
        for &target in Target::value_variants() {
            let is_chosen = targets.is_empty() || targets.contains(&target);
            if !is_chosen || target == Target::Etcd && !options.is_installed(System::Etcd) {
                continue;
            }
            let name = format!("{target:?}, {bytes} bytes").to_lowercase();
            let results =
                measure(target, bytes, least, budget, options).await.context(name.clone())?;
            println!("{name}\n{}", results.table());
            if target != Target::Etcd {
                missed.extend(
                    results.missed_goals(budget).into_iter().map(|goal| format!("{name}: {goal}")),
                );
            }
        }
    }
    if missed.is_empty() {
        println!("All goals are met.");
    }
    missed.iter().for_each(|goal| println!("MISSED {goal}"));
    Ok(())
}

async fn measure(
    target: Target,
    bytes: usize,
    least: usize,
    budget: u32,
    options: &Options,
) -> Result<Results> {
    let system = if target == Target::Etcd { System::Etcd } else { System::Kv };
    let mut cluster =
        Cluster::start_within(budget, system, options.program(system), &options.folder)?;
    let addresses = match target {
        Target::Proxy => vec![cluster.start_proxy(&options.kv)?.0; NODES],
        _ => cluster.addresses.clone(),
    };
    let (mut clients, started) = (Clients::new(target, addresses, bytes), Instant::now());
    while clients.probe().await.is_infinite() {
        anyhow::ensure!(started.elapsed() < START_WAIT, "the cluster does not start");
        sleep(Duration::from_millis(200)).await;
    }
    let before = (clients.probe().await, terms(target, &cluster, &clients).await?);
    let time =
        Duration::from_secs_f64(options.seconds.unwrap_or(if options.quick { 3.0 } else { 8.0 }));
    let saturating = match options.clients.as_deref() {
        Some([count, ..]) => *count,
        _ => saturate(&mut clients, least, time / 3).await,
    };
    let mut loads = Vec::from(FACTORS.map(|factor| (factor * saturating, Outcomes::default())));
    for at in ROUNDS.into_iter().flatten() {
        let (count, outcomes) = &mut loads[at];
        outcomes.add(clients.run(*count, time).await);
        cluster.check()?;
    }
    sleep(RECOVERY).await;
    let latency = (before.0, clients.probe().await);
    let lost = clients.count_lost().await?;
    let memory = cluster.processes().into_iter().map(peak_mib).collect::<Result<Vec<_>>>()?;
    let elections = terms(target, &cluster, &clients).await? - before.1;
    Ok(Results {
        loads,
        elections,
        memory: memory.into_iter().fold(0.0, f64::max) as u64,
        latency,
        lost,
    })
}

/// The number of clients beyond which the rate hardly grows.
async fn saturate(clients: &mut Clients, least: usize, time: Duration) -> usize {
    let (mut best, mut count) = ((0.0, least), least);
    // One doubling without a gain may be chance.
    while count <= 4 * best.1 {
        let rate = clients.run(count, time).await.per_second();
        if rate > best.0 * GAIN_MIN {
            best = (rate, count);
        }
        count *= 2;
    }
    best.1
}

/// The sum of the terms of all Raft groups.
async fn terms(target: Target, cluster: &Cluster, clients: &Clients) -> Result<u64> {
    if target == Target::Etcd {
        return Ok(clients.etcd_term());
    }
    let mut client = http::Client::connect(Keyspace::Strong, &cluster.addresses[0]).await?;
    let metrics = client.text_of("/metrics").await?;
    let terms = metrics.lines().filter(|line| line.starts_with("kv_raft_term{"));
    terms.map(|line| Ok(line.rsplit(' ').next().unwrap_or_default().parse::<u64>()?)).sum()
}

impl Results {
    fn peak(&self) -> f64 {
        self.loads.iter().map(|(_, outcomes)| outcomes.per_second()).fold(0.0, f64::max)
    }

    fn table(&self) -> String {
        let mut text =
            String::from("  clients  writes/s  of peak  refused  unknown   p50 ms   p99 ms\n");
        for (count, it) in &self.loads {
            let _ = writeln!(
                text,
                "{count:>9} {:>9.0} {:>7.0}% {:>7.1}% {:>7.2}% {:>8.1} {:>8.1}",
                it.per_second(),
                100.0 * it.per_second() / self.peak(),
                100.0 * it.share(it.refused),
                100.0 * it.share(it.unknown),
                it.latency(0.5),
                it.latency(0.99),
            );
        }
        let Self { elections, memory, latency: (before, after), lost: (lost, keys), .. } = self;
        let _ = writeln!(
            text,
            "  {elections} elections; at most {memory} MiB; a write takes {before:.2} ms before and {after:.2} ms after; {lost} of {keys} keys lost a write"
        );
        text
    }

    fn missed_goals(&self, budget: u32) -> Vec<&'static str> {
        let all = |holds: &dyn Fn(&Outcomes) -> bool| self.loads.iter().all(|(_, it)| holds(it));
        let goals = [
            (
                all(&|it| it.per_second() > 0.8 * self.peak()),
                "the rate stays above 80 % of its peak",
            ),
            (all(&|it| it.share(it.unknown) < 0.01), "fewer than 1 % of the outcomes are unknown"),
            (self.elections == 0, "there is no election"),
            (self.memory <= u64::from(budget) * 5 / 4, "memory stays within 1.25 times the budget"),
            (
                self.latency.1 <= 2.0 * self.latency.0,
                "latency returns to at most twice what it was",
            ),
            (self.lost.0 == 0, "no acknowledged write is lost"),
        ];
        goals.into_iter().filter(|(is_met, _)| !is_met).map(|(_, goal)| goal).collect()
    }
}
