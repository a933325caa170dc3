//! `kv sandbox`: a throwaway cluster to break from a shell, as the lessons do.
//!
//! `start` runs `kv play` in the background, with its own ports and folder. That process has a *console* port, which
//! takes *moves*: faults such as killing a node or cutting a link. The other actions send moves there, and wait until
//! the nodes have noticed them, so that the next command of a script sees the effect.
//!
//! `start` and `stop` print shell commands for `eval`, which set and unset the addresses of the nodes.

use std::fs;
use std::io;
use std::net::TcpStream;
use std::process::{Command, Stdio};
use std::time::Duration;

use clap::{Args, Subcommand, value_parser};
use serde_json::{Value, json};
use ureq::http::Request;

use super::play::{Description, LinkFault, Move, State};
use super::{Exit, report};
use crate::client::{direct, probe};
use crate::local::{self, Log};
use crate::units;

const FOLDER: &str = "kv-data/sandbox";
/// Where a node's number is expected, this one stands for the console. n1 has the number 1.
const CONSOLE: u16 = 0;
const FIRST_NODE: u16 = 1;
const NODES_MAX: u16 = 5;
/// How long a change may take to show at all nodes.
const CHANGE_WAIT: Duration = Duration::from_secs(30);

const CUT: LinkFault = LinkFault { cut: true, delay_ms: 0 };
/// The delay counts for a round trip, so each message takes ten seconds.
const DELAYED: LinkFault = LinkFault { cut: false, delay_ms: 20_000 };
const HEALED: LinkFault = LinkFault { cut: false, delay_ms: 0 };

/// Options of `kv sandbox`.
#[derive(Args, Clone, Debug)]
pub(crate) struct Sandbox {
    /// First of ten ports: the console gets this one, n1 the next, and so on
    #[arg(long, env = "KV_SANDBOX_PORT", default_value_t = 7800)]
    #[arg(value_parser = value_parser!(u16).range(1..=65_500))]
    port: u16,
    #[command(subcommand)]
    action: Action,
}

#[derive(Subcommand, Clone, Debug)]
enum Action {
    /// Replace the sandbox with an empty one, and print its addresses for eval
    Start {
        /// Number of nodes
        #[arg(long, default_value_t = 3, value_parser = value_parser!(u16).range(1..=5))]
        nodes: u16,
        /// Settings, such as read_quorum=1
        #[arg(value_name = "NAME=VALUE", value_parser = setting)]
        settings: Vec<(String, Value)>,
    },
    /// Stop the nodes, delete their data, and print a command for eval that unsets the variables
    Stop,
    /// Kill nodes
    Kill(Nodes),
    /// Start nodes again
    Restart(Nodes),
    /// Freeze nodes
    Pause(Nodes),
    /// Let frozen nodes go on
    Resume(Nodes),
    /// Cut links
    Cut(Links),
    /// Delay each message on some links by ten seconds
    Delay(Links),
    /// Repair links
    Heal(Links),
}

#[derive(Args, Clone, Debug)]
struct Nodes {
    /// Names, such as n1
    #[arg(required = true)]
    nodes: Vec<String>,
}

#[derive(Args, Clone, Debug)]
struct Links {
    /// Node at one end of the links
    node: String,
    /// Nodes at their other ends
    #[arg(required = true)]
    others: Vec<String>,
}

impl Nodes {
    fn moves(&self, kind: fn(String) -> Move) -> Vec<Move> {
        self.nodes.iter().cloned().map(kind).collect()
    }
}

impl Links {
    fn moves(&self, fault: LinkFault) -> Vec<Move> {
        let link = |other| Move::Link { between: [self.node.clone(), other], fault };
        self.others.iter().cloned().map(link).collect()
    }
}

impl Sandbox {
    /// Runs `kv sandbox`.
    pub(crate) fn run(&self) -> Result<(), Exit> {
        let moves = match &self.action {
            Action::Start { nodes, settings } => return self.start(*nodes, settings),
            Action::Stop => {
                report(&(), "unset KV_ADDR KV_KEYSPACE n1 n2 n3 n4 n5\n")?;
                return self.stop();
            }
            Action::Kill(nodes) => nodes.moves(Move::Kill),
            Action::Restart(nodes) => nodes.moves(Move::Restart),
            Action::Pause(nodes) => nodes.moves(Move::Pause),
            Action::Resume(nodes) => nodes.moves(Move::Resume),
            Action::Cut(links) => links.moves(CUT),
            Action::Delay(links) => links.moves(DELAYED),
            Action::Heal(links) => links.moves(HEALED),
        };

        for next in moves {
            self.call(CONSOLE, "POST", "/play", &json!(next).to_string())?;
        }
        wait_for("the nodes to notice the change", || {
            Ok(self.have_nodes_noticed_faults().unwrap_or(false))
        })?;

        if let Action::Restart(Nodes { nodes }) = &self.action {
            let play = self.describe()?;
            if let Some(node) =
                nodes.iter().find(|node| play.nodes.get(*node) == Some(&State::Stopped))
            {
                return Err(Exit::failed(format!("{node} did not start; see {FOLDER}/{node}.log")));
            }
        }
        Ok(())
    }

    fn start(&self, nodes: u16, settings: &[(String, Value)]) -> Result<(), Exit> {
        // Print the variables first. Even if the start fails, the shell's next commands then go to the sandbox's
        // addresses, and not to a real cluster that `KV_ADDR` named before.
        let addresses: Vec<String> =
            (FIRST_NODE..=NODES_MAX).map(|node| self.address(node)).collect();
        let names: String = (1..)
            .zip(&addresses)
            .map(|(number, address)| format!("n{number}={address}\n"))
            .collect();
        let members = addresses[..nodes.into()].join(",");
        report(&(), &format!("{names}export KV_ADDR={members} KV_KEYSPACE=eventual\n"))?;
        self.stop()?;

        let failed = |error| Exit::failed(format!("cannot start a sandbox in {FOLDER}: {error}"));
        let port = self.port;
        let log = format!("{FOLDER}/play.log");

        fs::create_dir_all(FOLDER).map_err(failed)?;
        let mut play = Command::new(std::env::current_exe().map_err(failed)?);
        // For `kv play`, `--nodes` is the port of n1, and `--port` is that of the web page.
        let ports = format!("--console {port} --nodes {} --port {}", port + 1, port + 9);
        play.args(format!("play --sandbox {nodes} --data {FOLDER} {ports}").split(' '));
        // The lessons look for events in the logs.
        play.env("KV_LOG", "info,kv_native::server::driver::events=trace");
        Log(log.clone().into()).capture(play.stdin(Stdio::null())).map_err(failed)?;
        let mut play = play.spawn().map_err(failed)?;

        let mut is_ready = || match play.try_wait().map_err(failed)? {
            Some(_) => Err(Exit::failed(format!("the sandbox did not start; see {log}"))),
            None => Ok(self.have_nodes_noticed_faults().unwrap_or(false) && self.is_settled(nodes)),
        };
        wait_for("the nodes to form a cluster", &mut is_ready)?;

        // Send the settings to n1, from where they spread to the other nodes.
        for (name, value) in settings {
            self.call(FIRST_NODE, "PATCH", "/v1/settings", &json!({ name: value }).to_string())?;
        }
        wait_for("the settings to reach all nodes", is_ready)
    }

    fn stop(&self) -> Result<(), Exit> {
        wait_for(
            &format!("port {} to be free; KV_SANDBOX_PORT chooses another", self.port),
            || {
                // The process may end before it answers.
                let _ = self.call(CONSOLE, "POST", "/play", &json!(Move::Stop).to_string());
                Ok(TcpStream::connect(self.address(CONSOLE)).is_err())
            },
        )?;

        match fs::remove_dir_all(FOLDER) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                Err(Exit::failed(format!("cannot delete {FOLDER}: {error}")))
            }
            _ => Ok(()),
        }
    }

    /// Whether all nodes are members with the same settings, and nothing is moving.
    fn is_settled(&self, nodes: u16) -> bool {
        let view = |node| {
            let status = local::settled(&self.address(node), nodes.into()).ok()?;
            Some((status.settings, status.cluster?.epoch))
        };
        let first = view(FIRST_NODE);
        first.is_some() && (2..=nodes).all(|node| view(node) == first)
    }

    /// Whether each running node has noticed the faults: it has no link to a peer that is stopped or cut off, and a
    /// working link to each running peer without a fault. Delayed links and paused peers are not checked.
    fn have_nodes_noticed_faults(&self) -> Result<bool, Exit> {
        let play = self.describe()?;
        let mut have_noticed = true;
        for (node, (name, state)) in (1..).zip(&play.nodes) {
            if *state != State::Running {
                continue;
            }

            let status = probe::status(&self.address(node)).map_err(Exit::failed)?;
            have_noticed &= status.cluster.is_some();
            for peer in &status.peers {
                let is_end = |end| end == name || end == &peer.name;
                let link = play.links.iter().find(|link| link.between.iter().all(is_end));
                // Match on the peer's state and the link's fault: none, cut (`true`), or only delayed (`false`).
                have_noticed &= match (play.nodes.get(&peer.name), link.map(|link| link.fault.cut))
                {
                    (Some(State::Stopped), _) | (_, Some(true)) => !peer.linked,
                    (Some(State::Running), None) => peer.linked && peer.alive,
                    _ => true,
                };
            }
        }
        Ok(have_noticed)
    }

    fn describe(&self) -> Result<Description, Exit> {
        serde_json::from_slice(&self.call(CONSOLE, "GET", "/play", "")?).map_err(|error| {
            Exit::failed(format!(
                "the program at {} is no sandbox of this version of kv: {error}",
                self.address(CONSOLE)
            ))
        })
    }

    /// The address of a node, or of the [`CONSOLE`].
    fn address(&self, node: u16) -> String {
        format!("127.0.0.1:{}", self.port + node)
    }

    /// Sends a request to a node or to the [`CONSOLE`], and returns the body. An `error` in the body is a failure.
    fn call(&self, node: u16, method: &str, path: &str, body: &str) -> Result<Vec<u8>, Exit> {
        let exchange = || {
            let url = format!("http://{}{path}", self.address(node));
            let request = Request::builder().method(method).uri(url).body(body)?;
            direct(CHANGE_WAIT).run(request)?.body_mut().read_to_vec()
        };
        let answer = exchange().map_err(|error| {
            Exit::failed(format!("no sandbox answers: {error}; kv sandbox start starts one"))
        })?;

        let json: Value = serde_json::from_slice(&answer).unwrap_or_default();
        match json["error"].as_str() {
            Some(error) => Err(Exit::failed(error)),
            None => Ok(answer),
        }
    }
}

fn setting(text: &str) -> Result<(String, Value), String> {
    let (name, value) = text.split_once('=').ok_or("write NAME=VALUE")?;
    match units::setting(name, value)? {
        Value::String(_) => Err("write NAME=VALUE, with a number, true or false".into()),
        value => Ok((name.into(), value)),
    }
}

/// Repeats a check while it returns `Ok(false)`, for at most [`CHANGE_WAIT`]. An error of the check ends the wait at
/// once.
fn wait_for(what: &str, mut is_done: impl FnMut() -> Result<bool, Exit>) -> Result<(), Exit> {
    // The outer `Err` asks for another attempt, and the inner result is final.
    let outcome = local::retry(CHANGE_WAIT, || match is_done() {
        Ok(false) => Err(()),
        Ok(true) => Ok(Ok(())),
        Err(exit) => Ok(Err(exit)),
    });
    outcome.unwrap_or_else(|()| Err(Exit::failed(format!("waited in vain for {what}"))))
}
