//! The folder of `kv mgmt`: the registry with its lock, and the data and logs of all nodes.
//!
//! ```text
//! KV_HOME/registry.json   the registered nodes
//! KV_HOME/lock            locked while the registry changes
//! KV_HOME/data/NAME/      the data folder of a node
//! KV_HOME/logs/NAME.log   the log of a node, over all its starts
//! KV_HOME/clusters/       what the other commands remember
//! ```

use std::fs::{self, File, TryLockError};
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

use crate::cli::Exit;
use crate::cli::state::default_home;
use crate::local::Log;

/// How long to wait for the lock. Others hold it only while they start processes.
const LOCK_WAIT: Duration = Duration::from_secs(20);

/// The folder of `kv mgmt`.
#[derive(Debug)]
pub(super) struct Home {
    path: PathBuf,
}

/// Held while the registry changes. The system releases it when the process ends, however it ends.
#[derive(Debug)]
pub(super) struct Lock {
    _file: File,
}

impl Home {
    /// Opens the given folder, or else the user's default folder; creates it if necessary.
    pub(super) fn open(given: Option<&Path>) -> Result<Self, Exit> {
        let path = given.map(Path::to_owned).or_else(default_home).ok_or_else(|| {
            Exit::failed("your home folder is unknown; choose a folder with KV_HOME or --home DIR")
        })?;

        // Nodes are found by their command lines, which contain this path, so it must be the same every
        // time.
        let created =
            ["data", "logs"].iter().try_for_each(|part| fs::create_dir_all(path.join(part)));
        let path = created.and_then(|()| fs::canonicalize(&path)).map_err(|error| {
            Exit::failed(format!(
                "the folder {} cannot be used: {error}; choose another with KV_HOME or --home DIR",
                path.display()
            ))
        })?;
        Ok(Self { path })
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    pub(super) fn registry(&self) -> PathBuf {
        self.path.join("registry.json")
    }

    /// The data folder of a node.
    pub(super) fn data(&self, name: &str) -> PathBuf {
        self.path.join("data").join(name)
    }

    /// The log of a node.
    pub(super) fn log(&self, name: &str) -> Log {
        Log(self.path.join("logs").join(format!("{name}.log")))
    }

    /// Waits for the lock.
    pub(super) fn lock(&self) -> Result<Lock, Exit> {
        let path = self.path.join("lock");
        let failed = |error: std::io::Error| {
            Exit::failed(format!(
                "{} cannot be locked: {error}; nothing was changed",
                path.display()
            ))
        };
        let file = File::options().create(true).truncate(false).write(true).open(&path);
        let file = file.map_err(failed)?;

        let deadline = Instant::now() + LOCK_WAIT;
        loop {
            match file.try_lock() {
                Ok(()) => return Ok(Lock { _file: file }),
                Err(TryLockError::WouldBlock) if Instant::now() < deadline => {
                    thread::sleep(Duration::from_millis(5));
                }
                Err(TryLockError::WouldBlock) => {
                    return Err(Exit::failed(format!(
                        "another kv mgmt process has kept {} locked for {LOCK_WAIT:?}; nothing was changed. Try again when that process has ended",
                        path.display()
                    )));
                }
                Err(TryLockError::Error(error)) => return Err(failed(error)),
            }
        }
    }
}
