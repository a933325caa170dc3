//! The command line of the cluster benchmarks: a subcommand for each benchmark, and the options that they share.
//!
//! Most defaults depend on the benchmark, so the methods of `Options` work them out: the memory budget, the protocol,
//! the data, and the `Plan`, which lists the systems, operations and numbers of clients to measure.
//!
//! A keyspace is compared with other systems in one of two ways. The main, or *lasting*, comparison loads each system
//! for 22 minutes. A comparison *in rounds* takes many measurements of a few seconds, and alternates between the
//! systems. The *baseline* is another build of kv, which is measured like one more system.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use clap::{ArgGroup, Args, Parser, Subcommand, ValueEnum};

use crate::load::{Data, OperationMix};
use crate::servers::System;
use crate::{backup, growing, lasting, mixes, overload, slow_reads};

/// The memory budget in MiB for the benchmarks whose data must outgrow it.
const SMALL_BUDGET_MIB: u32 = 256;
/// The history of the main comparison with `--quick`.
const QUICK_HISTORY: Duration = Duration::from_mins(1);

/// A keyspace of kv.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Keyspace {
    /// Compared with etcd and Redis.
    Eventual,
    /// Compared with etcd.
    Strong,
    /// Measured alone, because no other system is causally consistent.
    Causal,
}

impl Keyspace {
    /// The name in kv's API.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Eventual => "eventual",
            Self::Causal => "causal",
            Self::Strong => "strong",
        }
    }
}

/// How clients connect to kv.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Via {
    /// HTTP, with one connection for each client.
    Http,
    /// gRPC, with one connection to each node that all clients share, as for etcd.
    Grpc,
    /// The API of etcd, with the very same client.
    Etcd,
}

#[derive(Clone, Parser)]
#[command(about = "Compares kv with etcd and Redis", args_override_self = true)]
pub(crate) struct Options {
    #[command(subcommand)]
    pub(crate) benchmark: Benchmark,
    /// The keyspace that clients use, which follows from the benchmark.
    #[arg(skip = Keyspace::Strong)]
    pub(crate) keyspace: Keyspace,
    /// Path of the program kv
    #[arg(long, global = true, default_value = "kv")]
    pub(crate) kv: PathBuf,
    /// Path of the program etcd, or its name on the PATH
    #[arg(long, global = true, default_value = "etcd")]
    pub(crate) etcd: PathBuf,
    /// Path of the program redis-server, or its name on the PATH
    #[arg(long, global = true, default_value = "redis-server")]
    pub(crate) redis: PathBuf,
    /// Also measure this other build of kv
    #[arg(long, global = true, value_name = "PATH")]
    pub(crate) baseline: Option<PathBuf>,
    /// Folder for the data of the nodes
    #[arg(long, global = true, default_value = "target/bench/clusters")]
    pub(crate) folder: PathBuf,
    /// Take a fraction of the time, with less precise results
    #[arg(long, global = true)]
    pub(crate) quick: bool,
    /// The memory budget of kv's processes [default: 2048 in the main comparison; 256 for overload, backup,
    /// --mixes and --slow-reads; otherwise their own]
    #[arg(long, global = true, value_name = "MIB")]
    pub(crate) memory: Option<u32>,
    /// How clients connect to the strong keyspace [default: etcd]
    #[arg(long, global = true, value_enum)]
    pub(crate) via: Option<Via>,
    /// Measure only this system, for example with a profiler
    #[arg(long, global = true, value_enum)]
    pub(crate) only: Option<System>,
    /// Measure only this operation
    #[arg(long, global = true, value_enum)]
    pub(crate) operation: Option<OperationMix>,
    /// Numbers of clients to measure [default: 1,16,64,256, or 1,64 with --quick]
    #[arg(long, global = true, value_delimiter = ',')]
    pub(crate) clients: Option<Vec<usize>>,
    /// Number of rounds [default: 7, or 3 with --quick]
    #[arg(long, global = true)]
    pub(crate) rounds: Option<usize>,
    /// Duration of each measurement in seconds [default: 1320, or less with --history; in rounds 4, or 1 with --quick]
    #[arg(long, global = true)]
    pub(crate) seconds: Option<f64>,
}

#[derive(Clone, Subcommand)]
pub(crate) enum Benchmark {
    /// The eventual keyspace, compared with etcd and Redis (80 minutes)
    Eventual(Comparison),
    /// The strong keyspace, compared with etcd (55 minutes)
    Strong(Comparison),
    /// The causal keyspace alone, or beside --baseline
    Causal {
        /// Add 5 ms to each read of a file, as for the other keyspaces
        #[arg(long)]
        slow_reads: bool,
    },
    /// The proxy, in front of the eventual keyspace (10 minutes)
    Proxy,
    /// Puts over one WebSocket, compared with puts over HTTP (5 minutes)
    Socket,
    /// Overload of all keyspaces, the proxy and etcd (17 minutes)
    Overload {
        /// Measure only these
        #[arg(long, value_enum, value_delimiter = ',')]
        target: Vec<overload::Target>,
        /// Measure only values of this size, 256 or 524288
        #[arg(long)]
        bytes: Option<usize>,
    },
    /// Memory, restart and free space of one node with this much data in the strong keyspace
    Capacity { gigabytes: u64 },
    /// Backup, restore and recovery, with 1 GiB in the strong keyspace
    Backup,
    /// The traffic of joins, removals and resharding, in all keyspaces
    Growing,
    /// kv import and kv restore of 100,000 small keys, compared with a loop of batches
    Import,
    /// How costs grow
    Scaling {
        /// Measure clusters with these numbers of nodes
        #[arg(long, value_delimiter = ',')]
        nodes: Vec<u16>,
        /// Measure one node with these numbers of keys, in ascending order
        #[arg(long, value_delimiter = ',')]
        keys: Vec<u64>,
    },
}

/// How a keyspace is compared with other systems.
#[derive(Args, Clone, Default)]
#[command(group = ArgGroup::new("in_rounds").multiple(true))]
pub(crate) struct Comparison {
    /// Measure reads and puts of small values in rounds of seconds; the next four options do so, too
    #[arg(long, group = "in_rounds")]
    pub(crate) short: bool,
    /// Use YCSB's mixes A, B, C and E, with more data than the smallest memory budget
    #[arg(long, group = "in_rounds")]
    pub(crate) mixes: bool,
    /// Add 5 ms to each read of a file, with ten times as much data as the cache holds; only for kv
    #[arg(long, group = "in_rounds", conflicts_with = "mixes")]
    pub(crate) slow_reads: bool,
    /// Also measure nine nodes of kv, with as many clients per node
    #[arg(long, group = "in_rounds")]
    pub(crate) nine_nodes: bool,
    /// Limit each node to this share of one processor; needs root
    #[arg(long, requires = "nine_nodes", value_name = "PERCENT")]
    #[arg(value_parser = clap::value_parser!(u32).range(2..=100))]
    pub(crate) quota: Option<u32>,
    /// Add this much time to each round trip between nodes
    #[arg(long, group = "in_rounds", value_name = "MS")]
    pub(crate) round_trip: Option<u64>,
    /// Draw rate and latency over time into this folder
    #[arg(long, value_name = "FOLDER", conflicts_with = "in_rounds")]
    pub(crate) plots: Option<PathBuf>,
    /// Keep a shorter history, and shrink all times and the number of keys in proportion [default: 900, or 60 with
    /// --quick]
    #[arg(long, value_name = "SECONDS", conflicts_with = "in_rounds")]
    #[arg(value_parser = clap::value_parser!(u64).range(10..=lasting::HISTORY.as_secs()))]
    pub(crate) history: Option<u64>,
    /// Stop after the puts at the peak rate and the reads that follow; skip the fixed rate, the queue and failover
    #[arg(long, conflicts_with = "in_rounds")]
    pub(crate) peak_only: bool,
}

impl Comparison {
    /// Whether an option asks for short measurements in rounds.
    fn is_in_rounds(&self) -> bool {
        self.short || self.mixes || self.slow_reads || self.nine_nodes || self.round_trip.is_some()
    }
}

/// The planned measurements.
pub(crate) struct Plan {
    pub(crate) systems: Vec<System>,
    pub(crate) operations: Vec<OperationMix>,
    /// The numbers of clients to measure with.
    pub(crate) clients: Vec<usize>,
    pub(crate) rounds: usize,
    /// The duration of each measurement.
    pub(crate) time: Duration,
}

impl Options {
    /// Parses the arguments, and sets `keyspace` to the one that the chosen benchmark uses.
    pub(crate) fn from_command_line() -> Self {
        let options = Self::parse();
        let keyspace = match options.benchmark {
            Benchmark::Eventual(_)
            | Benchmark::Proxy
            | Benchmark::Socket
            | Benchmark::Scaling { .. } => Keyspace::Eventual,
            Benchmark::Causal { .. } => Keyspace::Causal,
            _ => Keyspace::Strong,
        };
        Self { keyspace, ..options }
    }

    /// The options of the comparison. Benchmarks that have none get the defaults.
    pub(crate) fn comparison(&self) -> Comparison {
        match &self.benchmark {
            Benchmark::Eventual(comparison) | Benchmark::Strong(comparison) => comparison.clone(),
            &Benchmark::Causal { slow_reads } => Comparison { slow_reads, ..Comparison::default() },
            _ => Comparison::default(),
        }
    }

    /// Whether this is the main comparison, and not one in rounds.
    pub(crate) fn is_lasting(&self) -> bool {
        match &self.benchmark {
            Benchmark::Eventual(comparison) | Benchmark::Strong(comparison) => {
                !comparison.is_in_rounds()
            }
            _ => false,
        }
    }

    /// The times and sizes of the main comparison.
    pub(crate) fn scale(&self) -> lasting::Scale {
        let history = match self.comparison().history {
            Some(seconds) => Duration::from_secs(seconds),
            None if self.quick => QUICK_HISTORY,
            None => lasting::HISTORY,
        };
        lasting::Scale { history }
    }

    /// The memory budget of kv's processes in MiB, for the benchmarks that need a small one.
    pub(crate) fn small_memory(&self) -> u32 {
        self.memory.unwrap_or(SMALL_BUDGET_MIB)
    }

    /// The memory budget of kv's processes in MiB; `None` leaves them their own default.
    pub(crate) fn budget(&self) -> Option<u32> {
        let comparison = self.comparison();
        if comparison.mixes || comparison.slow_reads || matches!(self.benchmark, Benchmark::Backup)
        {
            Some(self.small_memory())
        } else if self.is_lasting() {
            Some(self.memory.unwrap_or(lasting::BUDGET_MIB))
        } else {
            self.memory
        }
    }

    /// The program of a system's nodes.
    pub(crate) fn program(&self, system: System) -> &Path {
        match system {
            System::Kv | System::NineNodes => &self.kv,
            System::Baseline => self.baseline.as_ref().unwrap_or(&self.kv),
            System::Etcd => &self.etcd,
            System::Redis => &self.redis,
        }
    }

    /// How clients connect to kv. Only the strong keyspace has a choice, and defaults to etcd's API, so that kv and
    /// etcd get the same client. The other keyspaces use HTTP, and so does the overload benchmark.
    pub(crate) fn via(&self) -> Via {
        let is_compared = self.keyspace == Keyspace::Strong
            && !matches!(self.benchmark, Benchmark::Overload { .. });
        self.via.unwrap_or(if is_compared { Via::Etcd } else { Via::Http })
    }

    /// What the clusters are filled with.
    pub(crate) fn data(&self) -> Data {
        let comparison = self.comparison();
        if matches!(self.benchmark, Benchmark::Backup) {
            backup::DATA
        } else if matches!(self.benchmark, Benchmark::Growing) {
            growing::DATA
        } else if comparison.slow_reads {
            slow_reads::DATA
        } else if comparison.mixes {
            mixes::DATA
        } else if self.is_lasting() {
            // The main comparison begins with empty clusters.
            Data { keys: 0, ..Data::USUAL }
        } else if comparison.round_trip.is_some() {
            // Over a long distance, writing the usual data would take minutes.
            Data { keys: 10_000, ..Data::USUAL }
        } else {
            Data::USUAL
        }
    }

    /// Whether the clusters hold the usual data. The goals of a comparison in rounds apply only to that data.
    pub(crate) fn is_usual(&self) -> bool {
        self.data() == Data::USUAL
    }

    /// What to measure.
    pub(crate) fn plan(&self) -> Plan {
        let default_rounds = if self.quick { 3 } else { 7 };
        Plan {
            systems: self.systems(),
            operations: self.operations(),
            clients: self.client_counts(),
            rounds: self.rounds.unwrap_or(default_rounds),
            time: self.seconds.map_or_else(|| self.default_time(), Duration::from_secs_f64),
        }
    }

    /// The systems to measure. Systems that are not installed are left out.
    fn systems(&self) -> Vec<System> {
        let comparison = self.comparison();
        let has_other_systems = matches!(
            self.benchmark,
            Benchmark::Eventual(_) | Benchmark::Strong(_) | Benchmark::Backup
        );

        let mut systems = if !has_other_systems || comparison.slow_reads {
            vec![System::Kv]
        } else if let Some(only) = self.only {
            vec![only]
        } else {
            match self.keyspace {
                Keyspace::Eventual => vec![System::Kv, System::Etcd, System::Redis],
                Keyspace::Strong => vec![System::Kv, System::Etcd],
                Keyspace::Causal => vec![System::Kv],
            }
        };
        if self.baseline.is_some() {
            systems.push(System::Baseline);
        }
        if comparison.nine_nodes {
            systems.push(System::NineNodes);
        }

        systems.retain(|system| self.is_installed(*system));
        systems
    }

    /// The operations to measure.
    fn operations(&self) -> Vec<OperationMix> {
        use OperationMix::{Put, PutNew, Read, Update};

        if let Some(only) = self.operation {
            return vec![only];
        }
        if self.comparison().slow_reads {
            return vec![Read, Put];
        }
        if self.comparison().mixes {
            return mixes::ALL.into();
        }
        match self.keyspace {
            Keyspace::Eventual => vec![Put, PutNew, Read],
            // Only the client of etcd's API can update.
            Keyspace::Strong if self.via() == Via::Etcd => vec![Put, Update, Read],
            Keyspace::Strong | Keyspace::Causal => vec![Put, Read],
        }
    }

    fn client_counts(&self) -> Vec<usize> {
        if let Some(counts) = &self.clients {
            counts.clone()
        } else if self.comparison().slow_reads {
            vec![64, 512]
        } else if self.quick {
            vec![1, 64]
        } else {
            vec![1, 16, 64, 256]
        }
    }

    /// The duration of each measurement without `--seconds`.
    fn default_time(&self) -> Duration {
        if self.is_lasting() {
            return self.scale().peak_time();
        }
        Duration::from_secs(if self.quick { 1 } else { 4 })
    }

    /// Whether a system can be started. Prints its version, or else that it is left out.
    pub(crate) fn is_installed(&self, system: System) -> bool {
        match Command::new(self.program(system)).arg("--version").output() {
            Ok(output) => {
                let version = String::from_utf8_lossy(&output.stdout);
                println!("{}", version.lines().next().unwrap_or_default());
                true
            }
            Err(error) => {
                println!("skipping {}, because it cannot be started: {error}", system.name());
                false
            }
        }
    }
}
