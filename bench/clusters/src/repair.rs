//! Measures anti-entropy with a million keys on each node: its processor time while nothing differs, and the bytes
//! that it needs to find and repair ten differences.

use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use tokio::time::sleep;

use crate::client::http::Client;
use crate::measure::processor_micros;
use crate::servers::{NODES, Protection, System};
use crate::{Keyspace, Options, rounds};

const KEYS: u64 = 1_000_000;
const DIFFERENCES: u64 = 10;
/// The number of keys in one request.
const LIST: u64 = 1_000;
/// How long the idle nodes are measured: three intervals of anti-entropy.
const IDLE: Duration = Duration::from_secs(30);
/// The time limit for each step.
const WAIT: Duration = Duration::from_secs(120);
const STORED: &str = "kv_events_total{kind=\"stored\"}";
const TRAFFIC: &str = "kv_repair_traffic_bytes_total";

/// Runs the measurements, and returns the results as text.
pub(crate) async fn run(options: &Options) -> Result<String> {
    let side = rounds::start(System::Kv, Protection::None, options).await?;
    let (addresses, processes) = (&side.cluster.addresses, side.cluster.processes());
    let (first, last) = (&addresses[0], &addresses[NODES - 1]);
    for start in (0..KEYS).step_by(LIST as usize) {
        write(first, start..start + LIST).await?;
    }
    for address in addresses {
        wait_for(address, STORED, |stored| stored >= KEYS).await?;
        wait_for(address, "kv_storage_jobs", |jobs| jobs == 0).await?;
    }
    let before = processor_micros(&processes)?;
    sleep(IDLE).await;
    let micros = (processor_micros(&processes)? - before) / NODES as f64;
    let percent = 100.0 * micros / IDLE.as_micros() as f64;

    // The last node misses some writes, and nobody remembers which.
    execute(Command::new(&options.kv).args([
        "settings",
        "hinted_handoff",
        "false",
        "--addr",
        first,
    ]))?;
    let (stored, traffic) = (metric(last, STORED).await?, metric(last, TRAFFIC).await?);
    let signal =
        |name| execute(Command::new("kill").arg(name).arg(processes[NODES - 1].to_string()));
    signal("-STOP")?;
    wait_for(first, "kv_peers_linked", |peers| peers == 1).await?;
    write(first, 0..DIFFERENCES).await?;
    signal("-CONT")?;
    let started = Instant::now();
    wait_for(last, STORED, |now| now >= stored + DIFFERENCES).await?;
    let (seconds, kib) =
        (started.elapsed().as_secs_f64(), (metric(last, TRAFFIC).await? - traffic) >> 10);
    Ok(format!(
        "an idle node with {KEYS} keys: {percent:.2} % of a core for all of its work, goal under 2\n\
         repairing {DIFFERENCES} keys: {kib} KiB in {seconds:.1} s, goal under 1024 KiB\n"
    ))
}

async fn write(address: &str, numbers: std::ops::Range<u64>) -> Result<()> {
    let keys: Vec<String> = numbers.map(|number| format!("repair{number}")).collect();
    Client::connect(Keyspace::Eventual, address, None).await?.put_pairs(&keys, &[0; 16]).await
}

async fn metric(address: &str, name: &str) -> Result<u64> {
    let text =
        Client::connect(Keyspace::Eventual, address, None).await?.text_of("/metrics").await?;
    let value = text.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok());
    value.with_context(|| format!("{address} has no metric {name}"))
}

async fn wait_for(address: &str, name: &str, is_reached: impl Fn(u64) -> bool) -> Result<()> {
    let started = Instant::now();
    while !is_reached(metric(address, name).await?) {
        ensure!(started.elapsed() < WAIT, "{name} of {address} has not reached the expected value");
        sleep(Duration::from_millis(100)).await;
    }
    Ok(())
}

fn execute(command: &mut Command) -> Result<()> {
    ensure!(command.output()?.status.success(), "{command:?} failed");
    Ok(())
}
