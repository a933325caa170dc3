//! Starts and stops the servers that the benchmarks measure: the nodes of kv, etcd or Redis, and kv's proxy.
//!
//! A `Cluster` is a set of child processes on this machine, usually three, with a new folder for their data and logs.
//! Each way to start one takes the same steps: `prepare` empties the folder and picks three free addresses, the caller
//! adjusts the settings, and `launch` or `run` starts a node for each address. Nodes are numbered from 1.
//!
//! The processes end when the [`Cluster`] is dropped, and also when this process is killed.

use std::fs;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result};
use clap::ValueEnum;
use kv_native::local::relay::{self, Link};
use kv_native::local::{Log, Process, Signal, cluster_list, name_at, retry};

use crate::quota::Quota;
use crate::slow_reads::SlowReads;
use crate::{Options, backup};

/// The usual number of nodes of a cluster.
pub(crate) const NODES: usize = 3;

/// The election timeout and heartbeat interval of etcd. Both are its defaults, and kv uses the same.
const ELECTION_MS: u32 = 1_000;
const HEARTBEAT_MS: u32 = 100;
/// The limit on the size of etcd's database. It holds the history of the main comparison at 20,000 puts per second.
const ETCD_QUOTA_BYTES: u64 = 32 << 30;

/// How many lines of its log are shown when a node has ended.
const LOG_LINES: usize = 8;

/// A system to measure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub(crate) enum System {
    /// This project.
    Kv,
    /// A store that uses consensus, as kv's strong keyspace does.
    Etcd,
    /// A store in memory with a log on disk: a primary and its replicas.
    Redis,
    /// Another build of kv.
    Baseline,
    /// This project, with three times as many nodes.
    NineNodes,
}

impl System {
    /// The name in the output.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Kv => "kv",
            Self::Etcd => "etcd",
            Self::Redis => "Redis",
            Self::Baseline => "baseline",
            Self::NineNodes => "9 nodes",
        }
    }

    pub(crate) const fn nodes(self) -> usize {
        if matches!(self, Self::NineNodes) { 9 } else { NODES }
    }

    pub(crate) const fn is_kv(self) -> bool {
        matches!(self, Self::Kv | Self::Baseline | Self::NineNodes)
    }
}

/// The nodes of a cluster.
pub(crate) struct Cluster {
    folder: PathBuf,
    /// The addresses of the nodes for clients, as `HOST:PORT`.
    pub(crate) addresses: Vec<String>,
    children: Vec<Process>,
    /// The limits on the processor time of the nodes, with `--quota`.
    quotas: Vec<Quota>,
    /// The memory budget of each of kv's processes in MiB, unless they have the default.
    budget: Option<u32>,
    /// The time that is added to each round trip between nodes.
    round_trip: Option<Duration>,
    /// The library that delays the nodes' reads of files, with `--slow-reads`.
    pub(crate) slow_reads: Option<SlowReads>,
}

/// A running proxy.
pub(crate) struct Proxy {
    pub(crate) address: String,
    /// The id of the proxy's process.
    pub(crate) process: u32,
}

impl Cluster {
    /// Starts a cluster with empty data folders.
    pub(crate) fn start(system: System, options: &Options) -> Result<Self> {
        let mut cluster = Self::prepare(options.folder.join(system.name()))?;
        let comparison = options.comparison();
        // `prepare` has chosen three addresses, but this system may have nine nodes.
        cluster.addresses = free_addresses(system.nodes())?;
        if comparison.slow_reads {
            cluster.slow_reads = Some(SlowReads::build(&cluster.folder)?);
        }
        cluster.budget = options.budget();
        cluster.round_trip = comparison.round_trip.map(Duration::from_millis);
        cluster.launch(system, options.program(system))
    }

    /// Starts a cluster. Each of kv's processes has a memory budget of this many MiB.
    pub(crate) fn start_within(
        budget: u32,
        system: System,
        program: &Path,
        folder: &Path,
    ) -> Result<Self> {
        let mut cluster = Self::prepare(folder.join(system.name()))?;
        cluster.budget = Some(budget);
        cluster.launch(system, program)
    }

    /// Starts a node of the system at each address.
    fn launch(self, system: System, program: &Path) -> Result<Self> {
        let commands = match system {
            System::Kv | System::Baseline | System::NineNodes => self.kv_commands(program)?,
            System::Etcd => self.etcd_commands(program)?,
            System::Redis => self.redis_commands(program)?,
        };
        self.run(commands)
    }

    /// Starts nodes of kv that do not know each other.
    pub(crate) fn start_standalone(program: &Path, folder: &Path) -> Result<Self> {
        let nodes = Self::prepare(folder.join("standalone"))?;
        let node = |address: &String| {
            let mut command = Command::new(program);
            command.args(["node", "--log", "warn", "--listen", address]);
            command.arg("--data").arg(nodes.folder.join(address));
            command
        };
        let commands = nodes.addresses.iter().map(node).collect();
        nodes.run(commands)
    }

    /// Starts one node of kv with a memory budget in MiB.
    pub(crate) fn start_single(budget: u32, program: &Path, folder: &Path) -> Result<Self> {
        let mut node = Self::prepare(folder.join("single"))?;
        node.addresses.truncate(1);
        node.budget = Some(budget);
        node.launch(System::Kv, program)
    }

    /// Starts one node from a backup of kv or a snapshot of etcd.
    pub(crate) fn restore(system: System, backup: &Path, options: &Options) -> Result<Self> {
        let mut node = Self::prepare(options.folder.join("restored"))?;
        node.addresses.truncate(1);
        node.budget = Some(options.small_memory());

        let commands = if system == System::Etcd {
            // etcd needs a separate tool to turn a snapshot into a data folder. A node of kv restores as it starts.
            let mut unpack = Command::new(options.etcd.with_file_name("etcdutl"));
            unpack.args(["snapshot", "restore"]).arg(backup).arg("--data-dir").arg(node.path("1"));
            backup::timed(unpack)?;
            node.etcd_commands(&options.etcd)?
        } else {
            let mut commands = node.kv_commands(&options.kv)?;
            commands[0].arg("--restore").arg(backup);
            commands
        };
        node.run(commands)
    }

    /// Kills the nodes of kv, and starts them again with their data.
    pub(crate) fn restart(mut self, program: &Path) -> Result<Self> {
        self.stop();
        self.launch(System::Kv, program)
    }

    /// Starts a further node of kv, which joins through the newest one.
    pub(crate) fn join(&mut self, program: &Path) -> Result<()> {
        let index = self.addresses.len();
        let address = free_addresses(1)?.remove(0);

        let mut command = Command::new(program);
        command.args(["node", "--log", "warn", "--name", &name_at(index)]);
        command.args(["--join", &self.addresses[index - 1], "--listen", &address]);
        command.arg("--data").arg(self.folder.join((index + 1).to_string()));
        self.spawn(&command)?;

        self.addresses.push(address);
        Ok(())
    }

    /// Limits each node to this share of one processor.
    pub(crate) fn impose_quota(&mut self, percent: u32) -> Result<()> {
        for process in self.processes() {
            self.quotas.push(Quota::impose(process, percent)?);
        }
        Ok(())
    }

    /// Kills the node at this index of the addresses.
    pub(crate) fn kill(&mut self, node: usize) {
        self.children[node].signal(Signal::KILL);
    }

    /// Kills the nodes, and keeps their data.
    pub(crate) fn stop(&mut self) {
        // Dropping a `Process` kills it.
        self.children.clear();
    }

    /// A path in the folder of the cluster. The data folders are named after the numbers of the nodes.
    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.folder.join(name)
    }

    /// The disk space of all nodes, in bytes.
    pub(crate) fn disk_bytes(&self) -> Result<u64> {
        let output = Command::new("du")
            .args(["--summarize", "--block-size=1"])
            .arg(&self.folder)
            .output()?;
        let text = String::from_utf8(output.stdout)?;
        text.split_whitespace()
            .next()
            .and_then(|size| size.parse().ok())
            .context("du has printed no size")
    }

    /// Empties the folder, and chooses the addresses.
    fn prepare(folder: PathBuf) -> Result<Self> {
        if folder.exists() {
            fs::remove_dir_all(&folder)
                .with_context(|| format!("cannot remove {}", folder.display()))?;
        }
        fs::create_dir_all(&folder)?;

        Ok(Self {
            folder,
            addresses: free_addresses(NODES)?,
            children: Vec::new(),
            quotas: Vec::new(),
            budget: None,
            round_trip: None,
            slow_reads: None,
        })
    }

    /// Starts a process for each command.
    fn run(mut self, commands: Vec<Command>) -> Result<Self> {
        for command in commands {
            self.spawn(&command)?;
        }
        Ok(self)
    }

    /// The addresses that other nodes must dial to reach these ones. Usually they are the same. With `--round-trip`,
    /// this starts a relay in front of each address, which delays the traffic, and returns the relays' addresses.
    fn as_dialled(&self, addresses: &[String]) -> Result<Vec<String>> {
        let Some(round_trip) = self.round_trip else { return Ok(addresses.to_vec()) };
        let link = Link { latency: round_trip / 2, ..Link::default() };
        addresses.iter().map(|address| Ok(relay::start(address, link, relay::unchanged)?)).collect()
    }

    /// The command for each node of kv.
    fn kv_commands(&self, program: &Path) -> Result<Vec<Command>> {
        let list = cluster_list(&self.as_dialled(&self.addresses)?);
        let node = |number: usize| {
            let mut command = Command::new(program);
            command.args(["node", "--log", "warn", "--name", &name_at(number - 1)]);
            command.args(["--cluster", &list, "--listen", &self.addresses[number - 1]]);
            command.args(self.budget.map(|mib| format!("--memory={mib}")));
            command.arg("--data").arg(self.folder.join(number.to_string()));
            command
        };
        Ok((1..=self.addresses.len()).map(node).collect())
    }

    /// The command for each node of etcd, which listens for its peers on a second address.
    fn etcd_commands(&self, program: &Path) -> Result<Vec<Command>> {
        let peers = free_addresses(self.addresses.len())?;
        let dialled = self.as_dialled(&peers)?;
        let list: Vec<String> =
            (1..).zip(&dialled).map(|(number, peer)| format!("n{number}=http://{peer}")).collect();

        let node = |number: usize| {
            let client = format!("http://{}", self.addresses[number - 1]);
            let peer = format!("http://{}", peers[number - 1]);
            let dialled_peer = format!("http://{}", dialled[number - 1]);

            let mut command = Command::new(program);
            command.args(["--name", &format!("n{number}"), "--logger", "zap"]);
            command.args(["--log-level", "warn", "--log-outputs", "stderr"]);
            command.arg("--data-dir").arg(self.folder.join(number.to_string()));
            command.args(["--listen-client-urls", &client, "--advertise-client-urls", &client]);
            command.args(["--listen-peer-urls", &peer]);
            command.args(["--initial-advertise-peer-urls", &dialled_peer]);
            command.args(["--initial-cluster", &list.join(","), "--initial-cluster-state", "new"]);
            command.args(["--heartbeat-interval", &HEARTBEAT_MS.to_string()]);
            command.args(["--election-timeout", &ELECTION_MS.to_string()]);
            command.args(["--quota-backend-bytes", &ETCD_QUOTA_BYTES.to_string()]);
            command
        };
        Ok((1..=self.addresses.len()).map(node).collect())
    }

    /// The command for each node of Redis. The first node is the primary, and the others are its replicas. All sync
    /// every write, as kv and etcd do.
    fn redis_commands(&self, program: &Path) -> Result<Vec<Command>> {
        let ports: Vec<&str> =
            self.addresses.iter().filter_map(|address| address.rsplit(':').next()).collect();
        let primary = self.as_dialled(&self.addresses[..1])?.remove(0);

        let mut commands = Vec::new();
        for (number, port) in (1_usize..).zip(ports) {
            let folder = self.folder.join(number.to_string());
            fs::create_dir(&folder)?;

            let mut command = Command::new(program);
            command.args(["--bind", "127.0.0.1", "--port", port, "--loglevel", "warning"]);
            command.arg("--dir").arg(folder);
            // Sync each write to the log, and take no periodic snapshots.
            command.args(["--appendonly", "yes", "--appendfsync", "always", "--save", ""]);
            // Send a new replica its first copy at once, straight over the network.
            command.args(["--repl-diskless-sync", "yes", "--repl-diskless-sync-delay", "0"]);
            if number > 1 {
                command.arg("--replicaof").args(primary.split(':'));
            }
            commands.push(command);
        }
        Ok(commands)
    }

    /// Starts a proxy in front of the nodes of kv.
    pub(crate) fn start_proxy(&mut self, program: &Path) -> Result<Proxy> {
        let address = free_addresses(1)?.remove(0);
        let mut command = Command::new(program);
        command.args(["proxy", "--log", "warn", "--listen", &address]).args(&self.addresses);
        command.args(self.budget.map(|mib| format!("--memory={mib}")));
        let process = self.spawn(&command)?;
        Ok(Proxy { address, process })
    }

    /// Starts a command through `setpriv`, which makes the kernel kill it when this process ends for any reason.
    /// Returns the id of its process.
    fn spawn(&mut self, command: &Command) -> Result<u32> {
        let program = command.get_program();
        let mut setpriv = Command::new("setpriv");
        setpriv.args(["--pdeathsig", "KILL"]).arg(program).args(command.get_args());
        if let Some(library) = &self.slow_reads {
            library.load_into(&mut setpriv);
        }
        self.log(self.children.len() + 1).capture(setpriv.stdin(Stdio::null()))?;

        let process = Process::start(&mut setpriv)
            .with_context(|| format!("cannot start {} with setpriv", program.display()))?;
        let id = process.id();
        self.children.push(process);
        Ok(id)
    }

    fn log(&self, number: usize) -> Log {
        Log(self.folder.join(format!("{number}.log")))
    }

    /// The ids of the processes of all nodes, and of the proxy if one was started.
    pub(crate) fn processes(&self) -> Vec<u32> {
        self.children.iter().map(Process::id).collect()
    }

    /// Checks that all nodes are running. If one has ended, returns an error with the end of its log.
    pub(crate) fn check(&mut self) -> Result<()> {
        for (number, child) in (1..).zip(&mut self.children) {
            if let Some(status) = child.ended() {
                let end = self.log(number).tail(LOG_LINES);
                anyhow::bail!("node {number} has ended with {status}; its log:{end}");
            }
        }
        Ok(())
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        // `cargo xtask dist --pgo` sets this variable, and runs a build of kv that records a profile for the compiler.
        // A killed process would not write its profile, so each node is first asked to stop.
        if std::env::var_os("LLVM_PROFILE_FILE").is_some() {
            for child in &mut self.children {
                child.signal(Signal::TERM);
                let _ = retry(Duration::from_secs(60), || child.ended().ok_or(()));
            }
        }

        self.stop();
        let _ = fs::remove_dir_all(&self.folder);
    }
}

/// Finds addresses that no program listens on. All stay bound until the last one is found, so they differ.
fn free_addresses(count: usize) -> Result<Vec<String>> {
    let listeners: Vec<TcpListener> =
        (0..count).map(|_| TcpListener::bind("127.0.0.1:0")).collect::<Result<_, _>>()?;
    listeners.iter().map(|listener| Ok(listener.local_addr()?.to_string())).collect()
}
