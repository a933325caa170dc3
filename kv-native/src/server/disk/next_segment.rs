//! The file for the next segment of the log, which the thread that syncs prepares.
//!
//! Creating a file waits for the file system, so the node only takes this one. It gets its name before the folder is
//! next synced. Until then, nothing in it is acknowledged, so a crash may lose it.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::path::{Path, PathBuf};

use kv_core::storage::StoreOptions;

use super::folder::allocate;

const NAME: &str = "next.log";

const BYTES: u64 = StoreOptions::SERVER.segment_bytes;

/// With less free space, none is prepared, because the store may need that space to free more.
const FREE_MIN: u64 = 16 * BYTES;

#[derive(Debug, Default)]
pub(super) enum NextSegment {
    #[default]
    None,
    Ready(File),
    /// It is in use, and must be moved to this path.
    Taken(PathBuf),
}

impl NextSegment {
    /// Removes the file that an earlier process has left.
    pub(super) fn discard(folder: &Path) {
        // If it stays, the node creates its segments itself.
        drop(fs::remove_file(folder.join(NAME)));
    }

    /// Prepares one, if the current segment is half full at this offset.
    pub(super) fn prepare(&mut self, folder: &Path, offset: u64) {
        let has_space = || {
            rustix::fs::statvfs(folder)
                .is_ok_and(|it| FREE_MIN <= it.f_bavail.saturating_mul(it.f_frsize))
        };
        if !matches!(self, Self::None) || offset < BYTES / 2 || !has_space() {
            return;
        }
        let created =
            OpenOptions::new().read(true).write(true).create_new(true).open(folder.join(NAME));
        match created.and_then(|file| allocate(&file, BYTES).map(|()| file)) {
            Ok(file) => *self = Self::Ready(file),
            Err(_) => Self::discard(folder),
        }
    }

    /// Takes it for the segment at a path, if it is ready and has the right size.
    pub(super) fn take(&mut self, path: &Path, bytes: u64) -> Option<File> {
        match std::mem::replace(self, Self::Taken(path.to_owned())) {
            Self::Ready(file) if bytes == BYTES => Some(file),
            other => {
                *self = other;
                None
            }
        }
    }

    /// Gives it its name, if it was taken.
    pub(super) fn rename(&mut self, folder: &Path) -> io::Result<()> {
        if let Self::Taken(path) = self {
            fs::rename(folder.join(NAME), path)?;
            *self = Self::None;
        }
        Ok(())
    }
}
