//! Measures how the costs of the eventual keyspace grow with the numbers of nodes and keys, for
//! `docs/scaling.md`. Processor time, memory and bytes are sums over all nodes.

mod nodes;

use std::cell::Cell;
use std::fmt;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use tokio::task::LocalSet;
use tokio::time::sleep;

use crate::Options;
use crate::client::VALUE_BYTES;
use crate::load::OperationMix;
use crate::measure::{connections, loopback_bytes, memory_mib, processor_micros};
use nodes::{Nodes, connect, wait_for};

/// How long a new cluster gets to close the connections that it does not need.
const SETTLE: Duration = Duration::from_secs(20);
/// How long idle nodes are measured: two intervals of anti-entropy.
const IDLE: Duration = Duration::from_secs(20);
const CLIENTS: u64 = 20;
/// The number of operations in one measurement.
const OPERATIONS: u64 = 10_000;
/// The number of keys in each request that fills a node.
const LIST: u64 = 1_000;
/// The size of the values with which a node is filled.
const FILL_BYTES: usize = 32;
/// The pause between two writes during a rolling restart.
const WRITE_PAUSE: Duration = Duration::from_millis(20);
/// A large prime. Its multiples visit all keys in a scattered order.
const STRIDE: u64 = 2_654_435_761;

/// Runs the measurements, and prints each result as soon as it is known.
pub(crate) async fn run(nodes: &[u16], keys: &[u64], options: &Options) -> Result<()> {
    for &count in nodes {
        measure_cluster(count, options).await?;
    }
    if !keys.is_empty() {
        measure_keys(keys, options).await?;
    }
    Ok(())
}

async fn measure_cluster(count: u16, options: &Options) -> Result<()> {
    let started = Instant::now();
    let nodes = Nodes::start(count, options).await?;
    let processes = nodes.processes()?;
    let used = processor_micros(&processes)? / 1e6;
    println!("nodes: {count}\n  start: {:.1?}, {used:.1} s of processor time", started.elapsed());
    sleep(SETTLE).await;
    let wait = async {
        sleep(IDLE).await;
        Ok(IDLE.as_secs())
    };
    let idle = Cost::of(&processes, wait).await?;
    println!(
        "  idle: {:.1} % of a core, {:.0} MiB, {:.0} KiB/s, {} connections",
        idle.micros / 1e4,
        memory_mib(&processes)?,
        idle.bytes / 1_024.0,
        connections(&nodes.ports)?
    );
    // This also opens the connections that the load needs.
    load(&nodes, OperationMix::PutNew, OPERATIONS).await?;
    for (name, operation) in [("write", OperationMix::Put), ("read", OperationMix::Read)] {
        println!("  {name}: {}", Cost::of(&processes, load(&nodes, operation, OPERATIONS)).await?);
    }
    println!("  after the load: {:.0} MiB", memory_mib(&processes)?);
    if count >= 3 && !options.quick {
        restart_under_load(&nodes).await?;
    }
    Ok(())
}

/// Restarts one node after the other, while a client writes through all the others in turn, without retries.
async fn restart_under_load(nodes: &Nodes) -> Result<()> {
    let (started, restarting) = (Instant::now(), Cell::new(nodes.ports.start));
    let (mut acknowledged, mut failed) = (Vec::new(), 0);
    let restart = async {
        for port in nodes.ports.clone() {
            restarting.set(port);
            nodes.restart(port).await?;
        }
        anyhow::Ok(())
    };
    let write = async {
        let ports = nodes.ports.clone().cycle().filter(|port| *port != restarting.get());
        for (key, port) in (OPERATIONS..).map(key).zip(ports) {
            match async { connect(port).await?.put(&key, b"value", true).await }.await {
                Ok(()) => acknowledged.push(key),
                Err(error) => {
                    eprintln!("    {key} on port {port}: {error:#}");
                    failed += 1;
                }
            }
            sleep(WRITE_PAUSE).await;
        }
    };
    tokio::select! {
        restarted = restart => restarted?,
        () = write => {}
    }
    let (took, mut client) = (started.elapsed(), connect(nodes.ports.start).await?);
    for key in &acknowledged {
        client
            .read(key)
            .await
            .with_context(|| format!("cannot read {key}, which was acknowledged"))?;
    }
    println!(
        "  rolling restart: {took:.0?}, {} writes acknowledged and read back, {failed} failed",
        acknowledged.len()
    );
    Ok(())
}

async fn measure_keys(counts: &[u64], options: &Options) -> Result<()> {
    let nodes = Nodes::start(1, options).await?;
    let (processes, port, mut stored) = (nodes.processes()?, nodes.ports.start, 0);
    for &count in counts {
        anyhow::ensure!(stored < count, "the numbers of keys must be positive and ascending");
        let fill = async {
            let mut client = connect(port).await?;
            for first in (stored..count).step_by(LIST as usize) {
                let keys: Vec<String> = (first..count.min(first + LIST)).map(key).collect();
                client.put_pairs(&keys, &[0; FILL_BYTES]).await?;
            }
            wait_for(port, "/metrics", "kv_storage_jobs 0").await?;
            Ok(count - stored)
        };
        println!("keys: {count}\n  write in a list: {}", Cost::of(&processes, fill).await?);
        println!(
            "  read: {}",
            Cost::of(&processes, load(&nodes, OperationMix::Read, count)).await?
        );
        println!("  memory: {:.0} MiB", memory_mib(&processes)?);
        stored = count;
    }
    Ok(())
}

/// Runs [`OPERATIONS`] on this many keys, and returns their number. Each client uses one node.
async fn load(nodes: &Nodes, operation: OperationMix, keys: u64) -> Result<u64> {
    let run = async move |first: u64, port: u16| {
        let mut client = connect(port).await?;
        for number in (first..OPERATIONS).step_by(CLIENTS as usize) {
            let key = key(number * STRIDE % keys);
            match operation {
                OperationMix::Read => client.read(&key).await.map(drop)?,
                put => client.put(&key, &[1; VALUE_BYTES], put == OperationMix::PutNew).await?,
            }
        }
        anyhow::Ok(())
    };
    let tasks = LocalSet::new();
    let clients = (0..CLIENTS).zip(nodes.ports.clone().cycle());
    let clients: Vec<_> = clients
        .map(|(first, port)| tasks.spawn_local(async move { run(first, port).await }))
        .collect();
    tasks.await;
    for client in clients {
        client.await??;
    }
    Ok(OPERATIONS)
}

fn key(number: u64) -> String {
    format!("key{number:08}")
}

/// What one unit of work costs.
struct Cost {
    /// The processor time, in microseconds.
    micros: f64,
    /// The bytes sent by nodes and clients.
    bytes: f64,
}

impl Cost {
    /// Measures work that returns the number of its units.
    async fn of(processes: &[u32], work: impl Future<Output = Result<u64>>) -> Result<Self> {
        let (micros, bytes) = (processor_micros(processes)?, loopback_bytes()?);
        let units = work.await? as f64;
        Ok(Self {
            micros: (processor_micros(processes)? - micros) / units,
            bytes: (loopback_bytes()? - bytes) / units,
        })
    }
}

impl fmt::Display for Cost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:.0} µs, {:.0} bytes", self.micros, self.bytes)
    }
}
