//! The files of an outdated data folder, which a node sets aside before it starts as a new incarnation.
//!
//! They go into a folder `outdated-N` inside the data folder, with a note that gives the reason. The note is written
//! first, into `outdated.unfinished`. Whenever a node starts and finds that folder, it moves the files there and renames
//! it. So a crash at any moment leaves no node running on a part of its files.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use kv_core::model::id::FileId;

use super::folder::id_of;
use super::{make_folder, sync_folder};

const UNFINISHED: &str = "outdated.unfinished";
const PREFIX: &str = "outdated-";
const NOTE: &str = "reason.txt";

/// Files that were set aside.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct OutdatedFiles {
    /// The folder that they are in.
    pub(crate) path: PathBuf,
}

impl OutdatedFiles {
    /// Durably notes that the files in a data folder must be set aside before a node uses it again.
    pub(crate) fn announce(data: &Path, reason: &str) -> io::Result<()> {
        let unfinished = data.join(UNFINISHED);
        make_folder(&unfinished)?;
        // On a full disk, the folder alone must do.
        drop(File::create(unfinished.join(NOTE)).and_then(|mut note| {
            writeln!(note, "{reason}")?;
            note.sync_all()
        }));
        sync_folder(&unfinished)
    }

    /// Sets the files aside if that was announced. The caller has locked the data folder.
    pub(super) fn finish(data: &Path) -> io::Result<()> {
        let unfinished = data.join(UNFINISHED);
        if !unfinished.is_dir() {
            return Ok(());
        }
        for entry in fs::read_dir(data)?.collect::<io::Result<Vec<_>>>()? {
            match id_of(&entry.file_name().to_string_lossy()) {
                Some(FileId::RESERVE) => fs::remove_file(entry.path())?,
                Some(file) => fs::rename(entry.path(), unfinished.join(file.name()))?,
                None => {}
            }
        }
        sync_folder(&unfinished)?;
        sync_folder(data)?;
        let number = numbers(data).max().unwrap_or(0).saturating_add(1);
        fs::rename(&unfinished, data.join(format!("{PREFIX}{number}")))?;
        sync_folder(data)
    }

    /// The files that were last set aside in a data folder, until the operator deletes them.
    pub(crate) fn latest(data: &Path) -> Option<Self> {
        numbers(data).max().map(|number| Self { path: data.join(format!("{PREFIX}{number}")) })
    }

    /// Why they were set aside.
    pub(crate) fn reason(&self) -> String {
        let note = fs::read_to_string(self.path.join(NOTE)).unwrap_or_default();
        note.lines().next().unwrap_or("its data folder was outdated").chars().take(500).collect()
    }
}

fn numbers(data: &Path) -> impl Iterator<Item = u64> {
    let entries = fs::read_dir(data).into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.file_name().to_str()?.strip_prefix(PREFIX)?.parse().ok())
}

#[cfg(test)]
mod tests {
    use kv_core::storage::disk::Disk;

    use super::super::FileDisk;
    use super::*;

    #[test]
    fn an_interrupted_move_is_finished_before_the_folder_is_opened() {
        let folder = tempfile::tempdir().unwrap();
        let (data, files) = (folder.path(), [FileId::log(1), FileId::table(1), FileId::RESERVE]);
        for round in 1..=2 {
            let mut disk = FileDisk::open(data).unwrap();
            files.iter().for_each(|file| disk.create(*file, 8).unwrap());
            drop(disk);
            OutdatedFiles::announce(data, "a test").unwrap();
            let moved = files[0].name();
            fs::rename(data.join(&moved), data.join(UNFINISHED).join(&moved)).unwrap();

            assert_eq!(FileDisk::open(data).unwrap().list().unwrap(), []);
            let outdated = OutdatedFiles::latest(data).unwrap();
            assert_eq!(outdated.path, data.join(format!("outdated-{round}")));
            assert_eq!(outdated.reason(), "a test");
            assert_eq!(FileDisk::open_to_read(&outdated.path).unwrap().list().unwrap(), files[..2]);
        }
    }
}
