//! The mixed clients of `strong`: what they ask, and what they were told.

mod timeline;

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;
use kv_core::collections::Map;
use kv_core::model::auth::KeyRange;
use kv_core::model::error::{RequestError, Unknown};
use kv_core::model::id::{Revision, ShardId};
use kv_core::model::request::strong::{
    Action, Condition, Freshness, KeyChange, Record, StrongReply, StrongRequest, WriteOperation,
};
use kv_core::model::request::{Reply, Request};
use kv_core::model::time::{Micros, Mono};
use kv_core::rng::Rng;
use timeline::Timeline;

use crate::clients::requests::Outcome;
use crate::testbed::Testbed;

/// All keys have this tag, so they share a shard.
const TAG: &str = "{mixed}";
const KEYS: u64 = 5;

/// How long a watch waits for a change.
const WATCH_WAIT: Micros = Micros::from_millis(400);

/// All requests and their answers.
#[derive(Clone, Debug, Default)]
pub(super) struct Revisions {
    calls: Vec<Call>,
    /// The position in `calls` of each client's last request.
    last: Map<usize, usize>,
    /// The highest revision in any answer.
    reached: Revision,
    /// The revision of the last acknowledged write of each key, for conditions.
    written: Map<Bytes, Revision>,
    /// Where the watch continues.
    watched: Option<Revision>,
}

#[derive(Clone, Debug)]
struct Call {
    request: StrongRequest,
    /// A revision that the shard had reached before the call.
    floor: Revision,
    called: Mono,
    answered: Mono,
    outcome: Result<StrongReply, RequestError>,
}

impl Revisions {
    /// Chooses a read, a scan, or a conditional write of one or two keys.
    pub(super) fn draw(
        &mut self,
        client: usize,
        world: &Testbed,
        rng: &mut Rng,
    ) -> (&'static str, Request) {
        let (first, freshness) = (rng.below(KEYS), Freshness::Linearizable);
        let (kind, request) = match rng.below(6) {
            0 => ("strong: get", StrongRequest::Get { key: key(first), freshness }),
            1 => {
                let (after, limit) = (first.checked_sub(1).map(key), rng.between(1, KEYS) as u32);
                (
                    "strong: scan",
                    StrongRequest::Scan {
                        shard: shard_of(TAG, world),
                        prefix: TAG.into(),
                        after,
                        limit,
                        freshness,
                    },
                )
            }
            _ => {
                let keys = (first..first + rng.between(1, 2)).map(|number| key(number % KEYS));
                let operations = keys.map(|key| self.operation(key, rng)).collect();
                ("strong: conditional batch", StrongRequest::Write { operations, session: None })
            }
        };
        (kind, self.call(client, world.now(), request, None))
    }

    /// Asks for the next changes.
    pub(super) fn watch(&mut self, client: usize, world: &Testbed) -> (&'static str, Request) {
        let request = StrongRequest::Watch {
            shard: shard_of(TAG, world),
            keys: KeyRange::of_prefix(TAG.as_bytes()),
            previous: false,
            waits: true,
            after: self.watched,
            limit: 20,
        };
        let wait = Micros(WATCH_WAIT.0 + 8 * world.config().network.latency_max.0);
        ("strong: watch", self.call(client, world.now(), request, Some(wait)))
    }

    fn operation(&self, key: Bytes, rng: &mut Rng) -> WriteOperation {
        let condition = match rng.below(6) {
            0 => Condition::Absent,
            1 => Condition::Present,
            2 => self.written.get(&key).map_or(Condition::Any, |at| Condition::Revision(*at)),
            _ => Condition::Any,
        };
        let ttl = Micros(rng.between(1_000, 1_000_000));
        let action = match rng.below(6) {
            0 => Action::Delete,
            1 => Action::Check,
            choice => Action::Put {
                value: format!("{}", self.calls.len()).into(),
                ttl: (choice == 2).then_some(ttl),
            },
        };
        WriteOperation { key, condition, action }
    }

    fn call(
        &mut self,
        client: usize,
        called: Mono,
        request: StrongRequest,
        timeout: Option<Micros>,
    ) -> Request {
        self.last.insert(client, self.calls.len());
        let (floor, answered, outcome) =
            (self.reached, Mono(u64::MAX), Err(Unknown::NoAnswer.into()));
        self.calls.push(Call { request: request.clone(), floor, called, answered, outcome });
        Request::Strong { request, timeout }
    }

    /// Records the outcome of a client's request.
    pub(super) fn end(&mut self, client: usize, now: Mono, outcome: &Outcome) {
        let Some(call) = self.last.get(&client).and_then(|last| self.calls.get_mut(*last)) else {
            return;
        };
        call.answered = now;
        match outcome {
            Ok(Reply::Strong(reply)) => call.outcome = Ok(reply.clone()),
            Ok(_) => {}
            Err(error) => call.outcome = Err(error.clone()),
        }
        let revision = match &call.outcome {
            Ok(StrongReply::Value { revision, .. } | StrongReply::Page { revision, .. }) => {
                *revision
            }
            Ok(StrongReply::Written { revision, .. }) => {
                self.written.extend(call.operations().iter().map(|it| (it.key.clone(), *revision)));
                *revision
            }
            Ok(StrongReply::Changes { upto, .. }) => *self.watched.insert(*upto),
            // The watch has ended, and a new one begins.
            Err(RequestError::Conflict(_)) if call.operations().is_empty() => {
                return self.watched = None;
            }
            _ => return,
        };
        self.reached = self.reached.max(revision);
    }

    /// Whether the watch has passed every write that was acknowledged before this time.
    pub(super) fn is_watched_since(&self, at: Mono) -> bool {
        let first_later = self.calls.iter().find(|call| at <= call.called);
        first_later.is_some_and(|call| Some(call.floor) <= self.watched)
    }

    /// Checks all answers. The error says which one is wrong.
    pub(super) fn check(&self) -> Result<(), String> {
        let timeline = Timeline::of(&self.calls)?;
        for (number, call) in self.calls.iter().enumerate() {
            if !timeline.agrees_with(number, call) {
                let Call { request, called, outcome, .. } = call;
                return Err(format!(
                    "at {} µs, {request:?} ends with {outcome:?}, which other answers contradict",
                    called.0
                ));
            }
        }
        Ok(())
    }
}

impl Call {
    fn operations(&self) -> &[WriteOperation] {
        match &self.request {
            StrongRequest::Write { operations, .. } => operations,
            _ => &[],
        }
    }

    fn action(&self, key: &Bytes) -> Option<&Action> {
        self.operations().iter().find(|it| it.key == *key).map(|it| &it.action)
    }

    /// Whether one operation of a write that has taken effect is known to have changed its key.
    fn has_changed(&self, place: usize) -> bool {
        match (&self.operations()[place].action, &self.outcome) {
            (Action::Put { .. }, _) => true,
            (Action::Delete, Ok(StrongReply::Written { replaced, .. })) => {
                matches!(replaced.get(place), Some(Some(_)))
            }
            _ => false,
        }
    }

    fn changes(&self) -> &[KeyChange] {
        match &self.outcome {
            Ok(StrongReply::Changes { changes, .. }) => changes,
            _ => &[],
        }
    }

    /// The records in the answer, with their keys.
    fn records(&self) -> Vec<(&Bytes, &Record)> {
        match (&self.request, &self.outcome) {
            (StrongRequest::Get { key, .. }, Ok(StrongReply::Value { record, .. })) => {
                record.iter().map(|it| (key, it)).collect()
            }
            (_, Ok(StrongReply::Page { records, .. })) => {
                records.iter().map(|(key, it)| (key, it)).collect()
            }
            _ => self
                .changes()
                .iter()
                .filter_map(|it| Some((&it.key, it.record.as_ref()?)))
                .collect(),
        }
    }
}

fn key(number: u64) -> Bytes {
    format!("{TAG}{number}").into()
}

pub(super) fn shard_of(tag: &str, world: &Testbed) -> ShardId {
    let layout = (0..world.nodes()).find_map(|node| world.node(node)?.layout());
    layout.and_then(|layout| layout.shard_of(tag.as_bytes())).unwrap_or(ShardId(0))
}

/// Whether a condition is met if a key has this revision, or is absent.
pub(crate) fn is_met(condition: Condition, found: Option<Revision>) -> bool {
    match condition {
        Condition::Any => true,
        Condition::Absent => found.is_none(),
        Condition::Present => found.is_some(),
        Condition::Revision(revision) => found == Some(revision),
    }
}
