//! The three nodes of `kv play`, and what the console can do to them. The nodes themselves know nothing of it.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use rustix::process::{Signal, getpid, kill_process};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::{Mutex, mpsc, watch};
use tokio::time::sleep;

use super::process::{self, Ended, PlayNode, State};
use super::relay::{self, LinkFault, LinkFaults};
use super::{PlayArgs, address};
use crate::cli::Exit;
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
    report_end: mpsc::UnboundedSender<Ended>,
}

/// The body of `POST /play`.
#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Move {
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
    /// Starts the nodes. `report_end` gets those that end by themselves.
    pub(super) async fn start(
        args: &PlayArgs,
        report_end: mpsc::UnboundedSender<Ended>,
    ) -> Result<Arc<Self>, Exit> {
        let addresses: Vec<String> = (1..=args.count()).map(|index| address(args, index)).collect();
        let (links, mut relays, mut nodes) = (watch::Sender::default(), Vec::new(), Vec::new());
        for index in 1..=args.count() {
            let relay = relay::start(relays.len(), addresses.clone(), links.subscribe()).await;
            let relay =
                relay.map_err(|error| Exit::failed(format!("cannot open a port: {error}")))?;
            relays.push(relay);
            nodes.push(PlayNode::start(args, index, relay, &report_end)?);
        }
        // A connection that is kept may lead to a node that was killed since.
        let agent = ureq::Agent::config_builder()
            .proxy(None)
            .http_status_as_error(false)
            .max_redirects(0)
            .max_idle_connections(0);
        let agent = agent.timeout_global(Some(Duration::from_secs(30))).build().into();
        let (args, nodes, has_traffic) = (args.clone(), nodes.into(), false.into());
        let playground =
            Arc::new(Self { args, agent, nodes, relays, links, has_traffic, report_end });
        tokio::spawn(Arc::clone(&playground).send_traffic());
        Ok(playground)
    }

    pub(super) async fn stop(&self) {
        process::stop(std::mem::take(&mut *self.nodes.lock().await)).await;
    }

    /// The answer to `GET /play`.
    pub(super) async fn describe(&self) -> Value {
        let nodes = self.nodes.lock().await;
        let nodes: Value = nodes
            .iter()
            .enumerate()
            .map(|(place, node)| (name_at(place), json!(node.state())))
            .collect();
        let link = |(ends, fault): (&[usize; 2], _)| json!({ "between": ends.map(name_at), "fault": fault });
        let links: Value = self.links.borrow().iter().map(link).collect();
        json!({ "nodes": nodes, "links": links, "traffic": self.has_traffic.load(Relaxed), "lab_port": self.args.port })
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
            Move::Kill(name) => nodes[place(name)?].kill().await,
            Move::Pause(name) => nodes[place(name)?].set_paused(true),
            Move::Resume(name) => nodes[place(name)?].set_paused(false),
            Move::Restart(name) => {
                let place = place(name)?;
                nodes[place].kill().await;
                let started = PlayNode::start(
                    &self.args,
                    place as u16 + 1,
                    self.relays[place],
                    &self.report_end,
                );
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
        let running =
            (0..self.args.count()).zip(&*nodes).filter(|(_, node)| node.state() == State::Running);
        running.map(|(place, _)| (name_at(place.into()), address(&self.args, place + 1))).collect()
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

fn name_at(place: usize) -> String {
    format!("n{}", place + 1)
}
