//! The check that transactions, ranges, leases and watches agree with the model, revision by revision.
//!
//! A watch that was compacted leaves a gap. Answers about revisions in a gap are not checked.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use kv_core::collections::Map;
use kv_core::model::auth::KeyRange;
use kv_core::model::error::{Conflict, RequestError};
use kv_core::model::id::{LeaseId, Revision};
use kv_core::model::request::strong::{
    Effect, Freshness, KeyChange, LeaseAction, Lifetime, Listing, Range, Record, Step, StrongReply,
    StrongRequest,
};
use kv_core::model::time::{Micros, Mono};

use super::model::{Records, Run, apply, list};
use super::{AUTHOR, Call};
use crate::testbed::clock::Clocks;

/// What the watch has seen.
struct Replay<'a> {
    calls: &'a [Call],
    /// The records from a revision on, with the last revision at which they are known to be the same.
    states: Map<Revision, (Records, Revision)>,
    /// The revision that each call has made.
    made: Map<usize, Revision>,
}

/// Checks all answers. The error says which one is wrong.
pub(super) fn check(calls: &[Call]) -> Result<(), String> {
    let mut replay = Replay { calls, states: Map::new(), made: Map::new() };
    calls.iter().try_for_each(|call| replay.follow(call))?;
    match (0..).zip(calls).find(|(number, call)| !replay.agrees_with(*number, call)) {
        Some((_, Call { request, called, outcome, .. })) => Err(format!(
            "at {} µs, {request:?} ends with {outcome:?}, which the model contradicts",
            called.0
        )),
        None => Ok(()),
    }
}

impl Replay<'_> {
    /// Adds what the watch has learned from a call, and requires a cause for each revision.
    fn follow(&mut self, call: &Call) -> Result<(), String> {
        match (&call.request, &call.outcome) {
            (
                StrongRequest::Transact { freshness: Freshness::Stale, .. },
                Ok(StrongReply::Outcome(outcome)),
            ) => {
                let records = outcome
                    .effects
                    .iter()
                    .filter_map(Effect::listing)
                    .flat_map(|it| timeless(it).records);
                self.states.split_off(&outcome.revision);
                self.states.insert(outcome.revision, (records.collect(), outcome.revision));
            }
            (
                StrongRequest::Watch { after: Some(after), .. },
                Ok(StrongReply::Changes { changes, upto }),
            ) => {
                let mut last = *after;
                for changes in changes.chunk_by(|one, next| one.revision == next.revision) {
                    let revision = changes[0].revision;
                    self.extend(revision.previous());
                    if revision <= last
                        || *upto < revision
                        || !self.add(revision, changes, call.answered)
                    {
                        return Err(format!(
                            "after revision {}, the watch reports {changes:?}, which nothing explains",
                            last.0
                        ));
                    }
                    last = revision;
                }
                self.extend(*upto);
            }
            _ => {}
        }
        Ok(())
    }

    fn extend(&mut self, upto: Revision) {
        if let Some((_, known)) = self.states.values_mut().next_back() {
            *known = upto.max(*known);
        }
    }

    fn at(&self, revision: Revision) -> Option<&Records> {
        let (_, (records, known)) = self.states.range(..=revision).next_back()?;
        (revision <= *known).then_some(records)
    }

    /// Adds the changes of a revision, which were known by `now`. Returns whether they have a cause.
    fn add(&mut self, revision: Revision, reported: &[KeyChange], now: Mono) -> bool {
        let Some(before) = self.at(revision.previous()) else { return false };
        let (mut after, mut changes) = (before.clone(), Vec::new());
        for KeyChange { key, record, previous, .. } in reported {
            let change = KeyChange {
                revision,
                key: key.clone(),
                record: record.as_ref().map(without_time),
                previous: None,
            };
            let replaced = apply(&mut after, &change);
            if previous.as_deref().is_some_and(|it| Some(without_time(it)) != replaced) {
                return false;
            }
            changes.push(change);
        }
        let author = after.get(AUTHOR.as_bytes()).filter(|it| it.revision == revision);
        let has_cause =
            match author.and_then(|it| str::from_utf8(&it.value).ok()?.parse::<usize>().ok()) {
                Some(number) => {
                    // The watch sees a revision again if it has started over on a replica that is behind.
                    self.has_made(number, before, &changes)
                        && self.made.insert(number, revision).is_none_or(|it| it == revision)
                }
                None => self.has_ended(before, &changes, now),
            };
        self.states.insert(revision, (after, revision));
        has_cause
    }

    /// Whether the transaction with this number makes these changes, and has said so if it was answered.
    fn has_made(&self, number: usize, before: &Records, changes: &[KeyChange]) -> bool {
        let Some(call @ Call { request: StrongRequest::Transact { transaction, .. }, .. }) =
            self.calls.get(number)
        else {
            return false;
        };
        let (revision, past) = (changes[0].revision, |at| self.at(at));
        let Some(run) = Run::of(&transaction.0, before, &past, revision) else { return false };
        let is_answered_so = match &call.outcome {
            Ok(StrongReply::Outcome(outcome)) => {
                outcome.revision == revision && are_alike(&run.effects, &outcome.effects)
            }
            other => matches!(other, Err(RequestError::Unknown(_))),
        };
        is_answered_so && run.changes == changes && call.floor < revision
    }

    /// Whether these changes delete all keys of a lease that may have ended, or keys that may have expired.
    fn has_ended(&self, before: &Records, changes: &[KeyChange], now: Mono) -> bool {
        let deleted = changes.iter().map(|it| before.get(&it.key).filter(|_| it.record.is_none()));
        let Some(deleted) = deleted.collect::<Option<Vec<&Record>>>() else { return false };
        match deleted[0].lease {
            Some(lease) => {
                let keys =
                    before.iter().filter(|(_, it)| it.lease == Some(lease)).map(|(key, _)| key);
                keys.eq(changes.iter().map(|it| &it.key))
                    && self.may_end(lease, changes[0].revision, now)
            }
            None => changes
                .iter()
                .zip(deleted)
                .all(|(change, record)| record.ttl.is_some() && self.may_expire(change, now)),
        }
    }

    /// Whether a lease may have been revoked at a revision, or may have expired by `now` in spite of all renewals.
    fn may_end(&self, lease: LeaseId, revision: Revision, now: Mono) -> bool {
        let calls = self.calls.iter().filter_map(|call| match call.request {
            StrongRequest::Lease { id, action, .. } if id == lease && call.called <= now => {
                Some((action, call))
            }
            _ => None,
        });
        let revokes = |(action, call): (LeaseAction, &Call)| {
            action == LeaseAction::Revoke
                && (call.revision() == Some(revision)
                    || matches!(call.outcome, Err(RequestError::Unknown(_))))
        };
        let keeps_alive = |(action, call): (LeaseAction, &Call)| match &call.outcome {
            Ok(StrongReply::Lease { lease, .. }) => {
                action != LeaseAction::Revoke && now < call.called + Clocks::shortest(lease.granted)
            }
            _ => false,
        };
        calls.clone().any(revokes) || !calls.clone().any(keeps_alive)
    }

    /// Whether any time to live that a key was given may be over by `now`.
    fn may_expire(&self, change: &KeyChange, now: Mono) -> bool {
        let has_ended = |call: &Call, step: &Step| matches!(step, Step::Put { key, lifetime: Lifetime::Ttl(ttl), .. } if *key == change.key && call.called + Clocks::shortest(*ttl) <= now);
        self.calls.iter().any(|call| matches!(&call.request, StrongRequest::Transact { transaction, .. } if transaction.0.iter().any(|step| has_ended(call, step))))
    }

    fn agrees_with(&self, number: usize, call: &Call) -> bool {
        let is_fresh = call.revision().is_none_or(|revision| call.floor <= revision);
        match (&call.request, &call.outcome) {
            (
                StrongRequest::Watch { .. }
                | StrongRequest::Transact { freshness: Freshness::Stale, .. },
                _,
            ) => true,
            (StrongRequest::Transact { transaction, .. }, Ok(StrongReply::Outcome(outcome)))
                if transaction.writes() =>
            {
                let is_watched = self
                    .at(outcome.revision.previous())
                    .is_some_and(|it| self.at(outcome.revision) == Some(it));
                is_fresh && (self.made.contains_key(&number) || !is_watched)
            }
            (StrongRequest::Transact { transaction, .. }, Ok(StrongReply::Outcome(outcome))) => {
                let past = |at| self.at(at);
                let run =
                    |records| Run::of(&transaction.0, records, &past, outcome.revision.next());
                is_fresh
                    && self.at(outcome.revision).is_none_or(|records| {
                        run(records).is_some_and(|run| are_alike(&run.effects, &outcome.effects))
                    })
            }
            (
                StrongRequest::Range { range, .. },
                Ok(StrongReply::Part { listing, next, revision }),
            ) => {
                let to = next
                    .as_ref()
                    .map_or_else(|| range.keys.to.clone(), |last| KeyRange::of_key(last).to);
                let covered = Range {
                    keys: KeyRange { from: range.keys.from.clone(), to },
                    ..Range::clone(range)
                };
                let records = self.at(range.revision.unwrap_or(*revision));
                is_fresh
                    && range.revision <= Some(*revision)
                    && records.is_none_or(|it| {
                        list(it, &covered) == timeless(&listing.clone().finished(range))
                    })
            }
            (
                StrongRequest::Lease { id, action: LeaseAction::Revoke, .. },
                Ok(StrongReply::Lease { revision, .. }),
            ) => {
                is_fresh
                    && self
                        .at(*revision)
                        .is_none_or(|records| records.values().all(|it| it.lease != Some(*id)))
            }
            (_, Err(RequestError::Conflict(conflict))) => self.is_right(conflict, call),
            _ => is_fresh,
        }
    }

    fn is_right(&self, conflict: &Conflict, call: &Call) -> bool {
        match (conflict, &call.request) {
            (Conflict::FutureRevision { current }, StrongRequest::Range { range, .. }) => {
                call.floor <= *current && Some(*current) < range.revision
            }
            (Conflict::FutureRevision { current }, _) => call.floor <= *current,
            (Conflict::Compacted { oldest }, StrongRequest::Range { range, .. }) => {
                range.revision.is_some_and(|it| it < *oldest)
            }
            (Conflict::NoLease { lease }, _) => {
                let is_revoked = |it: &Call| matches!(it.request, StrongRequest::Lease { id, action: LeaseAction::Revoke, .. } if id == *lease);
                self.calls.iter().any(is_revoked)
                    || self.may_end(*lease, Revision(0), call.answered)
            }
            (conflict, _) => {
                matches!(conflict, Conflict::Compacted { .. } | Conflict::NothingToKeep)
            }
        }
    }
}

fn are_alike(expected: &[Option<Effect>], found: &[Effect]) -> bool {
    let is_alike = |(expected, found): (&Option<Effect>, &Effect)| match (expected, found) {
        (None, _) => true,
        (Some(Effect::Read(one)), Effect::Read(other))
        | (Some(Effect::Put(one)), Effect::Put(other))
        | (Some(Effect::Delete(one)), Effect::Delete(other)) => *one == timeless(other),
        (Some(one), other) => one == other,
    };
    expected.len() == found.len() && expected.iter().zip(found).all(is_alike)
}

fn timeless(listing: &Listing) -> Listing {
    Listing {
        records: listing.records.iter().map(|(key, it)| (key.clone(), without_time(it))).collect(),
        ..*listing
    }
}

fn without_time(record: &Record) -> Record {
    Record { ttl: record.ttl.map(|_| Micros(0)), ..record.clone() }
}
