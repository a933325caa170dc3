//! The background work of the store: when it scrubs, tries a full disk again, and starts jobs. The store itself has no
//! timers, clients or events.

use crate::collections::Set;
use crate::model::event::EventKind;
use crate::model::id::{LogPosition, RequestId};
use crate::model::request::Reply;
use crate::model::time::{Micros, Mono};
use crate::outbox::Outbox;
use crate::storage::disk::Disk;
use crate::storage::{Outcome, Store, Suspect};
use crate::timers::TimerTable;

/// How long after the last sync the node writes a marker that its whole log is durable.
const IDLE: Micros = Micros::from_millis(1_000);

/// How long until a full disk is tried again.
const RETRY: Micros = Micros::from_millis(1_000);

/// How often the next table is read through to find damage.
const SCRUB: Micros = Micros::from_millis(10_000);

#[derive(Clone, Copy, Debug)]
enum Timer {
    Idle,
    Retry,
    Scrub,
}

impl From<Timer> for usize {
    fn from(timer: Timer) -> Self {
        timer as Self
    }
}

#[derive(Clone, Debug)]
pub(super) struct Upkeep {
    timers: TimerTable<3, Timer>,
    /// The requests that wait until the store has reclaimed its space.
    compactions: Set<RequestId>,
}

impl Upkeep {
    pub(super) fn new(now: Mono) -> Self {
        let mut timers = TimerTable::default();
        timers.set(Timer::Scrub, now + SCRUB);
        Self { timers, compactions: Set::new() }
    }

    pub(super) fn compact(&mut self, id: RequestId, store: &mut Store, disk: &mut dyn Disk) {
        self.compactions.insert(id);
        store.end_segment(disk);
        store.reclaim_everything();
    }

    pub(super) fn cancel(&mut self, id: RequestId) {
        self.compactions.remove(&id);
    }

    pub(super) fn on_synced(&mut self, now: Mono) {
        self.timers.set(Timer::Idle, now + IDLE);
    }

    pub(super) fn next_deadline(&self) -> Option<Mono> {
        self.timers.next()
    }

    pub(super) fn on_timer(&mut self, now: Mono, store: &mut Store, disk: &mut dyn Disk) {
        if self.timers.take_due(Timer::Scrub, now) {
            store.scrub();
            store.reclaim_if_due();
            self.timers.set(Timer::Scrub, now + SCRUB);
        }
        if self.timers.take_due(Timer::Retry, now) {
            store.retry(disk);
            store.reclaim_if_due();
        }
        if self.timers.take_due(Timer::Idle, now) {
            // If the disk is full, nothing is lost. The next write leads to another attempt.
            let _ = store.mark_durable(disk);
        }
    }

    /// Starts the jobs of the store, and answers the requests to compact once it has finished.
    pub(super) fn settle(&mut self, now: Mono, store: &mut Store, out: &mut Outbox) {
        if store.wants_retry() && !self.timers.is_set(Timer::Retry) {
            self.timers.set(Timer::Retry, now + RETRY);
        }
        while let Some((id, job)) = store.next_job() {
            out.job(id, job);
        }
        if !self.compactions.is_empty() && !store.is_reclaiming() {
            for id in core::mem::take(&mut self.compactions) {
                out.reply(id, LogPosition::START, Ok(Reply::Done));
            }
        }
    }
}

/// Reports how a job has ended.
pub(super) fn report(outcome: Outcome, out: &mut Outbox) {
    let kind = match outcome {
        Outcome::Flushed { bytes } => EventKind::Flushed { bytes },
        Outcome::Compacted { level, read, written, lost } => {
            for suspect in lost {
                let Suspect { file, offset, .. } = suspect;
                out.event(EventKind::Unreadable { file, offset });
            }
            EventKind::Compacted { level, read: read.1, written: written.1 }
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
