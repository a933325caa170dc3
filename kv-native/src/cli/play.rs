//! `kv play`: runs three nodes as separate processes, and serves the playground page.
//!
//! The nodes are plain `kv node` processes, so each can be killed and restarted by hand. They stop when
//! this process ends, however it ends, because then the pipe to their standard input closes. Their data and
//! logs stay in one folder, and the next start continues from there.

mod embedded;
mod page;

use std::fs::File;
use std::net::TcpListener as Probe;
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use clap::builder::FalseyValueParser;
use clap::{Args, value_parser};
use include_dir::Dir;
use tokio::process::{Child, ChildStdin, Command};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc;

use super::{Exit, say};

const NODES: u16 = 3;
/// How long the nodes may take to form a cluster.
const START_WAIT: Duration = Duration::from_secs(15);
/// How long they may take to stop before they are killed.
const STOP_WAIT: Duration = Duration::from_secs(5);
/// How many lines of a node's log are shown when it ends.
const LOG_LINES: usize = 3;

/// Options of `kv play`.
#[derive(Args, Clone, Debug)]
pub(crate) struct PlayArgs {
    /// Folder with a built page, to serve instead of the one in this program
    #[arg(long, env = "KV_PAGE", value_name = "DIR")]
    page: Option<PathBuf>,
    /// Port to serve the page on
    #[arg(long, env = "KV_PLAY_PORT", value_name = "PORT", default_value_t = 7700)]
    #[arg(value_parser = value_parser!(u16).range(1..))]
    port: u16,
    /// Port of the first node; the other two nodes use the next two ports
    #[arg(long, env = "KV_PLAY_NODES", value_name = "PORT", default_value_t = 7101)]
    #[arg(value_parser = value_parser!(u16).range(1..=i64::from(u16::MAX - NODES)))]
    nodes: u16,
    /// Folder for the data and logs of the nodes; it is kept when they stop
    #[arg(long, env = "KV_PLAY_DATA", value_name = "DIR", default_value = "kv-data/play")]
    data: PathBuf,
    /// Listen on all addresses, as a container must; KV_PLAIN_HTTP_FROM still decides whom the nodes serve
    #[arg(long, env = "KV_PLAY_ALL_ADDRESSES", value_parser = FalseyValueParser::new())]
    all_addresses: bool,
}

impl PlayArgs {
    /// Where the page and the nodes listen.
    fn host(&self) -> &'static str {
        if self.all_addresses { "0.0.0.0" } else { "127.0.0.1" }
    }
}

/// Runs `kv play` until SIGINT or SIGTERM. `embedded` is empty if the program was built without the page.
pub(crate) fn run(args: &PlayArgs, embedded: &'static Dir<'static>) -> Result<(), Exit> {
    super::serve::keep_files_private();
    let runtime = tokio::runtime::Runtime::new()
        .map_err(|error| Exit::failed(format!("cannot start a thread: {error}")))?;
    runtime.block_on(play(args, embedded))
}

async fn play(args: &PlayArgs, embedded: &'static Dir<'static>) -> Result<(), Exit> {
    let page = page::choose(args.page.as_deref(), embedded)?;
    let page_port = page.as_ref().map(|_| args.port);
    check_ports(
        args.host(),
        page_port.into_iter().chain((0..NODES).map(|index| args.nodes + index)),
    )?;
    let no_signals = |error| Exit::failed(format!("cannot handle signals: {error}"));
    let mut interrupt = signal(SignalKind::interrupt()).map_err(no_signals)?;
    let mut terminate = signal(SignalKind::terminate()).map_err(no_signals)?;

    let (report_end, mut ended) = mpsc::unbounded_channel();
    let mut nodes = Vec::new();
    for index in 1..=NODES {
        nodes.push(PlayNode::start(args, index, &report_end)?);
    }
    if let Some(page) = page {
        page::serve(page, args.host(), args.port).await?;
    }
    // A signal during the start ends the start, and then everything.
    let started = tokio::select! {
        result = all_healthy(args, &mut ended) => result.map(|()| true),
        _ = interrupt.recv() => Ok(false),
        _ = terminate.recv() => Ok(false),
    };
    let mut running = match started {
        Ok(started) => started,
        Err(exit) => {
            stop(nodes).await;
            return Err(exit);
        }
    };
    if running {
        say(&welcome(args, page_port.is_some()));
    }
    while running {
        tokio::select! {
            Some(node) = ended.recv() => {
                say(&format!("\n{}", node.message()));
                nodes.retain(|other| other.name != node.name);
            }
            _ = interrupt.recv() => running = false,
            _ = terminate.recv() => running = false,
        }
    }
    say("\nstopping the nodes");
    stop(nodes).await;
    Ok(())
}

/// Checks that all ports are free before any node starts.
fn check_ports(host: &str, ports: impl Iterator<Item = u16>) -> Result<(), Exit> {
    for port in ports {
        Probe::bind((host, port)).map_err(|error| {
            Exit::failed(format!(
                "cannot use port {port} on {host}: {error}; stop the program using it (is kv play running already?), or choose other ports with --port and --nodes"
            ))
        })?;
    }
    Ok(())
}

fn address(args: &PlayArgs, index: u16) -> String {
    format!("127.0.0.1:{}", args.nodes + index - 1)
}

/// A running node.
struct PlayNode {
    name: String,
    /// The node's standard input. The node stops when it closes.
    alive: Option<ChildStdin>,
    kill: mpsc::Sender<()>,
}

/// A node that has ended.
struct Ended {
    name: String,
    status: Option<ExitStatus>,
    log: PathBuf,
    restart: String,
}

impl PlayNode {
    fn start(
        args: &PlayArgs,
        index: u16,
        report_end: &mpsc::UnboundedSender<Ended>,
    ) -> Result<Self, Exit> {
        let name = format!("n{index}");
        let failed = |action: &str, path: &Path, error: std::io::Error| {
            let path = path.display();
            Exit::failed(format!(
                "cannot {action} {path}: {error}; choose another folder with --data DIR"
            ))
        };
        std::fs::create_dir_all(&args.data).map_err(|error| failed("create", &args.data, error))?;
        let log = args.data.join(format!("{name}.log"));
        let log_file = File::create(&log).map_err(|error| failed("write", &log, error))?;
        let program = std::env::current_exe().map_err(|error| {
            Exit::failed(format!("cannot find the path of this program: {error}"))
        })?;
        let cluster: Vec<String> =
            (1..=NODES).map(|other| format!("n{other}@{}", address(args, other))).collect();
        let data = args.data.join(&name);
        let mut options = format!("node --name {name} --cluster {}", cluster.join(","));
        if args.all_addresses {
            options.push_str(&format!(" --listen {}:{}", args.host(), args.nodes + index - 1));
        }
        let mut command = Command::new(&program);
        command.args(options.split(' ')).arg("--data").arg(&data);
        // These nodes must not inherit variables that configure another node.
        for variable in ["KV_LISTEN", "KV_ADVERTISE", "KV_JOIN", "PORT"] {
            command.env_remove(variable);
        }
        let restart = format!("{} {options} --data {}", program.display(), data.display());
        // Ctrl-C reaches only this process, which then stops the nodes.
        command.process_group(0);
        command.arg("--with-parent").stdin(Stdio::piped()).stdout(Stdio::null());
        let mut child = command
            .stderr(log_file)
            .kill_on_drop(true)
            .spawn()
            .map_err(|error| Exit::failed(format!("cannot start {name}: {error}")))?;
        let alive = child.stdin.take();
        let (kill, killed) = mpsc::channel(1);
        let ended = Ended { name: name.clone(), status: None, log, restart };
        tokio::spawn(watch(child, killed, ended, report_end.clone()));
        Ok(Self { name, alive, kill })
    }
}

/// Reports when a node has ended, and kills it when asked.
async fn watch(
    mut child: Child,
    mut killed: mpsc::Receiver<()>,
    mut ended: Ended,
    report_end: mpsc::UnboundedSender<Ended>,
) {
    let status = tokio::select! {
        status = child.wait() => status,
        Some(()) = killed.recv() => match child.kill().await {
            Ok(()) => child.wait().await,
            Err(error) => Err(error),
        },
    };
    ended.status = status.ok();
    // When the whole program ends, the receiver is closed.
    let _ = report_end.send(ended);
}

impl Ended {
    fn message(&self) -> String {
        let status = match self.status {
            Some(status) => status.to_string(),
            None => "unknown exit status".into(),
        };
        format!(
            "{} has exited ({status}); the other nodes are still running.{}\nStart it again with:\n\n  {}\n",
            self.name,
            self.last_lines(),
            self.restart
        )
    }

    fn last_lines(&self) -> String {
        let log = std::fs::read_to_string(&self.log).unwrap_or_default();
        let lines: Vec<&str> = log.lines().collect();
        let last = &lines[lines.len().saturating_sub(LOG_LINES)..];
        let lines: String = last.iter().map(|line| format!("\n  | {line}")).collect();
        if lines.is_empty() { lines } else { format!(" The last lines of its log:{lines}") }
    }
}

/// Waits until every node is a member.
async fn all_healthy(
    args: &PlayArgs,
    ended: &mut mpsc::UnboundedReceiver<Ended>,
) -> Result<(), Exit> {
    let urls: Vec<String> =
        (1..=NODES).map(|index| format!("http://{}/health", address(args, index))).collect();
    let healthy = async {
        for url in urls {
            while !is_healthy(url.clone()).await {
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        }
    };
    tokio::select! {
        done = tokio::time::timeout(START_WAIT, healthy) => done.map_err(|_| {
            Exit::failed(format!(
                "the nodes did not form a cluster within {START_WAIT:?}; their logs are in {}",
                args.data.display()
            ))
        }),
        Some(node) = ended.recv() => {
            Err(Exit::failed(format!("{} did not start.{}", node.name, node.last_lines())))
        }
    }
}

async fn is_healthy(url: String) -> bool {
    let request = tokio::task::spawn_blocking(move || ureq::get(url).call().is_ok());
    request.await.unwrap_or(false)
}

/// Stops the nodes, and kills those that do not stop in time.
async fn stop(mut nodes: Vec<PlayNode>) {
    nodes.iter_mut().for_each(|node| node.alive = None);
    let deadline = tokio::time::Instant::now() + STOP_WAIT;
    for node in nodes {
        // The node's `watch` task drops its end once the node has ended.
        if tokio::time::timeout_at(deadline, node.kill.closed()).await.is_err() {
            say(&format!("{} did not stop in time; killing it", node.name));
            // The node may have ended just now.
            let _ = node.kill.send(()).await;
            node.kill.closed().await;
        }
    }
}

fn welcome(args: &PlayArgs, page: bool) -> String {
    let mut text = String::from("\n  kv is running.\n\n");
    if page {
        let from = args.page.as_ref().map(|folder| format!("  (from {})", folder.display()));
        let from = from.unwrap_or_default();
        text.push_str(&format!("  The page    http://127.0.0.1:{}{from}\n", args.port));
    } else {
        text.push_str("  The page    is missing from this build; cargo xtask install adds it, and needs Node.js\n");
    }
    for index in 1..=NODES {
        let label = if index == 1 { "The nodes" } else { "" };
        text.push_str(&format!("  {label:<10}  http://{}  (n{index})\n", address(args, index)));
    }
    let (first, second) = (address(args, 1), address(args, 2));
    text.push_str(&format!(
        "\n  Store a value on one node and read it on another:\n\n    curl -X PUT http://{first}/items/foo -H 'Content-Type: application/json' -d '{{\"value\":\"bar\"}}'\n    curl http://{second}/items/foo\n\n  API reference   http://{first}/docs\n  Data and logs   {}\n\n  Ctrl-C stops everything.\n",
        args.data.display()
    ));
    text
}
