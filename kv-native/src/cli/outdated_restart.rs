//! What `kv node` does if its data folder is outdated, which means that it lacks something the node has acknowledged.
//!
//! That happens, for example, if the folder was restored from an old copy. Other members rely on what the node has
//! acknowledged, so it must not go on under its old identity, which is called its *incarnation*. The node notes that in
//! the folder, and restarts its process. The new process finds the note, and *renews* the folder: it keeps the data,
//! but under a new incarnation.

use std::env;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

use tracing::warn;

use super::Exit;
use crate::server::disk::{FileDisk, OutdatedFiles};
use crate::server::log;

/// Replaces this process by one that starts as a new incarnation. That also ends all threads which use the old files.
/// Returns only if it fails.
pub(super) fn restart_to_renew(data: &Path, reason: &str, has_diverged: bool) -> Exit {
    if let Err(exit) = announce_renewal(data, reason, has_diverged) {
        return exit;
    }
    log::flush();

    let mut arguments = env::args_os();
    let name = arguments.next().unwrap_or_default();
    let error = match env::current_exe() {
        Ok(program) => Command::new(program).arg0(name).args(arguments).exec(),
        Err(error) => error,
    };
    Exit::failed(format!(
        "the node must renew its folder, because {reason}, but cannot restart itself: {error}. Start it again"
    ))
}

/// Makes the next start renew the folder. `has_diverged` says that the node has already run on the outdated folder, so
/// that its Raft logs may contradict what it has lost.
pub(super) fn announce_renewal(data: &Path, reason: &str, has_diverged: bool) -> Result<(), Exit> {
    OutdatedFiles::announce(data, reason, has_diverged).map_err(|error| {
        Exit::failed(format!(
            "the node must not use its files, because {reason}, but cannot note that: {error}. Make room in {}, and start the node while the other members run",
            data.display()
        ))
    })
}

/// Renews the folder if an earlier start has found it outdated.
pub(super) fn renew_if_announced(data: &Path, disk: &mut FileDisk) -> Result<(), Exit> {
    OutdatedFiles::finish(data, disk).map_err(|error| {
        let folder = data.display();
        Exit::failed(format!(
            "the outdated folder {folder} cannot be renewed: {error}; nothing was lost. Check the disk and its free space, and try again"
        ))
    })
}

/// Tells the operator why the node is not a member yet.
pub(super) fn explain(files: &OutdatedFiles) {
    warn!(
        "this node has lost data that it had acknowledged ({}). It keeps the rest, with a copy in {}, and joins its cluster as a new incarnation. If it keeps waiting, kv status says what to do",
        files.reason(),
        files.path.display()
    );
}
