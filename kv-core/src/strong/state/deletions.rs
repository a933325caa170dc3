//! Large deletes: deleting more keys in one revision than one entry of the log can handle without stalling the node.
//!
//! The entry that deletes a range or ends a lease removes only a first [`Portion`] of the keys, and leaves a
//! [`Deletion`] for the rest. While that deletion is *open*, it *hides* these keys from all reads at its revision or
//! later, so they are gone at once. The leader then appends entries that remove them portion by portion. A write that
//! meets a hidden record removes it first. Each removal adds an *event* to the history, under the revision of the
//! delete.
//!
//! A watch of the hidden keys waits until the revision of the delete has all its events ([`super::history`]). A client
//! that asks how many keys it has deleted waits too (`requests/deleting.rs`).
//!
//! This file keeps the list of deletions. The list is part of the shard's state, so it outlasts crashes, leaders,
//! snapshots and backups.

use bytes::Bytes;

use crate::format::key_record::KeyRecord;
use crate::format::strong::{Deletion, Deletions, Portion};
use crate::model::auth::KeyRange;
use crate::model::error::ReadFault;
use crate::model::id::{LeaseId, Revision};
use crate::model::request::strong::StrongReply;
use crate::strong::store_key::End;

/// How many deletions may be open before transactions must wait. A transaction of etcd has at most this many
/// operations, and each may open one.
pub(super) const OPEN_MAX: usize = 128;

/// How many finished deletions are remembered, for the clients that wait for their counts.
const FINISHED_MAX: usize = 2 * OPEN_MAX;

impl Portion {
    /// No limit. An entry of the log that names no portion uses this one; other limits keep such an entry small.
    pub(super) const ALL: Self = Self { keys: u32::MAX, bytes: u32::MAX };

    pub(super) fn is_used_up(self) -> bool {
        self.keys == 0 || self.bytes == 0
    }

    /// Subtracts one record of this size.
    pub(super) fn spend(&mut self, bytes: u64) {
        self.keys = self.keys.saturating_sub(1);
        self.bytes = self.bytes.saturating_sub(u32::try_from(bytes).unwrap_or(u32::MAX));
    }
}

impl Deletions {
    /// Finds the first open deletion that hides a record from a read at the revision `at`, and returns its index.
    ///
    /// For example, a deletion at revision 7 hides a record of revision 5 from reads at 7 or later. A read at 6 still
    /// sees that record, and a record that is written at 8 is never hidden.
    pub(crate) fn hiding(&self, key: &[u8], record: &KeyRecord<'_>, at: Revision) -> Option<usize> {
        self.open.iter().position(|deletion| {
            record.revision < deletion.revision
                && deletion.revision <= at
                && deletion.keys.contains(key)
                // The end of a lease hides only the records that were to end with that lease.
                && deletion.lease.is_none_or(|lease| record.end == End::With(lease))
        })
    }

    /// Whether any deletion hides an encoded record from a read at the revision `at`.
    pub(super) fn hides(
        &self,
        key: &[u8],
        encoded: &[u8],
        at: Revision,
    ) -> Result<bool, ReadFault> {
        if self.open.is_empty() {
            return Ok(false);
        }
        Ok(self.hiding(key, &KeyRecord::decode(encoded)?, at).is_some())
    }

    /// Whether an open deletion may still add events for some of these keys to a revision.
    pub(super) fn may_extend(&self, revision: Revision, keys: &KeyRange) -> bool {
        self.open
            .iter()
            .any(|deletion| deletion.revision == revision && deletion.keys.overlaps(keys))
    }

    /// Whether a lease has ended, but some of its keys are still stored.
    pub(super) fn are_of_lease(&self, lease: LeaseId) -> bool {
        self.open.iter().any(|deletion| deletion.lease == Some(lease))
    }

    /// The reply to a client that waits for the deletions of a revision. Once they have all ended, it says how many
    /// keys each has removed. Until then, only `progress` grows, which tells the client that waiting is worthwhile.
    pub(super) fn progress(&self, revision: Revision) -> StrongReply {
        if self.open.iter().any(|deletion| deletion.revision == revision) {
            return StrongReply::Deletion { counts: None, progress: self.steps };
        }

        let counts = self
            .finished
            .iter()
            .filter(|(deleted_at, _)| *deleted_at == revision)
            .map(|(_, count)| *count)
            .collect();
        StrongReply::Deletion { counts: Some(counts), progress: self.steps }
    }

    /// Counts a record that the open deletion at this index removes.
    ///
    /// Returns the deletion as it was before the call. The caller stores the record's event at the returned `position`.
    pub(super) fn count_removed(&mut self, index: usize) -> Deletion {
        let before = self.open[index].clone();
        self.open[index].count += 1;
        self.set_position(before.revision, before.position + 1);
        before
    }

    /// Sets the position of the next event within a revision. A transaction may open several deletions with the same
    /// revision. All of them get the new position, so that no two events share one.
    pub(super) fn set_position(&mut self, revision: Revision, position: u32) {
        for deletion in &mut self.open {
            if deletion.revision == revision {
                deletion.position = position;
            }
        }
    }

    /// Records a step of the oldest deletion, which continues at the key `next`. Without a key, that deletion ends.
    pub(super) fn advance(&mut self, next: Option<Bytes>) {
        self.steps += 1;
        if let Some(next) = next {
            self.open[0].keys.from = next;
            return;
        }

        let Deletion { revision, count, .. } = self.open.remove(0);
        self.finished.push((revision, count));
        let excess = self.finished.len().saturating_sub(FINISHED_MAX);
        self.finished.drain(..excess);
    }
}
