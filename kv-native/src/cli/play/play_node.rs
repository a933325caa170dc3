//! Starts, pauses, kills and stops the nodes of `kv play`, each of which is a `kv node` in a process of its own.
//!
//! A node's *index* determines its name, port and folder: n1 has index 0. It dials the other nodes through a *relay*,
//! which can cut or delay its links. Its standard input is a pipe from this process. With `--with-parent`, the node
//! stops when that pipe closes, so no node outlives `kv play`.

use std::net::SocketAddr;
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

use super::PlayArgs;
use crate::cli::{Exit, say};
use crate::local::{Log, Process, Signal, cluster_list, name_at, retry};

/// How long the nodes may take to stop before they are killed.
const STOP_WAIT: Duration = Duration::from_secs(5);
/// How many lines of a node's log are shown when it ends.
const LOG_LINES: usize = 3;

/// A node that has been started.
pub(super) struct PlayNode {
    name: String,
    /// `None` once it was killed, or its end was reported.
    process: Option<Process>,
    is_paused: bool,
    log: Log,
    /// The command that starts it by hand.
    restart_command: String,
}

/// What has been done to a process.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum State {
    Running,
    Paused,
    Stopped,
}

/// A node whose process has ended by itself.
pub(super) struct Ended {
    name: String,
    status: ExitStatus,
    log: Log,
    restart_command: String,
}

impl PlayNode {
    pub(super) fn start(args: &PlayArgs, index: usize, relay: SocketAddr) -> Result<Self, Exit> {
        let name = name_at(index);
        let folder = args.folder();
        let data = folder.data(index);
        let log = folder.log(index);
        let program = std::env::current_exe().map_err(|error| {
            Exit::failed(format!("cannot find the path of this program: {error}"))
        })?;

        let options = format!("node --name {name} {}", network_options(args, index));
        let mut command = Command::new(&program);
        command.args(options.split(' ')).arg("--data").arg(&data);
        command.arg("--relay").arg(relay.to_string());
        if let Some(page) = &args.page {
            command.env("KV_PAGE", page);
        }
        // These nodes must not inherit variables that configure another node.
        for variable in ["KV_LISTEN", "KV_ADVERTISE", "KV_JOIN", "KV_CLUSTER", "PORT"] {
            command.env_remove(variable);
        }

        let restart_command =
            format!("{} {options} --relay {relay} --data {}", program.display(), data.display());

        // In its own process group, the node gets no Ctrl-C from the terminal. Only this process does, and then stops
        // the nodes.
        command.process_group(0);
        command.arg("--with-parent").stdin(Stdio::piped());
        log.capture(&mut command).map_err(|error| folder.failed(&error))?;

        let process = Process::start(&mut command)
            .map_err(|error| Exit::failed(format!("cannot start {name}: {error}")))?;
        Ok(Self { name, process: Some(process), is_paused: false, log, restart_command })
    }

    pub(super) fn state(&self) -> State {
        match self.process {
            None => State::Stopped,
            Some(_) if self.is_paused => State::Paused,
            Some(_) => State::Running,
        }
    }

    /// Suspends the process, or lets it go on.
    pub(super) fn set_paused(&mut self, is_paused: bool) {
        self.is_paused = is_paused;
        if let Some(process) = &mut self.process {
            process.signal(if is_paused { Signal::STOP } else { Signal::CONT });
        }
    }

    /// Kills the process and waits for its end, by dropping it.
    pub(super) fn kill(&mut self) {
        self.process = None;
    }

    /// Returns how the node has ended, if it has done so by itself. Later calls return `None`.
    pub(super) fn take_end(&mut self) -> Option<Ended> {
        let status = self.process.as_mut()?.ended()?;
        self.process = None;
        Some(Ended {
            name: self.name.clone(),
            status,
            log: self.log.clone(),
            restart_command: self.restart_command.clone(),
        })
    }
}

/// The options that say where a node listens, and how it finds the others.
///
/// The first `args.founders()` nodes are *founders*: they create the cluster together, and later nodes join it. Once
/// any node was removed, all nodes only join, because founders with empty folders could otherwise create a second
/// cluster.
fn network_options(args: &PlayArgs, index: usize) -> String {
    let folder = args.folder();
    let listen = format!("--listen {}:{}", args.host(), args.port_of(index));
    if index < args.founders() && !folder.has_removed() {
        let founders: Vec<String> =
            (0..args.founders()).map(|founder| args.address(founder)).collect();
        return format!("{listen} --cluster {}", cluster_list(&founders));
    }

    let others = folder.indexes(args.founders()).into_iter().filter(|other| *other != index);
    let others: Vec<String> = others.map(|other| args.address(other)).collect();
    format!("{listen} --advertise {} --join {}", args.address(index), others.join(","))
}

impl Ended {
    pub(super) fn message(&self) -> String {
        let status = self.status;
        format!(
            "{} has exited ({status}).{}\nStart it again in the console, or with:\n\n  {}\n",
            self.name,
            last_lines(&self.log),
            self.restart_command
        )
    }
}

/// The end of a node's log, as text to append to a message. Empty if the log is.
pub(super) fn last_lines(log: &Log) -> String {
    let lines = log.tail(LOG_LINES);
    if lines.is_empty() { lines } else { format!(" The last lines of its log:{lines}") }
}

/// Stops the nodes, and kills those that do not stop in time.
pub(super) fn stop(mut nodes: Vec<PlayNode>) {
    for node in &mut nodes {
        // The end of its input tells a node to stop, but a paused node must run again to notice it.
        if let Some(process) = &mut node.process {
            process.close_input();
        }
        node.set_paused(false);
    }

    let deadline = Instant::now() + STOP_WAIT;
    for node in nodes {
        let Some(mut process) = node.process else { continue };
        let left = deadline.saturating_duration_since(Instant::now());
        if retry(left, || process.ended().ok_or(())).is_err() {
            // Dropping the process at the end of this iteration kills it.
            say(&format!("{} did not stop in time; killing it", node.name));
        }
    }
}
