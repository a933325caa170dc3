//! Disk images: the bytes of all files, which tests inspect and change.

use std::collections::BTreeMap;

use kv_core::model::id::{FileId, FileKind};
use kv_core::storage::disk::Disk;
use kv_core::storage::disk::memory::MemoryDisk;

/// All files with their contents.
pub(crate) type Image = BTreeMap<FileId, Vec<u8>>;

/// The contents of a disk.
pub(crate) fn image_of(disk: &MemoryDisk) -> Image {
    let files = disk.list().unwrap();
    files
        .into_iter()
        .map(|file| (file, disk.read_at(file, 0, disk.len(file).unwrap()).unwrap()))
        .collect()
}

/// A disk with these durable contents.
pub(crate) fn disk_of(image: &Image) -> MemoryDisk {
    use kv_core::storage::disk::JobDisk;
    let mut disk = MemoryDisk::default();
    for (&file, bytes) in image {
        disk.create(file, 0).unwrap();
        disk.append(file, bytes).unwrap();
        disk.sync(file).unwrap();
    }
    disk
}

pub(crate) fn of_kind(image: &Image, kind: FileKind) -> impl Iterator<Item = (FileId, &Vec<u8>)> {
    image
        .iter()
        .filter(move |(file, _)| file.kind() == Some(kind))
        .map(|(file, bytes)| (*file, bytes))
}
