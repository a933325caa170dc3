//! Finds the files of the log, its *segments*, when a store is opened.
//!
//! Each segment begins with a *link*: the position at which the log had ended when the segment was started. A crash may
//! leave a *torn end*, an interrupted write, which recovery cuts off together with all later segments. Such a removed
//! file can reappear after another crash. No link leads to it then, so it is an *orphan*.

use alloc::vec::Vec;

use super::{Cut, OpenError};
use crate::model::id::{FileId, FileKind, LogPosition};
use crate::storage::disk::{Disk, DiskError};
use crate::storage::log_record::{self, BLOCK, FORMAT, SegmentStart};
use crate::storage::manifest::Manifest;

/// The files that make up the log. They are found by following the links between segments backwards.
pub(in crate::storage) struct Chain {
    /// The segments, oldest first.
    pub(in crate::storage) files: Vec<SegmentFile>,
    /// Segments that an earlier recovery cut off, but that still exist or have reappeared.
    pub(super) orphans: Vec<FileId>,
    /// The last segment file with a number that this store may have assigned.
    last_assigned: FileId,
}

/// A segment in the chain.
pub(in crate::storage) struct SegmentFile {
    pub(in crate::storage) segment: FileId,
    /// The length of its file.
    pub(super) bytes: u64,
    /// The end of its last record, if the next segment gives it.
    linked_end: Option<u64>,
}

impl Chain {
    /// Reads the chain of segments from `first` on. All earlier segments are completely in tables.
    pub(in crate::storage) fn read(first: FileId, disk: &dyn Disk) -> Result<Self, OpenError> {
        let mut files = disk.list()?;
        files.retain(|file| file.kind() == Some(FileKind::Log) && first <= *file);
        // A store never assigns numbers from `FOREIGN` on, so such a file must not decide the next number.
        let is_assignable = |file: &&FileId| file.number() < FileId::FOREIGN;
        let last_assigned = files.iter().rfind(is_assignable).copied().unwrap_or_default();

        let mut chain = Self { files: Vec::new(), orphans: Vec::new(), last_assigned };

        // Go from the newest file to the oldest. `link` is where the log had ended when the segment that was visited
        // last was started. If segment 9 links to segment 6, the files 7 and 8 are not part of the log.
        let mut link: Option<LogPosition> = None;
        for segment in files.into_iter().rev() {
            let is_skipped_by_link = link.is_some_and(|link| link.segment < segment);
            if is_skipped_by_link {
                chain.orphans.push(segment);
                continue;
            }

            let bytes = disk.len(segment)?;
            let linked_end = link.filter(|link| link.segment == segment).map(|link| link.offset);
            chain.files.push(SegmentFile { segment, bytes, linked_end });
            link = read_start(segment, bytes, disk)?.map(|start| start.previous);
        }
        chain.files.reverse();
        Ok(chain)
    }

    /// The first number that no segment has had.
    pub(super) fn next_segment(&self, manifest: &Manifest) -> u64 {
        self.last_assigned.number().max(manifest.log_start.segment.number()).saturating_add(1)
    }

    /// The number of bytes written after this position. Allocated space that was never written does not count.
    pub(super) fn bytes_after(&self, end: LogPosition, disk: &dyn Disk) -> Result<u64, DiskError> {
        let mut bytes = 0;
        for file in self.files.iter().filter(|file| end.segment <= file.segment) {
            let from = if file.segment == end.segment { end.offset } else { 0 };
            bytes += file.end_of_written_bytes(disk)?.saturating_sub(from);
        }
        Ok(bytes)
    }

    /// Removes orphan files and the segments after the end of the log. If the log is not torn, those
    /// segments are empty. The last segment is truncated only if it is torn; otherwise its unused space is
    /// kept for new records.
    pub(super) fn truncate(
        &self,
        end: LogPosition,
        torn_end: Option<Cut>,
        disk: &mut dyn Disk,
    ) -> Result<(), DiskError> {
        for orphan in &self.orphans {
            disk.remove(*orphan)?;
        }
        for file in &self.files {
            if end.segment < file.segment {
                disk.remove(file.segment)?;
            } else if torn_end.is_some() && file.segment == end.segment && end.offset < file.bytes {
                cut_off(end, disk)?;
            }
        }
        Ok(())
    }
}

/// Shortens a segment. On a copy-on-write file system, that may take space, so a full disk gives up its reserve for it.
fn cut_off(end: LogPosition, disk: &mut dyn Disk) -> Result<(), DiskError> {
    match disk.truncate(end.segment, end.offset) {
        Err(DiskError::Full) if disk.remove(FileId::RESERVE).is_ok() => {
            disk.truncate(end.segment, end.offset)
        }
        result => result,
    }
}

impl SegmentFile {
    /// The end of the last byte that is not zero.
    fn end_of_written_bytes(&self, disk: &dyn Disk) -> Result<u64, DiskError> {
        let mut end = self.bytes;
        while end > 0 {
            // Go backwards, block by block. `start` is the beginning of the block that has the byte before `end`.
            let start = (end - 1) / BLOCK * BLOCK;
            let block = disk.read_at(self.segment, start, end - start)?;
            if let Some(last) = block.iter().rposition(|byte| *byte != 0) {
                return Ok(start + last as u64 + 1);
            }
            end = start;
        }
        Ok(0)
    }

    /// An upper limit for the end of its last record.
    pub(in crate::storage) fn readable_bytes(&self) -> u64 {
        self.linked_end.map_or(self.bytes, |end| end.min(self.bytes))
    }
}

/// Reads the record that starts a segment, if it is valid.
fn read_start(
    segment: FileId,
    bytes: u64,
    disk: &dyn Disk,
) -> Result<Option<SegmentStart>, OpenError> {
    let block = disk.read_at(segment, 0, bytes.min(BLOCK))?;
    let Some(found) = log_record::parse(segment, 0, &block) else { return Ok(None) };
    if found.header.kind != log_record::Kind::Segment {
        return Ok(None);
    }

    match SegmentStart::decode(found.payload) {
        Some(start) if start.format != FORMAT => {
            Err(OpenError::Format { file: segment, found: start.format })
        }
        start => Ok(start),
    }
}
