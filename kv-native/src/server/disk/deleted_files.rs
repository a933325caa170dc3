//! Notices files that are deleted, moved or replaced while the node runs.
//!
//! The node could still write and sync them, but they would be gone at its next start. So no sync ends while one is
//! missing, and the node treats its disk as stalled. It does not halt, because its open files may be the last copy.

use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{process, thread};

use kv_core::model::id::FileId;

use super::folder::Folder;

/// How often all files are checked. The segment that is being synced is checked at every sync.
const INTERVAL: Duration = Duration::from_secs(1);

/// Checks that the open files of a folder are still under their names.
#[derive(Debug)]
pub(crate) struct FileCheck {
    folder: Arc<Folder>,
    /// When all files were last found.
    all_found_at: Instant,
}

impl FileCheck {
    pub(super) fn new(folder: Arc<Folder>) -> Self {
        Self { folder, all_found_at: Instant::now() }
    }

    /// Waits until this segment of the log and all other files are in their places.
    pub(crate) fn await_files(&mut self, segment: FileId) {
        let is_full_check_due = INTERVAL <= self.all_found_at.elapsed();
        if !is_full_check_due && !self.folder.is_missing(segment) {
            return;
        }

        if let Some(file) = self.first_missing() {
            tracing::error!(
                "{} was deleted, moved or replaced, so this node acknowledges no more writes. Its data is still open in process {}. Before you stop it, see \"Deleted files\" in the runbook",
                self.folder.path_of(file).display(),
                process::id()
            );
            while self.first_missing().is_some() {
                thread::sleep(INTERVAL);
            }
        }
        self.all_found_at = Instant::now();
    }

    fn first_missing(&self) -> Option<FileId> {
        // The reserve only keeps space free for when the disk is full, so no data is lost with it.
        let mut with_data = self.folder.list().into_iter().filter(|file| *file != FileId::RESERVE);
        with_data.find(|file| self.folder.is_missing(*file))
    }
}
