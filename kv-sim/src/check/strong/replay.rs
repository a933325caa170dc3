//! Rebuilds the records of each revision of `strong` from a watch, and requires a cause for every change.
//!
//! A *revision* is the number of a change to a shard. One simulated client reads all keys, and then watches them. The
//! check of `strong` passes each of its *exchanges* (a request with its outcome) to `add_and_check`. It then uses
//! `records_at` and `changes_at` to test the answers to all other clients.
//!
//! A cause is a transaction or a batch that makes exactly these changes in the [`model`]. That request is then the
//! revision's *author*. The end of a lease or of a time to live is a cause too.
//!
//! The shard may compact revisions away before the watch has seen them. The watcher then reads all keys again, and the
//! revisions in between stay unknown.

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;
use kv_core::model::id::{LeaseId, Revision};
use kv_core::model::request::Reply;
use kv_core::model::request::strong::{
    Detail, Effect, KeyChange, LeaseAction, Lifetime, Record, Step, StrongReply, StrongRequest,
};
use kv_core::model::time::Mono;

use super::model::{
    self, Execution, Records, apply, are_alike, as_in_model, listing_without_time, without_time,
};
use crate::clients::history::Exchange;
use crate::clients::mixed::transactions::AUTHOR;
use crate::testbed::clock::Clocks;

/// What the watch has seen.
#[derive(Default)]
pub(super) struct Replay<'a> {
    /// The exchanges of all clients, among which the causes must be.
    exchanges: &'a [Arc<Exchange>],
    /// The answers that showed a higher revision than all before them, in order.
    progress: Vec<Progress>,
    /// The records after each revision that has changed them, or at which the watch has begun.
    states: BTreeMap<Revision, State>,
    /// The changes of each revision that the watch has reported.
    changes: BTreeMap<Revision, Vec<KeyChange>>,
    /// The position in `exchanges` of the request that has put the values of a revision.
    authors: BTreeMap<Revision, usize>,
    /// The changes so far of a revision that is too large for one answer.
    partial_revision: Vec<KeyChange>,
}

/// An answer has shown at this time that the shard had reached this revision.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Progress {
    at: Mono,
    revision: Revision,
}

struct State {
    records: Records,
    /// The last revision at which the records are known to be the same.
    valid_upto: Revision,
}

impl<'a> Replay<'a> {
    pub(super) fn new(exchanges: &'a [Arc<Exchange>]) -> Self {
        let mut progress = Vec::new();
        for exchange in exchanges {
            if let Some(revision) = exchange.revision() {
                progress.push(Progress { at: exchange.ended, revision });
            }
        }
        progress.sort_unstable();
        // Keep only the answers that raise the highest revision so far.
        progress.dedup_by(|later, earlier| later.revision <= earlier.revision);

        Self { exchanges, progress, ..Self::default() }
    }

    pub(super) fn exchanges(&self) -> &'a [Arc<Exchange>] {
        self.exchanges
    }

    // What is known about a revision.

    /// The *floor* of an exchange: the highest revision that any answer had shown before it began.
    pub(super) fn floor(&self, exchange: &Exchange) -> Revision {
        let earlier = self.progress.partition_point(|progress| progress.at < exchange.called);
        self.progress[..earlier].last().map_or(Revision(0), |progress| progress.revision)
    }

    /// When an answer first proved that a revision exists. Panics unless some answer has shown it or a later one.
    fn proven_at(&self, revision: Revision) -> Mono {
        let first = self.progress.partition_point(|progress| progress.revision < revision);
        self.progress[first].at
    }

    /// The records of a revision; `None` if the watch has missed it.
    pub(super) fn records_at(&self, revision: Revision) -> Option<&Records> {
        let (_, state) = self.states.range(..=revision).next_back()?;
        (revision <= state.valid_upto).then_some(&state.records)
    }

    /// The changes of a revision; `None` if the watch has missed it.
    pub(super) fn changes_at(&self, revision: Revision) -> Option<&[KeyChange]> {
        if let Some(changes) = self.changes.get(&revision) {
            return Some(changes);
        }

        // A revision that the watch has passed without a report has changed none of the watched keys. Such a revision
        // has no entry of its own in `states`, but an earlier entry is still valid for it.
        let is_unchanged =
            self.records_at(revision).is_some() && !self.states.contains_key(&revision);
        if is_unchanged { Some(&[]) } else { None }
    }

    pub(super) fn author(&self, revision: Revision) -> Option<usize> {
        self.authors.get(&revision).copied()
    }

    // Adding the answers to the watch.

    /// Adds what the watch has learned from an exchange. Returns whether each revision has a cause.
    pub(super) fn add_and_check(&mut self, exchange: &Exchange) -> bool {
        // A failure teaches nothing.
        let Some(reply) = exchange.reply() else { return true };
        match (exchange.strong(), reply) {
            // The watcher has read all keys, because it begins or starts over.
            (_, StrongReply::Outcome(read)) => {
                self.start_over(read.revision, &read.effects);
                true
            }
            (Some(StrongRequest::Watch { after, .. }), StrongReply::Changes { changes, upto }) => {
                // A watch without `after` begins at the present, which is `upto`.
                self.add_revisions(after.unwrap_or(*upto), changes, *upto)
            }
            // The next revision with changes is too large for one answer. The watcher will fetch it in parts.
            (_, StrongReply::Divided(revision)) => {
                self.note_unchanged(revision.previous());
                true
            }
            (
                Some(&StrongRequest::ChangesOf { revision, from, .. }),
                StrongReply::ChangesOf { changes, next },
            ) => {
                // `from` is the position of this part, so 0 is the first one. An earlier attempt may have left parts.
                if from == 0 {
                    self.partial_revision.clear();
                }
                self.partial_revision.extend_from_slice(changes);

                let is_last_part = next.is_none();
                if is_last_part { self.add_parts(revision) } else { true }
            }
            // The watcher sends no other requests, so any other reply is wrong.
            _ => false,
        }
    }

    /// Begins again with a read of all keys. The replica that has served the read may be behind the watch. The states
    /// after `revision` are then dropped, and the watch reports those revisions again.
    fn start_over(&mut self, revision: Revision, effects: &[Effect]) {
        let listings = effects.iter().filter_map(Effect::listing);
        let records = listings.flat_map(|listing| listing_without_time(listing).records).collect();

        drop(self.states.split_off(&revision));
        self.states.insert(revision, State { records, valid_upto: revision });
    }

    /// Adds the changes in one answer to the watch. Returns whether they are in order, and all have a cause.
    fn add_revisions(&mut self, after: Revision, reported: &[KeyChange], upto: Revision) -> bool {
        let mut last = after;
        for changes in reported.chunk_by(|one, next| one.revision == next.revision) {
            let revision = changes[0].revision;
            self.note_unchanged(revision.previous());

            let is_in_order = last < revision && revision <= upto;
            if !is_in_order || !self.add(revision, changes) {
                return false;
            }
            last = revision;
        }

        self.note_unchanged(upto);
        true
    }

    /// Adds a revision whose last part has arrived. Returns whether it has a cause.
    fn add_parts(&mut self, revision: Revision) -> bool {
        let changes = core::mem::take(&mut self.partial_revision);
        if changes.is_empty() {
            self.note_unchanged(revision);
            return true;
        }
        self.add(revision, &changes)
    }

    /// Notes that the latest records are still the same at a later revision.
    fn note_unchanged(&mut self, upto: Revision) {
        if let Some(state) = self.states.values_mut().next_back() {
            state.valid_upto = upto.max(state.valid_upto);
        }
    }

    /// Adds the changes of a revision. Returns whether they have a cause.
    fn add(&mut self, revision: Revision, reported: &[KeyChange]) -> bool {
        // A watch must not skip a revision.
        let Some(before) = self.records_at(revision.previous()) else { return false };

        // Each change must report the record that it has really replaced. The model does not track how much of a time
        // to live is left, so `as_in_model` and `without_time` set that to zero.
        let changes: Vec<KeyChange> = reported.iter().map(as_in_model).collect();
        let mut records = before.clone();
        for (change, KeyChange { previous, .. }) in changes.iter().zip(reported) {
            let replaced = apply(&mut records, change);
            if let Some(previous) = previous
                && Some(without_time(previous)) != replaced
            {
                return false;
            }
        }

        // The cause must have begun by the time at which an answer first showed this revision.
        let now = self.proven_at(revision);
        let author = self.exchanges.iter().position(|exchange| {
            exchange.called <= now && self.has_made(exchange, before, &changes)
        });
        let has_cause = match author {
            None => self.is_expiry(before, &changes, now),
            // Different requests can make the same deletes. So there is a cause, but its author stays unknown.
            Some(_) if changes.iter().all(|change| change.record.is_none()) => true,
            Some(author) => self.note_author(revision, author),
        };

        self.states.insert(revision, State { records, valid_upto: revision });
        self.changes.insert(revision, changes);
        has_cause
    }

    // Finding the cause of a revision.

    /// Notes which request has made a revision. Returns false if that is impossible: the revision already has another
    /// author, or the request has already made another revision.
    fn note_author(&mut self, revision: Revision, author: usize) -> bool {
        // The watch sees a revision again if it has started over on a replica that is behind.
        let earlier = self.authors.insert(revision, author);
        let revisions_made = self.authors.values().filter(|other| **other == author).count();
        earlier.is_none_or(|earlier| earlier == author) && revisions_made == 1
    }

    /// Whether a request can be the author of these changes. The model must make exactly these changes from the records
    /// `before`, and the request's answer, if it has one, must agree.
    fn has_made(&self, exchange: &Exchange, before: &Records, changes: &[KeyChange]) -> bool {
        let revision = changes[0].revision;
        let existed_before_call = revision <= self.floor(exchange);
        if !may_have_made(exchange, revision) || existed_before_call {
            return false;
        }

        // Any request but a transaction counts as a batch. If it is not one, it has no operations, and cannot match.
        let Some(StrongRequest::Transact { transaction, .. }) = exchange.strong() else {
            let expected = model::batch(exchange.batch(), before, revision);
            return expected.is_some_and(|expected| expected == changes);
        };

        // Every simulated transaction that writes also puts its number under the key `AUTHOR`. So changes without that
        // key were not made by a transaction.
        if !changes.iter().any(|change| change.key == AUTHOR) {
            return false;
        }

        // The model returns `None` for a transaction that must be refused. Such a transaction changes nothing.
        let past = |at| self.records_at(at);
        let Some(expected) = Execution::of(&transaction.0, before, &past, revision) else {
            return false;
        };

        let is_answer_right = match &exchange.outcome {
            Ok(Reply::Strong(StrongReply::Outcome(outcome))) => {
                are_alike(&expected.effects, &outcome.effects)
            }
            Ok(_) => false,
            // The answer was lost, so there is nothing to compare.
            Err(_) => true,
        };
        is_answer_right && are_same_changes(&transaction.0, &expected.changes, changes)
    }

    /// Whether these changes delete all keys of a lease that may have ended, or keys that may have expired.
    fn is_expiry(&self, before: &Records, changes: &[KeyChange], now: Mono) -> bool {
        // An expiry does nothing but delete existing records.
        let mut deleted = Vec::new();
        for change in changes {
            match before.get(&change.key) {
                Some(record) if change.record.is_none() => deleted.push(record),
                _ => return false,
            }
        }

        // Without a lease, each key must have reached the end of its own time to live.
        let Some(lease) = deleted[0].lease else {
            let mut pairs = changes.iter().zip(deleted);
            return pairs.all(|(change, record)| self.may_have_expired(&change.key, record, now));
        };

        // The end of a lease deletes exactly the keys of that lease.
        let deleted_keys = by_key(changes).into_iter().map(|change| &change.key);
        let keys_of_lease =
            before.iter().filter(|(_, record)| record.lease == Some(lease)).map(|(key, _)| key);
        deleted_keys.eq(keys_of_lease) && self.may_have_ended(lease, Some(changes[0].revision), now)
    }

    /// Whether a lease may have ended by `now`. That is so if a request may have revoked it, at this `revision` if one
    /// is given. It is also so if no grant or renewal guarantees that the lease is still alive.
    pub(super) fn may_have_ended(
        &self,
        lease: LeaseId,
        revision: Option<Revision>,
        now: Mono,
    ) -> bool {
        let mut is_kept_alive = false;
        for exchange in self.exchanges {
            let Some(StrongRequest::Lease { id, action, .. }) = exchange.strong() else { continue };
            if *id != lease || now < exchange.called {
                continue;
            }

            if *action == LeaseAction::Revoke {
                if revision.is_none_or(|revision| may_have_made(exchange, revision)) {
                    return true;
                }
            } else if let Ok(Reply::Strong(StrongReply::Lease { lease, .. })) = &exchange.outcome {
                // A node's clock may run fast. `shortest` is the real time after which the fastest clock ends the
                // lease, and the lease cannot have begun before the call.
                is_kept_alive |= now < exchange.called + Clocks::shortest(lease.granted);
            }
        }
        !is_kept_alive
    }

    /// Whether the time to live of a record may be over by `now`.
    fn may_have_expired(&self, key: &Bytes, record: &Record, now: Mono) -> bool {
        if record.ttl.is_none() {
            return false;
        }

        let is_its_ttl_over = |exchange: &Exchange| {
            lifetimes(exchange, key).any(|lifetime| match lifetime {
                Lifetime::Ttl(ttl) => exchange.called + Clocks::shortest(ttl) <= now,
                _ => false,
            })
        };
        // Use the time to live that the record's author has set, unless the author may have kept an older one.
        if let Some(number) = self.author(record.revision) {
            let author = &self.exchanges[number];
            if lifetimes(author, key).all(|lifetime| lifetime != Lifetime::Unchanged) {
                return is_its_ttl_over(author);
            }
        }

        // It is not known which request has set the time to live, so any may have.
        self.exchanges.iter().any(|exchange| is_its_ttl_over(exchange))
    }
}

/// Whether a watch has reported the changes that the model expects of these steps.
fn are_same_changes(steps: &[Step], expected: &[KeyChange], reported: &[KeyChange]) -> bool {
    let may_be_large = |step: &Step| matches!(step, Step::Delete { previous: Detail::Count, .. });
    if !steps.iter().any(may_be_large) {
        return expected == reported;
    }

    // A shard removes the keys of a large delete in several steps. The later steps come last in the revision, in any
    // order.
    by_key(expected) == by_key(reported) && only_deletes_are_late(expected, reported)
}

/// Whether changes come in the expected order, apart from some deletes at the end.
///
/// For example, "put a, delete b, put c" may be reported as "put a, put c, delete b".
fn only_deletes_are_late(expected: &[KeyChange], reported: &[KeyChange]) -> bool {
    // Each search continues where the last one ended, so it fails at the first change that is out of order.
    let mut remaining = expected.iter();
    // `late` begins at that change.
    let mut late = reported.iter().skip_while(|change| remaining.any(|next| next == *change));
    late.all(|change| change.record.is_none())
}

fn by_key(changes: &[KeyChange]) -> Vec<&KeyChange> {
    let mut sorted = Vec::from_iter(changes);
    sorted.sort_by_key(|change| &change.key);
    sorted
}

/// Whether an exchange was answered with this revision, or has an unknown outcome.
pub(super) fn may_have_made(exchange: &Exchange, revision: Revision) -> bool {
    exchange.revision() == Some(revision) || exchange.is_unknown()
}

/// The lifetimes that a request may give a key.
fn lifetimes(exchange: &Exchange, key: &Bytes) -> impl Iterator<Item = Lifetime> {
    let of_steps = exchange.steps().iter().filter_map(move |step| match step {
        Step::Put { key: put, lifetime, .. } if put == key => Some(*lifetime),
        _ => None,
    });
    let of_batch =
        exchange.batch().iter().filter(move |operation| operation.key == *key).map(model::lifetime);
    of_steps.chain(of_batch)
}
