//! A small application for a client on the web page: it watches a strong key, and shows whether it skips any change.
//!
//! The watcher asks again and again for the changes after its *position*, the last revision that it has reached. After
//! a failure, it either resumes there or begins anew at the current revision, as the reader has chosen in `Habits`. To
//! count what it has skipped, [`Watcher::follow`] collects all acknowledged writes of the key from the simulator.

use bytes::Bytes;
use kv_core::model::error::{Conflict, RequestError};
use kv_core::model::id::{Revision, ShardId};
use kv_core::model::request::Reply;
use kv_core::model::request::strong::StrongReply;
use kv_core::model::time::Micros;
use kv_sim::{ClientOperation, Outcome, Verb, World};

use super::job::{BACKOFF, Next, Reaction};
use crate::run::answer::outcome_word;
use crate::run::cluster::Cluster;
use crate::run::habits::Habits;
use crate::scene::Tone;
use crate::words::text;

/// How long a watcher waits after an answer without changes.
const IDLE_PAUSE: Micros = Micros::from_millis(100);

#[derive(Clone)]
pub(super) struct Watcher {
    key: Bytes,
    shard: ShardId,
    /// The revision after which the watcher asks for changes. `None` begins at the current one.
    position: Option<Revision>,
    /// The revisions that the watcher has covered. Unlike `position`, this survives a failure. `None` until the first
    /// answer.
    covered: Option<CoveredRevisions>,
    /// The revisions of the changes that the watcher has seen, ascending.
    seen: Vec<Revision>,
    /// The revisions of the acknowledged writes of the key, ascending.
    written: Vec<Revision>,
    /// The number of the simulator's first operation that has no outcome yet, and so may still add to `written`.
    first_open: u64,
}

/// The revision at which a watcher began, and the last one that it has reached.
#[derive(Clone, Copy)]
struct CoveredRevisions {
    first: Revision,
    last: Revision,
}

/// How many acknowledged writes a watcher has seen, and how many it has skipped.
#[derive(Clone, Copy, Default)]
pub(super) struct WatchCounts {
    pub(super) seen: u64,
    pub(super) skipped: u64,
}

impl Watcher {
    pub(super) fn new(cluster: &Cluster) -> Self {
        let shard = cluster.world.layout().and_then(|layout| layout.shard_of(cluster.key()));
        Self {
            key: Bytes::copy_from_slice(cluster.key()),
            shard: shard.unwrap_or(ShardId(0)),
            position: None,
            covered: None,
            seen: Vec::new(),
            written: Vec::new(),
            first_open: 0,
        }
    }

    pub(super) fn request(&self) -> ClientOperation {
        ClientOperation::strong(self.key.clone(), Verb::Watch(self.shard, self.position))
    }

    /// Takes the outcome of the last request. Returns what the client shows, and when it asks again.
    pub(super) fn answer(&mut self, outcome: &Outcome, habits: Habits) -> Reaction {
        let Ok(Reply::Strong(StrongReply::Changes { changes, upto })) = outcome else {
            // If the shard has discarded the changes after the position, the watcher cannot resume.
            let is_gone =
                matches!(outcome, Err(RequestError::Conflict(Conflict::Compacted { .. })));
            if is_gone || !habits.resuming {
                self.position = None;
            }
            let is_read = true;
            return Reaction::tell(outcome_word(is_read, outcome), Next::Pause(BACKOFF));
        };

        let has_just_begun = self.position.is_none();
        self.position = Some(*upto);
        let first = self.covered.map_or(*upto, |covered| covered.first);
        self.covered = Some(CoveredRevisions { first, last: *upto });
        for change in changes {
            insert_sorted(&mut self.seen, change.revision);
        }

        let Some(latest) = changes.last() else {
            // The first answer only tells the watcher where it begins, so it asks again at once.
            let next = if has_just_begun { Next::Request } else { Next::Pause(IDLE_PAUSE) };
            return Reaction::silent(next);
        };
        let value = match &latest.record {
            Some(record) => text(&record.value),
            None => "nothing".into(),
        };
        Reaction::tell(Tone::New.word(value), Next::Request)
    }

    /// Notes the writes of its key that have been acknowledged since the last call.
    pub(super) fn follow(&mut self, world: &World) {
        // Operations end in any order, so the next call must begin again at the first one that is still open.
        let mut has_met_open = false;
        for record in world.operations_since(self.first_open) {
            has_met_open |= record.outcome.is_none();
            if !has_met_open {
                self.first_open = record.number + 1;
            }

            if let Some((_, Ok(Reply::Strong(StrongReply::Written { revision, .. })))) =
                record.outcome
                && *record.operation.key() == self.key
                && record.operation.value().is_some()
            {
                insert_sorted(&mut self.written, revision);
            }
        }
    }

    pub(super) fn counts(&self) -> WatchCounts {
        let mut counts = WatchCounts::default();
        let Some(covered) = self.covered else { return counts };

        // Writes from before the watch do not count. An unseen write counts as skipped only if the watcher has gone
        // past its revision; a later one may still be seen.
        for revision in self.written.iter().filter(|revision| **revision > covered.first) {
            if self.seen.binary_search(revision).is_ok() {
                counts.seen += 1;
            } else if *revision <= covered.last {
                counts.skipped += 1;
            }
        }
        counts
    }
}

/// Adds a revision to an ascending list, unless the list has it.
fn insert_sorted(revisions: &mut Vec<Revision>, revision: Revision) {
    if let Err(index) = revisions.binary_search(&revision) {
        revisions.insert(index, revision);
    }
}
