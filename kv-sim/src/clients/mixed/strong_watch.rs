//! The simulated clients that watch a shard of `strong`, so that checks can compare the changes with the writes.
//!
//! The clients run the same [`ShardWatch`] as a server, but send each request to any node. A `ShardWatch` sends nothing
//! itself: it hands out each request with a label, its *slot*, and takes the answer back under that label.
//!
//! The *position* of a watch is the revision up to which it has received all changes. A watch that fails continues at
//! its position. If the changes there were compacted away, a new watch begins.
//!
//! There are two watchers. The *plain* one only asks for changes. The *complete* one first reads all keys, and also
//! asks for the record that each change has replaced. From its answers, a check rebuilds every state of the shard.

use alloc::collections::VecDeque;

use kv_core::model::auth::KeyRange;
use kv_core::model::error::{Conflict, RequestError};
use kv_core::model::id::Revision;
use kv_core::model::request::Reply;
use kv_core::model::request::strong::{self, Freshness, Range, StrongReply, Transaction};
use kv_core::model::settings::Settings;
use kv_core::model::time::Micros;
use kv_core::primitives::rng::Rng;
use kv_core::shell::watch::{End, ShardWatch, Slot, Step, Subject};

use super::transactions::{TAG, shard, transact};
use crate::clients::client::{ChosenRequest, Client, Situation};
use crate::clients::operations;
use crate::clients::requests::Outcome;

/// The kind under which the history lists the requests of the plain watcher.
pub(crate) const PLAIN: &str = "strong: watch";
/// The kind under which the history lists the requests of the complete watcher.
pub(crate) const COMPLETE: &str = "strong: watch with previous records";

/// The most changes that a watcher asks for at once.
const CHANGES_MAX: u32 = 20;

/// A request waits this long for a change, plus [`WAIT_LATENCIES`] times the longest latency of a message.
const WAIT: Micros = Micros::from_millis(400);
const WAIT_LATENCIES: u64 = 8;

/// A server watches several shards at once, and tells their slots apart by a number. These clients watch only one.
const SLOT_NUMBER: u64 = 0;

/// The client that watches `strong`.
#[derive(Clone, Debug, Default)]
pub struct Watcher {
    is_complete: bool,
    open: Option<OpenWatch>,
    /// The last answer, until the watch has been told about it.
    answer: Option<Outcome>,
    /// The latest revision that other clients had seen when this one sent its last request.
    seen_by_others: Option<Revision>,
}

#[derive(Clone, Debug)]
struct OpenWatch {
    watch: ShardWatch,
    /// The slot of the last request.
    slot: Slot,
}

impl Watcher {
    /// Creates the complete watcher. `default` creates the plain one.
    pub fn complete() -> Self {
        Self { is_complete: true, ..Self::default() }
    }

    /// Passes the last answer to the watch, and returns the watch with which to go on. `None` if a new one must begin.
    /// `subject` says what is watched.
    fn resume_watch(&mut self, situation: &Situation<'_>, subject: Subject) -> Option<ShardWatch> {
        let answer = self.answer.take()?;
        // The complete watcher has read all keys, and watches from that revision on.
        if let Ok(Reply::Strong(StrongReply::Outcome(read))) = &answer {
            return Some(ShardWatch::following(subject, read.revision));
        }

        let OpenWatch { mut watch, slot } = self.open.take()?;
        watch.set_wait(subject.wait);
        match watch.on_answer(situation.testbed.now(), &Settings::default(), slot, answer) {
            Ok(_) => Some(watch),
            Err(End::Failed(RequestError::Conflict(Conflict::Compacted { .. }))) => None,
            // A watch opens with a request in its `Check` slot. If that fails, it has no position to continue from.
            Err(_) if slot == Slot::Check(SLOT_NUMBER) => None,
            // After any other failure, a new watch continues where the old one was.
            Err(_) => Some(ShardWatch::following(subject, watch.position())),
        }
    }
}

impl Client for Watcher {
    fn exchange_kinds(&self) -> &'static [&'static str] {
        if self.is_complete { &[COMPLETE] } else { &[PLAIN] }
    }

    fn next_request(&mut self, situation: &Situation<'_>, _: &mut Rng) -> ChosenRequest {
        let others = situation.exchanges.iter().filter(|exchange| !exchange.is_of_strong_watcher());
        self.seen_by_others = others.rev().find_map(|exchange| exchange.revision());

        // All keys of the mixed clients begin with `TAG`, which puts them in one shard.
        let keys = KeyRange::of_prefix(TAG.as_bytes());
        let latency = situation.testbed.config().network.latency_max;
        let wait = Micros(WAIT.0 + WAIT_LATENCIES * latency.0);
        let subject = Subject {
            previous: self.is_complete,
            limit: CHANGES_MAX,
            ..Subject::new(shard(situation.testbed), keys, wait)
        };

        let mut watch = match self.resume_watch(situation, subject.clone()) {
            Some(watch) => watch,
            // The complete watcher begins by reading all keys. `resume_watch` opens its watch after that read.
            None if self.is_complete => {
                let read = Transaction([strong::Step::Read(Range::of(subject.keys))].into());
                let request = operations::strong(transact(read, Freshness::Stale));
                return ChosenRequest::Other(COMPLETE, request);
            }
            // The plain watcher begins at the present.
            None => {
                let after_revision = None;
                let timeout = None;
                ShardWatch::open(subject, after_revision, timeout)
            }
        };

        // Ask the watch for its next request.
        let mut steps = VecDeque::<Step<()>>::new();
        watch.steps(SLOT_NUMBER, &mut steps);
        let Some(Step::Ask(slot, request, _)) = steps.pop_front() else {
            unreachable!("each answer is followed by a request")
        };
        self.open = Some(OpenWatch { watch, slot });
        let kind = if self.is_complete { COMPLETE } else { PLAIN };
        ChosenRequest::Other(kind, *request)
    }

    /// A watcher skips its pause if the last answer has moved it forward, but it is still behind the other clients.
    fn has_backlog(&self) -> bool {
        let Some(Ok(Reply::Strong(reply))) = &self.answer else { return false };
        // The watch has not been given the answer yet, so this is its position before the answer. In the comparisons
        // below, `None` is less than any revision.
        let position = self.open.as_ref().map(|open| open.watch.position());
        let reached = match reply {
            StrongReply::Changes { upto, .. } => Some(*upto),
            StrongReply::Outcome(read) => Some(read.revision),
            // A revision with many changes comes in several answers, which do not move the position. They count as
            // progress unless they are empty, which may mean that the replica lags.
            StrongReply::ChangesOf { changes, .. } if !changes.is_empty() => {
                return position < self.seen_by_others;
            }
            _ => return false,
        };
        let has_advanced = position < reached;
        let is_behind = reached < self.seen_by_others;
        has_advanced && is_behind
    }

    fn take_answer(&mut self, outcome: &Outcome) {
        self.answer = Some(outcome.clone());
    }
}
