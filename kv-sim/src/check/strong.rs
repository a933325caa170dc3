//! Checks that all answers of `strong` to mixed clients and drills agree with one sequence of revisions.
//!
//! [`model`] says what requests mean. [`replay`] follows a watch, and requires a cause for each revision. This file
//! compares each answer with the records of its revision.
//!
//! A watch that was compacted leaves a gap. There, [`gaps`] still compares answers with each other.

mod gaps;
pub(crate) mod model;
mod replay;

use alloc::format;

use bytes::Bytes;
use kv_core::model::auth::KeyRange;
use kv_core::model::error::{Conflict, RequestError};
use kv_core::model::id::Revision;
use kv_core::model::request::Reply;
use kv_core::model::request::strong::{
    KeyChange, LeaseAction, Range, StrongReply, StrongRequest, WriteOperation,
};

use crate::check::Evidence;
use crate::check::consistency::{Guarantee, Violation};
use crate::clients::history::Exchange;
use crate::clients::mixed::strong_watch::{COMPLETE, PLAIN};
use model::{Run, are_alike, bare, is_in_page, is_met, list, timeless, without_time};
use replay::Replay;

pub(super) fn check(run: &Evidence<'_>) -> Option<Violation> {
    let (calls, mut replay) = (run.history.exchanges(), Replay::new(run.history.exchanges()));
    let unexplained = run.history.of_kind(COMPLETE).find(|call| !replay.follow(call));
    let wrong = || (0..calls.len()).find(|it| !agrees(&replay, *it)).map(|it| &*calls[it]);
    let Exchange { request, called, outcome, .. } =
        unexplained.or_else(wrong).or_else(|| gaps::contradiction(&replay))?;
    let why = format!("at {} µs, {request:?} ends with {outcome:?}", called.0);
    run.violation(Guarantee::Linearizability, format!("{why}, which the model contradicts"))
}

/// Whether the outcome of the call at this position is possible.
fn agrees(replay: &Replay<'_>, number: usize) -> bool {
    let call = &replay.calls()[number];
    let Some(request) = call.strong().filter(|_| call.kind != COMPLETE) else { return true };
    let reply = match &call.outcome {
        Ok(Reply::Strong(reply)) => reply,
        Err(RequestError::Conflict(conflict)) => return is_right(replay, conflict, request, call),
        other => return other.is_err(),
    };
    let is_fresh = call.revision().is_none_or(|revision| replay.floor(call) <= revision);
    match (request, reply) {
        (StrongRequest::Watch { after, .. }, StrongReply::Changes { changes, upto }) => {
            watch_agrees(replay, after.unwrap_or(*upto), changes, *upto)
        }
        (StrongRequest::Watch { after: Some(after), .. }, StrongReply::Divided(revision)) => {
            after < revision && watch_agrees(replay, *after, &[], revision.previous())
        }
        (StrongRequest::ChangesOf { revision, .. }, StrongReply::ChangesOf { changes, .. }) => {
            let known = replay.changes_at(*revision);
            known.is_none_or(|known| changes.iter().all(|it| known.contains(&bare(it))))
        }
        _ if !is_fresh => false,
        (StrongRequest::Write { operations, .. }, _) => {
            batch_agrees(replay, call, operations, reply)
        }
        (StrongRequest::Transact { transaction, .. }, StrongReply::Outcome(outcome))
            if transaction.writes() =>
        {
            let revision = outcome.revision;
            replay.changes_at(revision).is_none() || replay.author(revision) == Some(number)
        }
        (StrongRequest::Lease { id, action, .. }, StrongReply::Lease { revision, .. }) => {
            let records = replay.at(*revision).filter(|_| *action == LeaseAction::Revoke);
            records.is_none_or(|records| records.values().all(|it| it.lease != Some(*id)))
        }
        (StrongRequest::Compact { .. }, StrongReply::Revision(_)) => true,
        _ => read_agrees(replay, request, reply),
    }
}

fn read_agrees(replay: &Replay<'_>, request: &StrongRequest, reply: &StrongReply) -> bool {
    match (request, reply) {
        (StrongRequest::Get { key, .. }, StrongReply::Value { record, revision }) => {
            let found = record.as_ref().map(without_time);
            replay.at(*revision).is_none_or(|records| records.get(key) == found.as_ref())
        }
        (StrongRequest::Scan { after, .. }, StrongReply::Page { records, next, revision }) => {
            let is_covered = |key: &Bytes| is_in_page(key, after.as_ref(), next.as_ref());
            let found = records.iter().map(|(key, it)| (key.clone(), without_time(it)));
            let stored = replay.at(*revision).map(|records| records.clone().into_iter());
            (next.is_none() || after < next)
                && records.is_sorted_by(|one, next| one.0 < next.0)
                && records.iter().all(|(key, _)| is_covered(key))
                && stored.is_none_or(|it| it.filter(|(key, _)| is_covered(key)).eq(found))
        }
        (StrongRequest::Range { range, .. }, StrongReply::Part { listing, next, revision }) => {
            let mut covered = Range::clone(range);
            if let Some(last) = next {
                covered.keys.to = KeyRange::of_key(last).to;
            }
            let found = timeless(&listing.clone().finished(range));
            let at = range.revision.unwrap_or(*revision);
            at <= *revision && replay.at(at).is_none_or(|it| list(it, &covered) == found)
        }
        (StrongRequest::Transact { transaction, .. }, StrongReply::Outcome(outcome)) => {
            replay.at(outcome.revision).is_none_or(|records| {
                Run::of(&transaction.0, records, &|at| replay.at(at), outcome.revision.next())
                    .is_some_and(|run| are_alike(&run.effects, &outcome.effects))
            })
        }
        _ => false,
    }
}

fn batch_agrees(
    replay: &Replay<'_>,
    call: &Exchange,
    batch: &[WriteOperation],
    reply: &StrongReply,
) -> bool {
    let may_find = |operation: &WriteOperation, found, at| {
        replay.at(at).is_none_or(|it| it.get(&operation.key).map(|it| it.revision) == found)
    };
    match *reply {
        StrongReply::Written { revision, ref replaced } => {
            let mut pairs = batch.iter().zip(replaced.iter().copied());
            let before = model::revision_before(call).unwrap_or(revision);
            let watched = replay.at(before).zip(replay.changes_at(revision));
            replay.floor(call) <= before
                && pairs
                    .all(|(it, found)| is_met(it.condition, found) && may_find(it, found, before))
                && watched.filter(|_| before < revision).is_none_or(|(records, changes)| {
                    model::batch(batch, records, revision).is_some_and(|it| it == changes)
                })
        }
        StrongReply::Unmet { operation, found } => {
            // This answer has no revision, but that of any later request is an upper bound.
            let is_later =
                |it: &Exchange| call.ended < it.called && ![PLAIN, COMPLETE].contains(&it.kind);
            let last = replay.calls().iter().filter(|it| is_later(it)).find_map(|it| it.revision());
            let mut revisions =
                (replay.floor(call).0..=last.map_or(u64::MAX, |it| it.0)).map(Revision);
            batch.get(operation as usize).is_some_and(|it| {
                !is_met(it.condition, found) && revisions.any(|at| may_find(it, found, at))
            })
        }
        _ => false,
    }
}

/// Whether a watch reports the same changes as the one that the replay has followed.
fn watch_agrees(replay: &Replay<'_>, after: Revision, all: &[KeyChange], upto: Revision) -> bool {
    all.is_sorted_by_key(|it| it.revision)
        && all.iter().all(|it| after < it.revision && it.revision <= upto)
        && (after.0 + 1..=upto.0).map(Revision).all(|revision| {
            let reported = all.iter().filter(|it| it.revision == revision).map(bare);
            replay.changes_at(revision).is_none_or(|known| reported.eq(known.iter().cloned()))
        })
}

fn is_right(replay: &Replay<'_>, conflict: &Conflict, to: &StrongRequest, call: &Exchange) -> bool {
    match (conflict, to) {
        (_, StrongRequest::Watch { .. }) => true,
        (_, StrongRequest::Get { .. } | StrongRequest::Scan { .. }) => false,
        (_, StrongRequest::Write { .. }) => false,
        (Conflict::FutureRevision { current }, StrongRequest::Range { range, .. }) => {
            replay.floor(call) <= *current && Some(*current) < range.revision
        }
        (Conflict::FutureRevision { current }, _) => replay.floor(call) <= *current,
        (Conflict::Compacted { oldest }, StrongRequest::Range { range, .. }) => {
            range.revision.is_some_and(|it| it < *oldest)
        }
        (Conflict::NoLease { lease }, _) => replay.may_end(*lease, None, call.ended),
        _ => matches!(conflict, Conflict::Compacted { .. } | Conflict::NothingToKeep),
    }
}
