//! The nodes of `kv play`, each in a process of its own.

use std::fs::OpenOptions;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use serde::Serialize;
use tokio::process::{Child, ChildStdin, Command};
use tokio::sync::mpsc;

use super::{PlayArgs, address};
use crate::cli::{Exit, say};

/// How long the nodes may take to stop before they are killed.
const STOP_WAIT: Duration = Duration::from_secs(5);
/// How many lines of a node's log are shown when it ends.
const LOG_LINES: usize = 3;

/// A node that has been started.
pub(super) struct PlayNode {
    name: String,
    /// The node's standard input. The node stops when it closes.
    alive: Option<ChildStdin>,
    /// Closed once the node has ended.
    signals: mpsc::UnboundedSender<Signal>,
    is_paused: bool,
}

/// What has been done to a process.
#[derive(Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum State {
    Running,
    Paused,
    Stopped,
}

/// A node that has ended.
pub(super) struct Ended {
    pub(super) name: String,
    status: Option<ExitStatus>,
    log: PathBuf,
    restart: String,
}

impl PlayNode {
    pub(super) fn start(
        args: &PlayArgs,
        index: u16,
        relay: SocketAddr,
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
        let log_file = OpenOptions::new()
            .create(true)
            .append(true)
            .open(&log)
            .map_err(|error| failed("write", &log, error))?;
        let program = std::env::current_exe().map_err(|error| {
            Exit::failed(format!("cannot find the path of this program: {error}"))
        })?;
        let cluster: Vec<String> =
            (1..=args.count()).map(|other| format!("n{other}@{}", address(args, other))).collect();
        let data = args.data.join(&name);
        let mut options = format!("node --name {name} --cluster {}", cluster.join(","));
        if args.all_addresses {
            options.push_str(&format!(" --listen {}:{}", args.host(), args.nodes + index - 1));
        }
        let mut command = Command::new(&program);
        command.args(options.split(' ')).arg("--data").arg(&data);
        command.arg("--relay").arg(relay.to_string());
        command.envs(args.page.as_ref().map(|page| ("KV_PAGE", page)));
        // These nodes must not inherit variables that configure another node.
        for variable in ["KV_LISTEN", "KV_ADVERTISE", "KV_JOIN", "PORT"] {
            command.env_remove(variable);
        }
        let restart =
            format!("{} {options} --relay {relay} --data {}", program.display(), data.display());
        // Ctrl-C reaches only this process, which then stops the nodes.
        command.process_group(0);
        command.arg("--with-parent").stdin(Stdio::piped()).stdout(Stdio::null());
        let mut child = command
            .stderr(log_file)
            .kill_on_drop(true)
            .spawn()
            .map_err(|error| Exit::failed(format!("cannot start {name}: {error}")))?;
        let alive = child.stdin.take();
        let (signals, requested) = mpsc::unbounded_channel();
        let ended = Ended { name: name.clone(), status: None, log, restart };
        tokio::spawn(watch(child, requested, ended, report_end.clone()));
        Ok(Self { name, alive, signals, is_paused: false })
    }

    pub(super) fn state(&self) -> State {
        match () {
            () if self.signals.is_closed() => State::Stopped,
            () if self.is_paused => State::Paused,
            () => State::Running,
        }
    }

    /// Suspends the process, or lets it go on.
    pub(super) fn set_paused(&mut self, is_paused: bool) {
        self.is_paused = is_paused;
        // The node may have ended.
        let _ = self.signals.send(if is_paused { Signal::STOP } else { Signal::CONT });
    }

    /// Kills the process, and waits for its end.
    pub(super) async fn kill(&self) {
        let _ = self.signals.send(Signal::KILL);
        self.signals.closed().await;
    }
}

/// Sends signals to a node, and reports if it ends by itself.
async fn watch(
    mut child: Child,
    mut signals: mpsc::UnboundedReceiver<Signal>,
    mut ended: Ended,
    report_end: mpsc::UnboundedSender<Ended>,
) {
    let (pid, mut was_killed) = (child.id().and_then(|id| Pid::from_raw(id.cast_signed())), false);
    ended.status = loop {
        tokio::select! {
            status = child.wait() => break status.ok(),
            Some(signal) = signals.recv() => {
                was_killed |= pid.is_some_and(|pid| kill_process(pid, signal).is_ok()) && signal == Signal::KILL;
            }
        }
    };
    if !was_killed {
        // When the whole program ends, the receiver is closed.
        let _ = report_end.send(ended);
    }
}

impl Ended {
    pub(super) fn message(&self) -> String {
        let status = match self.status {
            Some(status) => status.to_string(),
            None => "unknown exit status".into(),
        };
        format!(
            "{} has exited ({status}); the other nodes are still running.{}\nStart it again in the console, or with:\n\n  {}\n",
            self.name,
            self.last_lines(),
            self.restart
        )
    }

    pub(super) fn last_lines(&self) -> String {
        let log = std::fs::read_to_string(&self.log).unwrap_or_default();
        let lines: Vec<&str> = log.lines().collect();
        let last = &lines[lines.len().saturating_sub(LOG_LINES)..];
        let lines: String = last.iter().map(|line| format!("\n  | {line}")).collect();
        if lines.is_empty() { lines } else { format!(" The last lines of its log:{lines}") }
    }
}

/// Stops the nodes, and kills those that do not stop in time.
pub(super) async fn stop(mut nodes: Vec<PlayNode>) {
    for node in &mut nodes {
        node.alive = None;
        node.set_paused(false);
    }
    let deadline = tokio::time::Instant::now() + STOP_WAIT;
    for node in nodes {
        // The node's `watch` task drops its end once the node has ended.
        if tokio::time::timeout_at(deadline, node.signals.closed()).await.is_err() {
            say(&format!("{} did not stop in time; killing it", node.name));
            node.kill().await;
        }
    }
}
