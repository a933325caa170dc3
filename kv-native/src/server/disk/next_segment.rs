//! Prepares the next file of the log before the node needs it.
//!
//! The log consists of files of a fixed size, its *segments*. Creating a file waits for the file system, which the node
//! must not do. So the thread that syncs the log creates the next one under a temporary name, and the node only takes
//! it. The file is renamed to the segment's name before the next sync of the folder. Until that sync, no write in the
//! file is acknowledged, so it does no harm if a crash loses the file.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::path::{Path, PathBuf};

use kv_core::model::id::FileKind;
use kv_core::storage::StoreOptions;

use super::space::allocate;

const TEMPORARY_NAME: &str = "next.log";

const SEGMENT_BYTES: u64 = StoreOptions::SERVER.segment_bytes;

/// With less free space, no file is prepared, because the store may need that space to free more.
const FREE_BYTES_MIN: u64 = 16 * SEGMENT_BYTES;

/// The state of the prepared file.
#[derive(Debug, Default)]
pub(super) enum NextSegment {
    #[default]
    None,
    Ready(File),
    /// The file is in use, and must be moved to this path.
    Taken(PathBuf),
}

impl NextSegment {
    /// Removes the file that an earlier process has left.
    pub(super) fn discard(folder: &Path) {
        // If it stays, the node creates its segments itself.
        drop(fs::remove_file(folder.join(TEMPORARY_NAME)));
    }

    /// Prepares a file, once the log has reached an `offset` in the second half of its current segment.
    pub(super) fn prepare(&mut self, folder: &Path, offset: u64) {
        let is_needed = matches!(self, Self::None) && offset >= SEGMENT_BYTES / 2;
        if !is_needed || !has_space(folder) {
            return;
        }

        match create(&folder.join(TEMPORARY_NAME)) {
            Ok(file) => *self = Self::Ready(file),
            // The node then creates the segment itself, and learns of any lasting problem.
            Err(_) => Self::discard(folder),
        }
    }

    /// Takes the file for the segment at a path, if it is ready and has the right size.
    pub(super) fn take(&mut self, path: &Path, bytes: u64) -> Option<File> {
        match std::mem::replace(self, Self::Taken(path.to_owned())) {
            Self::Ready(file) if bytes == SEGMENT_BYTES => Some(file),
            other => {
                // There is no file to take, so the state is put back.
                *self = other;
                None
            }
        }
    }

    /// Gives the file the name of its segment, if it was taken.
    pub(super) fn rename(&mut self, folder: &Path) -> io::Result<()> {
        if let Self::Taken(path) = self {
            fs::rename(folder.join(TEMPORARY_NAME), path)?;
            *self = Self::None;
        }
        Ok(())
    }
}

fn has_space(folder: &Path) -> bool {
    let Ok(stats) = rustix::fs::statvfs(folder) else { return false };
    stats.f_bavail.saturating_mul(stats.f_frsize) >= FREE_BYTES_MIN
}

fn create(path: &Path) -> io::Result<File> {
    let file = OpenOptions::new().read(true).write(true).create_new(true).open(path)?;
    allocate(&file, Some(FileKind::Log), SEGMENT_BYTES)?;
    Ok(file)
}
