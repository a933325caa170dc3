//! The nodes of `kv play`, and what the console can do to them. The nodes themselves know nothing of it.
//!
//! The *console* is the web page with which a user breaks these real nodes. It sends a `Move`, such as killing a node
//! or cutting a link, and reads the resulting `Description`. Each node dials the others through a *relay* in this
//! process, which applies the faults of links. The playground also forms the cluster at the start, adds nodes to it,
//! and paces the generated clients that put load on it.
//!
//! A node is identified by its *index*, which determines its name, port and folder: n1 has index 0. The *founders* are
//! the nodes with which the cluster begins.

use std::collections::BTreeMap;
use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use kv_core::model::error::Code;
use rustix::process::{Signal, getpid, kill_process};
use serde::{Deserialize, Serialize};
use tokio::signal::unix;
use tokio::sync::Mutex;
use tokio::task::{block_in_place, spawn_blocking};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::load::{Load, Measurement, Plan};
use super::network::{FaultyLink, LinkFault, Network};
use super::play_node::{self, Ended, PlayNode, State};
use super::{NODES_MAX, PlayArgs, START_WAIT};
use crate::api::http::error::Failure;
use crate::cli::{Exit, say};
use crate::client::{direct, probe};
use crate::local::name_at;

/// How often stopped clients check whether they should start.
const IDLE_PAUSE: Duration = Duration::from_millis(100);
/// How far the clients may fall behind their plan before they skip the missed requests.
const LAG_MAX: Duration = Duration::from_millis(100);
/// How often the generated clients ask which nodes are members.
const MEMBERSHIP_CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// The pause between two questions to nodes that are starting.
const PROBE_PAUSE: Duration = Duration::from_millis(20);

/// Everything that `kv play` runs: the nodes, the network between them, and the generated clients.
pub(super) struct Playground {
    pub(super) args: PlayArgs,
    /// The HTTP client for requests to the nodes.
    pub(super) agent: ureq::Agent,
    /// The nodes by their indexes: n1 has index 0. Empty once they are stopping.
    nodes: Mutex<BTreeMap<usize, PlayNode>>,
    /// For each index, the relay through which its node dials the others.
    relays: Vec<SocketAddr>,
    network: Mutex<Network>,
    load: Arc<Load>,
}

/// A node whose process runs, and is not paused.
pub(super) struct RunningNode {
    pub(super) name: String,
    pub(super) address: String,
}

/// The answer to `GET /play`.
#[derive(Serialize, Deserialize)]
pub(crate) struct Description {
    page_port: u16,
    pub(crate) nodes: BTreeMap<String, State>,
    pub(crate) links: Vec<FaultyLink>,
    latency_ms: u16,
    /// What the generated clients are told to send.
    load: Plan,
    /// What the generated clients have got lately.
    measured: Measurement,
}

/// The body of `POST /play`.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Move {
    Kill(String),
    Pause(String),
    Resume(String),
    Restart(String),
    Link {
        between: [String; 2],
        #[serde(flatten)]
        fault: LinkFault,
    },
    /// The milliseconds that each message between two nodes takes.
    Latency(u16),
    Load(Plan),
    Stop,
}

/// What becomes of a node that turns out to have been removed from the cluster.
#[derive(Clone, Copy, PartialEq, Eq)]
enum IfRemoved {
    /// The node starts again with an empty folder, and joins as a new node.
    Rejoin,
    StayOff,
}

impl Playground {
    /// Starts the nodes.
    pub(super) fn start(args: &PlayArgs) -> Result<Arc<Self>, Exit> {
        let network = Network::new((0..NODES_MAX).map(|index| args.address(index)).collect());
        let relays = network
            .start_relays()
            .map_err(|error| Exit::failed(format!("cannot open a port: {error}")))?;

        let mut nodes = BTreeMap::new();
        for index in args.folder().indexes(args.founders()) {
            nodes.insert(index, PlayNode::start(args, index, relays[index])?);
        }

        let agent = direct(Duration::from_secs(30));
        let playground = Arc::new(Self {
            args: args.clone(),
            load: Load::new(agent.clone()),
            agent,
            nodes: Mutex::new(nodes),
            relays,
            network: Mutex::new(network),
        });
        tokio::spawn(Arc::clone(&playground).send_load());
        Ok(playground)
    }

    pub(super) async fn stop(&self) {
        let nodes = std::mem::take(&mut *self.nodes.lock().await);
        block_in_place(|| play_node::stop(nodes.into_values().collect()));
    }

    /// Waits until a node ends by itself. `children` receives SIGCHLD.
    pub(super) async fn next_end(&self, children: &mut unix::Signal) -> Ended {
        loop {
            if let Some(ended) = self.nodes.lock().await.values_mut().find_map(PlayNode::take_end) {
                return ended;
            }
            children.recv().await;
        }
    }

    pub(super) async fn describe(&self) -> Description {
        let nodes = self.nodes.lock().await;
        let network = self.network.lock().await;
        Description {
            page_port: self.args.port,
            nodes: nodes.iter().map(|(index, node)| (name_at(*index), node.state())).collect(),
            links: network.faulty_links(),
            latency_ms: network.latency_ms(),
            load: self.load.plan(),
            measured: self.load.measurement(),
        }
    }

    /// Carries out what the console asks for.
    pub(super) async fn apply_move(&self, next: Move) -> Result<(), String> {
        let mut nodes = self.nodes.lock().await;
        let indexes: Vec<usize> = nodes.keys().copied().collect();
        let index_of = |name: &String| {
            let found = indexes.iter().copied().find(|index| name_at(*index) == *name);
            found.ok_or("there is no such node; nothing was changed")
        };

        match &next {
            Move::Kill(name) => {
                nodes.entry(index_of(name)?).and_modify(PlayNode::kill);
            }
            Move::Pause(name) => {
                nodes.entry(index_of(name)?).and_modify(|node| node.set_paused(true));
            }
            Move::Resume(name) => {
                nodes.entry(index_of(name)?).and_modify(|node| node.set_paused(false));
            }
            Move::Restart(name) => self.restart(&mut nodes, index_of(name)?)?,
            Move::Link { between: [one, other], fault } => {
                self.network.lock().await.set_fault(index_of(one)?, index_of(other)?, *fault);
            }
            Move::Latency(latency_ms) => self.network.lock().await.set_latency(*latency_ms),
            Move::Load(plan) => self.load.set_plan(*plan)?,
            Move::Stop if self.args.sandbox.is_some() => {
                // `kv sandbox` runs this process in the background. The signal stops it as Ctrl-C would.
                kill_process(getpid(), Signal::TERM).map_err(|error| error.to_string())?;
            }
            Move::Stop => return Err("only a sandbox can be stopped in this way".into()),
        }
        Ok(())
    }

    /// Adds the first node that is not among `members` to the cluster, and returns its name. Starts the node if it does
    /// not run, and waits until it has joined.
    pub(super) async fn add(&self, members: &[String]) -> Result<String, Failure> {
        let refuse =
            |why: &str| Failure::new(Code::InvalidRequest, format!("{why}; nothing was changed"));
        let mut nodes = self.nodes.lock().await;
        if nodes.is_empty() {
            return Err(refuse("kv play is stopping"));
        }

        // An index is usable if one of this playground's nodes has it already, or if no other program has its port.
        let is_free =
            |index| TcpListener::bind((self.args.host(), self.args.port_of(index))).is_ok();
        let index = (0..NODES_MAX)
            .filter(|index| !members.contains(&name_at(*index)))
            .find(|index| nodes.contains_key(index) || is_free(*index))
            .ok_or_else(|| refuse("kv play has no port for another node"))?;

        // An earlier node at this index may have left faults on its links.
        self.network.lock().await.repair(index);
        if nodes.get(&index).is_none_or(|node| node.state() != State::Running) {
            self.restart(&mut nodes, index).map_err(|why| refuse(&why))?;
        }
        drop(nodes);

        let name = name_at(index);
        match timeout(START_WAIT, self.await_member(index, IfRemoved::Rejoin)).await {
            Ok(Ok(())) => Ok(name),
            Ok(Err(why)) => Err(Failure::new(Code::Interrupted, why)),
            Err(_) => {
                let why = "it keeps trying, and needs most members to be running and linked";
                Err(Failure::new(Code::Timeout, format!("{name} has not joined yet; {why}")))
            }
        }
    }

    /// Waits until all nodes are members. Removed founders join again, and other removed nodes stay away.
    pub(super) async fn form_cluster(&self) -> Result<(), String> {
        let indexes: Vec<usize> = self.nodes.lock().await.keys().copied().collect();
        // Only the others can tell a node that it was removed while it was down, so all must answer first.
        for &index in &indexes {
            let answers = |address: &str| {
                probe::member_at(address).is_some() || probe::is_without_cluster(address)
            };
            while !self.probe_node(index, answers).await? {
                sleep(PROBE_PAUSE).await;
            }
        }

        for index in indexes {
            let is_founder = index < self.args.founders();
            let if_removed = if is_founder { IfRemoved::Rejoin } else { IfRemoved::StayOff };
            self.await_member(index, if_removed).await?;
        }
        Ok(())
    }

    /// Waits until a node is a member, and knows the latest layout (the list of members) that any running node knows.
    /// If the node was removed, its data is moved aside, and `if_removed` decides how it goes on.
    async fn await_member(&self, index: usize, if_removed: IfRemoved) -> Result<(), String> {
        loop {
            let all = self.running().await;
            let is_member = move |address: &str| {
                let epoch = |address: &str| Some(probe::member_at(address)?.layout?.epoch);
                // The epoch numbers the layouts. It is `None` for a node that is no member, and `None` is less than
                // every number, so such a node fails the comparison.
                let latest = all.iter().filter_map(|node| epoch(&node.address)).max();
                latest.is_some() && latest <= epoch(address)
            };
            if self.probe_node(index, is_member).await? {
                return Ok(());
            }

            if self.probe_node(index, probe::was_removed).await? {
                let mut nodes = self.nodes.lock().await;
                // Dropping a node kills its process.
                drop(nodes.remove(&index).ok_or("kv play is stopping")?);
                let kept = self
                    .args
                    .folder()
                    .set_aside(index)
                    .map_err(|exit| exit.message().to_owned())?;

                let name = name_at(index);
                let kept = kept.display();
                let rejoins = if_removed == IfRemoved::Rejoin;
                let next = if rejoins { "joins again as a new node" } else { "stays off" };
                say(&format!("{name} was removed, and {next}. Its old data is in {kept}."));
                if !rejoins {
                    return Ok(());
                }
                self.restart(&mut nodes, index)?;
            }
            sleep(PROBE_PAUSE).await;
        }
    }

    /// Calls `question` with the address of a node. Fails if the node has stopped.
    async fn probe_node(
        &self,
        index: usize,
        question: impl FnOnce(&str) -> bool + Send + 'static,
    ) -> Result<bool, String> {
        if self.nodes.lock().await.get(&index).is_none_or(|node| node.state() == State::Stopped) {
            let lines = play_node::last_lines(&self.args.folder().log(index));
            return Err(format!("{} did not start.{lines}", name_at(index)));
        }
        let address = self.args.address(index);
        spawn_blocking(move || question(&address)).await.map_err(|error| error.to_string())
    }

    /// Starts the node at an index, and first kills its process if it has one.
    fn restart(&self, nodes: &mut BTreeMap<usize, PlayNode>, index: usize) -> Result<(), String> {
        nodes.entry(index).and_modify(PlayNode::kill);
        let started = PlayNode::start(&self.args, index, self.relays[index]);
        nodes.insert(index, started.map_err(|exit| exit.message().to_owned())?);
        Ok(())
    }

    pub(super) async fn running(&self) -> Vec<RunningNode> {
        let nodes = self.nodes.lock().await;
        nodes
            .iter()
            .filter(|(_, node)| node.state() == State::Running)
            .map(|(&index, _)| RunningNode {
                name: name_at(index),
                address: self.args.address(index),
            })
            .collect()
    }

    /// The running nodes. Those with the fewest cut links come first, because they see most of the cluster.
    pub(super) async fn best_connected(&self) -> Vec<RunningNode> {
        let links = self.network.lock().await.faulty_links();
        let cuts_of = |name: &String| {
            links.iter().filter(|link| link.fault.cut && link.between.contains(name)).count()
        };

        let mut nodes = self.running().await;
        nodes.sort_by_key(|node| cuts_of(&node.name));
        nodes
    }

    /// Starts the requests of the generated clients, at the rate of their plan.
    async fn send_load(self: Arc<Self>) {
        // When the next request should start, and when the nodes were last asked whether they are members.
        let mut due = Instant::now();
        let mut probed: Option<Instant> = None;
        // The addresses of running nodes that are not members. A background task renews the list.
        let non_members: Arc<ArcSwap<Vec<String>>> = Arc::default();

        loop {
            let Some(interval) = self.load.request_interval() else {
                sleep(IDLE_PAUSE).await;
                due = Instant::now();
                continue;
            };

            let running = self.running().await;
            let mut addresses: Vec<String> = running.into_iter().map(|node| node.address).collect();

            // A removed node keeps running, but real clients would not use it. So the generated ones avoid it too.
            if probed.is_none_or(|at| at.elapsed() > MEMBERSHIP_CHECK_INTERVAL) {
                probed = Some(Instant::now());
                let mut asked = addresses.clone();
                let non_members = Arc::clone(&non_members);
                spawn_blocking(move || {
                    asked.retain(|address| probe::is_without_cluster(address));
                    non_members.store(Arc::new(asked));
                });
            }
            addresses.retain(|address| !non_members.load().contains(address));
            self.load.start_request(&addresses);

            // After this process has stood still, the missed requests must not come all at once.
            due = if due.elapsed() > LAG_MAX { Instant::now() + interval } else { due + interval };
            sleep_until(due).await;
        }
    }
}
