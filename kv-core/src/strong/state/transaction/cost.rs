//! Limits the work of a transaction, so that none keeps a node busy for long.
//!
//! While a transaction runs, its [`Cost`] counts the keys and bytes that it touches. That depends only on the
//! replicated state, so all replicas decide alike. Scans must also skip the store's tombstones, whose number differs
//! between replicas. So one replica checks that work before the transaction enters the log (`check_work_limit`).
//!
//! A large delete *defers* most of its keys to later entries of the log. Until these have run, the delete is *open*,
//! and its records are *hidden*: invisible to reads, but costly to scan.

use crate::format::key_record::full_size;
use crate::model::auth::KeyRange;
use crate::model::error::{Conflict, RequestError};
use crate::model::id::Revision;
use crate::model::request::strong::{Detail, REVISION_BYTES_MAX, Step, Transaction};
use crate::strong::state::{Failure, View, WorkLimit};

/// The most bytes of records that a transaction may examine.
const EXAMINED_BYTES_MAX: u64 = 4 * REVISION_BYTES_MAX;

/// The most store entries that the ranges of a transaction may step over, including tombstones and keys that are newer
/// than the revision that is read.
const SCANNED_MAX: u64 = 500_000;

/// Whether a transaction may leave a part of a delete to later entries of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::strong) enum Deferral {
    Allowed,
    Impossible,
}

/// How much work a transaction has done so far.
#[derive(Clone, Copy)]
pub(super) struct Cost {
    pub(super) work_limit: WorkLimit,
    examined_keys: u64,
    examined_bytes: u64,
    /// The size of the old records that the transaction has overwritten or deleted.
    replaced_bytes: u64,
    pub(super) returned_bytes: u64,
    /// The size of the largest record so far. `check` deducts it, so that a single large value is never too much.
    largest_record: u64,
    /// Whether the transaction has examined records that the open delete of an earlier revision hides. The same
    /// transaction will cost less once later entries have removed them.
    pub(super) will_shrink: bool,
}

impl Cost {
    pub(super) fn new(work_limit: WorkLimit) -> Self {
        Self {
            work_limit,
            examined_keys: 0,
            examined_bytes: 0,
            replaced_bytes: 0,
            returned_bytes: 0,
            largest_record: 0,
            will_shrink: false,
        }
    }

    pub(super) fn examine(&mut self, encoded: &[u8]) {
        let bytes = full_size(encoded);
        self.examined_keys += 1;
        self.largest_record = self.largest_record.max(bytes);
        self.examined_bytes += bytes;
    }

    pub(super) fn replace(&mut self, encoded: &[u8]) {
        let bytes = full_size(encoded);
        self.replaced_bytes += bytes;
        self.largest_record = self.largest_record.max(bytes);
    }

    /// Refuses a transaction that would cost too much after replacing this many further bytes.
    pub(super) fn check_before_replacing(&mut self, bytes: u64) -> Result<(), Failure> {
        let mut expected = Self { replaced_bytes: self.replaced_bytes + bytes, ..*self };
        let result = expected.check();
        if result.is_err() {
            // Keep what the check has noted, because the caller reports whether the limit was near.
            *self = expected;
        }
        result
    }

    /// Refuses a transaction that has cost too much. It is only `Busy` if it may fit once the hidden records are gone.
    pub(super) fn check(&mut self) -> Result<(), Failure> {
        // A single large value must never be too much, so the largest record is deducted: once from the changed bytes,
        // and `ratio` times from the examined bytes, whose limit is that much higher.
        let ratio = EXAMINED_BYTES_MAX / REVISION_BYTES_MAX;
        let examined = self.examined_bytes.saturating_sub(ratio * self.largest_record);
        let changed =
            self.replaced_bytes.max(self.returned_bytes).saturating_sub(self.largest_record);
        let fits = self.work_limit.check_keys(self.examined_keys)
            && self.work_limit.check(examined, EXAMINED_BYTES_MAX)
            && self.work_limit.check(changed, REVISION_BYTES_MAX);

        if fits {
            Ok(())
        } else if self.will_shrink {
            Err(RequestError::Busy.into())
        } else {
            Err(Conflict::TooMuchData.into())
        }
    }
}

impl View<'_> {
    /// Refuses a transaction whose scans would keep a node busy for long, as in a range full of tombstones.
    ///
    /// Replicas drop tombstones at different times, so this must be decided before the transaction is in the log. If
    /// deferral is allowed, the first delete that can be deferred is not charged, because its scan
    /// pauses for other work.
    pub(in crate::strong) fn check_work_limit(
        &mut self,
        transaction: &Transaction,
        deferral: Deferral,
    ) -> Result<(), Conflict> {
        let current = self.info.revision;
        let scanned_max = self.work_limit.scaled(SCANNED_MAX);
        let mut scan_budget = scanned_max as usize;
        let mut has_uncharged_delete = deferral == Deferral::Allowed;

        // Walks through a range as the transaction would, and charges that to the budget.
        let mut charge = |keys: &KeyRange, revision: Option<Revision>| {
            if keys.only_key().is_some() || scan_budget == 0 {
                return;
            }
            let at = revision.unwrap_or(current);
            let mut cost = Cost::new(self.work_limit);
            // Errors are ignored here, because both branches of an `If` are walked, and only one will run. If the
            // transaction reaches this range, it meets the error itself.
            let _ = self.walk(keys, at, &mut scan_budget, &mut |_, encoded| {
                cost.examine(encoded);
                let goes_on = cost.check().is_ok();
                Ok(goes_on)
            });
        };

        for step in &transaction.0 {
            match step {
                Step::If { compares, .. } => {
                    for compare in compares {
                        charge(&compare.keys, None);
                    }
                }
                Step::Read(range) => charge(&range.keys, range.revision),
                // `Detail::Count` asks only for the number of deleted keys, so such a delete can be deferred.
                Step::Delete { keys, previous: Detail::Count }
                    if has_uncharged_delete && keys.only_key().is_none() =>
                {
                    has_uncharged_delete = false;
                }
                Step::Delete { keys, .. } => charge(keys, None),
                Step::Put { .. } => {}
            }
        }

        let scanned = scanned_max - scan_budget as u64;
        // A walk stops when the budget is used up, so a budget of 0 may mean that there was more to scan.
        let fits = self.work_limit.check(scanned, SCANNED_MAX) && scan_budget > 0;
        if fits { Ok(()) } else { Err(Conflict::TooMuchData) }
    }
}
