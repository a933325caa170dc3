//! The folder of `kv play`, the command that runs a cluster on this machine. The folder has a data folder and a log for
//! each node, and keeps those of removed nodes in `removed`.

use std::path::{Path, PathBuf};
use std::{fs, io};

use super::NODES_MAX;
use crate::cli::{Exit, input};
use crate::local::{Log, name_at};

const REMOVED: &str = "removed";

/// The path of the folder. Its methods take nodes by their indexes: n1 has index 0.
#[derive(Clone, Copy)]
pub(super) struct Folder<'a>(pub(super) &'a Path);

impl Folder<'_> {
    pub(super) fn data(self, index: usize) -> PathBuf {
        self.0.join(name_at(index))
    }

    pub(super) fn log(self, index: usize) -> Log {
        Log(self.data(index).with_extension("log"))
    }

    /// The indexes of the nodes to start: the first `founders`, which form the cluster, and each further one that has
    /// a data folder because it was added later.
    pub(super) fn indexes(self, founders: usize) -> Vec<usize> {
        (0..NODES_MAX).filter(|index| *index < founders || self.data(*index).exists()).collect()
    }

    /// Whether a node has ever been removed. If so, a founder without a data folder may be a removed node rather than a
    /// new one, and must not found another cluster.
    pub(super) fn has_removed(self) -> bool {
        self.0.join(REMOVED).exists()
    }

    /// Moves the data and the log of a stopped node away. After a removal by force, they may have the last copy of a
    /// write. Returns their new folder.
    pub(super) fn set_aside(self, index: usize) -> Result<PathBuf, Exit> {
        let numbered = |number| self.0.join(REMOVED).join(format!("{}-{number}", name_at(index)));
        let to = (1..u32::MAX).map(numbered).find(|path| !path.exists()).expect("a number is free");

        fs::create_dir_all(self.0.join(REMOVED))
            .and_then(|()| fs::rename(self.data(index), &to))
            .and_then(|()| fs::rename(self.log(index).0, to.with_extension("log")))
            .map_err(|error| self.failed(&error))?;
        Ok(to)
    }

    /// Deletes all that `kv play` has written, and nothing else.
    pub(super) fn clear(self) -> Result<(), Exit> {
        let of_nodes = (0..NODES_MAX).flat_map(|index| [self.data(index), self.log(index).0]);
        let paths: Vec<PathBuf> =
            of_nodes.chain([self.0.join(REMOVED)]).filter(|path| path.exists()).collect();
        if let Some(foreign) = paths.iter().find(|path| !is_from_play(path)) {
            return Err(Exit::misuse(format!(
                "{} is not from kv play; nothing was deleted. Move it away, or choose another folder with --data DIR",
                foreign.display()
            )));
        }

        for path in paths {
            let removed =
                if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) };
            removed.map_err(|error| self.failed(&error))?;
        }
        Ok(())
    }

    /// Keeps any other `kv play` out of the folder until the result is dropped.
    pub(super) fn lock(self) -> Result<fs::File, Exit> {
        let folder = fs::create_dir_all(self.0).and_then(|()| fs::File::open(self.0));
        let folder = folder.map_err(|error| self.failed(&error))?;
        match folder.try_lock() {
            Err(fs::TryLockError::WouldBlock) => {
                Err(self.failed(&io::Error::other("another kv play uses it")))
            }
            // Some file systems cannot lock folders. The nodes have locks of their own.
            _ => Ok(folder),
        }
    }

    pub(super) fn failed(self, error: &io::Error) -> Exit {
        let folder = self.0.display();
        Exit::failed(format!(
            "cannot write to {folder}: {error}; choose another folder with --data DIR"
        ))
    }
}

/// Whether a path is a node's data folder, the log beside one, or a folder with nothing but those.
fn is_from_play(path: &Path) -> bool {
    let Ok(entries) = fs::read_dir(path) else {
        let is_log = path.extension().is_some_and(|extension| extension == "log");
        return is_log && (path.with_extension("").join("lock").is_file() || is_log_of_node(path));
    };
    // A node creates this file before any other.
    path.join("lock").is_file() || entries.flatten().all(|entry| is_from_play(&entry.path()))
}

/// Whether a log without a data folder is empty, or begins as that of a node does: with a time, or with an error.
fn is_log_of_node(path: &Path) -> bool {
    let first_line =
        fs::File::open(path).and_then(|file| input::read_line(io::BufReader::new(file)));
    first_line.is_ok_and(|line| {
        let first_word = line.split(' ').next().unwrap_or_default();
        matches!(first_word, "" | "kv:") || humantime::parse_rfc3339(first_word).is_ok()
    })
}
