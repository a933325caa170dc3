//! Copies a node's files into a subfolder of its data folder, as a safeguard before they are changed for good.
//!
//! That happens before `kv recover` runs, and before a node resets a data folder that has lost writes. A node can start
//! on the copy. The copy gets its final name, `NAME-N`, only when it is complete and durable.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use kv_core::model::id::FileKind;
use kv_core::storage::disk::Disk;

use super::{make_folder, sync_folder};

/// Copies the files of a data folder durably into a new folder `NAME-N` inside it, and returns that folder.
pub(crate) fn save_copy(data: &Path, disk: &dyn Disk, name: &str) -> io::Result<PathBuf> {
    let unfinished = data.join(format!("{name}.unfinished"));
    make_folder(&unfinished)?;
    copy_files(disk, data, &unfinished)?;
    give_number(&unfinished, data, name)
}

/// Renames a complete copy to `NAME-N`, where `N` is one above the highest number in use. Returns the new path.
pub(super) fn give_number(copy: &Path, data: &Path, name: &str) -> io::Result<PathBuf> {
    let number = last_number(data, name).unwrap_or(0).saturating_add(1);
    let finished = data.join(format!("{name}-{number}"));
    fs::rename(copy, &finished)?;
    sync_folder(data)?;
    Ok(finished)
}

/// The highest `N` among the copies `NAME-N` in a data folder.
pub(super) fn last_number(data: &Path, name: &str) -> Option<u64> {
    let number_of = |entry: fs::DirEntry| {
        let file_name = entry.file_name();
        let suffix = file_name.to_str()?.strip_prefix(name)?;
        suffix.strip_prefix('-')?.parse().ok()
    };
    let readable_entries = fs::read_dir(data).ok()?.flatten();
    readable_entries.filter_map(number_of).max()
}

/// Copies the files of a node durably from `source` to `target`. `disk` is the open folder `source`, and lists them.
pub(super) fn copy_files(disk: &dyn Disk, source: &Path, target: &Path) -> io::Result<()> {
    // Remove what an interrupted attempt has left. Only a node's own files have an id, so other files stay.
    for entry in fs::read_dir(target)?.collect::<io::Result<Vec<_>>>()? {
        if super::folder::id_of(&entry.file_name().to_string_lossy()).is_some() {
            fs::remove_file(entry.path())?;
        }
    }

    for file in disk.list().map_err(io::Error::other)? {
        let from = source.join(file.name());
        let to = target.join(file.name());
        match file.kind() {
            // The reserve has no data. It only keeps space free for when the disk is full.
            Some(FileKind::Reserve) => {}
            // Tables never change, so a link is as good as a copy, and needs no space for now. Not every file system
            // has links.
            Some(FileKind::Table) => {
                fs::hard_link(&from, &to).or_else(|_| copy_durably(&from, &to))?
            }
            _ => copy_durably(&from, &to)?,
        }
    }
    sync_folder(target)
}

fn copy_durably(from: &Path, to: &Path) -> io::Result<()> {
    fs::copy(from, to)?;
    File::open(to)?.sync_all()
}
