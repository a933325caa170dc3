//! Merges memtables and tables into one sorted sequence, for scans and compactions.
//!
//! The items are *versions*: the values and removals of keys, each with a serial number that says how new it is. They
//! are sorted by ascending key, and the newest of each key comes first. Going backward reverses that order.
//!
//! Each *source* is a cursor in a memtable, or in tables that do not overlap. The merge keeps the sources sorted by
//! their current versions. A step advances the first source, and sorts it in again. A source is *unsorted* before its
//! first read, and after a read has failed. `Merge::settle` advances such sources and sorts them in.
//!
//! Only the first source keeps a large value in memory. The others drop theirs, and read it again when they come first.

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cmp::Ordering;

use bytes::Bytes;

use super::memtable::{Cursor, Memtable, Version};
pub(super) use super::table::KeyRange;
use super::table::Properties;
use super::table::iterator::{Extent, Position, TableWalk};
use super::table::reader::{Table, Unreadable};
use crate::storage::ANY_SERIAL;
use crate::storage::disk::Disk;

/// The direction of a scan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// By ascending keys.
    Forward,
    /// By descending keys.
    Backward,
}

/// The range of keys that is of interest. Sources may return versions outside it.
#[derive(Clone, Debug)]
pub(super) struct Bounds {
    pub(super) start: Bytes,
    /// Exclusive. `None` means that there is no upper limit.
    pub(super) end: Option<Bytes>,
}

impl Bounds {
    /// The bounds that include every key.
    pub(super) const ALL: Self = Self { start: Bytes::new(), end: None };
}

/// A sorted source of versions.
#[derive(Debug)]
pub(super) enum Source {
    /// A memtable. `entered` is false until the first step, and `at` is `None` once a walk backward has ended.
    Memory { table: Arc<Memtable>, at: Option<Cursor>, direction: Direction, entered: bool },
    /// Tables that do not overlap.
    Level(Box<LevelWalk>),
}

/// A walk through tables that do not overlap, in order of their keys.
#[derive(Debug)]
pub(super) struct LevelWalk {
    tables: Arc<Vec<Arc<Table>>>,
    direction: Direction,
    bounds: Bounds,
    /// How much of each table a forward walk expects to read, which decides how far it reads ahead.
    extent: Extent,
    /// The index of the current table, or of the next one if `walk` is `None`. `None` once a walk backward has ended.
    table: Option<usize>,
    walk: Option<TableWalk>,
}

/// A merge of several sources.
#[derive(Debug)]
pub(super) struct Merge {
    sources: Vec<Source>,
    direction: Direction,
    /// The indexes of the sources that have a version left, sorted by that version. The source that comes first is at
    /// the end, where it is cheap to remove.
    order: Vec<usize>,
    /// The indexes of the sources that must be advanced before they can be sorted in.
    unsorted: Vec<usize>,
}

impl Merge {
    /// Creates a merge. Call [`Self::settle`] before reading from it.
    pub(super) fn new(sources: Vec<Source>, direction: Direction) -> Self {
        let unsorted = (0..sources.len()).collect();
        Self { sources, direction, order: Vec::new(), unsorted }
    }

    /// The current version, or `None` at the end.
    pub(super) fn current(&self) -> Option<Version<'_>> {
        self.sources[*self.order.last()?].current()
    }

    /// The value of the current version, in a form that outlives the next step.
    pub(super) fn value(&self) -> Option<Bytes> {
        self.sources[*self.order.last()?].value()
    }

    /// Advances by one version. To go on after an error, call [`Self::skip`] and then [`Self::settle`].
    pub(super) fn step(&mut self, disk: &dyn Disk) -> Result<(), Unreadable> {
        let Some(&first) = self.order.last() else { return Ok(()) };
        if let Err(unreadable) = self.sources[first].step(disk) {
            self.order.pop();
            self.unsorted.push(first);
            return Err(unreadable);
        }

        // Usually the next version comes from the same source.
        let second = self.order.iter().rev().nth(1).map(|second| &self.sources[*second]);
        let stays_first = match (self.sources[first].position(), second.and_then(Source::position))
        {
            (Some(version), Some(other)) => compare(version, other, self.direction).is_lt(),
            // This source has ended, or no other one is left.
            (version, _) => version.is_some(),
        };
        if !stays_first {
            self.order.pop();
            self.sort_in(first);
        }
        self.reload_first(disk)
    }

    /// Advances the unsorted sources and sorts them in, so that [`Self::current`] is valid.
    pub(super) fn settle(&mut self, disk: &dyn Disk) -> Result<(), Unreadable> {
        while let Some(&source) = self.unsorted.last() {
            self.sources[source].step(disk)?;
            self.unsorted.pop();
            self.sort_in(source);
        }
        self.reload_first(disk)
    }

    /// Reads the value of the first source again, if that source has dropped it.
    fn reload_first(&mut self, disk: &dyn Disk) -> Result<(), Unreadable> {
        let Some(&first) = self.order.last() else { return Ok(()) };
        let Some(walk) = self.sources[first].walk() else { return Ok(()) };

        let reloaded = walk.reload(disk);
        if reloaded.is_err() {
            self.order.pop();
            self.unsorted.push(first);
        }
        reloaded
    }

    /// Ends the merge after an error, but first lets each remaining unsorted source try its first read.
    ///
    /// This helps a scan that must not wait for the device. Each of its reads of a missing block fails, and notes that
    /// block. If five sources each lack a block, all five are noted now and fetched together. Otherwise the scan would
    /// fail five times, once for each block.
    pub(super) fn give_up(&mut self, disk: &dyn Disk) {
        // The last unsorted source is the one that has failed, so it need not try again.
        self.unsorted.pop();
        for source in self.unsorted.drain(..) {
            let _ = self.sources[source].step(disk);
            self.sources[source].drop_large_value();
        }
    }

    /// After an error, skips the block that could not be read. Returns the range of keys that it may have contained.
    pub(super) fn skip(&mut self) -> Option<KeyRange> {
        match &mut self.sources[*self.unsorted.last()?] {
            Source::Level(walk) => walk.skip(),
            Source::Memory { .. } => None,
        }
    }

    /// Inserts a source into `order`, unless it has ended.
    fn sort_in(&mut self, source: usize) {
        let Some(version) = self.sources[source].position() else { return };

        // Search from the end of `order`, where the sources are that come first.
        let mut at = self.order.len();
        while let Some(before) = at.checked_sub(1) {
            let other = self.sources[self.order[before]].position();
            if other.is_none_or(|other| compare(version, other, self.direction).is_lt()) {
                break;
            }
            at = before;
        }

        // Only the source that comes first may keep a large value.
        let comes_first = at == self.order.len();
        if !comes_first {
            self.sources[source].drop_large_value();
        } else if let Some(&overtaken) = self.order.last() {
            self.sources[overtaken].drop_large_value();
        }
        self.order.insert(at, source);
    }
}

/// Compares versions in the order of the merge. Going forward, that is by ascending key and then by descending serial.
fn compare(left: Position<'_>, right: Position<'_>, direction: Direction) -> Ordering {
    let forward = left.key.cmp(right.key).then(right.serial.cmp(&left.serial));
    match direction {
        Direction::Forward => forward,
        Direction::Backward => forward.reverse(),
    }
}

impl Source {
    /// A memtable, positioned before its first version within the bounds.
    pub(super) fn memory(table: Arc<Memtable>, bounds: &Bounds, direction: Direction) -> Self {
        // Seeking with the highest serial number puts the cursor before all versions of the key.
        let at = match (direction, &bounds.end) {
            (Direction::Forward, _) => table.seek(&bounds.start, ANY_SERIAL),
            (Direction::Backward, Some(end)) => table.seek(end, ANY_SERIAL),
            (Direction::Backward, None) => table.end(),
        };
        Self::Memory { table, at: Some(at), direction, entered: false }
    }

    /// Tables that do not overlap, in order of their keys, positioned before the first version within the
    /// bounds.
    pub(super) fn level(
        tables: Arc<Vec<Arc<Table>>>,
        bounds: &Bounds,
        direction: Direction,
        extent: Extent,
    ) -> Self {
        // Find the table to begin with.
        let table = match (direction, &bounds.end) {
            // The first table that ends after the start.
            (Direction::Forward, _) => {
                Some(tables.partition_point(|table| table.meta.properties.end <= bounds.start))
            }
            // The last table that begins before the end.
            (Direction::Backward, Some(end)) => {
                tables.partition_point(|table| table.meta.properties.first < *end).checked_sub(1)
            }
            (Direction::Backward, None) => tables.len().checked_sub(1),
        };

        let bounds = bounds.clone();
        let walk = LevelWalk { tables, direction, bounds, extent, table, walk: None };
        Self::Level(Box::new(walk))
    }

    fn current(&self) -> Option<Version<'_>> {
        match self {
            Self::Memory { table, at, .. } => table.at((*at)?),
            Self::Level(level) => level.walk.as_ref()?.current(),
        }
    }

    /// The key and the serial number of the current version. They are known even if its value was dropped.
    fn position(&self) -> Option<Position<'_>> {
        match self {
            Self::Memory { .. } => {
                self.current().map(|Version { key, serial, .. }| Position { key, serial })
            }
            Self::Level(level) => level.walk.as_ref()?.position(),
        }
    }

    fn walk(&mut self) -> Option<&mut TableWalk> {
        let Self::Level(level) = self else { return None };
        level.walk.as_mut()
    }

    fn drop_large_value(&mut self) {
        if let Some(walk) = self.walk() {
            walk.drop_large_value();
        }
    }

    fn value(&self) -> Option<Bytes> {
        match self {
            Self::Memory { table, at, .. } => table.at((*at)?)?.value.map(Bytes::copy_from_slice),
            Self::Level(level) => level.walk.as_ref()?.value(),
        }
    }

    /// Advances to the next version. The first call moves to the first version.
    fn step(&mut self, disk: &dyn Disk) -> Result<(), Unreadable> {
        match self {
            Self::Memory { table, at, direction, entered } => {
                let is_first_step = !*entered;
                *entered = true;
                // A cursor lies between two versions and shows the one after it. So going forward, the first version
                // needs no move.
                *at = match direction {
                    Direction::Forward if is_first_step => *at,
                    Direction::Forward => at.map(|at| table.next(at)),
                    Direction::Backward => at.and_then(|at| table.previous(at)),
                };
                Ok(())
            }
            Self::Level(level) => level.step(disk),
        }
    }
}

impl LevelWalk {
    fn step(&mut self, disk: &dyn Disk) -> Result<(), Unreadable> {
        match &mut self.walk {
            Some(walk) => walk.step(disk)?,
            None => self.open_table(disk)?,
        }

        // At the end of a table, go on in the next one.
        let has_ended = |walk: &TableWalk| walk.position().is_none();
        while self.walk.as_ref().is_some_and(has_ended) {
            self.next_table();
            self.open_table(disk)?;
        }
        Ok(())
    }

    fn next_table(&mut self) {
        self.walk = None;
        self.table = self.table.and_then(|table| match self.direction {
            Direction::Forward => table.checked_add(1),
            Direction::Backward => table.checked_sub(1),
        });
    }

    /// Opens the current table, if there is one within the bounds.
    fn open_table(&mut self, disk: &dyn Disk) -> Result<(), Unreadable> {
        let table = self.table.and_then(|table| self.tables.get(table));
        // Tables outside the bounds are not read, so damage to them does not matter.
        let Some(table) = table.filter(|table| self.is_within(&table.meta.properties)) else {
            return Ok(());
        };

        let (walk, first_read) = match self.direction {
            Direction::Forward => TableWalk::forward(table, &self.bounds.start, self.extent, disk),
            Direction::Backward => TableWalk::backward(table, self.bounds.end.as_deref(), disk),
        };
        // The walk is kept even if its first read has failed, so that `skip` can go on from there.
        self.walk = Some(walk);
        first_read
    }

    fn is_within(&self, table: &Properties) -> bool {
        self.bounds.start < table.end
            && self.bounds.end.as_ref().is_none_or(|end| table.first < *end)
    }

    /// Skips the block that could not be read, or the whole table if it could not even be opened.
    fn skip(&mut self) -> Option<KeyRange> {
        let table = self.tables.get(self.table?)?;
        let lost = self.walk.as_mut()?.skip();
        let is_whole_table_lost = table.fault().is_some();
        if is_whole_table_lost {
            self.next_table();
        }
        Some(lost)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::id::FileId;
    use crate::storage::disk::memory::MemoryDisk;
    use crate::storage::options::TableForm;
    use crate::storage::range_tombstones::Ranges;
    use crate::storage::table::writer::TableWriter;

    fn value_of(key: u8) -> Option<Vec<u8>> {
        let bytes = [Some(5), None, Some(0), Some(2 << 20), Some(2 << 20), Some(5)];
        bytes[usize::from(key / 3)].map(|bytes| alloc::vec![key; bytes])
    }

    /// Three tables whose keys alternate. Each has two large blocks and a small one.
    fn merge(direction: Direction, disk: &mut MemoryDisk) -> Merge {
        let form = TableForm { block_bytes: 4_096, filter_bits: 10, compress: true };
        let sources = (0..3_u8).map(|first| {
            let mut writer = TableWriter::create(FileId::table(first.into()), form, disk).unwrap();
            for key in (first..18).step_by(3) {
                let value = value_of(key);
                writer
                    .add(Version { key: &[key], serial: 1, value: value.as_deref() }, disk)
                    .unwrap();
            }
            let table = Table::open(writer.finish(Ranges::default(), disk).unwrap().unwrap(), disk);
            let bounds = Bounds { start: Bytes::new(), end: None };
            Source::level(Arc::new([Arc::new(table)].into()), &bounds, direction, Extent::Whole)
        });
        Merge::new(sources.collect(), direction)
    }

    #[test]
    fn large_values_that_were_dropped_return_in_both_directions() {
        for direction in [Direction::Forward, Direction::Backward] {
            let mut disk = MemoryDisk::default();
            let mut merge = merge(direction, &mut disk);
            let before = disk.reads();
            merge.settle(&disk).unwrap();
            for step in 0..18 {
                let key = if direction == Direction::Forward { step } else { 17 - step };
                let version = merge.current().unwrap();
                assert!(version.key == [key] && version.value == value_of(key).as_deref(), "{key}");
                merge.step(&disk).unwrap();
            }
            assert!(merge.current().is_none());
            // The three tables have nine blocks, of which six are large.
            assert_eq!(disk.reads() - before, 9 + 6, "each large block is read twice");
        }
    }

    #[test]
    fn a_large_value_that_cannot_be_read_again_is_reported_as_lost() {
        let mut disk = MemoryDisk::default();
        let mut merge = merge(Direction::Forward, &mut disk);
        let mut keys = Vec::new();
        let mut lost = None;
        merge.settle(&disk).unwrap();
        disk.fail_reads(FileId::table(1), 0);
        while let Some(version) = merge.current() {
            keys.push(version.key[0]);
            if merge.step(&disk).is_err() {
                lost = merge.skip();
                merge.settle(&disk).unwrap();
            }
        }
        assert_eq!(keys, Vec::from_iter((0..18).filter(|key| *key != 10)));
        assert!(
            lost.is_some_and(|lost| (lost.start..lost.end).contains(&Bytes::from_static(&[10])))
        );
    }
}
