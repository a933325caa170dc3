//! The copy of a data folder that `kv recover` makes before it changes anything. A node can start on it.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use kv_core::model::id::FileKind;
use kv_core::storage::disk::Disk;

use crate::server::disk::{make_folder, sync_folder};

/// Copies the files of a data folder into a new folder inside it, durably, and returns that folder.
pub(super) fn save(folder: &Path, disk: &impl Disk) -> io::Result<PathBuf> {
    // Only a complete copy gets its final name.
    let unfinished = folder.join("before-recovery.unfinished");
    if unfinished.exists() {
        fs::remove_dir_all(&unfinished)?;
    }
    make_folder(&unfinished)?;
    for file in disk.list().map_err(io::Error::other)? {
        let (from, to) = (folder.join(file.name()), unfinished.join(file.name()));
        match file.kind() {
            Some(FileKind::Reserve) => {}
            // Tables never change, so a link is as good as a copy, and needs no space for now.
            Some(FileKind::Table) if fs::hard_link(&from, &to).is_ok() => {}
            _ => fs::copy(&from, &to).and_then(|_| File::open(&to)?.sync_all())?,
        }
    }
    sync_folder(&unfinished)?;
    let mut names = (1_u32..).map(|number| folder.join(format!("before-recovery-{number}")));
    let finished = names.find(|path| !path.exists()).unwrap_or_default();
    fs::rename(&unfinished, &finished)?;
    sync_folder(folder).map(|()| finished)
}
