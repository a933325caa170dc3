//! Makes an outdated data folder usable again, and keeps a copy of it for the operator.
//!
//! A folder is *outdated* if it lacks something that its node has acknowledged, for example because it was restored
//! from an old snapshot of the disk. A node that finds this out halts. The core then *renews* the folder, which lets
//! the node join its cluster again and fetch what is missing.
//!
//! The copy is a subfolder whose name says how far the work has come, so the next start can go on after a crash:
//!
//! 1. `outdated.unfinished`: the renewal is *announced*, with a note that gives the reason.
//! 2. `outdated.copied`: the files are copied.
//! 3. `outdated-N`: the data folder is renewed.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use kv_core::model::id::FileId;
use kv_core::storage::StoreOptions;
use kv_core::storage::disk::Disk;

use super::copy::{copy_files, give_number, last_number};
use super::{FileDisk, make_folder, sync_folder};

/// The name of a finished copy, before its number.
const NAME: &str = "outdated";

/// The name of the copy while the files must still be copied.
const ANNOUNCED: &str = "outdated.unfinished";

/// The name of the copy while the data folder must still be renewed.
const COPIED: &str = "outdated.copied";

/// The file in the copy that gives the reason.
const NOTE: &str = "reason.txt";

/// How much of that file is reported.
const REASON_CHARACTERS_MAX: usize = 500;

/// An empty file in the copy, which exists if the node has run on the outdated folder.
const DIVERGED: &str = "diverged";

/// The copy of an outdated folder.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct OutdatedFiles {
    pub(crate) path: PathBuf,
}

impl OutdatedFiles {
    /// Durably notes that a data folder must be renewed before a node uses it again. `has_diverged` says that the node
    /// has run on the outdated folder, so that its Raft logs may contradict what it has lost.
    pub(crate) fn announce(data: &Path, reason: &str, has_diverged: bool) -> io::Result<()> {
        let announced = data.join(ANNOUNCED);
        make_folder(&announced)?;
        if has_diverged {
            File::create(announced.join(DIVERGED))?;
        }

        // On a full disk, the note may not fit. The subfolder alone is enough to announce the renewal.
        let _ = write_note(&announced, reason);
        sync_folder(&announced)
    }

    /// Whether [`Self::finish`] has anything to do.
    pub(crate) fn is_announced(data: &Path) -> bool {
        [ANNOUNCED, COPIED].iter().any(|name| data.join(name).is_dir())
    }

    /// Copies and renews the folder that `disk` has opened, if that was announced.
    pub(crate) fn finish(data: &Path, disk: &mut FileDisk) -> io::Result<()> {
        let announced = data.join(ANNOUNCED);
        let copied = data.join(COPIED);

        if announced.is_dir() {
            // The reserve is a file that only keeps space free. Removing it makes room for the copy. It may not exist.
            drop(disk.remove(FileId::RESERVE));
            copy_files(&*disk, data, &announced)?;
            fs::rename(&announced, &copied)?;
            sync_folder(data)?;
        }

        if copied.is_dir() {
            let entropy = getrandom::u64().map_err(|error| io::Error::other(error.to_string()))?;
            let has_diverged = copied.join(DIVERGED).exists();
            kv_core::node::renew(StoreOptions::SERVER, has_diverged, entropy, disk)
                .map_err(io::Error::other)?;
            give_number(&copied, data, NAME)?;
        }
        Ok(())
    }

    /// The latest finished copy in a data folder. `None` if there was no renewal, or the operator has deleted them all.
    pub(crate) fn latest(data: &Path) -> Option<Self> {
        last_number(data, NAME).map(|number| Self { path: data.join(format!("{NAME}-{number}")) })
    }

    /// How the folder was found to be outdated.
    pub(crate) fn reason(&self) -> String {
        // The note is missing or empty if the disk was full.
        let note = fs::read_to_string(self.path.join(NOTE)).unwrap_or_default();
        let line = note.lines().next().unwrap_or("its data folder was outdated");
        line.chars().take(REASON_CHARACTERS_MAX).collect()
    }
}

fn write_note(copy: &Path, reason: &str) -> io::Result<()> {
    let mut note = File::create(copy.join(NOTE))?;
    writeln!(note, "{reason}")?;
    note.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_interrupted_copy_is_made_again_and_harms_no_linked_table() {
        let folder = tempfile::tempdir().unwrap();
        let data = folder.path();
        let table = FileId::table(1).name();
        fs::write(data.join(&table), "keys").unwrap();
        OutdatedFiles::announce(data, "a test", false).unwrap();
        fs::hard_link(data.join(&table), data.join(ANNOUNCED).join(&table)).unwrap();

        OutdatedFiles::finish(data, &mut FileDisk::open(data).unwrap()).unwrap();
        let outdated = OutdatedFiles::latest(data).unwrap();
        assert_eq!(
            (outdated.reason().as_str(), &outdated.path),
            ("a test", &data.join("outdated-1"))
        );
        assert_eq!(fs::read(outdated.path.join(table)).unwrap(), b"keys");
    }
}
