//! The routine of a watcher: ask for the changes of a strong key, again and again.

use bytes::Bytes;
use kv_core::model::error::{Conflict, RequestError};
use kv_core::model::id::{Revision, ShardId};
use kv_core::model::request::Reply;
use kv_core::model::request::strong::StrongReply;
use kv_core::model::time::Micros;
use kv_sim::{ClientOperation, Outcome, Verb, World};

use super::job::{BACKOFF, Next};
use crate::run::answer::outcome_word;
use crate::run::cluster::Cluster;
use crate::run::habits::Habits;
use crate::scene::{Tone, Word};
use crate::words::text;

/// How long it waits after an answer without changes.
const IDLE: Micros = Micros::from_millis(100);

#[derive(Clone)]
pub(super) struct Watcher {
    key: Bytes,
    shard: ShardId,
    /// The revision after which it asks for changes. `None` begins at the current one.
    position: Option<Revision>,
    /// The first revision from which it has watched, and the last one that it has reached.
    span: Option<(Revision, Revision)>,
    /// The revisions of the changes that it has seen, and of the acknowledged writes. Both ascend.
    seen: Vec<Revision>,
    written: Vec<Revision>,
    /// The number of the first operation that may still become such a write.
    open: u64,
}

impl Watcher {
    pub(super) fn new(cluster: &Cluster) -> Self {
        Self {
            key: Bytes::copy_from_slice(cluster.key()),
            shard: cluster
                .world
                .layout()
                .and_then(|it| it.shard_of(cluster.key()))
                .unwrap_or(ShardId(0)),
            position: None,
            span: None,
            seen: Vec::new(),
            written: Vec::new(),
            open: 0,
        }
    }

    pub(super) fn request(&self) -> ClientOperation {
        ClientOperation::strong(self.key.clone(), Verb::Watch(self.shard, self.position))
    }

    pub(super) fn answer(&mut self, outcome: &Outcome, habits: Habits) -> (Option<Word>, Next) {
        let Ok(Reply::Strong(StrongReply::Changes { changes, upto })) = outcome else {
            let is_gone =
                matches!(outcome, Err(RequestError::Conflict(Conflict::Compacted { .. })));
            self.position = self.position.filter(|_| habits.resuming && !is_gone);
            return (Some(outcome_word(true, outcome)), Next::Pause(BACKOFF));
        };
        let is_first = self.position.replace(*upto).is_none();
        self.span = Some((self.span.map_or(*upto, |(first, _)| first), *upto));
        changes.iter().for_each(|change| insert(&mut self.seen, change.revision));
        let told = changes.last().map(|change| {
            Tone::New
                .word(change.record.as_ref().map_or_else(|| "nothing".into(), |it| text(&it.value)))
        });
        (told, if changes.is_empty() && !is_first { Next::Pause(IDLE) } else { Next::Request })
    }

    /// Notes the writes of its key that have been acknowledged since the last call.
    pub(super) fn follow(&mut self, world: &World) {
        let mut has_met_open = false;
        for record in world.operations_since(self.open) {
            has_met_open |= record.outcome.is_none();
            if !has_met_open {
                self.open = record.number + 1;
            }
            if let Some((_, Ok(Reply::Strong(StrongReply::Written { revision, .. })))) =
                record.outcome
                && *record.operation.key() == self.key
                && record.operation.value().is_some()
            {
                insert(&mut self.written, revision);
            }
        }
    }

    /// How many acknowledged writes it has seen, and how many it has skipped.
    pub(super) fn tally(&self) -> (u64, u64) {
        let Some((first, last)) = self.span else { return (0, 0) };
        let written = || self.written.iter().filter(|revision| **revision > first);
        let unseen = || written().filter(|revision| self.seen.binary_search(revision).is_err());
        let (all, skipped) = (written().count(), unseen().filter(|it| **it <= last).count());
        ((all - unseen().count()) as u64, skipped as u64)
    }
}

fn insert(revisions: &mut Vec<Revision>, revision: Revision) {
    if let Err(position) = revisions.binary_search(&revision) {
        revisions.insert(position, revision);
    }
}
