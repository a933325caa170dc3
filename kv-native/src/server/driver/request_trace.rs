//! A tap watches the inputs and outputs of a node, and times those that belong to the next request for one key.
//!
//! It pairs each message with its answer, so every duration comes from one clock. The core and its messages do not
//! change for this, and without a tap nothing is measured. If several requests for the key overlap, a hop may be that
//! of another one.

mod exchange;

use bytes::Bytes;
use kv_core::hash;
use kv_core::io::{Input, Output};
use kv_core::model::Keyspace;
use kv_core::model::event::{Event, EventKind};
use kv_core::model::id::{GroupId, NodeId, RequestId};
use kv_core::model::message::Envelope;
use kv_core::model::time::Mono;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use utoipa::ToSchema;

use self::exchange::Expected;

/// The request that a tap waits for.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Target {
    pub(crate) keyspace: Keyspace,
    pub(crate) key: Bytes,
    pub(crate) writes: bool,
    /// The Raft group of the key, in `strong`.
    pub(crate) group: Option<GroupId>,
}

/// What a tap has seen so far. Times count from the arrival of the request.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Timings {
    pub(crate) steps: Vec<Step>,
    pub(crate) answered_us: Option<u64>,
}

/// A message with its answer, or a sync.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Step {
    pub(crate) kind: HopKind,
    /// `None` for a sync.
    pub(crate) to: Option<NodeId>,
    pub(crate) start_us: u64,
    /// `None` until it has ended.
    pub(crate) duration_us: Option<u64>,
    pub(crate) refusal: Option<String>,
}

/// What one node wants of another, or of its own disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum HopKind {
    /// Carry out the whole request.
    Forward,
    /// Return your copy.
    Read,
    /// Store this copy durably.
    Write,
    /// Make the node's own log durable.
    Sync,
    /// Confirm who leads, for a linearizable read.
    Confirm,
}

/// The driver's side of a tap. It ends when nobody reads its timings.
pub(crate) struct Tap {
    target: Target,
    /// The member that will forward the request; `None` if a client sends it.
    sender: Option<NodeId>,
    began: Option<(Mono, Origin)>,
    /// For each step, what ends it.
    expected: Vec<Expected>,
    /// Since when a write has waited for the next sync to begin.
    unsynced: Option<u64>,
    timings: watch::Sender<Timings>,
}

#[derive(Clone, Copy)]
enum Origin {
    Client(RequestId),
    Member(Expected),
}

impl Timings {
    /// Whether no step waits for its end.
    pub(crate) fn is_complete(&self) -> bool {
        self.steps.iter().all(|step| step.duration_us.is_some())
    }
}

impl Tap {
    pub(crate) fn new(target: Target, sender: Option<NodeId>) -> (Self, watch::Receiver<Timings>) {
        let (timings, reader) = watch::channel(Timings::default());
        let expected = Vec::new();
        (Self { target, sender, began: None, expected, unsynced: None, timings }, reader)
    }

    pub(super) fn is_read(&self) -> bool {
        !self.timings.is_closed()
    }

    pub(super) fn input(&mut self, now: Mono, input: &Input) {
        // A request that was refused at once may be tried again.
        let may_begin = self.began.is_none() || self.is_answered() && self.expected.is_empty();
        if let Some(origin) = self.origin_of(input).filter(|_| may_begin) {
            let began = self.began.map_or(now, |(began, _)| began);
            self.began = Some((began, origin));
            self.timings.send_modify(|timings| timings.answered_us = None);
            // A write of `eventual` may read first, and has an event for when it is stored.
            self.unsynced = (self.target.writes && self.target.keyspace != Keyspace::Eventual)
                .then_some((now - began).0);
        }
        let Some((began, _)) = self.began else { return };
        self.timings.send_if_modified(|timings| {
            let open = timings
                .steps
                .iter_mut()
                .zip(&self.expected)
                .filter(|(step, _)| step.duration_us.is_none());
            let mut has_ended = false;
            for (step, expected) in open {
                let end = match input {
                    Input::Message(envelope) if step.to == Some(envelope.from) => {
                        expected.answer_in(&envelope.message)
                    }
                    Input::Synced { .. } if step.to.is_none() => Some(Ok(())),
                    _ => None,
                };
                if let Some(end) = end {
                    step.duration_us = Some((now - began).0.saturating_sub(step.start_us));
                    (step.refusal, has_ended) = (end.err().map(String::from), true);
                }
            }
            has_ended
        });
    }

    pub(super) fn output(&mut self, now: Mono, output: &Output) {
        let Some((began, origin)) = self.began else { return };
        let at = (now - began).0;
        // The copies of a write may leave together with its answer.
        if self.timings.borrow().answered_us.is_some_and(|answered| answered < at) {
            return;
        }
        let is_answer = |envelope: &Envelope, it: Expected| {
            self.sender == Some(envelope.to) && it.answer_in(&envelope.message).is_some()
        };
        match (output, origin) {
            (Output::Reply { id, .. }, Origin::Client(request)) if *id == request => self.end(at),
            (Output::Send { envelope, .. }, Origin::Member(it)) if is_answer(envelope, it) => {
                self.end(at)
            }
            (Output::Send { envelope, .. }, _) => {
                if let Some((kind, expected)) = self.target.question_in(&envelope.message) {
                    self.unsynced.take_if(|_| kind == HopKind::Forward);
                    self.begin(kind, Some(envelope.to), at, expected);
                }
            }
            (Output::Event(Event { kind: EventKind::Stored { key, .. }, .. }), _)
                if *key == hash::of(&self.target.key) =>
            {
                self.unsynced = Some(at);
            }
            (Output::Sync { .. }, _) => {
                if let Some(since) = self.unsynced.take() {
                    self.begin(HopKind::Sync, None, since, Expected::Sync);
                }
            }
            _ => {}
        }
    }

    fn origin_of(&self, input: &Input) -> Option<Origin> {
        match input {
            Input::Request { id, request, .. }
                if self.sender.is_none() && self.target.is(request) =>
            {
                Some(Origin::Client(*id))
            }
            Input::Message(envelope) if self.sender == Some(envelope.from) => {
                let (kind, expected) = self.target.question_in(&envelope.message)?;
                (kind == HopKind::Forward).then_some(Origin::Member(expected))
            }
            _ => None,
        }
    }

    fn is_answered(&self) -> bool {
        self.timings.borrow().answered_us.is_some()
    }

    /// Adds a step, unless it repeats an earlier one.
    fn begin(&mut self, kind: HopKind, to: Option<NodeId>, start_us: u64, expected: Expected) {
        if !self.timings.borrow().steps.iter().any(|step| (step.kind, step.to) == (kind, to)) {
            self.expected.push(expected);
            self.timings.send_modify(|it| {
                it.steps.push(Step { kind, to, start_us, duration_us: None, refusal: None })
            });
        }
    }

    fn end(&self, at: u64) {
        self.timings.send_modify(|timings| timings.answered_us = Some(at));
    }
}
