//! `cargo xtask bench growing`: measures how many bytes the nodes send when the members of a cluster change.
//!
//! Each keyspace gets a cluster of three nodes, with values that cannot be compressed. A fourth node joins. Then the
//! first one is removed, or `causal` is resharded. The yardstick is the least that any system would send: each value
//! once for each node that gets it. No client runs meanwhile. The bytes are those of the loopback interface, so the
//! machine must be idle.

use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use kv_native::local::name_at;
use tokio::time::sleep;

use crate::client::http::Client;
use crate::load::{self, Data};
use crate::measure::loopback_bytes;
use crate::servers::{Cluster, System};
use crate::table::Limit;
use crate::{Keyspace, Options, Via, rounds};

/// What each cluster holds.
pub(crate) const DATA: Data = Data { keys: 40_000, value_bytes: 1_000 };

/// The goal for the bytes that are sent, divided by the bytes of the values that get a new owner.
const TRAFFIC: Limit = Limit::AtMost(1.5);
/// The goal for the kilobytes that a page of one record causes, including the client's request and its answer.
const PAGE_KILOBYTES: Limit = Limit::AtMost(10.0);
const PAGES: u64 = 300;

/// A cluster has finished copying if it is healthy, and sends less than `QUIET_BYTES` in this time.
const QUIET_TIME: Duration = Duration::from_secs(3);
const QUIET_BYTES: f64 = 300_000.0;
/// The time limit for a change.
const WAIT: Duration = Duration::from_secs(180);

/// A change of the cluster.
#[derive(Clone, Copy, Debug)]
enum Change {
    Join,
    RemoveFirst,
    /// Divides the members into this many shards of `causal`.
    Reshard(u32),
}

/// Some changes that are measured together.
struct Step {
    name: &'static str,
    changes: &'static [Change],
    /// How many nodes get each value through these changes, on average.
    new_copies: f64,
}

/// Each of four members owns three quarters of the keys.
const EVENTUAL: &[Step] = &[
    Step { name: "join", changes: &[Change::Join], new_copies: 0.75 },
    Step { name: "removal", changes: &[Change::RemoveFirst], new_copies: 0.75 },
];

/// The only shard keeps three replicas, so the newcomer gets it once, during either change.
const STRONG: &[Step] = &[Step {
    name: "join and removal",
    changes: &[Change::Join, Change::RemoveFirst],
    new_copies: 1.0,
}];

/// All members form one shard at first, so the newcomer gets every key. From two shards back to one, each of the four
/// gets a half.
const CAUSAL: &[Step] = &[
    Step { name: "join", changes: &[Change::Join], new_copies: 1.0 },
    Step {
        name: "two shards, then one",
        changes: &[Change::Reshard(2), Change::Reshard(1)],
        new_copies: 2.0,
    },
];

/// Runs the measurements, and prints each result as soon as it is known.
pub(crate) async fn run(options: &Options) -> Result<()> {
    measure(Keyspace::Eventual, EVENTUAL, options).await?;
    measure(Keyspace::Strong, STRONG, options).await?;
    measure(Keyspace::Causal, CAUSAL, options).await
}

async fn measure(keyspace: Keyspace, steps: &[Step], options: &Options) -> Result<()> {
    let options = Options { keyspace, via: Some(Via::Http), ..options.clone() };
    let mut cluster = rounds::start(System::Kv, &options).await?.cluster;
    wait_until_quiet(&cluster, &options).await?;

    if keyspace == Keyspace::Eventual {
        let kilobytes = bytes_per_page(&cluster).await? / 1_000.0;
        println!("{:<32}{}", "eventual, KB per page of one", PAGE_KILOBYTES.verdict(kilobytes));
    }

    for Step { name, changes, new_copies } in steps {
        let before = loopback_bytes()?;
        for &change in *changes {
            apply(change, &mut cluster, &options)?;
            wait_until_quiet(&cluster, &options).await?;
        }
        let sent = loopback_bytes()? - before;

        let needed = new_copies * DATA.keys as f64 * DATA.value_bytes as f64;
        let label = format!("{}, {name}", keyspace.name());
        println!("{label:<32}{}", TRAFFIC.verdict(sent / needed));
    }
    Ok(())
}

/// The mean traffic of a scan that asks for one record.
async fn bytes_per_page(cluster: &Cluster) -> Result<f64> {
    let mut client = Client::connect(Keyspace::Eventual, &cluster.addresses[0]).await?;
    let before = loopback_bytes()?;
    for page in 0..PAGES {
        client.scan(&load::key(page * DATA.keys / PAGES), 1).await?;
    }
    Ok((loopback_bytes()? - before) / PAGES as f64)
}

fn apply(change: Change, cluster: &mut Cluster, options: &Options) -> Result<()> {
    let mut members = command("members", cluster, options);
    match change {
        Change::Join => return cluster.join(&options.kv),
        Change::RemoveFirst => members.args(["remove", &name_at(0)]),
        Change::Reshard(shards) => members.args(["reshard", &shards.to_string()]),
    };

    let output = members.output()?;
    ensure!(output.status.success(), "{change:?}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}

async fn wait_until_quiet(cluster: &Cluster, options: &Options) -> Result<()> {
    let started = Instant::now();
    loop {
        let before = loopback_bytes()?;
        sleep(QUIET_TIME).await;
        let sent = loopback_bytes()? - before;

        let output = command("status", cluster, options).output()?;
        let status = String::from_utf8_lossy(&output.stdout);
        if sent < QUIET_BYTES && status.contains("members are healthy") {
            return Ok(());
        }
        ensure!(
            started.elapsed() < WAIT,
            "the cluster has just sent {sent} bytes, and does not come to rest:\n{status}"
        );
    }
}

/// A command of `kv` that asks the newest node, which is never removed.
fn command(name: &str, cluster: &Cluster, options: &Options) -> Command {
    let mut command = Command::new(&options.kv);
    command.arg(name).env("KV_ADDR", &cluster.addresses[cluster.addresses.len() - 1]);
    command
}
