//! Starts the nodes of `kv mgmt` as background processes, finds them again in later commands, and signals them.
//!
//! An `Entry` says how one node is started, and `Home` is the folder with the data and logs of all nodes.
//!
//! Process ids are not stored, because the system reuses them. A node is found by its whole command line,
//! which contains its name and data folder, and is then held by a *pidfd*: a file descriptor of Linux that refers to
//! this one process even if its id is reused. So no signal reaches another process.

use std::ffi::OsString;
use std::fs;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use clap::{Arg, Args};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use rustix::process::{Pid, PidfdFlags, Signal, geteuid, pidfd_open, pidfd_send_signal};

use super::home::Home;
use super::registry::Entry;
use crate::cli::{Exit, warn};
use crate::local::processes_using;
use crate::server::config::NodeArgs;

/// The environment variables that a node inherits unchanged. It gets no others, except those in the next list.
const INHERITED_VARIABLES: [&str; 9] = [
    "KV_ALLOW_HOST",
    "KV_ALLOW_ORIGIN",
    "KV_ANONYMOUS_FROM",
    "KV_INSECURE",
    "KV_LOG",
    "KV_PARTITIONS",
    "KV_PLAIN_HTTP_FROM",
    "PATH",
    "RUST_BACKTRACE",
];

/// Inherited variables that name a file. They are made absolute, because the node runs in another folder.
const INHERITED_PATH_VARIABLES: [&str; 3] = ["KV_SECRET_FILE", "KV_TLS_CERT", "KV_TLS_KEY"];

/// A process held by its pidfd. It may have ended meanwhile.
#[derive(Debug)]
pub(super) struct Process {
    fd: OwnedFd,
}

/// The arguments that a node is started with.
fn arguments(home: &Home, entry: &Entry) -> Vec<OsString> {
    let mut arguments: Vec<OsString> =
        vec!["node".into(), "--name".into(), entry.name.clone().into()];
    arguments.extend(["--listen".into(), entry.address.to_string().into(), "--data".into()]);
    arguments.push(home.data(&entry.name).into());
    if !entry.join.is_empty() {
        arguments.extend(["--join".into(), entry.join.join(",").into()]);
    }
    arguments
}

/// Starts a node in the background, with its log in a file. It has a process group of its own, so that
/// Ctrl-C and the end of the shell do not reach it.
pub(super) fn start(home: &Home, entry: &Entry) -> Result<Child, Exit> {
    let failed = |error: io::Error| {
        Exit::failed(format!("{} cannot be started: {error}; nothing was changed", entry.name))
    };
    warn_about_other_variables();

    let mut command = Command::new(std::env::current_exe().map_err(failed)?);
    command.arg0("kv").args(arguments(home, entry)).current_dir(home.path()).env_clear();
    for name in INHERITED_VARIABLES {
        if let Some(value) = std::env::var_os(name) {
            command.env(name, value);
        }
    }
    for name in INHERITED_PATH_VARIABLES {
        if let Some(path) = std::env::var_os(name)
            && let Ok(absolute) = std::path::absolute(path)
        {
            command.env(name, absolute);
        }
    }

    command.process_group(0).stdin(Stdio::null());
    home.log(&entry.name).capture(&mut command).and_then(Command::spawn).map_err(failed)
}

/// Warns about the variables of `kv node` that are set, but that a node does not inherit.
fn warn_about_other_variables() {
    let options = NodeArgs::augment_args(clap::Command::new("node"));
    for name in options.get_arguments().filter_map(Arg::get_env) {
        let is_inherited = INHERITED_VARIABLES
            .iter()
            .chain(&INHERITED_PATH_VARIABLES)
            .any(|inherited| name == *inherited);
        if !is_inherited && std::env::var_os(name).is_some() {
            warn(&format!(
                "{} has no effect on nodes that kv mgmt starts; use kv node",
                name.display()
            ));
        }
    }
}

/// The process of a node, if it runs.
pub(super) fn find(home: &Home, entry: &Entry) -> Result<Option<Process>, Exit> {
    let failed = |what: &str, error: io::Error| Exit::failed(format!("{what}: {error}"));
    let expected = expected_command_line(home, entry);

    let all = processes_using(&home.data(&entry.name));
    for pid in all.map_err(|error| failed("the processes in /proc cannot be listed", error))? {
        let pid = pid.cast_signed();
        if !is_own(pid) || command_line(pid) != expected {
            continue;
        }

        let Some(id) = Pid::from_raw(pid) else { continue };
        let fd = match pidfd_open(id, PidfdFlags::empty()) {
            Ok(fd) => fd,
            // `SRCH` means "no such process": it has ended since the list was made.
            Err(Errno::SRCH) => continue,
            Err(error) => {
                let what = format!("process {pid} of {} cannot be opened", entry.name);
                return Err(failed(&what, error.into()));
            }
        };

        // The node may have ended just before `pidfd_open`, and another process may have got its id. The pidfd would
        // then refer to that other process, so check the command line again.
        if command_line(pid) == expected {
            return Ok(Some(Process { fd }));
        }
    }
    Ok(None)
}

/// Whether a process belongs to this user. Anybody can start one with the same command line.
fn is_own(pid: i32) -> bool {
    let owner = fs::metadata(format!("/proc/{pid}")).map(|process| process.uid());
    owner.is_ok_and(|owner| owner == geteuid().as_raw())
}

/// The arguments of a node in the format of `/proc/PID/cmdline`, where a zero byte ends each argument.
fn expected_command_line(home: &Home, entry: &Entry) -> Vec<u8> {
    let arguments = arguments(home, entry);
    let mut line = Vec::new();
    for argument in arguments {
        line.extend(argument.as_bytes());
        line.push(0);
    }
    line
}

/// The arguments of a process without the program name; empty once it has ended.
fn command_line(pid: i32) -> Vec<u8> {
    let mut line = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    let program = line.iter().position(|byte| *byte == 0).map_or(line.len(), |end| end + 1);
    line.drain(..program);
    line
}

impl Process {
    /// Sends a signal. It is not an error if the process has already ended.
    pub(super) fn signal(&self, signal: Signal) -> Result<(), Exit> {
        match pidfd_send_signal(&self.fd, signal) {
            Ok(()) | Err(Errno::SRCH) => Ok(()),
            Err(error) => Err(Exit::failed(format!("the signal cannot be sent: {error}"))),
        }
    }

    /// Waits until the process has ended and released its port and files; false on timeout.
    pub(super) fn await_end(&self, wait: Duration) -> Result<bool, Exit> {
        let deadline = Instant::now() + wait;
        loop {
            let left = deadline.saturating_duration_since(Instant::now());
            let left = Timespec::try_from(left).ok();
            // A pidfd becomes readable when its process ends.
            let mut ended = [PollFd::new(&self.fd, PollFlags::IN)];
            match poll(&mut ended, left.as_ref()) {
                Ok(count) => return Ok(count > 0),
                // A signal has interrupted the wait. Wait again for the time that is left.
                Err(Errno::INTR) => {}
                Err(error) => {
                    return Err(Exit::failed(format!(
                        "cannot wait for the process to end: {error}"
                    )));
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read;
    use std::path::Path;

    use super::*;
    use crate::server::config::Address;

    /// Starts a process that waits for input. Returns once the process has written a line, because the system
    /// may set its command line only after the start has been reported to the parent.
    fn waiting_process(arguments: &[OsString]) -> Child {
        let mut command = Command::new("sh");
        command.args(["-c", "echo; read line", "kv"]).args(arguments);
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        child.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
        child
    }

    #[test]
    fn a_process_with_additional_arguments_is_not_taken_for_a_node() {
        let folder = tempfile::tempdir().unwrap();
        let home = Home::open(Some(folder.path())).unwrap();
        let address = Address::parse("127.0.0.1:1").unwrap();
        let entry = Entry { name: "n".into(), address, join: Vec::new() };
        let mut child = waiting_process(&arguments(&home, &entry));
        assert!(find(&home, &entry).unwrap().is_none());
        let line = command_line(child.id().try_into().unwrap());
        assert!(line.ends_with(&expected_command_line(&home, &entry)), "{}", line.escape_ascii());
        child.kill().unwrap();
        child.wait().unwrap();
    }

    #[test]
    fn the_end_of_a_process_is_reported() {
        let mut child = waiting_process(&[]);
        let pid: i32 = child.id().try_into().unwrap();
        let fd = pidfd_open(Pid::from_raw(pid).unwrap(), PidfdFlags::empty()).unwrap();
        let process = Process { fd };
        assert!(!process.await_end(Duration::ZERO).unwrap());
        process.signal(Signal::KILL).unwrap();
        assert!(process.await_end(Duration::from_secs(60)).unwrap());
        assert!(
            command_line(pid).is_empty(),
            "a process that has ended has no command line, even before its parent waits for it"
        );
        child.wait().unwrap();
        process.signal(Signal::KILL).unwrap();
        assert!(!Path::new(&format!("/proc/{pid}")).exists());
    }
}
