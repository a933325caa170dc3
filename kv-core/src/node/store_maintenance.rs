//! The background work of the store. The store itself has no timers, clients or events, so this part of the node
//! supplies them.
//!
//! Three timers drive the store:
//!
//! - The scrub timer makes it *scrub*: read its next table through in search of damage.
//! - The retry timer makes it try again what has failed for lack of resources, as on a full disk.
//! - The idle timer fires a while after the last sync. The store then appends a record which says that the whole log is
//!   durable.
//!
//! The first two also let the store *reclaim*, if that is due: free the space that replaced and deleted data takes.
//!
//! After each input, [`StoreMaintenance::settle`] hands the store's jobs to the shell, and answers the operators who
//! wait for `kv compact`.

use alloc::collections::BTreeSet;

use crate::format::keys::SHARDS;
use crate::io::outbox::Outbox;
use crate::model::error::RequestError;
use crate::model::event::EventKind;
use crate::model::id::RequestId;
use crate::model::request::Reply;
use crate::model::time::{Micros, Mono};
use crate::model::timers::{self, Timer};
use crate::storage::disk::Disk;
use crate::storage::{Outcome, Store, Suspect};

/// How long after the last sync the node appends a record which says that the whole log is durable.
///
/// Without that record, damage at the end of the log would look like a write that a crash has torn, and would be
/// dropped silently.
const IDLE_AFTER: Micros = Micros::from_millis(1_000);

/// How long until a full disk is tried again.
const RETRY_AFTER: Micros = Micros::from_millis(1_000);

/// How often the next table is read through to find damage.
const SCRUB_INTERVAL: Micros = Micros::from_millis(10_000);

#[derive(Clone, Debug, Default)]
pub(super) struct StoreMaintenance {
    idle_timer: Timer,
    retry_timer: Timer,
    scrub_timer: Timer,
    /// The requests that wait until the store has reclaimed its space.
    compactions: BTreeSet<RequestId>,
}

impl StoreMaintenance {
    pub(super) fn new(now: Mono) -> Self {
        Self { scrub_timer: Timer::at(now + SCRUB_INTERVAL), ..Self::default() }
    }

    /// Begins to free all space that replaced and deleted data takes. [`Self::settle`] answers the request.
    pub(super) fn compact(&mut self, id: RequestId, store: &mut Store, disk: &mut dyn Disk) {
        self.compactions.insert(id);
        // The log contains such data too. It consists of files, the *segments*, and the segment that is being written
        // cannot be freed. So end that one first.
        store.end_segment(disk);
        store.reclaim_everything();
    }

    pub(super) fn cancel(&mut self, id: RequestId) {
        self.compactions.remove(&id);
    }

    pub(super) fn on_synced(&mut self, now: Mono) {
        self.idle_timer.set(now + IDLE_AFTER);
    }

    pub(super) fn next_deadline(&self) -> Option<Mono> {
        timers::next(&[&self.idle_timer, &self.retry_timer, &self.scrub_timer])
    }

    pub(super) fn on_timer(&mut self, now: Mono, store: &mut Store, disk: &mut dyn Disk) {
        if self.scrub_timer.take_due(now) {
            store.scrub();
            // A damaged shard of `strong` is repaired by removing its whole state, and copying a snapshot.
            store.forget_removed_suspects(&[SHARDS], &[SHARDS + 1]);
            store.reclaim_if_due();
            self.scrub_timer.set(now + SCRUB_INTERVAL);
        }
        if self.retry_timer.take_due(now) {
            store.retry(disk);
            store.reclaim_if_due();
        }
        if self.idle_timer.take_due(now) {
            // The record is optional, so a full disk may refuse it. The next sync sets this timer again.
            let _ = store.mark_durable(disk);
        }
    }

    /// Starts the store's jobs, and its *prefetches*: background reads of blocks that some work waits for. Answers the
    /// requests to compact once the store has finished reclaiming, or cannot go on.
    pub(super) fn settle(&mut self, now: Mono, store: &mut Store, out: &mut Outbox) {
        if store.wants_retry() && self.retry_timer.deadline().is_none() {
            self.retry_timer.set(now + RETRY_AFTER);
        }

        // A read that has met damage reports its table through the outbox. The rest of that table is checked next.
        while let Some(table) = out.take_damaged_table() {
            store.scrub_first(table);
        }
        while let Some((id, job)) = store.next_job() {
            out.job(id, job);
        }
        while let Some((id, read)) = store.next_prefetch() {
            out.prefetch(id, read);
        }

        if self.compactions.is_empty() {
            return;
        }
        let result = if store.is_too_full_to_reclaim() {
            Err(RequestError::Full)
        } else if store.is_reclaiming() {
            return;
        } else {
            Ok(Reply::Done)
        };
        for id in core::mem::take(&mut self.compactions) {
            out.reply_at_once(id, result.clone());
        }
    }
}

/// Records the events for a job that has ended.
pub(super) fn report(outcome: Outcome, out: &mut Outbox) {
    let kind = match outcome {
        Outcome::Flushed { bytes } => EventKind::Flushed { bytes },
        Outcome::Compacted { level, read, written, lost } => {
            for damaged_range in lost {
                let Suspect { file, offset, .. } = damaged_range;
                out.event(EventKind::Unreadable { file, offset });
            }
            EventKind::Compacted { level, read: read.bytes, written: written.bytes }
        }
        Outcome::Verified { file, records, damaged_at: None } => {
            EventKind::FileVerified { file, records }
        }
        Outcome::Verified { file, damaged_at, .. } => {
            EventKind::FileDamaged { file, offset: damaged_at }
        }
        Outcome::Unverified { file } => EventKind::FileDamaged { file, offset: None },
    };
    out.event(kind);
}
