//! The three nodes of `kv play`, and what the console can do to them. The nodes themselves know nothing of it.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use rustix::process::{Signal, getpid, kill_process};
use serde::{Deserialize, Serialize};
use tokio::signal::unix;
use tokio::sync::{Mutex, watch};
use tokio::task::block_in_place;
use tokio::time::sleep;

use super::PlayArgs;
use super::play_node::{self, Ended, PlayNode, State};
use super::relay::{self, LinkFault, LinkFaults};
use crate::cli::Exit;
use crate::client;
use crate::local::name_at;
use crate::server::meter::KEYSPACES;

/// The pause between two requests of the generated traffic, and the number of its keys in each keyspace.
const TRAFFIC: (Duration, u32) = (Duration::from_millis(50), 10);

pub(super) struct Playground {
    pub(super) args: PlayArgs,
    /// For requests to the nodes.
    pub(super) agent: ureq::Agent,
    /// Empty once they are stopping.
    nodes: Mutex<Vec<PlayNode>>,
    relays: Vec<SocketAddr>,
    links: watch::Sender<LinkFaults>,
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
    pub(super) async fn start(args: &PlayArgs) -> Result<Arc<Self>, Exit> {
        let (links, mut relays, mut nodes) = (watch::Sender::default(), Vec::new(), Vec::new());
        for place in 0..args.count().into() {
            let relay = relay::start(place, args.addresses(), links.subscribe()).await;
            let relay =
                relay.map_err(|error| Exit::failed(format!("cannot open a port: {error}")))?;
            relays.push(relay);
            nodes.push(PlayNode::start(args, place, relay)?);
        }
        let agent = client::direct(Duration::from_secs(30));
        let (args, nodes, has_traffic) = (args.clone(), nodes.into(), false.into());
        let playground = Arc::new(Self { args, agent, nodes, relays, links, has_traffic });
        tokio::spawn(Arc::clone(&playground).send_traffic());
        Ok(playground)
    }

    pub(super) async fn stop(&self) {
        let nodes = std::mem::take(&mut *self.nodes.lock().await);
        block_in_place(|| play_node::stop(nodes));
    }

    /// Waits until a node ends by itself. `children` receives SIGCHLD.
    pub(super) async fn next_end(&self, children: &mut unix::Signal) -> Ended {
        loop {
            if let Some(ended) = self.nodes.lock().await.iter_mut().find_map(PlayNode::take_end) {
                return ended;
            }
            children.recv().await;
        }
    }

    pub(super) async fn describe(&self) -> Description {
        let nodes = self.nodes.lock().await;
        let nodes = (0..).map(name_at).zip(nodes.iter().map(PlayNode::state)).collect();
        let link =
            |(ends, &fault): (&[usize; 2], _)| FaultyLink { between: ends.map(name_at), fault };
        let links = self.links.borrow().iter().map(link).collect();
        Description {
            lab_port: self.args.port,
            links,
            nodes,
            traffic: self.has_traffic.load(Relaxed),
        }
    }

    pub(super) async fn make(&self, next: Move) -> Result<(), String> {
        let mut nodes = self.nodes.lock().await;
        let count = nodes.len();
        let place = |name: &String| {
            (0..count)
                .find(|place| name_at(*place) == *name)
                .ok_or("there is no such node; nothing was changed")
        };
        match &next {
            Move::Kill(name) => nodes[place(name)?].kill(),
            Move::Pause(name) => nodes[place(name)?].set_paused(true),
            Move::Resume(name) => nodes[place(name)?].set_paused(false),
            Move::Restart(name) => {
                let place = place(name)?;
                nodes[place].kill();
                let started = PlayNode::start(&self.args, place, self.relays[place]);
                nodes[place] = started.map_err(|exit| exit.message().to_owned())?;
            }
            Move::Link { between: [one, other], fault } => {
                let (one, other) = (place(one)?, place(other)?);
                self.links.send_modify(|links| {
                    links.insert([one.min(other), one.max(other)], *fault);
                    links.retain(|[one, other], fault| {
                        one != other && *fault != LinkFault::default()
                    });
                });
            }
            Move::Traffic(is_on) => self.has_traffic.store(*is_on, Relaxed),
            Move::Stop if self.args.sandbox.is_some() => {
                kill_process(getpid(), Signal::TERM).map_err(|error| error.to_string())?;
            }
            Move::Stop => return Err("only a sandbox can be stopped in this way".into()),
        }
        Ok(())
    }

    /// The names and the addresses of the nodes that run.
    pub(super) async fn running(&self) -> Vec<(String, String)> {
        let nodes = self.nodes.lock().await;
        let all = (0..).map(name_at).zip(self.args.addresses()).zip(&*nodes);
        all.filter(|(_, node)| node.state() == State::Running).map(|(named, _)| named).collect()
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
            tokio::task::spawn_blocking(move || match value {
                ..1_000 => agent.put(url).send(value.to_string()).is_ok(),
                _ => agent.get(url).call().is_ok(),
            });
        }
    }
}
