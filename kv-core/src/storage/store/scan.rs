//! Scans, which read a range of keys in order.
//!
//! A `Merge` yields the *versions* of all memtables and tables in order: every value or removal that a key has had,
//! each with a serial number that says how new it is. For each key, a scan takes the newest version that it may see. It
//! returns the key unless that version is a removal, or a newer removal of a range covers it.
//!
//! - Passing removed keys takes time without yielding anything. So a scan can pause when its *budget* is used up, and
//!   it can jump over *empty ranges*, where earlier scans have found only removed keys.
//! - A scan fails at an unreadable block, and at *suspect* keys, which are known to have been in such a block. Neither
//!   matters if a range with all these keys has been removed since.

mod damage;

use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;

use super::super::merge::{Bounds, Direction, KeyRange, Merge, Source};
use super::super::range_tombstones::Ranges;
use super::super::table::iterator::Extent;
use super::super::table::reader::{Table, Unreadable};
use super::empty_ranges::RemovedRun;
use super::{Snapshot, Store};
use crate::model::id::LogPosition;
use crate::model::limit::Limit;
use crate::storage::ANY_SERIAL;
use crate::storage::disk::Disk;

/// A scan over a range of keys. It shows the store as it was when the scan began.
#[derive(Debug)]
pub struct Scan<'a> {
    store: &'a Store,
    merge: Merge,
    direction: Direction,
    bounds: Bounds,
    /// The newest serial number that the scan sees.
    upto: u64,
    /// The removed ranges of all memtables and tables that have any.
    removed_ranges: Vec<&'a Ranges>,
    /// The last key that was examined.
    last_key: Vec<u8>,
    /// Whether to leave out damaged blocks and suspect keys, instead of failing at them.
    skips_damage: bool,
    /// When scanning backward, the value of `last_key`. It is saved here, because the merge has already left the key.
    saved_value: Option<Bytes>,
    /// The removed keys since the last key that exists. `None` if the scan neither uses nor adds empty ranges.
    removed_run: Option<RemovedRun>,
    state: State,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// Nothing was examined yet.
    Fresh,
    /// All keys up to `last_key` were examined.
    Started,
    Done,
}

/// Where the search for the next key has stopped.
enum Reached {
    /// A key that exists, with the serial of its version.
    Found(u64),
    /// The budget has run out among removed keys.
    Pause,
}

/// A version that a scan may see, and that is no removal.
struct VisibleValue {
    serial: u64,
    value: Bytes,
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

/// The usual budget of a scan: how many removed or replaced versions it may pass before it pauses to let the node do
/// other work. Passing them takes a few milliseconds.
pub const PASSED_MAX: Limit = Limit { usual: 20_000, lowest: 16 };

/// How far a scan has come.
#[derive(Debug)]
pub enum Step<'a, T = Item<'a>> {
    /// The scan has reached a key that exists.
    Found(T),
    /// The scan has paused at this key, because its budget is used up. It has found nothing since its previous step.
    Paused(&'a [u8]),
}

impl Store {
    /// Scans the keys from `start` up to but not including `end`. Without `end`, it continues to the last
    /// key.
    #[must_use]
    pub fn scan(&self, start: &[u8], end: Option<&[u8]>, direction: Direction) -> Scan<'_> {
        self.scan_upto(ANY_SERIAL, start, end, direction)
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

    pub(super) fn open_tables(&self) -> impl Iterator<Item = &Arc<Table>> {
        self.tables.levels.iter().flat_map(|level| level.iter())
    }

    /// The removed ranges of all memtables and tables that have any.
    pub(super) fn removed_ranges(&self) -> impl Iterator<Item = &Ranges> {
        let frozen = self.frozen.iter().rev().map(|frozen| &frozen.memtable);
        core::iter::once(&self.active)
            .chain(frozen)
            .map(|memtable| memtable.ranges())
            .chain(self.open_tables().filter_map(|table| table.ranges().ok()))
            .filter(|ranges| !ranges.is_empty())
    }

    /// Begins a scan that ignores the changes after the serial number `upto`.
    fn scan_upto(
        &self,
        upto: u64,
        start: &[u8],
        end: Option<&[u8]>,
        direction: Direction,
    ) -> Scan<'_> {
        let start = Bytes::copy_from_slice(start);
        let bounds = Bounds { start, end: end.map(Bytes::copy_from_slice) };
        // Empty ranges describe the current state of an undamaged store, so they do not hold for a snapshot. A scan
        // that uses them also adds to them, and so changes the store. An observer, such as a test, must change nothing.
        // So only the node's own scans use them. These run inside `Store::attempt`, the node's way to read without
        // blocking on the disk, which sets `is_in_attempt`.
        let reads_current_state = upto == ANY_SERIAL;
        let uses_empty_ranges =
            self.is_in_attempt && reads_current_state && self.tables.manifest.suspects.is_empty();

        Scan {
            store: self,
            merge: new_merge(self, &bounds, direction),
            direction,
            bounds,
            upto,
            removed_ranges: self.removed_ranges().collect(),
            last_key: Vec::new(),
            skips_damage: false,
            saved_value: None,
            removed_run: uses_empty_ranges.then(RemovedRun::default),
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
        self.skips_damage = true;
        self.removed_run = None;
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
            // With an unlimited budget, the scan never pauses.
            Some(Step::Paused(_)) | None => None,
        })
    }

    /// Like [`Self::next`], but pauses in a long run of removed keys, once `scan_budget` is used up.
    ///
    /// Going forward, each version that the scan passes costs one unit. Going backward, each removed key does.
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

        let result = self.find_next(disk, scan_budget);
        if !matches!(result, Ok(Some(_))) {
            self.state = State::Done;
        }
        let reached = result?;

        // Remember the removed keys that were passed as an empty range. A key that exists ends such a run.
        if let Some(removed_run) = &mut self.removed_run {
            removed_run.remember(&mut self.store.empty_ranges.borrow_mut());
            if let Some(Reached::Found(_)) = reached {
                removed_run.reset();
            }
        }

        let serial = match reached {
            Some(Reached::Found(serial)) => serial,
            Some(Reached::Pause) => return Ok(Some(Step::Paused(&self.last_key))),
            None => return Ok(None),
        };
        // Going backward, the merge has already left the key, so its value was saved. Going forward, it is still there.
        let value = match &self.saved_value {
            Some(value) => Some(value.as_ref()),
            None => self.merge.current().and_then(|version| version.value),
        };
        let at = self.store.log.position_to_await(serial);
        Ok(value.map(|value| Step::Found(Item { key: &self.last_key, value, at })))
    }

    /// Moves to the next key that exists. Returns `None` at the end of the range.
    fn find_next(
        &mut self,
        disk: &dyn Disk,
        scan_budget: &mut usize,
    ) -> Result<Option<Reached>, Unreadable> {
        let reached = match self.direction {
            Direction::Forward => self.find_forward(disk, scan_budget)?,
            Direction::Backward => self.find_backward(disk, scan_budget)?,
        };
        let has_ended = reached.is_none();
        self.check_suspects(has_ended)?;
        Ok(reached)
    }

    /// Finds the next greater key. Its versions come newest first, so the first one that is visible at `upto` decides.
    fn find_forward(
        &mut self,
        disk: &dyn Disk,
        scan_budget: &mut usize,
    ) -> Result<Option<Reached>, Unreadable> {
        // The merge is not at any version yet, or still at the one where the previous call has stopped.
        match self.state {
            State::Fresh => self.start_merge(disk)?,
            _ => self.advance_merge(disk)?,
        }

        while let Some(version) = self.merge.current() {
            if self.bounds.end.as_ref().is_some_and(|end| end.as_ref() <= version.key) {
                break;
            }

            // Once a version has decided whether a key exists, its older versions are passed.
            let is_decided = self.state == State::Started && self.last_key == version.key;
            if version.serial <= self.upto && !is_decided {
                self.last_key.clear();
                self.last_key.extend_from_slice(version.key);
                self.state = State::Started;

                let serial = version.serial;
                if version.value.is_some() && !self.is_removed(serial) {
                    return Ok(Some(Reached::Found(serial)));
                }
                if *scan_budget == 0 {
                    return Ok(Some(Reached::Pause));
                }
                if self.jump_over_empty_range(disk, scan_budget)? {
                    continue;
                }
            }

            *scan_budget = scan_budget.saturating_sub(1);
            self.advance_merge(disk)?;
        }
        Ok(None)
    }

    /// Notes that the last key was removed. If the key is in an empty range, moves to the first version beyond that
    /// range, and returns true.
    fn jump_over_empty_range(
        &mut self,
        disk: &dyn Disk,
        scan_budget: &mut usize,
    ) -> Result<bool, Unreadable> {
        let Some(removed_run) = &mut self.removed_run else { return Ok(false) };
        let empty_range = removed_run.add(&self.last_key, &self.store.empty_ranges.borrow());
        let Some(KeyRange { start, end }) = empty_range else { return Ok(false) };

        let rest = match self.direction {
            Direction::Forward => Bounds { start: end, end: self.bounds.end.clone() },
            Direction::Backward => Bounds { start: self.bounds.start.clone(), end: Some(start) },
        };
        // A jump begins a new merge, which costs as much as passing `jump_keys` keys.
        self.merge = new_merge(self.store, &rest, self.direction);
        *scan_budget = scan_budget.saturating_sub(self.store.options.jump_keys as usize);
        self.start_merge(disk)?;
        Ok(true)
    }

    /// Moves a new merge to its first version.
    fn start_merge(&mut self, disk: &dyn Disk) -> Result<(), Unreadable> {
        self.merge.settle(disk).or_else(|unreadable| self.skip_unreadable(disk, unreadable))
    }

    /// Moves the merge to its next version.
    fn advance_merge(&mut self, disk: &dyn Disk) -> Result<(), Unreadable> {
        self.merge.step(disk).or_else(|unreadable| self.skip_unreadable(disk, unreadable))
    }

    /// Finds the next smaller key. Its versions come oldest first, so the last one that is visible at `upto` decides.
    fn find_backward(
        &mut self,
        disk: &dyn Disk,
        scan_budget: &mut usize,
    ) -> Result<Option<Reached>, Unreadable> {
        if self.state == State::Fresh {
            self.start_merge(disk)?;
            self.state = State::Started;
        }

        while let Some(version) = self.merge.current() {
            if version.key < self.bounds.start.as_ref() {
                break;
            }
            self.last_key.clear();
            self.last_key.extend_from_slice(version.key);

            if let Some(VisibleValue { serial, value }) = self.pass_versions_backward(disk)?
                && !self.is_removed(serial)
            {
                self.saved_value = Some(value);
                return Ok(Some(Reached::Found(serial)));
            }

            if *scan_budget == 0 {
                return Ok(Some(Reached::Pause));
            }
            *scan_budget -= 1;
            self.jump_over_empty_range(disk, scan_budget)?;
        }
        Ok(None)
    }

    /// Passes all versions of `last_key`, and returns the newest visible one unless that is a removal.
    fn pass_versions_backward(
        &mut self,
        disk: &dyn Disk,
    ) -> Result<Option<VisibleValue>, Unreadable> {
        let mut newest = None;
        while let Some(version) = self.merge.current()
            && version.key == self.last_key
        {
            let serial = version.serial;
            if serial <= self.upto {
                newest = self.merge.value().map(|value| VisibleValue { serial, value });
            }
            self.advance_merge(disk)?;
        }
        Ok(newest)
    }

    /// Whether a newer removal of a range hides the version of `self.last_key` that has this serial.
    fn is_removed(&self, serial: u64) -> bool {
        self.removed_ranges.iter().any(|ranges| ranges.hides(&self.last_key, serial, self.upto))
    }
}

/// All versions in memtables and tables, beginning at one of the bounds.
fn new_merge(store: &Store, bounds: &Bounds, direction: Direction) -> Merge {
    let frozen = store.frozen.iter().rev().map(|frozen| &frozen.memtable);
    let mut sources: Vec<Source> = core::iter::once(&store.active)
        .chain(frozen)
        .filter(|memtable| memtable.entries() > 0)
        .map(|memtable| Source::memory(Arc::clone(memtable), bounds, direction))
        .collect();

    // The tables of level 0 may overlap, so each is a source of its own. Each deeper level is one source.
    let [level_0, deeper @ ..] = &store.tables.levels[..] else {
        unreachable!("there are always seven levels")
    };
    let level_0_runs = level_0.iter().map(|table| Arc::new(alloc::vec![Arc::clone(table)]));
    let deeper_runs = deeper.iter().filter(|level| !level.is_empty()).map(Arc::clone);
    let runs = level_0_runs.chain(deeper_runs);
    sources.extend(runs.map(|run| Source::level(run, bounds, direction, Extent::Unknown)));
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
