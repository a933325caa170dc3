//! `kv sandbox`: a throwaway cluster to break from a shell, as the lessons do.
//!
//! It is `kv play` in the background, with its own ports and folder. The faults are those of its console.

use std::fs::{self, File};
use std::io;
use std::net::TcpStream;
use std::process::{Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use clap::{Args, Subcommand, value_parser};
use serde_json::{Value, json};
use ureq::http::Request;

use super::{Exit, report};

const FOLDER: &str = "kv-data/sandbox";
/// How long a change may take to show at all nodes.
const WAIT: Duration = Duration::from_secs(30);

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
    fn moves(&self, kind: &str) -> Vec<Value> {
        self.nodes.iter().map(|node| json!({ kind: node })).collect()
    }
}

impl Links {
    fn moves(&self, cut: bool, delay_ms: u16) -> Vec<Value> {
        let link = |to| json!({ "between": [&self.node, to], "cut": cut, "delay_ms": delay_ms });
        self.others.iter().map(|to| json!({ "link": link(to) })).collect()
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
            Action::Kill(nodes) => nodes.moves("kill"),
            Action::Restart(nodes) => nodes.moves("restart"),
            Action::Pause(nodes) => nodes.moves("pause"),
            Action::Resume(nodes) => nodes.moves("resume"),
            Action::Cut(links) => links.moves(true, 0),
            Action::Delay(links) => links.moves(false, 20_000),
            Action::Heal(links) => links.moves(false, 0),
        };
        for next in moves {
            self.call(0, "POST", "/play", &next.to_string())?;
        }
        wait("the nodes to notice the change", || Ok(self.knows_links().unwrap_or(false)))?;
        if let Action::Restart(Nodes { nodes }) = &self.action {
            let play = self.call(0, "GET", "/play", "")?;
            if let Some(node) = nodes.iter().find(|node| play["nodes"][node] == "stopped") {
                return Err(Exit::failed(format!("{node} did not start; see {FOLDER}/{node}.log")));
            }
        }
        Ok(())
    }

    fn start(&self, nodes: u16, settings: &[(String, Value)]) -> Result<(), Exit> {
        // This comes first, so that after a failure the next commands do not reach another cluster.
        let addresses: Vec<String> = (1..=5).map(|node| self.address(node)).collect();
        let names: String = (1..).zip(&addresses).map(|(n, at)| format!("n{n}={at}\n")).collect();
        let members = addresses[..nodes.into()].join(",");
        report(&(), &format!("{names}export KV_ADDR={members} KV_KEYSPACE=eventual\n"))?;
        self.stop()?;

        let failed = |error| Exit::failed(format!("cannot start a sandbox in {FOLDER}: {error}"));
        let (port, log) = (self.port, format!("{FOLDER}/play.log"));
        fs::create_dir_all(FOLDER).map_err(failed)?;
        let mut play = Command::new(std::env::current_exe().map_err(failed)?);
        let ports = format!("--console {port} --nodes {} --port {}", port + 1, port + 9);
        play.args(format!("play --sandbox {nodes} --data {FOLDER} {ports}").split(' '));
        // The lessons look for events in the logs.
        play.env("KV_LOG", "info,kv_native::server::driver::events=trace");
        play.stdin(Stdio::null()).stdout(Stdio::null());
        let mut play = play.stderr(File::create(&log).map_err(failed)?).spawn().map_err(failed)?;
        let mut is_ready = || match play.try_wait().map_err(failed)? {
            Some(_) => Err(Exit::failed(format!("the sandbox did not start; see {log}"))),
            None => Ok(self.knows_links().unwrap_or(false) && self.is_settled(nodes)),
        };
        wait("the nodes to form a cluster", &mut is_ready)?;
        for (name, value) in settings {
            self.call(1, "PATCH", "/v1/settings", &json!({ name: value }).to_string())?;
        }
        wait("the settings to reach all nodes", is_ready)
    }

    fn stop(&self) -> Result<(), Exit> {
        wait(&format!("port {} to be free; KV_SANDBOX_PORT chooses another", self.port), || {
            // The process may end before it answers.
            let _ = self.call(0, "POST", "/play", r#""stop""#);
            Ok(TcpStream::connect(self.address(0)).is_err())
        })?;
        match fs::remove_dir_all(FOLDER) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                Err(Exit::failed(format!("cannot delete {FOLDER}: {error}")))
            }
            _ => Ok(()),
        }
    }

    /// Whether all nodes are members with the same settings, and nothing is moving.
    fn is_settled(&self, nodes: u16) -> bool {
        let mut first = None;
        (1..=nodes).all(|node| {
            let status = self.call(node, "GET", "/v1/status", "").unwrap_or_default();
            let cluster = &status["cluster"];
            let view = [status["settings"].clone(), cluster["epoch"].clone()];
            cluster["members"] == nodes
                && cluster["moving"].is_null()
                && cluster["moving_shards"] == 0
                && *first.get_or_insert_with(|| view.clone()) == view
        })
    }

    /// Whether each running node knows which of its links work. It cannot tell for delays and paused nodes.
    fn knows_links(&self) -> Result<bool, Exit> {
        let play = self.call(0, "GET", "/play", "")?;
        let mut knows = true;
        for node in (1..=5).filter(|node| play["nodes"][format!("n{node}")] == "running") {
            let status = self.call(node, "GET", "/v1/status", "")?;
            knows &= status["cluster"].is_object();
            for peer in items(&status["peers"]) {
                let ends = [&status["node"]["name"], &peer["name"]];
                let link = items(&play["links"])
                    .find(|link| items(&link["between"]).all(|end| ends.contains(&end)));
                let state = &play["nodes"][peer["name"].as_str().unwrap_or_default()];
                if state == "stopped" || link.is_some_and(|link| link["fault"]["cut"] == true) {
                    knows &= peer["linked"] == false;
                } else if state == "running" && link.is_none() {
                    knows &= peer["linked"] == true && peer["alive"] == true;
                }
            }
        }
        Ok(knows)
    }

    /// The address of a node, or of the console for 0.
    fn address(&self, node: u16) -> String {
        format!("127.0.0.1:{}", self.port + node)
    }

    fn call(&self, node: u16, method: &str, path: &str, body: &str) -> Result<Value, Exit> {
        let exchange = || {
            let config = ureq::Agent::config_builder().proxy(None).http_status_as_error(false);
            let agent = config.timeout_global(Some(WAIT)).build().new_agent();
            let url = format!("http://{}{path}", self.address(node));
            let request = Request::builder().method(method).uri(url).body(body)?;
            agent.run(request)?.body_mut().read_to_vec()
        };
        let answer = exchange().map_err(|error| {
            Exit::failed(format!("no sandbox answers: {error}; kv sandbox start starts one"))
        })?;
        let answer: Value = serde_json::from_slice(&answer).unwrap_or_default();
        match answer["error"].as_str() {
            Some(error) => Err(Exit::failed(error)),
            None => Ok(answer),
        }
    }
}

fn setting(text: &str) -> Result<(String, Value), &'static str> {
    let parsed = text.split_once('=').and_then(|(name, to)| Some((name.into(), to.parse().ok()?)));
    parsed.ok_or("write NAME=VALUE, with a number, true or false")
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn wait(what: &str, mut is_done: impl FnMut() -> Result<bool, Exit>) -> Result<(), Exit> {
    let deadline = Instant::now() + WAIT;
    while !is_done()? {
        if Instant::now() > deadline {
            return Err(Exit::failed(format!("waited in vain for {what}")));
        }
        sleep(Duration::from_millis(50));
    }
    Ok(())
}
