//! Counts what the console and the recorder cost a node, in instructions. It needs Valgrind.
//!
//! Valgrind slows a node down, but not its timers. So a busy node's work is its instructions per request under
//! Valgrind, times the rate that the cluster reaches without it. The recorder cannot be switched off; all that an idle
//! node does, with its heartbeats, is an upper bound. All nodes run under Valgrind, or the slow one would fall behind.

use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{interval, sleep};

use crate::backup::timed;
use crate::capacity::with_retries;
use crate::load::{self, Data, Load, Operation};
use crate::servers::{Protection, System};
use crate::{Options, rounds};

pub(crate) const DATA: Data = Data { keys: 5_000, ..Data::USUAL };
const VIEWERS: usize = 10;
const TIME: Duration = Duration::from_secs(20);

pub(crate) async fn run(options: &Options) -> Result<()> {
    let mut side = rounds::start(System::Kv, Protection::None, options).await?;
    let load = |time| Load { operation: Operation::Put, data: DATA, clients: 64, time, seed: 1 };
    let rate = load::measure(&side.connector, &side.cluster.processes(), load(TIME / 10))
        .await?
        .per_second;

    let dumps = side.cluster.path("callgrind");
    let mut valgrind = Command::new("valgrind");
    valgrind.args([
        "--tool=callgrind",
        "--fair-sched=yes",
        &format!("--callgrind-out-file={}.%p", dumps.display()),
    ]);
    side.cluster.restart_under(&valgrind, &options.kv)?;
    let (address, processes) = (&side.cluster.addresses[0], side.cluster.processes());
    with_retries(async || get(address, "/ready").await).await.context("is Valgrind installed?")?;
    // After a start, a node compares its copies with those of the others.
    sleep(TIME).await;
    let mut counter =
        Counter { processes: processes.clone(), dumps, number: 0, since: Instant::now() };
    counter.per_second()?;
    sleep(TIME).await;
    let idle = counter.per_second()?;
    watch(address).await?;
    let viewers = counter.per_second()? - idle;
    let slowed = load::measure(&side.connector, &processes, load(TIME)).await?.per_second;
    let busy = (counter.per_second()? - idle) / slowed * rate;
    // All that the viewers cause counts against a single node.
    let (busy, idle) = (busy / processes.len() as f64, idle / processes.len() as f64);

    println!(
        "a node of a cluster with {rate:.0} puts per second: {:.0} million instructions per second",
        busy / 1e6
    );
    println!("{VIEWERS} viewers: {:.2} %, goal under 2", 100.0 * viewers / busy);
    println!("the recorder: at most {:.2} %, goal under 1", 100.0 * idle / busy);
    Ok(())
}

/// Adds up the instructions of processes under Callgrind.
struct Counter {
    processes: Vec<u32>,
    dumps: PathBuf,
    number: u32,
    since: Instant,
}

impl Counter {
    /// The rate since the previous call.
    fn per_second(&mut self) -> Result<f64> {
        self.number += 1;
        let total =
            self.processes.iter().map(|&process| self.dump(process)).sum::<Result<f64>>()?;
        Ok(total / std::mem::replace(&mut self.since, Instant::now()).elapsed().as_secs_f64())
    }

    fn dump(&self, process: u32) -> Result<f64> {
        let mut dump = Command::new("callgrind_control");
        dump.args(["--dump", &process.to_string()]);
        timed(dump)?;
        let text =
            fs::read_to_string(self.dumps.with_extension(format!("{process}.{}", self.number)))?;
        let total = text.lines().find_map(|line| line.strip_prefix("summary: "));
        Ok(total.context("the dump has no summary")?.parse()?)
    }
}

/// Sends what open consoles do: each asks for a report every second, and for the latest records every ten.
async fn watch(address: &str) -> Result<()> {
    let mut ticks = interval(Duration::from_secs(1) / VIEWERS as u32);
    for tick in 0..TIME.as_secs() * VIEWERS as u64 {
        ticks.tick().await;
        get(address, "/v1/cluster").await?;
        if tick % 10 == 0 {
            let after_ms = SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis() - 15_000;
            get(address, &format!("/v1/cluster/recording?after_ms={after_ms}")).await?;
        }
    }
    Ok(())
}

async fn get(address: &str, path: &str) -> Result<()> {
    let (mut stream, mut answer) = (TcpStream::connect(address).await?, String::new());
    stream
        .write_all(
            format!("GET {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n")
                .as_bytes(),
        )
        .await?;
    stream.read_to_string(&mut answer).await?;
    ensure!(answer.starts_with("HTTP/1.1 200"), "{answer}");
    Ok(())
}
