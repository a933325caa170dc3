//! Compares the causal keyspace with the other two of the same build, and measures the size of its contexts.
//!
//! Each keyspace has a cluster of its own. `eventual` waits for one replica, as `causal` does. Causal clients
//! send the context of their previous answer with every request.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use anyhow::Result;
use tokio::task::LocalSet;

use crate::client::http::Client;
use crate::servers::{Protection, System};
use crate::watchers::median;
use crate::{Keyspace, Options, Plan, load, rounds};

const KEYSPACES: [Keyspace; 3] = [Keyspace::Causal, Keyspace::EventualOfOne, Keyspace::Strong];

/// The number of clients whose throughput is measured.
const CLIENTS: usize = 64;

/// The goal for the throughput, relative to that of `eventual`.
const RATIO_MIN: f64 = 0.95;

/// The number of clients whose contexts are measured.
const WRITERS: usize = 100;

/// The goal for the size of a context.
const CONTEXT_BYTES_LIMIT: usize = 1_024;

/// Runs the measurements, and returns the results as text.
pub(crate) async fn run(plan: &Plan, options: &Options) -> Result<String> {
    let mut sides = Vec::new();
    for keyspace in KEYSPACES {
        let folder = options.folder.join(keyspace.name());
        let options = Options { keyspace, folder, ..options.clone() };
        sides.push((keyspace.name(), rounds::start(System::Kv, Protection::None, &options).await?));
    }
    let addresses = sides[0].1.cluster.addresses.clone();
    let mut rates: BTreeMap<_, Vec<f64>> = BTreeMap::new();
    for round in 1..=options.rounds.unwrap_or(if options.quick { 3 } else { 10 }) {
        for &operation in &plan.operations {
            for (name, side) in &mut sides {
                let (processes, seed) = (side.cluster.processes(), round as u64);
                let numbers =
                    load::run(&side.connector, &processes, operation, CLIENTS, plan.time, seed)
                        .await;
                side.cluster.check()?;
                let rate = numbers?.per_second;
                eprintln!("round {round} {operation:?} {name:<8} {rate:>8.0}/s");
                rates.entry((operation, *name)).or_default().push(rate);
            }
        }
        sides.reverse();
    }
    let (mut text, result) = (String::new(), |is_met| if is_met { "met" } else { "MISSED" });
    for &operation in &plan.operations {
        let rate = |keyspace: Keyspace| {
            median(rates.remove(&(operation, keyspace.name())).unwrap_or_default())
        };
        let [causal, eventual, strong] = KEYSPACES.map(rate);
        let ratio = causal / eventual;
        writeln!(
            text,
            "{operation:?}: causal {causal:.0}/s, eventual {eventual:.0}/s, strong {strong:.0}/s; {ratio:.2} of eventual, goal at least {RATIO_MIN}  {}",
            result(ratio >= RATIO_MIN)
        )?;
    }
    let writes = if options.quick { 100_000 } else { 1_000_000 };
    let bytes = largest_context(&addresses, writes).await?;
    writeln!(
        text,
        "largest context during {writes} writes by {WRITERS} clients: {bytes} bytes, goal under {CONTEXT_BYTES_LIMIT}  {}",
        result(bytes < CONTEXT_BYTES_LIMIT)
    )?;
    Ok(text)
}

/// Lets clients write, and now and then read what others have written, so that they depend on all nodes.
async fn largest_context(addresses: &[String], writes: usize) -> Result<usize> {
    let (tasks, mut writers) = (LocalSet::new(), Vec::new());
    for (writer, address) in (0..WRITERS).zip(addresses.iter().cycle()) {
        let mut client = Client::connect(Keyspace::Causal, address, None).await?;
        writers.push(tasks.spawn_local(async move {
            let mut largest = 0;
            for (count, number) in (writer..writes).step_by(WRITERS).enumerate() {
                let key = |offset| load::key((number as u64 + offset) % load::KEYS);
                client.put(&key(0), b"value", false).await?;
                if count % 10 == 0 {
                    client.read(&key(1)).await?;
                }
                largest = largest.max(client.context.len());
            }
            anyhow::Ok(largest)
        }));
    }
    tasks.await;
    let mut largest = 0;
    for writer in writers {
        largest = largest.max(writer.await??);
    }
    Ok(largest)
}
