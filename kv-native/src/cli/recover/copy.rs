//! The copy of a data folder that `kv recover` makes before it changes anything. A node can start on it.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use kv_core::model::id::FileKind;
use kv_core::storage::disk::Disk;

use crate::server::disk::{FileDisk, make_folder, sync_folder};

/// Copies the files of a data folder into a new folder inside it, durably, and returns that folder.
pub(super) fn save(folder: &Path, disk: &dyn Disk) -> io::Result<PathBuf> {
    // Only a complete copy gets its final name.
    let unfinished = folder.join("before-recovery.unfinished");
    if unfinished.exists() {
        fs::remove_dir_all(&unfinished)?;
    }
    make_folder(&unfinished)?;
    copy_files(disk, folder, &unfinished)?;
    name(&unfinished, folder)
}

/// Replaces the files of a data folder, which `disk` has opened, by copies of those that its node has set aside.
pub(super) fn put_back(outdated: &Path, folder: &Path, disk: &mut dyn Disk) -> io::Result<()> {
    let files = disk.list().map_err(io::Error::other)?;
    files.into_iter().try_for_each(|file| disk.remove(file)).map_err(io::Error::other)?;
    copy_files(&FileDisk::open_to_read(outdated).map_err(io::Error::other)?, outdated, folder)
}

/// Gives a complete copy inside a data folder its final name, and returns that.
pub(super) fn name(copy: &Path, folder: &Path) -> io::Result<PathBuf> {
    let mut names = (1_u32..).map(|number| folder.join(format!("before-recovery-{number}")));
    let finished = names.find(|path| !path.exists()).unwrap_or_default();
    fs::rename(copy, &finished)?;
    sync_folder(folder).map(|()| finished)
}

fn copy_files(disk: &dyn Disk, source: &Path, target: &Path) -> io::Result<()> {
    for file in disk.list().map_err(io::Error::other)? {
        let (from, to) = (source.join(file.name()), target.join(file.name()));
        match file.kind() {
            Some(FileKind::Reserve) => {}
            // Tables never change, so a link is as good as a copy, and needs no space for now.
            Some(FileKind::Table) if fs::hard_link(&from, &to).is_ok() => {}
            _ => fs::copy(&from, &to).and_then(|_| File::open(&to)?.sync_all())?,
        }
    }
    sync_folder(target)
}
