//! Compares kv with other systems. `cargo xtask bench eventual` compares its eventual keyspace with etcd and
//! Redis, and `cargo xtask bench strong` its strong keyspace with etcd.
//!
//! Three nodes of each system run on this machine. They store their data on the same filesystem, and sync
//! every write. The same clients measure all systems in turns, so that other programs on the machine affect
//! all of them. The results are ratios between the medians over all rounds.
//!
//! | system | a write is confirmed once it is on the disks of | a read |
//! | --- | --- | --- |
//! | kv, `eventual` | two of three replicas | asks two of three replicas |
//! | kv, `strong` | two of three replicas | is linearizable |
//! | etcd | two of three replicas | is linearizable |
//! | Redis | the primary and a replica | asks only the primary |
//!
//! Each measurement of one system is followed by the same measurement of the others. Before each of them, the
//! benchmark checks how many syncs per second the disk can do. If this rate changes by more than a factor of
//! two, the comparison does not count.
//!
//! kv and etcd use the same election timeout. The cost of idle watchers is measured only for kv's strong
//! keyspace, compared with kv without watchers.
//!
//! | file | purpose |
//! | --- | --- |
//! | `servers.rs` | starts and stops the nodes |
//! | `client.rs` | clients for etcd over gRPC, for Redis, and for kv over HTTP or gRPC |
//! | `floor.rs` | a server that only answers |
//! | `load.rs` | runs many clients and measures them |
//! | `fixed_rate.rs` | runs clients on a schedule |
//! | `mixes.rs` | chooses keys as YCSB does |
//! | `delay.rs` | delays the traffic between nodes |
//! | `latency.rs`, `plot.rs` | measure latency at fixed rates, and draw it |
//! | `rounds.rs` | runs the measurements of all systems in turns |
//! | `backup.rs` | measures backup, restore and recovery |
//! | `capacity.rs` | fills one node far beyond its memory |
//! | `causal.rs` | compares kv's causal keyspace with its other two |
//! | `console.rs` | counts the instructions for viewers and for the recorder |
//! | `overload.rs` | overloads each keyspace, the proxy and etcd |
//! | `proxy.rs` | measures the cost of a proxy, and lists of keys |
//! | `repair.rs` | measures anti-entropy with a million keys |
//! | `scaling.rs` | measures how costs grow with the numbers of nodes and keys |
//! | `secure.rs` | measures the cost of a cluster secret and TLS |
//! | `watchers.rs` | measures the cost of a thousand idle watchers |
//! | `table.rs` | shows medians and ratios, and compares them with goals |
//!
//! Clients and servers share the processors. All clients run in one thread. Their processor time is shown,
//! but counts for none of the systems.

mod backup;
mod capacity;
mod causal;
mod client;
mod console;
mod delay;
mod fixed_rate;
mod floor;
mod latency;
mod load;
mod measure;
mod mixes;
mod overload;
mod plot;
mod proxy;
mod repair;
mod rounds;
mod scaling;
mod secure;
mod servers;
mod table;
mod watchers;

use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::time::Duration;

use anyhow::{Context, Result};
use clap::{Parser, ValueEnum};

use load::{Data, Operation};
use servers::System;

/// A keyspace of kv.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Keyspace {
    /// Compared with etcd and Redis.
    Eventual,
    /// Compared with etcd.
    Strong,
    /// Compared with the other two keyspaces.
    Causal,
    /// `eventual` with quorums of one.
    #[value(skip)]
    EventualOfOne,
}

impl Keyspace {
    /// The name in kv's API.
    const fn name(self) -> &'static str {
        match self {
            Self::Eventual | Self::EventualOfOne => "eventual",
            Self::Causal => "causal",
            Self::Strong => "strong",
        }
    }
}

/// How clients connect to kv.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Via {
    /// HTTP, with one connection for each client.
    Http,
    /// HTTP with TLS, which requires nodes with a certificate.
    #[value(skip)]
    Https,
    /// gRPC, with one connection to each node that all clients share, as for etcd.
    Grpc,
    /// The API of etcd, with the very same client.
    Etcd,
}

#[derive(Clone, Parser)]
#[command(about = "Compares kv with etcd and Redis", args_override_self = true)]
struct Options {
    /// Keyspace of kv to measure
    #[arg(value_enum)]
    keyspace: Keyspace,
    /// Path of the program kv
    #[arg(long)]
    kv: PathBuf,
    /// Path of the program etcd, or its name on the PATH
    #[arg(long, default_value = "etcd")]
    etcd: PathBuf,
    /// Path of the program redis-server, or its name on the PATH
    #[arg(long, default_value = "redis-server")]
    redis: PathBuf,
    /// Also measure this other build of kv
    #[arg(long, value_name = "PATH")]
    baseline: Option<PathBuf>,
    /// Also measure servers that only answer: the most that these clients can reach
    #[arg(long)]
    floor: bool,
    /// Folder for the data of the nodes
    #[arg(long)]
    folder: PathBuf,
    /// Take only a minute or two, with less precise results
    #[arg(long)]
    quick: bool,
    /// Measure only the cost of a cluster secret and TLS for kv's strong keyspace
    #[arg(long)]
    secure: bool,
    /// Measure only the proxy, in front of the eventual keyspace
    #[arg(long)]
    proxy: bool,
    /// Measure only overload, for all keyspaces and the proxy
    #[arg(long)]
    overload: bool,
    /// With --overload, --mixes or --backup: the memory budget of kv's processes
    #[arg(long, value_name = "MIB", default_value_t = 256)]
    memory: u32,
    /// With --overload: measure only these
    #[arg(long, value_enum, value_delimiter = ',')]
    target: Vec<overload::Target>,
    /// With --overload: measure only values of this size, 256 or 524288
    #[arg(long)]
    bytes: Option<usize>,
    /// How clients connect to the strong keyspace [default: etcd]
    #[arg(long, value_enum)]
    via: Option<Via>,
    /// Measure only memory, restart and free space of one node with this much data in the strong keyspace
    #[arg(long)]
    gigabytes: Option<u64>,
    /// Measure only backup, restore and recovery, with 1 GiB in the strong keyspace
    #[arg(long)]
    backup: bool,
    /// Measure only what ten viewers of the console and the recorder cost; needs Valgrind
    #[arg(long)]
    console: bool,
    /// Measure YCSB's mixes A, B, C and E, with more data than the smallest memory budget
    #[arg(long, conflicts_with_all = ["plots", "tail"])]
    mixes: bool,
    /// Add this much time to each round trip between nodes
    #[arg(long, value_name = "MS", conflicts_with_all = ["plots", "tail"])]
    round_trip: Option<u64>,
    /// Measure only latency against throughput, and draw it into this folder
    #[arg(long, value_name = "FOLDER")]
    plots: Option<PathBuf>,
    /// Measure only the latency of puts at half of etcd's peak rate, for this long on each system
    #[arg(long, value_name = "SECONDS")]
    tail: Option<u64>,
    /// Measure only anti-entropy, with a million keys in the eventual keyspace
    #[arg(long)]
    repair: bool,
    /// Measure only the costs of kv clusters with these numbers of nodes
    #[arg(long, value_delimiter = ',')]
    nodes: Vec<u16>,
    /// Measure only the costs of one kv node with these numbers of keys, in ascending order
    #[arg(long, value_delimiter = ',')]
    keys: Vec<u64>,
    /// Measure only this system, for example with a profiler
    #[arg(long, value_enum)]
    only: Option<System>,
    /// Measure only this operation
    #[arg(long, value_enum)]
    operation: Option<Operation>,
    /// Numbers of clients to measure [default: 1,16,64,256, or 1,64 with --quick]
    #[arg(long, value_delimiter = ',')]
    clients: Option<Vec<usize>>,
    /// Number of rounds [default: 7, or 3 with --quick]
    #[arg(long)]
    rounds: Option<usize>,
    /// Duration of each measurement in seconds [default: 4, or 1 with --quick]
    #[arg(long)]
    seconds: Option<f64>,
}

/// The planned measurements.
struct Plan {
    systems: Vec<System>,
    operations: Vec<Operation>,
    clients: Vec<usize>,
    rounds: usize,
    time: Duration,
}

impl Options {
    /// The program of a system's nodes.
    fn program(&self, system: System) -> &Path {
        match system {
            System::Kv | System::Floor => &self.kv,
            System::Baseline => self.baseline.as_ref().unwrap_or(&self.kv),
            System::Etcd => &self.etcd,
            System::Redis => &self.redis,
        }
    }

    /// How clients connect to kv. Only the strong keyspace has a choice.
    fn via(&self) -> Via {
        let is_compared = self.keyspace == Keyspace::Strong && !self.secure && !self.overload;
        self.via.unwrap_or(if is_compared { Via::Etcd } else { Via::Http })
    }

    /// What the clusters are filled with. Over a long distance, the usual data would take minutes.
    fn data(&self) -> Data {
        match (self.mixes, self.round_trip) {
            _ if self.console => console::DATA,
            _ if self.backup => backup::DATA,
            (true, _) => mixes::DATA,
            (false, Some(_)) => Data { keys: 10_000, ..Data::USUAL },
            (false, None) => Data::USUAL,
        }
    }

    /// Whether the conditions are those for which there are goals.
    fn is_usual(&self) -> bool {
        self.data() == Data::USUAL
    }

    fn is_scaling(&self) -> bool {
        !self.nodes.is_empty() || !self.keys.is_empty()
    }

    /// What to measure. Systems that are not installed are left out.
    fn plan(&self) -> Plan {
        let (systems, operations) = match self.keyspace {
            Keyspace::Eventual => (
                vec![System::Kv, System::Etcd, System::Redis],
                vec![Operation::Put, Operation::PutNew, Operation::Read],
            ),
            Keyspace::Causal | Keyspace::EventualOfOne => {
                (vec![System::Kv], vec![Operation::Put, Operation::Read])
            }
            Keyspace::Strong if self.via() == Via::Etcd => (
                vec![System::Kv, System::Etcd],
                vec![Operation::Put, Operation::Update, Operation::Read],
            ),
            Keyspace::Strong => {
                (vec![System::Kv, System::Etcd], vec![Operation::Put, Operation::Read])
            }
        };
        let mixes = [Operation::MixA, Operation::MixB, Operation::MixC, Operation::MixE];
        let operations = if self.mixes { mixes.into() } else { operations };
        let only = if self.secure
            || self.proxy
            || self.overload
            || self.is_scaling()
            || self.repair
            || self.console
            || self.gigabytes.is_some()
        {
            Some(System::Kv)
        } else {
            self.only
        };
        let mut systems = only.map_or(systems, |only| vec![only]);
        systems.extend(self.baseline.as_ref().map(|_| System::Baseline));
        systems.retain(|system| self.is_installed(*system));
        systems.extend(self.floor.then_some(System::Floor));
        let (clients, rounds, seconds) =
            if self.quick { (vec![1, 64], 3, 1.0) } else { (vec![1, 16, 64, 256], 7, 4.0) };
        Plan {
            systems,
            operations: self.operation.map_or(operations, |only| vec![only]),
            clients: self.clients.clone().unwrap_or(clients),
            rounds: self.rounds.unwrap_or(rounds),
            time: Duration::from_secs_f64(self.seconds.unwrap_or(seconds)),
        }
    }

    /// Whether a system can be started. Prints its version, or else that it is left out.
    fn is_installed(&self, system: System) -> bool {
        let output = Command::new(self.program(system)).arg("--version").output();
        match &output {
            Ok(output) => println!(
                "{}",
                String::from_utf8_lossy(&output.stdout).lines().next().unwrap_or_default()
            ),
            Err(error) => {
                println!("skipping {}, because it cannot be started: {error}", system.name())
            }
        }
        output.is_ok()
    }
}

fn main() -> ExitCode {
    let result = match floor::address() {
        Some(address) => floor::serve(&address),
        None => run(&Options::parse()),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(options: &Options) -> Result<()> {
    anyhow::ensure!(
        options.keyspace == Keyspace::Strong
            || (!options.secure && !options.backup && options.via.is_none()),
        "--secure, --backup and --via are options for the strong keyspace; leave them out"
    );
    anyhow::ensure!(
        options.keyspace == Keyspace::Eventual || !options.proxy,
        "--proxy is an option for the eventual keyspace; leave it out"
    );
    let is_mix = options.operation.is_some_and(|operation| Operation::MixA <= operation);
    anyhow::ensure!(options.mixes || !is_mix, "this operation needs --mixes");
    let plan = options.plan();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .context("cannot start the runtime of the clients")?;
    // Ctrl-C drops the future, which stops the servers.
    runtime.block_on(async {
        tokio::select! {
            done = measure(&plan, options) => done,
            _ = tokio::signal::ctrl_c() => anyhow::bail!("interrupted"),
        }
    })
}

async fn measure(plan: &Plan, options: &Options) -> Result<()> {
    if let Some(gigabytes) = options.gigabytes {
        return capacity::run(gigabytes, options).await;
    }
    if options.console {
        return console::run(options).await;
    }
    if options.backup {
        return backup::run(options).await;
    }
    if options.overload {
        return overload::run(options, options.memory).await;
    }
    if options.keyspace == Keyspace::Causal {
        print!("{}", causal::run(plan, options).await?);
        return Ok(());
    }
    if options.secure {
        print!("{}", secure::run(plan, options).await?);
        return Ok(());
    }
    if options.proxy {
        print!("{}", proxy::run(plan, options).await?);
        return Ok(());
    }
    if options.is_scaling() {
        return scaling::run(options).await;
    }
    if options.repair {
        print!("{}", repair::run(options).await?);
        return Ok(());
    }
    if plan.systems.is_empty() {
        return Ok(());
    }
    if let Some(folder) = &options.plots {
        return latency::curves(plan, options, folder).await;
    }
    if let Some(seconds) = options.tail {
        return latency::tail(plan, options, Duration::from_secs(seconds)).await;
    }
    let results = rounds::run(plan, options).await?;
    print!("{}", table::text(plan, &results));
    if options.is_usual() {
        print!("{}", table::goals(options.keyspace, &results));
        if options.keyspace == Keyspace::Strong
            && options.operation.is_none()
            && plan.systems.contains(&System::Kv)
        {
            print!("{}", watchers::run(plan, options).await?);
        }
    }
    Ok(())
}
