//! Child processes that end with their owner, and a search for processes that use a folder.

use std::path::Path;
use std::process::{Child, Command, ExitStatus};
use std::{fs, io};

use rustix::process::{Pid, Signal, kill_process};

/// A child process. Dropping it kills it, and waits for its end.
#[derive(Debug)]
pub struct Process(Child);

impl Process {
    /// Starts a command.
    ///
    /// # Errors
    ///
    /// If the operating system cannot start the program.
    pub fn start(command: &mut Command) -> io::Result<Self> {
        command.spawn().map(Self)
    }

    /// The id of the process. Once [`Self::ended`] has reported its end, the system may reuse it.
    pub fn id(&self) -> u32 {
        self.0.id()
    }

    /// How the process has ended, unless it is still running.
    pub fn ended(&mut self) -> Option<ExitStatus> {
        self.0.try_wait().ok().flatten()
    }

    /// Sends a signal, unless the process has ended.
    pub fn signal(&mut self, signal: Signal) {
        if self.ended().is_none() {
            // The process may be ending right now.
            let _ = kill_process(Pid::from_child(&self.0), signal);
        }
    }

    /// Closes the pipe to its standard input, which stops a node that has `--with-parent`.
    pub(crate) fn close_input(&mut self) {
        self.0.stdin = None;
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.signal(Signal::KILL);
        let _ = self.0.wait();
    }
}

/// The ids of all processes whose command lines name this folder. Only Linux can tell.
///
/// # Errors
///
/// If `/proc` cannot be listed.
pub fn processes_using(folder: &Path) -> io::Result<Vec<u32>> {
    let folder = folder.as_os_str().as_encoded_bytes();
    let names_folder = |id: &u32| {
        // A process that has just ended has no command line.
        let command_line = fs::read(format!("/proc/{id}/cmdline")).unwrap_or_default();
        command_line.windows(folder.len()).any(|part| part == folder)
    };

    let entries = fs::read_dir("/proc")?.flatten();
    let ids = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    Ok(ids.filter(names_folder).collect())
}
