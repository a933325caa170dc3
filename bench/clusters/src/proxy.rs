//! `cargo xtask bench proxy`: measures `kv proxy`, a process that passes the requests of clients on to the nodes.
//!
//! A request to the proxy reads or writes a *list* of keys. For puts and for reads, the benchmark measures the three
//! values in `GOALS`: the proxy's processor time for each request, the latency that it adds, and how many more keys per
//! second clients get through with long lists than with single keys.
//!
//! All of this runs twice: in front of a cluster, and in front of *standalone* nodes, which do not know each other.
//! With those, the proxy stores each key on only one node.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use crate::client::Connector;
use crate::load::{self, Data, Load, OperationMix};
use crate::measure::median;
use crate::rounds;
use crate::servers::{Cluster, NODES, System};
use crate::table::Limit;
use crate::{Options, Plan};

/// The number of clients that send single keys.
const CLIENTS: usize = 64;
/// The number of keys in a long list, and of clients that send such lists.
const LIST: usize = 1_000;
const LIST_CLIENTS: usize = 4;
/// The data for measuring the added latency. It is small, because each round writes it to every node again.
const FEW: Data = Data { keys: 1_000, ..Data::USUAL };
/// The time limit for the start of the proxy.
const START_WAIT: Duration = Duration::from_secs(10);

/// A value that is measured, with its limit.
struct Goal {
    name: &'static str,
    unit: &'static str,
    limit: Limit,
}

const GOALS: [Goal; 3] = [
    Goal {
        name: "processor time per request with 64 clients",
        unit: "µs",
        limit: Limit::AtMost(40.0),
    },
    Goal { name: "latency added for one client", unit: "ms", limit: Limit::AtMost(0.3) },
    Goal {
        name: "keys per second with lists of 1,000, relative to single keys",
        unit: "times",
        limit: Limit::AtLeast(10.0),
    },
];

/// For each operation and each of the [`GOALS`], the values of all rounds.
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

/// Starts a proxy in front of these nodes, and measures it in all rounds.
async fn in_front_of(mut nodes: Cluster, plan: &Plan, options: &Options) -> Result<Results> {
    let proxy = nodes.start_proxy(&options.kv)?;
    let single = connector_to(&proxy.address, 1);
    let lists = connector_to(&proxy.address, LIST);
    wait_for(&single).await?;

    // Write all keys through the proxy, whose client sends only text. Standalone nodes are still empty. A cluster has
    // the keys already, but with random bytes as values, which would come back in a longer encoding.
    load::fill(&single, Data::USUAL).await?;

    let mut results = Results::new();
    for round in 0..plan.rounds {
        for operation in [OperationMix::Put, OperationMix::Read] {
            let seed = 11_000 + round as u64;
            let measure = async |connector: &Connector, clients: usize| {
                // Only the processor time of the proxy counts, not that of the nodes.
                load::run(connector, &[proxy.process], operation, clients, plan.time, seed).await
            };

            let busy = measure(&single, CLIENTS).await?;
            let alone = Load { operation, data: FEW, clients: 1, time: plan.time, seed };
            let added = added_latency(&single, &nodes, alone).await?;
            let keys = measure(&lists, LIST_CLIENTS).await?.per_second * LIST as f64;
            nodes.check()?;

            // The values are in the order of `GOALS`.
            let measured = [busy.server_processor, added, keys / busy.per_second];
            eprintln!(
                "round {} {operation:?} {measured:.3?}, {:.0} single keys/s, {keys:.0} in lists",
                round + 1,
                busy.per_second
            );
            let values_by_goal = results.entry(operation).or_default();
            for (values, value) in values_by_goal.iter_mut().zip(measured) {
                values.push(value);
            }
        }
    }
    Ok(results)
}

/// A connector whose clients all send their lists to one address. `Connector::Pairs` expects an address for each node,
/// so the address is repeated.
fn connector_to(address: &str, keys_per_request: usize) -> Connector {
    Connector::Pairs { addresses: vec![address.to_owned(); NODES], keys_per_request }
}

/// How much longer the median request takes through the proxy than straight to the nodes, in milliseconds. `alone` is
/// the load of a single client.
async fn added_latency(proxy: &Connector, nodes: &Cluster, alone: Load) -> Result<f64> {
    // Without the proxy, the client rotates through the nodes, so it must find every key on every node. The proxy has
    // stored each key on only one standalone node, so write the keys to each node directly.
    for address in &nodes.addresses {
        load::fill(&connector_to(address, 1), alone.data).await?;
    }
    let processes = nodes.processes();
    let to_nodes = Connector::Pairs { addresses: nodes.addresses.clone(), keys_per_request: 1 };
    let direct = load::measure(&to_nodes, &processes, alone).await?;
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

/// A line for each operation and goal, with the median of the rounds.
fn text(results: Results) -> String {
    let mut lines = Vec::new();
    for (operation, measured) in results {
        for (Goal { name, unit, limit }, values) in GOALS.into_iter().zip(measured) {
            let value = median(values);
            let goal = limit.text();
            let result = limit.result(value);
            lines.push(format!("{operation:?} {name}: {value:.2} {unit}, goal {goal}  {result}\n"));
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
