//! Checks what nodes send and report while they run.
//!
//! The world passes every message, answer and event to the [`Monitor`], and a trial asks it for problems at the end.
//! The monitor looks for four kinds:
//!
//! - messages and answers that claim more than is durable, which the [`DurabilityChecker`] finds
//! - answers that a user's rights do not allow, which the [`AccessChecker`] finds
//! - messages to a node that runs an older release, which does not understand them
//! - *alarms*: events in which a node reports that replicas of a Raft group differ, although no fault explains that

use alloc::format;
use alloc::string::{String, ToString};

use bytes::Bytes;
use kv_core::model::event::EventKind;
use kv_core::model::event::check::CheckEvent;
use kv_core::model::id::NodeId;
use kv_core::model::message::detour::DetourMessage;
use kv_core::model::message::{Envelope, Message};
use kv_core::model::release::ClusterVersion;
use kv_core::model::request::Reply;
use kv_core::model::request::causal::CausalReply;
use kv_core::raft::RaftEvent;

use crate::check::access::AccessChecker;
use crate::check::consistency::Violation;
use crate::check::durability::{DurabilityChecker, Sender};
use crate::clients::requests::{Outcome, Purpose};
use crate::testbed::Testbed;
use crate::testbed::action::TimedAction;

/// Remembers the first problem of each kind. The monitor never changes a run.
#[derive(Clone, Debug, Default)]
pub struct Monitor {
    /// Checks what the nodes send, if [`Self::check_durability`] was called.
    durability: Option<DurabilityChecker>,
    access: AccessChecker,
    /// The receiver and the name of the first message that a release did not understand.
    misunderstood: Option<(u16, &'static str)>,
    /// The first alarm.
    alarm: Option<Alarm>,
    /// Whether the simulator has given a replica wrong data on purpose, so that alarms are expected.
    has_false_data: bool,
}

/// An event with which a node said that replicas differ.
#[derive(Clone, Debug)]
struct Alarm {
    node: u16,
    event: EventKind,
}

impl Monitor {
    /// Switches on the check of durability. `partitions` is the number of partitions of `eventual`.
    pub(crate) fn check_durability(&mut self, partitions: u16) {
        self.durability = Some(DurabilityChecker::new(partitions));
    }

    pub(crate) fn durability_violation(&self) -> Option<&Violation> {
        self.durability.as_ref()?.violation()
    }

    /// The receiver and the name of the first message that was too new for the receiver's release.
    pub fn misunderstood(&self) -> Option<(u16, &'static str)> {
        self.misunderstood
    }

    /// Notes that a node was given data that the others do not have, so that an alarm is right.
    pub fn expect_alarms(&mut self) {
        self.has_false_data = true;
    }

    /// Notes that a node has started, possibly with another disk.
    pub(crate) fn started(&mut self, node: u16, id: NodeId) {
        if let Some(checker) = &mut self.durability {
            checker.started(node, id);
        }
    }

    /// Checks a message from one node to another.
    pub(crate) fn sent(&mut self, testbed: &Testbed, from: u16, to: u16, envelope: &Envelope) {
        if let Some(wrapped) = own_wrapped_message(envelope)
            && let Some(receiver) =
                (0..testbed.nodes()).find(|node| testbed.node_id(*node) == wrapped.to)
        {
            self.sent(testbed, from, receiver, &wrapped);
        }

        if let Some(checker) = &mut self.durability {
            checker.sent(to, envelope, sender(testbed, from));
        }
        self.check_understood(testbed, to, envelope);
    }

    /// Checks that the receiver's release understands a message.
    fn check_understood(&mut self, testbed: &Testbed, to: u16, envelope: &Envelope) {
        // A release understands the messages of all cluster versions up to its `newest`. The current release
        // understands all, so the lookup is needed only for older ones.
        // A simulated release below the baseline stands for 0.5.0 in a cluster that was never finalized.
        let release = &testbed.machines()[usize::from(to)].release;
        let newest = release.newest.max(ClusterVersion::BASELINE);
        let runs_older_release = newest < ClusterVersion::NEWEST;
        if runs_older_release && newest < kv_core::format::version_of(&envelope.message) {
            self.misunderstood.get_or_insert_with(|| (to, envelope.message.name()));
        }
    }

    /// Checks that a write which a node acknowledges to a client is durable. `key` looks up the key of the request.
    pub(crate) fn replied<'a>(
        &mut self,
        testbed: &Testbed,
        node: u16,
        outcome: &Outcome,
        key: impl FnOnce() -> Option<&'a Bytes>,
    ) {
        let Some(checker) = &mut self.durability else { return };
        // Only the operations on a single key have one.
        let Some(key) = key() else { return };
        match outcome {
            Ok(Reply::Eventual(reply)) => checker.replied(key, reply, sender(testbed, node)),
            Ok(Reply::Causal(CausalReply::Key(reply))) => {
                checker.replied_in_causal(key, reply, sender(testbed, node));
            }
            _ => {}
        }
    }

    pub fn access(&self) -> &AccessChecker {
        &self.access
    }

    /// Checks that the rights of a user allow an answer.
    pub(crate) fn check_access(
        &mut self,
        testbed: &Testbed,
        node: u16,
        purpose: Purpose,
        outcome: &Outcome,
    ) {
        self.access.replied(testbed, node, purpose, outcome);
    }

    /// If the event says that a node has a new layout, tells the access checker. The layout has the users and roles.
    pub(crate) fn note_layout(&mut self, testbed: &Testbed, node: u16, event: &EventKind) {
        let has_new_layout = matches!(
            event,
            EventKind::Founded(_) | EventKind::Joined(_) | EventKind::LayoutChanged { .. }
        );
        if has_new_layout {
            self.access.note_layout(testbed, node);
        }
    }

    /// Remembers the first event that says that replicas differ.
    pub(crate) fn note_alarm(&mut self, node: u16, kind: &EventKind) {
        let is_alarm = match kind {
            EventKind::Check { event, .. } => {
                matches!(event, CheckEvent::Differs { .. } | CheckEvent::Disputed { .. })
            }
            EventKind::Raft { event, .. } => matches!(event, RaftEvent::Conflict { .. }),
            _ => false,
        };
        if is_alarm && self.alarm.is_none() {
            self.alarm = Some(Alarm { node, event: kind.clone() });
        }
    }

    /// Checks that no node has found replicas to differ, unless the simulator has falsified data or taken some away.
    pub fn check_alarms(&self, actions: &[TimedAction]) -> Result<(), String> {
        // A fault that rolls a disk back makes its node forget what it has acknowledged.
        let may_differ =
            self.has_false_data || actions.iter().any(|timed| timed.action.rolls_back());
        if !may_differ && let Some(Alarm { node, event }) = &self.alarm {
            return Err(format!("n{} says: {}", node + 1, event.describe(|id| id.to_string())));
        }
        Ok(())
    }
}

/// The message inside an envelope, if the sender has wrapped a message of its own.
///
/// If a link has failed, a node wraps its message and sends it through other members. The wrapped message claims as
/// much as it would on a direct link, so it is checked too. The members that pass it on claim nothing themselves.
fn own_wrapped_message(envelope: &Envelope) -> Option<Envelope> {
    let Message::Detour(message) = &envelope.message else { return None };
    let DetourMessage::Pass(_, cargo) = &**message else { return None };
    cargo.unpack().filter(|wrapped| wrapped.from == envelope.from)
}

fn sender(testbed: &Testbed, node: u16) -> Sender<'_> {
    Sender { now: testbed.now(), node, machine: &testbed.machines()[usize::from(node)] }
}
