//! Checks that all answers to batches, transactions, scans and watches of `strong` agree with one sequence of states.
//!
//! Each change of a shard has a number, its *revision*, and almost every answer says at which revision it was made. So
//! no search for an order is needed. The history has each request with its outcome as an *exchange*, and the check has
//! three parts:
//!
//! 1. [`replay`] follows the *complete* watcher, a client that asks for all changes, and so rebuilds the records of
//!    each revision. Some request must explain each revision, according to a simple [`model`] of the store.
//! 2. This file compares every other answer with the records of its revision. An answer also must not be older than
//!    the *floor* of its request: the highest revision that any answer had shown before the request began.
//! 3. If compaction overtakes the watcher, the replay lacks some revisions, and step 2 accepts any records for those.
//!    [`sightings`] then still compares the answers with each other.

pub mod model;
mod replay;
mod sightings;

use alloc::format;

use bytes::Bytes;
use kv_core::model::auth::KeyRange;
use kv_core::model::error::{Conflict, RequestError};
use kv_core::model::id::Revision;
use kv_core::model::request::Reply;
use kv_core::model::request::strong::{
    KeyChange, LeaseAction, Range, Record, StrongReply, StrongRequest, WriteOperation,
};

use crate::check::Evidence;
use crate::check::consistency::{Guarantee, Violation};
use crate::clients::history::Exchange;
use crate::clients::mixed::strong_watch::COMPLETE;
use model::{
    Execution, are_alike, as_in_model, is_in_page, is_met, list, listing_without_time, without_time,
};
use replay::Replay;

pub(super) fn check(run: &Evidence<'_>) -> Option<Violation> {
    let Exchange { request, called, outcome, .. } = find_impossible(run)?;
    let why = format!("at {} µs, {request:?} ends with {outcome:?}", called.0);
    run.violation(Guarantee::Linearizability, format!("{why}, which the model contradicts"))
}

/// Finds an exchange whose outcome is impossible.
fn find_impossible<'a>(run: &Evidence<'a>) -> Option<&'a Exchange> {
    let exchanges = run.history.exchanges();

    // The complete watch comes first, because it tells the records of each revision.
    let mut replay = Replay::new(exchanges);
    for watch in run.history.of_kind(COMPLETE) {
        let is_explained = replay.add_and_check(watch);
        if !is_explained {
            return Some(watch);
        }
    }

    for (number, exchange) in exchanges.iter().enumerate() {
        if exchange.kind != COMPLETE && !agrees(&replay, number, exchange) {
            return Some(exchange);
        }
    }
    sightings::contradiction(&replay)
}

/// Whether the outcome of an exchange is possible. `number` is its position in the history.
fn agrees(replay: &Replay<'_>, number: usize, exchange: &Exchange) -> bool {
    // Other requests are outside the model.
    let Some(request) = exchange.strong() else { return true };
    let reply = match &exchange.outcome {
        Ok(Reply::Strong(reply)) => reply,
        Ok(_) => return false,
        Err(RequestError::Conflict(conflict)) => {
            return conflict_agrees(replay, exchange, request, conflict);
        }
        // Other errors, such as a timeout, claim nothing about the records.
        Err(_) => return true,
    };

    let is_stale = exchange.revision().is_some_and(|revision| revision < replay.floor(exchange));
    match (request, reply) {
        (StrongRequest::Watch { after, .. }, StrongReply::Changes { changes, upto }) => {
            // A watch without `after` begins at the current revision, so its first answer must have no changes.
            watch_agrees(replay, after.unwrap_or(*upto), changes, *upto)
        }
        // The next revision with changes is too large for one answer. So there must be no changes before it.
        (StrongRequest::Watch { after: Some(after), .. }, StrongReply::Divided(revision)) => {
            after < revision && watch_agrees(replay, *after, &[], revision.previous())
        }
        // A watcher fetches some of the changes of such a large revision.
        (StrongRequest::ChangesOf { revision, .. }, StrongReply::ChangesOf { changes, .. }) => {
            let known = replay.changes_at(*revision);
            known.is_none_or(|known| {
                changes.iter().all(|change| known.contains(&as_in_model(change)))
            })
        }
        // Only a watch may lag behind the answers that other clients already have.
        _ if is_stale => false,
        (StrongRequest::Write { operations, .. }, _) => {
            batch_agrees(replay, exchange, operations, reply)
        }
        (StrongRequest::Transact { transaction, .. }, StrongReply::Outcome(outcome))
            if transaction.writes() =>
        {
            // This request must be the one that has made the revision. The replay has then checked its answer.
            let revision = outcome.revision;
            let is_missed_by_replay = replay.changes_at(revision).is_none();
            is_missed_by_replay || replay.author(revision) == Some(number)
        }
        (StrongRequest::Lease { id, action, .. }, StrongReply::Lease { revision, .. }) => {
            // After a lease is revoked, none of its keys may be left.
            let is_leased = |record: &Record| record.lease == Some(*id);
            let has_keys =
                replay.records_at(*revision).is_some_and(|records| records.values().any(is_leased));
            let is_revoked = *action == LeaseAction::Revoke;
            !(is_revoked && has_keys)
        }
        (StrongRequest::Compact { .. }, StrongReply::Revision(_)) => true,
        _ => read_agrees(replay, request, reply),
    }
}

/// Whether a read has found the records of its revision. If the replay lacks that revision, any records agree.
fn read_agrees(replay: &Replay<'_>, request: &StrongRequest, reply: &StrongReply) -> bool {
    match (request, reply) {
        (StrongRequest::Get { key, .. }, StrongReply::Value { record, revision }) => {
            // The model does not track how much of a time to live is left, so `without_time` sets that to zero.
            let found = record.as_ref().map(without_time);
            replay.records_at(*revision).is_none_or(|records| records.get(key) == found.as_ref())
        }
        (StrongRequest::Scan { after, .. }, StrongReply::Page { records, next, revision }) => {
            page_agrees(replay, after.as_ref(), records, next.as_ref(), *revision)
        }
        (StrongRequest::Range { range, .. }, StrongReply::Part { listing, next, revision }) => {
            // A long answer ends early, and then covers the range only up to its last key.
            let mut covered = Range::clone(range);
            if let Some(last) = next {
                covered.keys.to = KeyRange::of_key(last).to;
            }

            let found = listing_without_time(&listing.clone().finished(range));
            // A read may ask for an earlier revision than the shard's current one, which the answer names.
            let at = range.revision.unwrap_or(*revision);
            at <= *revision
                && replay.records_at(at).is_none_or(|records| list(records, &covered) == found)
        }
        // A transaction that only reads must give the same results in the model.
        (StrongRequest::Transact { transaction, .. }, StrongReply::Outcome(outcome)) => {
            let Some(records) = replay.records_at(outcome.revision) else { return true };
            let past = |revision| replay.records_at(revision);
            // The model takes the revision that changes would get, which is the next one.
            Execution::of(&transaction.0, records, &past, outcome.revision.next())
                .is_some_and(|expected| are_alike(&expected.effects, &outcome.effects))
        }
        _ => false,
    }
}

/// Whether a page of a scan lists exactly the records after the key `after`, and up to the key `last`.
fn page_agrees(
    replay: &Replay<'_>,
    after: Option<&Bytes>,
    page: &[(Bytes, Record)],
    last: Option<&Bytes>,
    revision: Revision,
) -> bool {
    let is_covered = |key: &Bytes| is_in_page(key, after, last);
    // The last page has no `last`. Any other page must end after the key at which it began.
    let advances = last.is_none() || after < last;
    let is_sorted = page.is_sorted_by(|(key, _), (next_key, _)| key < next_key);
    if !advances || !is_sorted || !page.iter().all(|(key, _)| is_covered(key)) {
        return false;
    }

    let Some(records) = replay.records_at(revision) else { return true };
    let expected = records.clone().into_iter().filter(|(key, _)| is_covered(key));
    let found = page.iter().map(|(key, record)| (key.clone(), without_time(record)));
    expected.eq(found)
}

/// Whether a batch has found the records that its answer reports, and has made the right changes.
fn batch_agrees(
    replay: &Replay<'_>,
    exchange: &Exchange,
    batch: &[WriteOperation],
    reply: &StrongReply,
) -> bool {
    match *reply {
        StrongReply::Written { revision, ref replaced } => {
            // `before` is the revision at which the batch has checked its conditions. For each operation, `replaced`
            // has the revision at which its key was last written by then, or `None` if the key was absent.
            let before = model::revision_before(exchange).unwrap_or(revision);
            let has_met_conditions = batch.iter().zip(replaced).all(|(operation, &found)| {
                is_met(operation.condition, found)
                    && may_find(replay, &operation.key, found, before)
            });
            if before < replay.floor(exchange) || !has_met_conditions {
                return false;
            }

            // The changes can be compared only if the batch has made a revision, and the replay knows it.
            match (replay.records_at(before), replay.changes_at(revision)) {
                (Some(records), Some(changes)) if before < revision => {
                    let expected = model::batch(batch, records, revision);
                    expected.is_some_and(|expected| expected == changes)
                }
                _ => true,
            }
        }
        StrongReply::Unmet { operation, found } => {
            // The answer must name an operation of the batch.
            let Some(unmet) = batch.get(operation as usize) else { return false };

            // This answer has no revision. So the key must have been as the answer says at one of the revisions that
            // the shard may have had while the request was open.
            let first = replay.floor(exchange);
            let last = ceiling(replay, exchange);
            let mut revisions = (first.0..=last.0).map(Revision);
            !is_met(unmet.condition, found)
                && revisions.any(|at| may_find(replay, &unmet.key, found, at))
        }
        _ => false,
    }
}

/// Whether a key may have been last written at the revision `found` when the shard was at the revision `at`. `None`
/// means that the key was absent.
fn may_find(replay: &Replay<'_>, key: &Bytes, found: Option<Revision>, at: Revision) -> bool {
    replay
        .records_at(at)
        .is_none_or(|records| records.get(key).map(|record| record.revision) == found)
}

/// An upper bound for the revision of the shard when an exchange ended: the revision in the answer to a later request.
/// Watchers do not count, because they may lag behind. Without such an answer, there is no bound.
fn ceiling(replay: &Replay<'_>, exchange: &Exchange) -> Revision {
    replay
        .exchanges()
        .iter()
        .filter(|other| exchange.ended < other.called && !other.is_of_strong_watcher())
        .find_map(|later| later.revision())
        .unwrap_or(Revision(u64::MAX))
}

/// Whether a watch reports the same changes as the complete watch, in the revisions after `after` and up to `upto`.
fn watch_agrees(
    replay: &Replay<'_>,
    after: Revision,
    changes: &[KeyChange],
    upto: Revision,
) -> bool {
    let is_in_order = changes.is_sorted_by_key(|change| change.revision);
    let is_in_range =
        changes.iter().all(|change| after < change.revision && change.revision <= upto);
    if !is_in_order || !is_in_range {
        return false;
    }

    (after.0 + 1..=upto.0).map(Revision).all(|revision| {
        let reported = changes.iter().filter(|change| change.revision == revision).map(as_in_model);
        replay.changes_at(revision).is_none_or(|known| reported.eq(known.iter().cloned()))
    })
}

/// Whether a request may be refused with this conflict.
fn conflict_agrees(
    replay: &Replay<'_>,
    exchange: &Exchange,
    request: &StrongRequest,
    conflict: &Conflict,
) -> bool {
    match (conflict, request) {
        // Whether a watch may fail with a conflict is left to the check of failed requests.
        (_, StrongRequest::Watch { .. }) => true,
        // These requests name no old revision and no lease, so they cannot conflict.
        (_, StrongRequest::Get { .. } | StrongRequest::Scan { .. }) => false,
        (_, StrongRequest::Write { .. }) => false,
        // `FutureRevision` says that the shard is only at `current`. That revision must not be below the floor, and a
        // range must have asked for a later one.
        (Conflict::FutureRevision { current }, StrongRequest::Range { range, .. }) => {
            replay.floor(exchange) <= *current
                && range.revision.is_some_and(|asked| *current < asked)
        }
        (Conflict::FutureRevision { current }, _) => replay.floor(exchange) <= *current,
        // The refusal names the `oldest` revision that is left, so the read must have asked for an earlier one.
        (Conflict::Compacted { oldest }, StrongRequest::Range { range, .. }) => {
            range.revision.is_some_and(|asked| asked < *oldest)
        }
        // The lease must have had a reason to end by then. `None` accepts a revocation at any revision.
        (Conflict::NoLease { lease }, _) => replay.may_have_ended(*lease, None, exchange.ended),
        // The model knows nothing that would rule out these two conflicts. Any other is wrong here.
        _ => matches!(conflict, Conflict::Compacted { .. } | Conflict::NothingToKeep),
    }
}
