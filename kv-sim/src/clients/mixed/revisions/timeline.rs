//! The check that all answers of `strong` agree with one sequence of revisions.
//!
//! Each value is written once, so any answer that shows it tells at which revision its whole batch took effect. That
//! gives a timeline for each key, which every read, condition, page and watch must agree with. A write with an unknown
//! outcome that nobody has seen may explain a difference, and so may a lifetime that can have ended.

use alloc::format;
use alloc::string::String;

use bytes::Bytes;
use kv_core::collections::Map;
use kv_core::model::error::RequestError;
use kv_core::model::id::Revision;
use kv_core::model::request::strong::{
    Action, Condition, KeyChange, Record, StrongReply, StrongRequest, WriteOperation,
};
use kv_core::model::time::Mono;

use super::{Call, KEYS, is_met, key};
use crate::testbed::clock::Clocks;

/// What is known to have happened at each revision.
pub(super) struct Timeline<'a> {
    calls: &'a [Call],
    /// The revision of each write that is known to have taken effect, by its position in `calls`.
    revisions: Map<usize, Revision>,
    /// The changes of each key: the write of a value, or `None` if the key was removed.
    changes: Map<(&'a Bytes, Revision), Option<&'a Call>>,
}

impl<'a> Timeline<'a> {
    /// Fails if an answer has a value that no write explains.
    pub(super) fn of(calls: &'a [Call]) -> Result<Self, String> {
        let mut revisions = Map::new();
        for (number, call) in calls.iter().enumerate() {
            if let Ok(StrongReply::Written { revision, .. }) = call.outcome {
                revisions.insert(number, revision);
            }
        }
        for (key, Record { revision, value, .. }) in calls.iter().flat_map(Call::records) {
            let number = str::from_utf8(value).ok().and_then(|text| text.parse::<usize>().ok());
            let number = number.filter(|number| {
                calls.get(*number).is_some_and(|call| {
                    matches!(call.action(key), Some(Action::Put { .. }))
                        && matches!(
                            call.outcome,
                            Ok(StrongReply::Written { .. }) | Err(RequestError::Unknown(_))
                        )
                })
            });
            if number.is_none_or(|number| revisions.entry(number).or_insert(*revision) != revision)
            {
                return Err(format!(
                    "no write explains {value:?} under {key:?} at revision {}",
                    revision.0
                ));
            }
        }
        let mut changes = Map::new();
        let removals =
            calls.iter().flat_map(Call::changes).filter(|change| change.record.is_none());
        changes.extend(removals.map(|change| ((&change.key, change.revision), None)));
        for (number, revision) in &revisions {
            let call = &calls[*number];
            for operation in call.operations().iter().filter(|it| it.action != Action::Check) {
                changes.insert(
                    (&operation.key, *revision),
                    (operation.action != Action::Delete).then_some(call),
                );
            }
        }
        Ok(Self { calls, revisions, changes })
    }

    /// Whether the outcome of the call at this position is possible.
    pub(super) fn agrees_with(&self, number: usize, call: &Call) -> bool {
        let holds_at = |key, revision, found| self.allows(key, revision, found, call.answered);
        match (&call.request, &call.outcome) {
            (StrongRequest::Get { key, .. }, Ok(StrongReply::Value { record, revision })) => {
                call.floor <= *revision
                    && holds_at(key, *revision, record.as_ref().map(|it| it.revision))
            }
            (
                StrongRequest::Scan { after, .. },
                Ok(StrongReply::Page { records, next, revision }),
            ) => {
                let is_covered = |key: &Bytes| {
                    after.as_ref() < Some(key) && next.as_ref().is_none_or(|last| key <= last)
                };
                let found = |key: &Bytes| {
                    records.iter().find(|(other, _)| other == key).map(|(_, it)| it.revision)
                };
                call.floor <= *revision
                    && (next.is_none() || after < next)
                    && records.is_sorted_by(|one, next| one.0 < next.0)
                    && records.iter().all(|(key, _)| is_covered(key))
                    && (0..KEYS)
                        .map(key)
                        .filter(is_covered)
                        .all(|key| self.allows(&key, *revision, found(&key), call.answered))
            }
            (StrongRequest::Watch { after, .. }, Ok(StrongReply::Changes { changes, upto })) => {
                self.agrees_with_watch(after.unwrap_or(*upto), changes, *upto, call.answered)
            }
            (_, Ok(StrongReply::Written { revision, replaced })) => {
                // A write that changes nothing makes no revision.
                let has_changed = (0..replaced.len()).any(|place| call.has_changed(place));
                let before = if has_changed { revision.previous() } else { *revision };
                call.floor <= before
                    && call.operations().iter().zip(replaced).all(|(operation, found)| {
                        is_met(operation.condition, *found)
                            && holds_at(&operation.key, before, *found)
                    })
            }
            (_, Ok(StrongReply::Unmet { operation, found })) => call
                .operations()
                .get(*operation as usize)
                .is_some_and(|WriteOperation { key, condition, .. }| {
                    let later = self
                        .changes
                        .keys()
                        .map(|(_, at)| *at)
                        .chain(*found)
                        .filter(|at| call.floor < *at);
                    !is_met(*condition, *found)
                        && later.chain([call.floor]).any(|at| holds_at(key, at, *found))
                }),
            (_, Ok(_)) => false,
            // A write whose answer was lost must have met its conditions, too.
            (_, Err(_)) => self.revisions.get(&number).is_none_or(|revision| {
                call.operations().iter().all(
                    |WriteOperation { key, condition, .. }| match condition {
                        Condition::Absent => {
                            self.allows(key, revision.previous(), None, Mono(u64::MAX))
                        }
                        Condition::Revision(found) => {
                            holds_at(key, revision.previous(), Some(*found))
                        }
                        Condition::Any | Condition::Present => true,
                    },
                )
            }),
        }
    }

    /// Whether a watch has reported every known change after a revision, in order, and nothing without a cause.
    fn agrees_with_watch(
        &self,
        after: Revision,
        changes: &[KeyChange],
        upto: Revision,
        now: Mono,
    ) -> bool {
        let is_in_range = |revision: Revision| after < revision && revision <= upto;
        let is_reported = |key: &Bytes, revision| {
            changes.iter().any(|it| it.key == *key && it.revision == revision)
        };
        let mut writes = self.revisions.iter().filter(|(_, revision)| is_in_range(**revision));
        let is_complete = writes.all(|(number, revision)| {
            let call = &self.calls[*number];
            let mut operations = call.operations().iter().enumerate();
            operations
                .all(|(place, it)| !call.has_changed(place) || is_reported(&it.key, *revision))
        });
        let has_cause = |KeyChange { key, revision, record, .. }: &KeyChange| {
            let mut writes = self.revisions.iter().filter(|(_, at)| *at == revision);
            record.is_some()
                || writes
                    .any(|(number, _)| self.calls[*number].action(key) == Some(&Action::Delete))
                || self.may_vanish(
                    key,
                    self.last_change(key, revision.previous()).and_then(|(_, put)| put),
                    now,
                )
        };
        is_complete
            && changes.is_sorted_by_key(|change| change.revision)
            && changes.iter().all(|change| is_in_range(change.revision) && has_cause(change))
    }

    /// Whether a request that has ended by `now` may find this under a key at a revision.
    fn allows(&self, key: &Bytes, revision: Revision, found: Option<Revision>, now: Mono) -> bool {
        match (found, self.last_change(key, revision)) {
            (Some(found), _) if revision < found => false,
            (Some(found), Some((at, put))) if found <= at => found == at && put.is_some(),
            (Some(_), _) => {
                self.unseen(key, now).any(|action| matches!(action, Action::Put { .. }))
            }
            (None, Some((_, put @ Some(_)))) => self.may_vanish(key, put, now),
            (None, _) => true,
        }
    }

    fn last_change(&self, key: &Bytes, upto: Revision) -> Option<(Revision, Option<&'a Call>)> {
        let last = self.changes.iter().rfind(|((other, at), _)| *other == key && *at <= upto);
        last.map(|((_, at), put)| (*at, *put))
    }

    /// Whether the value of a key may be gone without a known change.
    fn may_vanish(&self, key: &Bytes, put: Option<&Call>, now: Mono) -> bool {
        let has_expired = |put: &Call| matches!(put.action(key), Some(Action::Put { ttl: Some(ttl), .. }) if put.called + Clocks::shortest(*ttl) <= now);
        put.is_some_and(has_expired)
            || self
                .unseen(key, now)
                .any(|it| matches!(it, Action::Delete | Action::Put { ttl: Some(_), .. }))
    }

    /// What the writes do with a key that may have taken effect by `now`, although nobody has seen them.
    fn unseen(&self, key: &Bytes, now: Mono) -> impl Iterator<Item = &Action> {
        let is_unseen = move |(number, call): &(usize, &Call)| {
            matches!(call.outcome, Err(RequestError::Unknown(_)))
                && call.called <= now
                && !self.revisions.contains_key(number)
        };
        self.calls
            .iter()
            .enumerate()
            .filter(is_unseen)
            .filter_map(move |(_, call)| call.action(key))
    }
}
