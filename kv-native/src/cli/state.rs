//! What the commands of one user remember from one run to the next: small files in `KV_HOME/clusters`.
//!
//! Any of these files may be missing, and the folder may be read-only. Commands that run at the same time change a file
//! in turns, and readers see either its old or its new content. The files are not synced, because a crash of the
//! machine also ends the scripts that rely on them.

use std::fs::{self, DirBuilder, File, TryLockError};
use std::io::{self, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use std::{env, thread};

use kv_core::primitives::hash;

use super::{files, input};

/// The end of each file's name. Other files in the folder are left alone.
const EXTENSION: &str = "kv-state";

/// How many files are kept. Those that were changed longest ago go first.
const FILES_MAX: usize = 256;

/// A larger file is not from a command, and counts as empty.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// How long to wait for another command's turn. A turn is short, unless that command has been suspended.
const LOCK_WAIT: Duration = Duration::from_secs(2);

/// The user's folder for kv if `KV_HOME` is not set. It is below the XDG state directory.
pub(crate) fn default_home() -> Option<PathBuf> {
    let state = match env::var_os("XDG_STATE_HOME").map(PathBuf::from) {
        Some(path) if path.is_absolute() => path,
        _ => env::home_dir()?.join(".local/state"),
    };
    Some(state.join("kv"))
}

/// One file, which need not exist.
pub(crate) struct StateFile {
    folder: PathBuf,
    path: PathBuf,
}

impl StateFile {
    /// The file about one `subject`, such as a cluster. `topic` begins its name.
    pub(crate) fn of(topic: &str, subject: &str) -> Self {
        let chosen = env::var_os("KV_HOME").filter(|home| !home.is_empty()).map(PathBuf::from);
        // For a user without a home folder, this path makes every use fail.
        let home = chosen.or_else(default_home).unwrap_or_else(|| "/dev/null".into());
        Self::in_folder(home.join("clusters"), topic, subject)
    }

    pub(crate) fn in_folder(folder: PathBuf, topic: &str, subject: &str) -> Self {
        let name = format!("{topic}-{:016x}.{EXTENSION}", hash::of(subject.as_bytes()));
        Self { path: folder.join(name), folder }
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// The content; empty if it cannot be read.
    pub(crate) fn read(&self) -> String {
        input::read_text_file(&self.path, FILE_BYTES_MAX).unwrap_or_default()
    }

    /// Replaces the content by what `change` makes of it.
    pub(crate) fn update(&self, change: impl FnOnce(&str) -> String) -> io::Result<()> {
        DirBuilder::new().recursive(true).mode(0o700).create(&self.folder)?;
        let _turn = self.await_turn()?;
        let is_new = !self.path.exists();

        let mut draft = files::draft_beside(&self.path, files::PRIVATE)?;
        draft.write_all(change(&self.read()).as_bytes())?;
        draft.persist(&self.path)?;

        if is_new { self.remove_oldest() } else { Ok(()) }
    }

    /// Locks the folder until the result is dropped. If that is not possible in time, the command goes on without the
    /// lock, at the risk of undoing another command's change.
    fn await_turn(&self) -> io::Result<File> {
        let folder = File::open(&self.folder)?;
        let deadline = Instant::now() + LOCK_WAIT;
        while matches!(folder.try_lock(), Err(TryLockError::WouldBlock))
            && Instant::now() < deadline
        {
            thread::sleep(Duration::from_millis(1));
        }
        Ok(folder)
    }

    fn remove_oldest(&self) -> io::Result<()> {
        let mut others = Vec::new();
        for entry in fs::read_dir(&self.folder)? {
            let path = entry?.path();
            if path != self.path && path.extension().is_some_and(|found| found == EXTENSION) {
                others.push(path);
            }
        }

        others.sort_by_cached_key(|path| path.metadata().and_then(|file| file.modified()).ok());
        let surplus = (others.len() + 1).saturating_sub(FILES_MAX);
        others[..surplus].iter().try_for_each(fs::remove_file)
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn concurrent_changes_all_count() {
        let home = tempfile::tempdir().unwrap();
        let file = || StateFile::in_folder(home.path().join("clusters"), "topic", "subject");
        thread::scope(|scope| {
            for _ in 0..8 {
                scope.spawn(|| {
                    for _ in 0..10 {
                        file().update(|old| format!("{old}x")).unwrap();
                    }
                });
            }
        });

        assert_eq!(file().read().len(), 80);
        let mode = |path: &Path| path.metadata().unwrap().permissions().mode() & 0o777;
        assert_eq!([mode(&file().folder), mode(file().path())], [0o700, 0o600]);
    }

    #[test]
    fn the_folder_keeps_a_limited_number_of_files_and_all_foreign_ones() {
        let folder = tempfile::tempdir().unwrap();
        let notes = folder.path().join("notes");
        fs::write(&notes, "mine").unwrap();

        for number in 0..FILES_MAX + 5 {
            let file = StateFile::in_folder(folder.path().into(), "topic", &number.to_string());
            file.update(|_| "content".into()).unwrap();
            assert_eq!(file.read(), "content");
        }
        assert_eq!(fs::read_dir(&folder).unwrap().count(), FILES_MAX + 1);
        assert!(notes.exists());
    }
}
