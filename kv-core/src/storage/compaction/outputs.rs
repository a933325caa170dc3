//! Cuts the result of a compaction into tables.
//!
//! The *versions*, the values and removals of keys, arrive in order. A table ends once it is large enough, and
//! preferably at a *boundary*, where a table of the next level begins. A later compaction then rewrites no table for
//! the sake of a few keys.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use bytes::Bytes;

use super::{SMALLEST_TABLE_DIVISOR, TableNumbers};
use crate::model::id::FileId;
use crate::storage::disk::{DiskError, JobDisk};
use crate::storage::memtable::Version;
use crate::storage::options::TableForm;
use crate::storage::range_tombstones::Ranges;
use crate::storage::table::TableMeta;
use crate::storage::table::writer::TableWriter;

/// The tables that a compaction writes.
pub(super) struct Outputs {
    form: TableForm,
    /// The number of the next table.
    next_number: u64,
    /// The last reserved table number.
    last_number: u64,
    table_bytes: u64,
    /// The boundaries that the written keys have not reached yet.
    pub(super) boundaries: VecDeque<Bytes>,
    /// The writer of the current table, which is created for its first version.
    writer: Option<TableWriter>,
    /// The first key that the current table may contain.
    start: Bytes,
    /// The removed ranges to be written. Each table gets the part that lies within its keys.
    ranges: Ranges,
    pub(super) finished: Vec<TableMeta>,
}

impl Outputs {
    pub(super) fn new(
        form: TableForm,
        numbers: TableNumbers,
        table_bytes: u64,
        ranges: Ranges,
    ) -> Self {
        Self {
            form,
            next_number: numbers.first,
            last_number: numbers.first + numbers.count - 1,
            table_bytes,
            boundaries: VecDeque::new(),
            writer: None,
            start: Bytes::new(),
            ranges,
            finished: Vec::new(),
        }
    }

    /// Writes a version, to a new table if the current one is large enough.
    pub(super) fn add(
        &mut self,
        version: Version<'_>,
        disk: &mut dyn JobDisk,
    ) -> Result<(), DiskError> {
        // At a boundary, a smaller table is large enough.
        let mut enough = self.table_bytes;
        while self.boundaries.pop_front_if(|first| first.as_ref() <= version.key).is_some() {
            enough = self.table_bytes / SMALLEST_TABLE_DIVISOR;
        }

        // Once the reserved file numbers are used up, the last table takes all remaining versions, however large.
        let has_numbers_left = self.next_number <= self.last_number;
        let is_full = self.writer.as_ref().is_some_and(|writer| {
            // All versions of a key must be in the same table, or two tables of a level would overlap.
            writer.bytes() >= enough && has_numbers_left && !writer.ends_with(version.key)
        });
        if is_full {
            let boundary = Bytes::copy_from_slice(version.key);
            self.end_table(Some(boundary), disk)?;
        }

        let writer = match &mut self.writer {
            Some(writer) => writer,
            None => self.begin_table(disk)?,
        };
        writer.add(version, disk)
    }

    /// Finishes the last table. Removed ranges need a table even if there are no versions.
    pub(super) fn finish(&mut self, disk: &mut dyn JobDisk) -> Result<(), DiskError> {
        if self.writer.is_none() && !self.ranges.within(&self.start, None).is_empty() {
            self.begin_table(disk)?;
        }
        self.end_table(None, disk)
    }

    fn begin_table(&mut self, disk: &mut dyn JobDisk) -> Result<&mut TableWriter, DiskError> {
        let writer = TableWriter::create(FileId::table(self.next_number), self.form, disk)?;
        self.next_number += 1;
        Ok(self.writer.insert(writer))
    }

    /// Finishes a table that ends before this key, and adds its part of the removed ranges.
    fn end_table(&mut self, end: Option<Bytes>, disk: &mut dyn JobDisk) -> Result<(), DiskError> {
        let Some(writer) = self.writer.take() else { return Ok(()) };

        let ranges = self.ranges.within(&self.start, end.as_ref());
        if let Some(table) = writer.finish(ranges, disk)? {
            self.finished.push(table);
        }
        self.start = end.unwrap_or_default();
        Ok(())
    }

    /// Removes the files written so far. A file that cannot be removed now is removed at the next start.
    pub(super) fn remove_files(&self, first_number: u64, disk: &mut dyn JobDisk) {
        // The first file may exist even if creating it has failed.
        for number in first_number..self.next_number.max(first_number + 1) {
            let _ = disk.remove(FileId::table(number));
        }
    }
}
