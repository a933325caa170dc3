//! Removes applied Raft entries from the store early, so that few of them are ever written to a table.
//!
//! The Raft log exists twice: in memory and in the node's store. Memory keeps applied entries for replicas that are
//! behind. The store needs an entry only to apply it again after a crash, so only until its effects are in a table.
//!
//! The effects go into the memtable as an *unlogged batch*, which bypasses the write-ahead log. Now and then, such a
//! batch also *trims* the stored log: it removes the applied entries, and moves the stored *base*, the entry after
//! which the log begins. A flush then writes the effects without the entries. A crash before the flush loses both the
//! effects and the removal, so the entries come back from the write-ahead log.

use super::core::Core;
use super::persist;
use crate::model::id::Index;
use crate::storage::Batch;

/// The stored log is trimmed this many times per `Limits::log_bytes_max` bytes of applied entries.
const TRIMS_PER_LOG: u64 = 16;

/// How the stored log of a replica differs from the one in memory.
#[derive(Clone, Debug, Default)]
pub(super) struct StoredLog {
    /// The store may lack the entries up to this one, although the log in memory has them. 0 if it lacks none.
    trimmed: Index,
    /// The bytes of the entries that were applied since the last trim.
    applied_bytes: u64,
    /// Whether trimmed entries were written again, which makes the next trim due at once.
    has_restored_entries: bool,
}

impl StoredLog {
    pub(super) fn trimmed(&self) -> Index {
        self.trimmed
    }

    pub(super) fn on_applied(&mut self, bytes: u64) {
        self.applied_bytes = self.applied_bytes.saturating_add(bytes);
    }

    /// Notes that the base of the log in memory was written to the store. That write also restores any trimmed entries
    /// after the base, so both logs are equal again.
    ///
    /// For example, the store is trimmed up to entry 90, and the log in memory is then compacted up to entry 70. The
    /// stored base goes back to 70, and entries 71 to 90 are stored again.
    pub(super) fn on_base_written(&mut self, base: Index) {
        if base < self.trimmed {
            self.has_restored_entries = true;
        }
        self.trimmed = Index(0);
    }
}

/// Trims the entries up to `upto`, if enough were applied since the last trim. `batch` is the unlogged batch that
/// applies the entry `upto`.
pub(super) fn trim(core: &mut Core, upto: Index, batch: &mut Batch) {
    let is_due = core.stored.has_restored_entries
        || core.limits.log_bytes_max / TRIMS_PER_LOG <= core.stored.applied_bytes;
    if !is_due || upto <= core.log.base().index {
        return;
    }

    // The base must not move while the records of a snapshot refer to it, or while another base waits to be written.
    let has_snapshot = core.incoming.is_some() || core.has_installed_chunks || core.awaits_snapshot;
    if has_snapshot || core.unwritten.base {
        return;
    }

    // A base must name the members, which a replica that joined with an empty log may not know yet.
    if core.log.membership_at(upto).is_valid() {
        persist::write_base(core, upto, batch);
        core.stored = StoredLog { trimmed: upto, ..StoredLog::default() };
    }
}
