//! The nodes of `kv play`, and what the console can do to them. The nodes themselves know nothing of it.

use std::collections::BTreeMap;
use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use kv_client::http::direct;
use kv_core::model::error::Code;
use rustix::process::{Signal, getpid, kill_process};
use serde::{Deserialize, Serialize};
use tokio::signal::unix;
use tokio::sync::Mutex;
use tokio::task::{block_in_place, spawn_blocking};
use tokio::time::{sleep, timeout};

use super::play_node::{self, Ended, PlayNode, State};
use super::{NODES_MAX, PlayArgs, START_WAIT};
use crate::api::http::error::Failure;
use crate::cli::{Exit, say};
use crate::client::probe;
use crate::local::name_at;
use crate::local::relay::{Link, Links};
use crate::server::meter::KEYSPACES;

/// The pause between two requests of the generated traffic, and the number of its keys in each keyspace.
const TRAFFIC: (Duration, u32) = (Duration::from_millis(50), 10);
/// The pause between two questions to nodes that are starting.
const PROBE_PAUSE: Duration = Duration::from_millis(20);

pub(super) struct Playground {
    pub(super) args: PlayArgs,
    /// For requests to the nodes.
    pub(super) agent: ureq::Agent,
    /// By their places. Empty once they are stopping.
    nodes: Mutex<BTreeMap<usize, PlayNode>>,
    relays: Vec<SocketAddr>,
    links: Links,
    has_traffic: AtomicBool,
}

/// The answer to `GET /play`.
#[derive(Serialize, Deserialize)]
pub(crate) struct Description {
    lab_port: u16,
    pub(crate) links: Vec<FaultyLink>,
    pub(crate) nodes: BTreeMap<String, State>,
    traffic: bool,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct FaultyLink {
    pub(crate) between: [String; 2],
    pub(crate) fault: LinkFault,
}

/// What is wrong with a link.
#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct LinkFault {
    pub(crate) cut: bool,
    /// How much longer a round trip takes.
    pub(crate) delay_ms: u16,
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
    Traffic(bool),
    Stop,
}

impl Playground {
    /// Starts the nodes.
    pub(super) fn start(args: &PlayArgs) -> Result<Arc<Self>, Exit> {
        let links = Links::new((0..NODES_MAX).map(|place| args.address(place)).collect());
        let relays: Result<Vec<_>, _> =
            (0..NODES_MAX).map(|place| links.start_relay(place)).collect();
        let relays =
            relays.map_err(|error| Exit::failed(format!("cannot open a port: {error}")))?;
        let mut nodes = BTreeMap::new();
        for place in args.folder().places(args.count()) {
            nodes.insert(place, PlayNode::start(args, place, relays[place])?);
        }
        let agent = direct(Duration::from_secs(30));
        let (args, nodes, has_traffic) = (args.clone(), nodes.into(), false.into());
        let playground = Arc::new(Self { args, agent, nodes, relays, links, has_traffic });
        tokio::spawn(Arc::clone(&playground).send_traffic());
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
        let nodes = nodes.iter().map(|(place, node)| (name_at(*place), node.state())).collect();
        let link = |(ends, link): ([usize; 2], Link)| {
            let delay_ms = (2 * link.latency).as_millis().try_into().unwrap_or(u16::MAX);
            FaultyLink {
                between: ends.map(name_at),
                fault: LinkFault { cut: link.is_cut, delay_ms },
            }
        };
        let links = self.links.faulty().map(link).collect();
        Description {
            lab_port: self.args.port,
            links,
            nodes,
            traffic: self.has_traffic.load(Relaxed),
        }
    }

    pub(super) async fn make(&self, next: Move) -> Result<(), String> {
        let mut nodes = self.nodes.lock().await;
        let places: Vec<usize> = nodes.keys().copied().collect();
        let place = |name: &String| {
            let found = places.iter().copied().find(|place| name_at(*place) == *name);
            found.ok_or("there is no such node; nothing was changed")
        };
        match &next {
            Move::Kill(name) => _ = nodes.entry(place(name)?).and_modify(PlayNode::kill),
            Move::Pause(name) => _ = nodes.entry(place(name)?).and_modify(|it| it.set_paused(true)),
            Move::Resume(name) => {
                _ = nodes.entry(place(name)?).and_modify(|it| it.set_paused(false))
            }
            Move::Restart(name) => self.restart(&mut nodes, place(name)?)?,
            Move::Link { between: [one, other], fault } => {
                let latency = Duration::from_millis(fault.delay_ms.into()) / 2;
                let link = Link { latency, is_cut: fault.cut, ..Link::default() };
                self.links.set(place(one)?, place(other)?, link);
            }
            Move::Traffic(is_on) => self.has_traffic.store(*is_on, Relaxed),
            Move::Stop if self.args.sandbox.is_some() => {
                kill_process(getpid(), Signal::TERM).map_err(|error| error.to_string())?;
            }
            Move::Stop => return Err("only a sandbox can be stopped in this way".into()),
        }
        Ok(())
    }

    /// Makes the first node a member that is not among `members`, and returns its name.
    pub(super) async fn add(&self, members: &[String]) -> Result<String, Failure> {
        let refuse =
            |why: &str| Failure::new(Code::InvalidRequest, format!("{why}; nothing was changed"));
        let mut nodes = self.nodes.lock().await;
        if nodes.is_empty() {
            return Err(refuse("kv play is stopping"));
        }
        let is_free =
            |place| TcpListener::bind((self.args.host(), self.args.port_of(place))).is_ok();
        let place = (0..NODES_MAX)
            .filter(|place| !members.contains(&name_at(*place)))
            .find(|place| nodes.contains_key(place) || is_free(*place))
            .ok_or_else(|| refuse("kv play has no port for another node"))?;
        (0..NODES_MAX).for_each(|other| self.links.set(place, other, Link::default()));
        if nodes.get(&place).is_none_or(|node| node.state() != State::Running) {
            self.restart(&mut nodes, place).map_err(|why| refuse(&why))?;
        }
        drop(nodes);
        let name = name_at(place);
        match timeout(START_WAIT, self.admit(place, true)).await {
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
        let places: Vec<usize> = self.nodes.lock().await.keys().copied().collect();
        // Only the others can tell a node that it was removed while it was down, so all must answer first.
        for &place in &places {
            let answers =
                |it: &str| probe::member_at(it).is_some() || probe::is_without_cluster(it);
            while !self.ask(place, answers).await? {
                sleep(PROBE_PAUSE).await;
            }
        }
        for place in places {
            self.admit(place, place < self.args.count()).await?;
        }
        Ok(())
    }

    /// Waits until a node is a member by the latest layout. If it was removed, it begins anew or is dropped.
    async fn admit(&self, place: usize, rejoins: bool) -> Result<(), String> {
        loop {
            let all = self.running().await;
            let is_member = move |address: &str| {
                let epoch = |it: &str| Some(probe::member_at(it)?.layout?.1);
                let latest = all.iter().filter_map(|(_, other)| epoch(other)).max();
                latest.is_some() && latest <= epoch(address)
            };
            if self.ask(place, is_member).await? {
                return Ok(());
            }
            if self.ask(place, probe::was_removed).await? {
                let mut nodes = self.nodes.lock().await;
                drop(nodes.remove(&place).ok_or("kv play is stopping")?);
                let kept =
                    self.args.folder().set_aside(place).map_err(|it| it.message().to_owned())?;
                let (name, kept) = (name_at(place), kept.display());
                let next = if rejoins { "joins again as a new node" } else { "stays off" };
                say(&format!("{name} was removed, and {next}. Its old data is in {kept}."));
                if !rejoins {
                    return Ok(());
                }
                self.restart(&mut nodes, place)?;
            }
            sleep(PROBE_PAUSE).await;
        }
    }

    /// Calls `question` with the address of a node. Fails if the node has stopped.
    async fn ask(
        &self,
        place: usize,
        question: impl FnOnce(&str) -> bool + Send + 'static,
    ) -> Result<bool, String> {
        if self.nodes.lock().await.get(&place).is_none_or(|node| node.state() == State::Stopped) {
            let lines = play_node::last_lines(&self.args.folder().log(place));
            return Err(format!("{} did not start.{lines}", name_at(place)));
        }
        let address = self.args.address(place);
        spawn_blocking(move || question(&address)).await.map_err(|error| error.to_string())
    }

    fn restart(&self, nodes: &mut BTreeMap<usize, PlayNode>, place: usize) -> Result<(), String> {
        nodes.entry(place).and_modify(PlayNode::kill);
        let started = PlayNode::start(&self.args, place, self.relays[place]);
        nodes.insert(place, started.map_err(|exit| exit.message().to_owned())?);
        Ok(())
    }

    /// The names and the addresses of the nodes that run.
    pub(super) async fn running(&self) -> Vec<(String, String)> {
        let nodes = self.nodes.lock().await;
        let running = nodes.iter().filter(|(_, node)| node.state() == State::Running);
        running.map(|(&place, _)| (name_at(place), self.args.address(place))).collect()
    }

    /// Reads and writes the keys below `traffic/`. The nodes count the outcomes.
    async fn send_traffic(self: Arc<Self>) {
        loop {
            sleep(TRAFFIC.0).await;
            let nodes =
                if self.has_traffic.load(Relaxed) { self.running().await } else { continue };
            let any = |count: usize| getrandom::u32().unwrap_or(0) as usize % count.max(1);
            let Some((_, node)) = nodes.get(any(nodes.len())) else { continue };
            let url = format!(
                "http://{node}/v1/{}/keys/traffic/{}",
                KEYSPACES[any(3)],
                any(TRAFFIC.1 as usize)
            );
            let (agent, value) = (self.agent.clone(), any(2_000));
            spawn_blocking(move || match value {
                ..1_000 => agent.put(url).send(value.to_string()).is_ok(),
                _ => agent.get(url).call().is_ok(),
            });
        }
    }
}
