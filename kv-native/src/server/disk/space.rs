//! Reserves disk space for new files, so that the node can go on writing them when the disk is full.
//!
//! On ext4 and XFS, `fallocate` is enough. A copy-on-write file system puts replaced bytes in a new place, so reserved
//! space serves for only one write, while the log writes its last block again with each sync. btrfs can be told to
//! overwrite a file in place. ZFS cannot, and reserves nothing, so there the store relies on its *reserve*, a file that it
//! removes to make room. That file must really take its space, even if the file system compresses it.

use std::fs::{File, Metadata};
use std::io::{self, Write as _};
use std::os::unix::fs::MetadataExt as _;

use kv_core::model::id::FileKind;
use kv_core::primitives::rng::Rng;
use rustix::fs::{FallocateFlags, fallocate, fstatvfs};
use rustix::io::{Errno, retry_on_intr};

/// How file systems refuse an operation that they lack. The first two differ on macOS, but not on Linux.
const UNSUPPORTED: [Errno; 4] = [Errno::OPNOTSUPP, Errno::NOTSUP, Errno::NOSYS, Errno::INVAL];

/// The unit of [`Metadata::blocks`](std::os::unix::fs::MetadataExt::blocks), in bytes.
const BLOCK_BYTES: u64 = 512;

/// How many bytes are written at once to fill a file.
const FILL_STEP_BYTES: usize = 1 << 20;

/// Gives a new file its length, and reserves space for it on the device.
pub(super) fn allocate(file: &File, kind: Option<FileKind>, length: u64) -> io::Result<()> {
    if kind == Some(FileKind::Log) {
        overwrite_in_place(file);
    }
    if length == 0 {
        return Ok(());
    }

    // A file system may fill all its free blocks before it fails, and a node with a full disk tries to create a file at
    // each write. So the free space is checked first, on file systems that report a size.
    let cannot_fit = fstatvfs(file).is_ok_and(|stats| {
        stats.f_blocks > 0 && stats.f_bfree.saturating_mul(stats.f_frsize) < length
    });
    if cannot_fit {
        return Err(Errno::NOSPC.into());
    }

    let is_reserve = kind == Some(FileKind::Reserve);
    match retry_on_intr(|| fallocate(file, FallocateFlags::empty(), 0, length)) {
        Ok(()) => file.set_len(length)?,
        Err(error) if !UNSUPPORTED.contains(&error) => return Err(error.into()),
        // This file system cannot reserve space, so the file is written.
        Err(_) if is_reserve => return fill_with_noise(file, length),
        Err(_) => return fill(file, length, |_| {}),
    }

    if is_reserve && is_hollow(&file.metadata()?) {
        fill_with_noise(file, length)?;
    }
    Ok(())
}

/// Whether a file takes less than half of the space that its length suggests.
pub(super) fn is_hollow(metadata: &Metadata) -> bool {
    metadata.blocks().saturating_mul(BLOCK_BYTES) < metadata.len() / 2
}

/// Turns copy-on-write off for an empty file on btrfs. That also turns off the checksums of btrfs, but the log has its
/// own. If this fails, the reserve still makes room for the log.
#[cfg(target_os = "linux")]
fn overwrite_in_place(file: &File) {
    use rustix::fs::{IFlags, fstatfs, ioctl_getflags, ioctl_setflags};
    const BTRFS_MAGIC: u32 = 0x9123_683E;

    // The type of this field depends on the platform, but the number always has 32 bits.
    let is_btrfs = fstatfs(file).is_ok_and(|stats| stats.f_type as u32 == BTRFS_MAGIC);
    if is_btrfs && let Ok(flags) = ioctl_getflags(file) {
        // A file may have inherited compression from its folder, which excludes overwriting.
        let _ = ioctl_setflags(file, flags.difference(IFlags::COMPRESSED) | IFlags::NOCOW);
    }
}

#[cfg(not(target_os = "linux"))]
fn overwrite_in_place(_: &File) {}

/// Writes bytes that can be neither compressed nor shared with the reserve of another node.
fn fill_with_noise(file: &File, length: u64) -> io::Result<()> {
    let mut rng = Rng::new(file.metadata()?.ino());
    fill(file, length, |step| {
        for word in step.as_chunks_mut().0 {
            *word = rng.any().to_le_bytes();
        }
    })
}

/// Writes `length` bytes to a new file. They are zeros, unless `prepare` changes them before each step.
fn fill(mut file: &File, mut length: u64, mut prepare: impl FnMut(&mut [u8])) -> io::Result<()> {
    let mut step = vec![0; FILL_STEP_BYTES];
    while length > 0 {
        prepare(&mut step);
        let part = length.min(FILL_STEP_BYTES as u64);
        file.write_all(&step[..part as usize])?;
        length -= part;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::fs;

    use kv_core::model::id::FileId;
    use kv_core::storage::disk::{Disk, DiskError};

    use super::super::FileDisk;
    use super::super::folder::disk_error;
    use super::*;

    /// If `allocate` asked ext4 for this much room, the error would be "file too large". So `Full` shows that the
    /// check of the free space has refused the file first.
    #[test]
    fn a_file_that_cannot_fit_is_refused_before_any_block_is_taken() {
        let refusal = allocate(&tempfile::tempfile().unwrap(), None, 1 << 62).unwrap_err();
        assert_eq!(disk_error(refusal), DiskError::Full);
    }

    #[test]
    fn noise_takes_its_space_and_repeats_no_block() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let length = 2 * FILL_STEP_BYTES + 100;
        fill_with_noise(file.as_file(), length as u64).unwrap();

        let bytes = fs::read(file.path()).unwrap();
        assert_eq!(bytes.len(), length);
        assert_eq!(BTreeSet::from_iter(bytes.chunks(512)).len(), length.div_ceil(512));
    }

    #[test]
    fn a_reserve_that_takes_no_space_counts_as_empty() {
        let folder = tempfile::tempdir().unwrap();
        let length_at_start = || FileDisk::open(folder.path()).unwrap().len(FileId::RESERVE);
        FileDisk::open(folder.path()).unwrap().create(FileId::RESERVE, 1 << 20).unwrap();
        assert_eq!(length_at_start(), Ok(1 << 20));

        File::create(folder.path().join("reserve")).unwrap().set_len(1 << 20).unwrap();
        assert_eq!(length_at_start(), Ok(0));
    }
}
