//! The one table of all work that must wait: why each waits, and until when. Work is a client's request or another
//! member's message that has not begun, or the answer to a read, which waits until the client's rights are certain.
//!
//! The table checks nothing itself. When the cause of a wait has ended, `Requests` *wakes* the work, which makes it due
//! at once. [`Waiting::pop_due`] hands out what is due, and `Requests` checks it again.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::ops::RangeInclusive;

use super::work::{Pending, Work};
use crate::model::id::{PrefetchId, RequestId};
use crate::model::memory;
use crate::model::settings::Settings;
use crate::model::time::Mono;
use crate::primitives::invariant;

/// The most requests and messages that may wait for the disk.
pub(crate) const DISK_WAITS_MAX: usize = 4_096;

/// Why work waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Reason {
    /// Other members must first [check a data folder](crate::peers::outdated_folders).
    Folders,

    /// The node cannot check rights, because its copy of the [users](super::known_users) may be out of date.
    Users,

    /// A block with one of the work's keys is being read.
    Disk(PrefetchId),
}

/// The key of an entry. Work with the same reason is kept in the order of its arrival.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Position {
    reason: Reason,
    /// The value of `Waiting::arrivals` when the work was inserted, which makes the position unique.
    arrival: u64,
}

impl Position {
    /// The positions of all work with this reason.
    fn all_with(reason: Reason) -> RangeInclusive<Self> {
        Self { reason, arrival: 0 }..=Self { reason, arrival: u64::MAX }
    }
}

#[derive(Clone, Debug)]
struct Entry {
    pending: Box<Pending>,

    /// When the work is checked again. Waking it sets this to `Mono::AT_ONCE`.
    until: Mono,

    /// The memory that the work takes, for the limit on what waits for the disk.
    bytes: u64,
}

/// The waiting work, with indexes by deadline and by client.
#[derive(Clone, Debug, Default)]
pub(super) struct Waiting {
    entries: BTreeMap<Position, Entry>,
    deadlines: BTreeSet<(Mono, Position)>,
    clients: BTreeMap<RequestId, Position>,
    /// How much work has been inserted so far.
    arrivals: u64,

    /// How many entries wait for the disk, and their size. The other entries need no limit here: they all have clients,
    /// whose number the shell limits.
    for_disk: usize,
    bytes_for_disk: u64,
}

impl Waiting {
    pub(super) fn insert(&mut self, reason: Reason, until: Mono, bytes: u64, pending: Pending) {
        self.arrivals += 1;
        let position = Position { reason, arrival: self.arrivals };

        self.deadlines.insert((until, position));
        if let Some(id) = pending.work.client() {
            self.clients.insert(id, position);
        }
        if let Reason::Disk(_) = reason {
            self.for_disk += 1;
            self.bytes_for_disk += bytes;
        }

        self.entries.insert(position, Entry { pending: Box::new(pending), until, bytes });
    }

    /// Inserts work whose rights must be checked again at the time `at`.
    pub(super) fn insert_for_users(&mut self, at: Mono, pending: Pending) {
        // Only the size of work that waits for the disk is counted.
        let bytes = 0;
        self.insert(Reason::Users, at, bytes, pending);
    }

    /// Makes the chosen work with this reason due at once.
    pub(super) fn wake(&mut self, reason: Reason, is_chosen: impl Fn(&Work) -> bool) {
        for (&position, entry) in self.entries.range_mut(Position::all_with(reason)) {
            let is_awake = entry.until == Mono::AT_ONCE;
            if !is_awake && is_chosen(&entry.pending.work) {
                self.deadlines.remove(&(entry.until, position));
                entry.until = Mono::AT_ONCE;
                self.deadlines.insert((entry.until, position));
            }
        }
    }

    /// Removes work that was woken, or has waited as long as it may.
    pub(super) fn pop_due(&mut self, now: Mono) -> Option<Pending> {
        let &(until, position) = self.deadlines.first()?;
        if now < until {
            return None;
        }
        self.remove(position)
    }

    pub(super) fn cancel(&mut self, id: RequestId) {
        if let Some(&position) = self.clients.get(&id) {
            self.remove(position);
        }
    }

    /// Removes the chosen work. It looks at all entries.
    pub(super) fn take(&mut self, is_chosen: impl Fn(&Work) -> bool) -> Vec<Pending> {
        let chosen = self.entries.iter().filter(|(_, entry)| is_chosen(&entry.pending.work));
        let positions: Vec<Position> = chosen.map(|(position, _)| *position).collect();
        positions.into_iter().filter_map(|position| self.remove(position)).collect()
    }

    fn remove(&mut self, position: Position) -> Option<Pending> {
        let Entry { pending, until, bytes } = self.entries.remove(&position)?;

        self.deadlines.remove(&(until, position));
        if let Some(id) = pending.work.client() {
            self.clients.remove(&id);
        }
        if let Reason::Disk(_) = position.reason {
            self.for_disk -= 1;
            self.bytes_for_disk -= bytes;
        }

        Some(*pending)
    }

    /// Whether any work waits for this reason.
    pub(super) fn has(&self, reason: Reason) -> bool {
        !self.entries.is_empty() && self.entries.range(Position::all_with(reason)).next().is_some()
    }

    /// Whether the work that waits for the disk has reached its limit, in number or in its share of the memory budget.
    pub(super) fn has_too_many_for_disk(&self, settings: &Settings) -> bool {
        DISK_WAITS_MAX <= self.for_disk
            || settings.share(memory::COLD_INPUTS) as u64 <= self.bytes_for_disk
    }

    pub(super) fn next_deadline(&self) -> Option<Mono> {
        self.deadlines.first().map(|(until, _)| *until)
    }

    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(super) fn for_disk(&self) -> usize {
        self.for_disk
    }

    pub(super) fn check_invariants(&self) {
        let of_clients = self.entries.values().filter_map(|entry| entry.pending.work.client());
        invariant!(of_clients.count() == self.clients.len(), "a request waits in only one place");
        invariant!(self.deadlines.len() == self.entries.len(), "each wait has one deadline");
        invariant!(
            self.for_disk > 0 || self.bytes_for_disk == 0,
            "a wait that ends frees its memory"
        );
    }
}
