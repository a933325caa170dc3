//! Scans: reading a range of keys in order, forward or backward.

use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;

use super::super::merge::{Bounds, Direction, Merge, Source};
use super::super::range_tombstones::{self, Ranges};
use super::super::table::reader::{Table, Unreadable};
use super::gaps::Passed;
use super::{Snapshot, Store};
use crate::model::id::{FileId, LogPosition};
use crate::model::limit::Limit;
use crate::storage::disk::Disk;

/// A scan over a range of keys. It shows the store as it was when the scan began.
#[derive(Debug)]
pub struct Scan<'a> {
    store: &'a Store,
    merge: Merge,
    direction: Direction,
    bounds: Bounds,
    upto: u64,
    /// The removed ranges of all memtables and tables that have any.
    ranges: Vec<&'a Ranges>,
    /// The last key that was examined.
    key: Vec<u8>,
    /// Whether to leave out what is damaged.
    skips_damage: bool,
    /// When scanning backward, the value of this key: it is known only after the scan has passed the key.
    value: Option<Bytes>,
    /// `None` if the scan neither uses nor adds [gaps](super::gaps).
    passed: Option<Passed>,
    state: State,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// Nothing was examined yet.
    Fresh,
    /// All keys up to `key` were examined.
    Started,
    Done,
}

enum Reached {
    /// A key that exists, with the serial of its version.
    Found(u64),
    Pause,
}

/// A key that exists, with its value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Item<'a> {
    /// The key, which is valid until the scan advances.
    pub key: &'a [u8],
    /// The newest value that the scan can see.
    pub value: &'a [u8],
    /// The log must be durable up to here before the item may be shown.
    pub at: LogPosition,
}

/// How many removed or replaced versions one step of a node may pass, which takes a few milliseconds.
pub const PASSED_MAX: Limit = Limit { usual: 20_000, lowest: 16 };

/// How far a scan has come.
#[derive(Debug)]
pub enum Step<'a, T = Item<'a>> {
    /// To a key that exists.
    Found(T),
    /// Nothing more exists, in the direction of the scan, up to and including this key.
    Passed(&'a [u8]),
}

impl Store {
    /// Scans the keys from `start` up to but not including `end`. Without `end`, it continues to the last
    /// key.
    #[must_use]
    pub fn scan(&self, start: &[u8], end: Option<&[u8]>, direction: Direction) -> Scan<'_> {
        self.scan_upto(u64::MAX, start, end, direction)
    }

    /// Scans the keys that begin with `prefix` and are not less than `start`, in ascending order.
    #[must_use]
    pub fn scan_prefix(&self, prefix: &[u8], start: &[u8]) -> Scan<'_> {
        let end = prefix_end(prefix);
        self.scan(start.max(prefix), end.as_deref(), Direction::Forward)
    }

    /// Scans a range of keys as of a snapshot.
    #[must_use]
    pub fn scan_at(
        &self,
        snapshot: &Snapshot,
        start: &[u8],
        end: Option<&[u8]>,
        direction: Direction,
    ) -> Scan<'_> {
        self.scan_upto(snapshot.0, start, end, direction)
    }

    /// Whether a table may contribute to reads of the keys from `start` up to but not including `end`, that
    /// is, whether newer removals do not hide all of it.
    #[must_use]
    pub fn uses_file(&self, file: FileId, start: &[u8], end: &[u8]) -> bool {
        let table = self.open_tables().find(|table| table.meta.file == file);
        table.map(|table| &table.meta.properties).is_some_and(|table| {
            let span = (start.max(&table.first), end.min(&table.end));
            let removed: Vec<&Ranges> = self.removed().collect();
            table.overlaps(start, end)
                && !range_tombstones::cover(removed, span, table.newest + 1, u64::MAX)
        })
    }

    /// About how many bytes the keys from `start` up to but not including `end` take in tables. Reads no blocks.
    #[must_use]
    pub fn table_bytes_in(&self, start: &[u8], end: &[u8]) -> u64 {
        let indexes = self.open_tables().filter_map(|table| table.index().ok());
        indexes.map(|index| index.offset_of(end).saturating_sub(index.offset_of(start))).sum()
    }

    /// Whether changes of the keys from `start` up to but not including `end` may be lost: some of the keys
    /// are suspect, and newer removals do not hide them.
    #[must_use]
    pub fn has_suspects(&self, start: &[u8], end: &[u8]) -> bool {
        self.tables.root.suspects.iter().any(|suspect| {
            let (first, last) = (start.max(&suspect.start), end.min(&suspect.end));
            let removed: Vec<&Ranges> = self.removed().collect();
            let after = suspect.serial.saturating_add(1);
            first < last && !range_tombstones::cover(removed, (first, last), after, u64::MAX)
        })
    }

    fn open_tables(&self) -> impl Iterator<Item = &Arc<Table>> {
        self.tables.levels.iter().flat_map(|level| level.iter())
    }

    /// The removed ranges of all memtables and tables that have any.
    fn removed(&self) -> impl Iterator<Item = &Ranges> {
        let frozen = self.frozen.iter().rev().map(|frozen| &frozen.memtable);
        core::iter::once(&self.active)
            .chain(frozen)
            .map(|memtable| memtable.ranges())
            .chain(self.open_tables().filter_map(|table| table.ranges().ok()))
            .filter(|ranges| !ranges.is_empty())
    }

    fn scan_upto(
        &self,
        upto: u64,
        start: &[u8],
        end: Option<&[u8]>,
        direction: Direction,
    ) -> Scan<'_> {
        let start = Bytes::copy_from_slice(start);
        let bounds = Bounds { start, end: end.map(Bytes::copy_from_slice) };
        let uses_gaps =
            self.is_in_attempt && upto == u64::MAX && self.tables.root.suspects.is_empty();
        Scan {
            store: self,
            merge: merge(self, &bounds, direction),
            direction,
            bounds,
            upto,
            ranges: self.removed().collect(),
            key: Vec::new(),
            skips_damage: false,
            value: None,
            passed: uses_gaps.then(Passed::default),
            state: State::Fresh,
        }
    }
}

impl Scan<'_> {
    /// Leaves out damaged blocks and suspect keys, instead of ending there with an error. An older version of
    /// a key may then appear in place of a lost one. A lack of resources, such as file descriptors, still ends
    /// the scan.
    #[must_use]
    pub fn skipping_damage(mut self) -> Self {
        (self.skips_damage, self.passed) = (true, None);
        self
    }

    /// Returns the next key.
    ///
    /// # Errors
    ///
    /// If a table cannot be read, or the scan reaches suspect keys. It is then over, because keys may be missing from
    /// there on.
    pub fn next(&mut self, disk: &dyn Disk) -> Result<Option<Item<'_>>, Unreadable> {
        let mut scan_budget = usize::MAX;
        Ok(match self.step(disk, &mut scan_budget)? {
            Some(Step::Found(item)) => Some(item),
            Some(Step::Passed(_)) | None => None,
        })
    }

    /// Like [`Self::next`], but pauses in a long run of removed keys. Each version that it passes is
    /// subtracted from `scan_budget`, and it pauses when none is left.
    ///
    /// # Errors
    ///
    /// As for [`Self::next`].
    pub fn step(
        &mut self,
        disk: &dyn Disk,
        scan_budget: &mut usize,
    ) -> Result<Option<Step<'_>>, Unreadable> {
        if self.state == State::Done {
            return Ok(None);
        }
        let reached = match self.direction {
            Direction::Forward => self.find_forward(disk, scan_budget),
            Direction::Backward => self.find_backward(disk, scan_budget),
        };
        let reached = reached.and_then(|it| self.check_suspects(it.is_some()).map(|()| it));
        if !matches!(reached, Ok(Some(_))) {
            self.state = State::Done;
        }
        let reached = reached?;
        if let Some(passed) = &mut self.passed {
            passed.remember(&mut self.store.gaps.borrow_mut());
            if let Some(Reached::Found(_)) = reached {
                passed.reset();
            }
        }
        let serial = match reached {
            Some(Reached::Found(serial)) => serial,
            Some(Reached::Pause) => return Ok(Some(Step::Passed(&self.key))),
            None => return Ok(None),
        };
        let value = match &self.value {
            Some(value) => Some(value.as_ref()),
            None => self.merge.current().and_then(|version| version.value),
        };
        let at = self.store.log.required(serial);
        Ok(value.map(|value| Step::Found(Item { key: &self.key, value, at })))
    }

    /// Versions come newest first, so the first one that is visible at `upto` decides.
    fn find_forward(
        &mut self,
        disk: &dyn Disk,
        scan_budget: &mut usize,
    ) -> Result<Option<Reached>, Unreadable> {
        match self.state {
            State::Fresh => self.move_on(disk, Merge::settle)?,
            _ => self.move_on(disk, Merge::step)?,
        }
        while let Some(version) = self.merge.current() {
            if self.bounds.end.as_ref().is_some_and(|end| end.as_ref() <= version.key) {
                break;
            }
            let passed = self.state == State::Started && self.key == version.key;
            if version.serial <= self.upto && !passed {
                self.key.clear();
                self.key.extend_from_slice(version.key);
                self.state = State::Started;
                let serial = version.serial;
                if version.value.is_some() && !self.is_removed(serial) {
                    return Ok(Some(Reached::Found(serial)));
                }
                if *scan_budget == 0 {
                    return Ok(Some(Reached::Pause));
                }
                if self.jump_over_gap(disk, scan_budget)? {
                    continue;
                }
            }
            *scan_budget = scan_budget.saturating_sub(1);
            self.move_on(disk, Merge::step)?;
        }
        Ok(None)
    }

    /// Notes that the last key was removed. If it is in a gap, moves to the first version beyond that, and returns true.
    fn jump_over_gap(
        &mut self,
        disk: &dyn Disk,
        scan_budget: &mut usize,
    ) -> Result<bool, Unreadable> {
        let gap = self.passed.as_mut().and_then(|it| it.add(&self.key, &self.store.gaps.borrow()));
        let Some((start, end)) = gap else { return Ok(false) };
        let rest = match self.direction {
            Direction::Forward => Bounds { start: end, end: self.bounds.end.clone() },
            Direction::Backward => Bounds { start: self.bounds.start.clone(), end: Some(start) },
        };
        self.merge = merge(self.store, &rest, self.direction);
        *scan_budget = scan_budget.saturating_sub(self.store.options.jump_keys as usize);
        self.move_on(disk, Merge::settle).map(|()| true)
    }

    /// Advances the scan. Skips unreadable blocks if newer removals hide everything in them.
    fn move_on(
        &mut self,
        disk: &dyn Disk,
        step: impl FnOnce(&mut Merge, &dyn Disk) -> Result<(), Unreadable>,
    ) -> Result<(), Unreadable> {
        let mut moved = step(&mut self.merge, disk);
        while let Err(unreadable) = moved {
            if unreadable.is_transient() {
                self.merge.give_up(disk);
                return Err(unreadable);
            }
            let table = self.store.open_tables().find(|table| table.meta.file == unreadable.file);
            let lost = self.merge.skip().zip(table);
            let hidden = lost.is_some_and(|((start, end), table)| {
                self.hides(&start, &end, table.meta.properties.newest)
            });
            if !hidden && !self.skips_damage {
                return Err(unreadable);
            }
            moved = self.merge.settle(disk);
        }
        Ok(())
    }

    /// Whether newer removals hide everything from `start` up to but not including `end` that is not newer
    /// than `serial`. Only keys within the bounds of the scan matter.
    fn hides(&self, start: &Bytes, end: &Bytes, serial: u64) -> bool {
        let start = start.max(&self.bounds.start);
        let end = self.bounds.end.as_ref().map_or(end, |bound| bound.min(end));
        let removed = self.ranges.iter().copied();
        range_tombstones::cover(removed, (start, end), serial.saturating_add(1), self.upto)
    }

    /// Versions come oldest first, so the last one of each key that is visible at `upto` decides.
    fn find_backward(
        &mut self,
        disk: &dyn Disk,
        scan_budget: &mut usize,
    ) -> Result<Option<Reached>, Unreadable> {
        if self.state == State::Fresh {
            self.move_on(disk, Merge::settle)?;
            self.state = State::Started;
        }
        while let Some(version) = self.merge.current() {
            if version.key < self.bounds.start.as_ref() {
                break;
            }
            self.key.clear();
            self.key.extend_from_slice(version.key);
            let mut decides = None;
            while let Some(version) = self.merge.current().filter(|v| v.key == self.key) {
                if version.serial <= self.upto {
                    decides = Some((version.serial, self.merge.value()));
                }
                self.move_on(disk, Merge::step)?;
            }
            if let Some((serial, Some(value))) = decides
                && !self.is_removed(serial)
            {
                self.value = Some(value);
                return Ok(Some(Reached::Found(serial)));
            }
            let Some(left) = scan_budget.checked_sub(1) else { return Ok(Some(Reached::Pause)) };
            *scan_budget = left;
            self.jump_over_gap(disk, scan_budget)?;
        }
        Ok(None)
    }

    /// Whether a removed range hides this version of the key.
    fn is_removed(&self, serial: u64) -> bool {
        !self.ranges.is_empty()
            && self.ranges.iter().any(|ranges| serial < ranges.covering(&self.key, self.upto))
    }

    /// Fails if the scan has reached suspect keys.
    fn check_suspects(&self, found: bool) -> Result<(), Unreadable> {
        if self.store.tables.root.suspects.is_empty() || self.skips_damage {
            return Ok(());
        }
        let Bounds { start, end } = &self.bounds;
        let reached = self.store.tables.root.suspects.iter().find(|suspect| {
            let within =
                *start < suspect.end && end.as_ref().is_none_or(|end| suspect.start < *end);
            let reached = match self.direction {
                _ if !found => true,
                Direction::Forward => suspect.start.as_ref() <= &self.key[..],
                Direction::Backward => &self.key[..] < suspect.end.as_ref(),
            };
            within && reached && !self.hides(&suspect.start, &suspect.end, suspect.serial)
        });
        reached.map_or(Ok(()), |suspect| Err(suspect.fault()))
    }
}

/// All versions in memtables and tables, beginning at one of the bounds.
fn merge(store: &Store, bounds: &Bounds, direction: Direction) -> Merge {
    let memtables =
        || core::iter::once(&store.active).chain(store.frozen.iter().rev().map(|f| &f.memtable));
    let mut sources: Vec<Source> = memtables()
        .filter(|memtable| memtable.entries() > 0)
        .map(|memtable| Source::memory(Arc::clone(memtable), bounds, direction))
        .collect();
    let [upper, deeper @ ..] = &store.tables.levels[..] else {
        unreachable!("there are always seven levels")
    };
    let runs = upper.iter().map(|table| Arc::new(alloc::vec![Arc::clone(table)]));
    let runs = runs.chain(deeper.iter().filter(|level| !level.is_empty()).map(Arc::clone));
    sources.extend(runs.map(|run| Source::level(run, bounds, direction, false)));
    Merge::new(sources, direction)
}

/// The smallest key greater than all keys with this prefix, if there is one.
fn prefix_end(prefix: &[u8]) -> Option<Vec<u8>> {
    let mut end = prefix.to_vec();
    while let Some(last) = end.pop() {
        if last < u8::MAX {
            end.push(last + 1);
            return Some(end);
        }
    }
    None
}
