//! Measures a proxy: its processor time for each request, the latency that it adds, and how many more keys per
//! second clients can read and write with long lists. It runs in front of a cluster, and of standalone nodes.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use crate::client::Connector;
use crate::load::{self, Data, Load, OperationMix};
use crate::measure::median;
use crate::rounds;
use crate::servers::{Cluster, NODES, System};
use crate::{Options, Plan};

/// The number of clients that send single keys.
const CLIENTS: usize = 64;
/// The number of keys in a long list, and of clients that send such lists.
const LIST: usize = 1_000;
const LIST_CLIENTS: usize = 4;
/// The keys of a single client.
const FEW: Data = Data { keys: 1_000, ..Data::USUAL };
/// The time limit for the start of the proxy.
const START_WAIT: Duration = Duration::from_secs(10);

/// What is measured: its name, its unit, the goal, and whether more is better.
type Goal = (&'static str, &'static str, f64, bool);

const GOALS: [Goal; 3] = [
    ("processor time per request with 64 clients", "µs", 40.0, false),
    ("latency added for one client", "ms", 0.3, false),
    ("keys per second with lists of 1,000, relative to single keys", "times", 10.0, true),
];

/// The results of each operation, three for each round, in the order of the goals.
type Results = BTreeMap<OperationMix, [Vec<f64>; 3]>;

/// Runs the measurements, and returns the results as text.
pub(crate) async fn run(plan: &Plan, options: &Options) -> Result<String> {
    let cluster = rounds::start(System::Kv, options).await?.cluster;
    let replicated = text(in_front_of(cluster, plan, options).await?);
    let nodes = Cluster::start_standalone(&options.kv, &options.folder)?;
    let standalone = text(in_front_of(nodes, plan, options).await?);
    Ok(format!(
        "A cluster with three replicas:\n{replicated}\nThree standalone nodes:\n{standalone}"
    ))
}

async fn in_front_of(mut nodes: Cluster, plan: &Plan, options: &Options) -> Result<Results> {
    let (address, process) = nodes.start_proxy(&options.kv)?;
    let [single, lists] =
        [1, LIST].map(|keys| Connector::Pairs(vec![address.clone(); NODES], keys));
    wait_for(&single).await?;
    // All values must be text, because other values are shown in a longer form.
    load::fill(&single, Data::USUAL).await?;
    let mut results = Results::new();
    for round in 0..plan.rounds {
        for operation in [OperationMix::Put, OperationMix::Read] {
            let seed = 11_000 + round as u64;
            let measure = async |connector: &Connector, clients: usize| {
                load::run(connector, &[process], operation, clients, plan.time, seed).await
            };
            let busy = measure(&single, CLIENTS).await?;
            let alone = Load { operation, data: FEW, clients: 1, time: plan.time, seed };
            let added = added_latency(&single, &nodes, alone).await?;
            let keys = measure(&lists, LIST_CLIENTS).await?.per_second * LIST as f64;
            nodes.check()?;
            let measured = [busy.server_processor, added, keys / busy.per_second];
            eprintln!(
                "round {} {operation:?} {measured:.3?}, {:.0} single keys/s, {keys:.0} in lists",
                round + 1,
                busy.per_second
            );
            let all = results.entry(operation).or_default();
            all.iter_mut().zip(measured).for_each(|(all, one)| all.push(one));
        }
    }
    Ok(results)
}

/// How much longer the median request takes through the proxy, in milliseconds.
async fn added_latency(proxy: &Connector, nodes: &Cluster, alone: Load) -> Result<f64> {
    // A direct client must find every key on every node, but a write through the proxy leaves it on one standalone node.
    for address in &nodes.addresses {
        load::fill(&Connector::Pairs(vec![address.clone(); NODES], 1), alone.data).await?;
    }
    let processes = nodes.processes();
    let direct = Connector::Pairs(nodes.addresses.clone(), 1);
    let direct = load::measure(&direct, &processes, alone).await?;
    // Removing the other copies would slow down the first write of each key.
    load::fill(proxy, alone.data).await?;
    let through = load::measure(proxy, &processes, alone).await?;
    anyhow::ensure!(direct.failed + through.failed == 0.0, "requests of a single client failed");
    Ok(through.p50 - direct.p50)
}

/// Waits until a proxy serves requests.
async fn wait_for(server: &Connector) -> Result<()> {
    let started = Instant::now();
    loop {
        let served =
            async { server.clients(1).await?.remove(0).put("key0", b"ready", false).await };
        match served.await {
            Ok(()) => return Ok(()),
            Err(error) if started.elapsed() > START_WAIT => {
                return Err(error).context("kv is not responding");
            }
            Err(_) => tokio::time::sleep(Duration::from_millis(50)).await,
        }
    }
}

fn text(results: Results) -> String {
    let mut lines = Vec::new();
    for (operation, measured) in results {
        for ((name, unit, goal, more_is_better), all) in GOALS.into_iter().zip(measured) {
            let value = median(all);
            let is_met = if more_is_better { value >= goal } else { value <= goal };
            let (least, result) = (
                if more_is_better { "at least" } else { "at most" },
                if is_met { "met" } else { "MISSED" },
            );
            lines.push(format!(
                "{operation:?} {name}: {value:.2} {unit}, goal {least} {goal}  {result}\n"
            ));
        }
    }
    lines.concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_result_is_compared_with_its_goal() {
        let text = text([(OperationMix::Read, [vec![39.0], vec![0.31], vec![10.5]])].into());
        let results: Vec<&str> = text.lines().filter_map(|line| line.rsplit(' ').next()).collect();
        assert_eq!(results, ["met", "MISSED", "met"], "{text}");
    }
}
