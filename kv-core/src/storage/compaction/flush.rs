//! A flush: the background job that writes a memtable to tables.
//!
//! Usually it writes one table, for level 0. The large values of a shard of `strong` may get a further one, a
//! [value table](crate::storage::value_tables) for the last level. A *version* is one value or removal of a key.

use alloc::sync::Arc;
use alloc::vec::Vec;

use serde::{Serialize, Serializer};

use super::retention::{OlderVersions, Retain};
use crate::model::id::FileId;
use crate::storage::disk::{DiskError, JobDisk};
use crate::storage::memtable::Memtable;
use crate::storage::merge::{Bounds, Direction, Merge, Source};
use crate::storage::options::TableForm;
use crate::storage::range_tombstones::Ranges;
use crate::storage::table::TableMeta;
use crate::storage::table::writer::TableWriter;
use crate::storage::value_tables::ValueTable;

/// A flush: the memtable, and everything that determines the result.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Flush {
    #[serde(serialize_with = "serialize_memtable")]
    pub(in super::super) memtable: Arc<Memtable>,
    /// The file of the table for level 0.
    pub(in super::super) table: FileId,
    pub(in super::super) form: TableForm,
    pub(in super::super) value_tables: Vec<ValueTable>,
    pub(in super::super) value_form: TableForm,
    /// The serial numbers of all snapshots that are still held, ascending. The tables keep the older values that these
    /// snapshots can still read.
    pub(in super::super) snapshots: Vec<u64>,
}

/// The tables that a flush has written.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct FlushedTables {
    /// The table for level 0, unless there was nothing to write.
    pub table: Option<TableMeta>,
    /// The tables of large values, for the last level.
    pub value_tables: Vec<TableMeta>,
}

impl Flush {
    /// Whether the flush writes any table into the last level.
    #[must_use]
    pub fn has_value_tables(&self) -> bool {
        !self.value_tables.is_empty()
    }

    /// Writes the tables, for [`crate::storage::Job::Flush`].
    pub(in super::super) fn run(&self, disk: &mut dyn JobDisk) -> Result<FlushedTables, DiskError> {
        let result = self.write(disk);
        if result.is_err() {
            // A file that cannot be removed now is removed at the next start.
            let _ = disk.remove(self.table);
            for value_table in &self.value_tables {
                let _ = disk.remove(value_table.file);
            }
        }
        result
    }

    fn write(&self, disk: &mut dyn JobDisk) -> Result<FlushedTables, DiskError> {
        let source = Source::memory(Arc::clone(&self.memtable), &Bounds::ALL, Direction::Forward);
        let mut versions = Merge::new(alloc::vec![source], Direction::Forward);
        let ranges = self.memtable.ranges();
        // Tables may hold older versions, so a flush must keep removals.
        let mut retain =
            Retain::new(self.snapshots.clone(), ranges.clone(), OlderVersions::Anywhere);

        let mut writer = TableWriter::create(self.table, self.form, disk)?;
        let mut value_writers = Vec::new();
        for value_table in &self.value_tables {
            value_writers.push(TableWriter::create(value_table.file, self.value_form, disk)?);
        }

        // `settle` moves to the first version, and `step` to the next. Reading a memtable cannot fail.
        let _ = versions.settle(&*disk);
        while let Some(version) = versions.current() {
            if let Some(kept) = retain.keep(version) {
                match self.value_tables.iter().position(|table| table.keys.contains(kept.key)) {
                    Some(index) => value_writers[index].add(kept, disk)?,
                    None => writer.add(kept, disk)?,
                }
            }
            let _ = versions.step(&*disk);
        }

        let mut value_tables = Vec::new();
        for value_writer in value_writers {
            value_tables.extend(value_writer.finish(Ranges::default(), disk)?);
        }
        let table = writer.finish(ranges.clone(), disk)?;
        Ok(FlushedTables { table, value_tables })
    }
}

fn serialize_memtable<S: Serializer>(
    memtable: &Arc<Memtable>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    memtable.as_ref().serialize(serializer)
}
