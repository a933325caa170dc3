//! Checks what nodes send and report while they run: claims, unknown messages and false alarms.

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
use kv_core::raft::RaftEvent;

use crate::check::access::AccessChecker;
use crate::check::consistency::Violation;
use crate::check::durability::{DurabilityChecker, Sender};
use crate::clients::requests::{Outcome, Purpose};
use crate::testbed::Testbed;
use crate::testbed::action::TimedAction;

/// Remembers the first finding of each kind. It never changes a run.
#[derive(Clone, Debug, Default)]
pub(crate) struct Monitor {
    /// Checks what the nodes send, if [`Self::check_durability`] was called.
    durability: Option<DurabilityChecker>,
    access: AccessChecker,
    misunderstood: Option<(u16, &'static str)>,
    /// The first event with which a node said that replicas differ.
    alarm: Option<(u16, EventKind)>,
    has_false_data: bool,
}

impl Monitor {
    pub(crate) fn check_durability(&mut self, partitions: u16) {
        self.durability = Some(DurabilityChecker::new(partitions));
    }

    pub(crate) fn durability_violation(&self) -> Option<&Violation> {
        self.durability.as_ref()?.violation()
    }

    /// The first message that was sent to a node whose release does not understand it.
    pub(crate) fn misunderstood(&self) -> Option<(u16, &'static str)> {
        self.misunderstood
    }

    /// A node was given data that the others do not have, so an alarm is right.
    pub(crate) fn expect_alarms(&mut self) {
        self.has_false_data = true;
    }

    pub(crate) fn started(&mut self, node: u16, id: NodeId) {
        if let Some(checker) = &mut self.durability {
            checker.started(node, id);
        }
    }

    pub(crate) fn sent(&mut self, testbed: &Testbed, (from, to): (u16, u16), envelope: &Envelope) {
        if let Message::Detour(message) = &envelope.message
            && let DetourMessage::Pass(_, cargo) = &**message
            && let Some(own) = cargo.unpack().filter(|it| it.from == envelope.from)
            && let Some(to) = (0..testbed.nodes()).find(|node| testbed.node_id(*node) == own.to)
        {
            self.sent(testbed, (from, to), &own);
        }
        if let Some(checker) = &mut self.durability {
            checker.sent(to, envelope, sender(testbed, from));
        }
        let newest = testbed.machines()[usize::from(to)].release.newest;
        if newest < ClusterVersion::NEWEST
            && newest < kv_core::format::version_of(&envelope.message)
        {
            self.misunderstood.get_or_insert_with(|| (to, envelope.message.name()));
        }
    }

    pub(crate) fn replied<'a>(
        &mut self,
        testbed: &Testbed,
        node: u16,
        outcome: &Outcome,
        key: impl FnOnce() -> Option<&'a Bytes>,
    ) {
        if let (Some(checker), Ok(Reply::Eventual(reply))) = (&mut self.durability, outcome)
            && let Some(key) = key()
        {
            checker.replied(key, reply, sender(testbed, node));
        }
    }

    pub(crate) fn access(&self) -> &AccessChecker {
        &self.access
    }

    pub(crate) fn check_access(
        &mut self,
        testbed: &Testbed,
        node: u16,
        purpose: Purpose,
        outcome: &Outcome,
    ) {
        self.access.replied(testbed, node, purpose, outcome);
    }

    pub(crate) fn note_layout(&mut self, testbed: &Testbed, node: u16, event: &EventKind) {
        if let EventKind::Founded(_) | EventKind::Joined(_) | EventKind::LayoutChanged { .. } =
            event
        {
            self.access.note_layout(testbed, node);
        }
    }

    /// Remembers the first event that says that replicas differ.
    pub(crate) fn note_alarm(&mut self, node: u16, kind: &EventKind) {
        if let EventKind::Check {
            event: CheckEvent::Differs { .. } | CheckEvent::Disputed { .. },
            ..
        }
        | EventKind::Raft { event: RaftEvent::Conflict { .. }, .. } = kind
        {
            self.alarm.get_or_insert_with(|| (node, kind.clone()));
        }
    }

    /// Checks that no node has found replicas to differ, unless the simulator has falsified data or taken some away.
    pub(crate) fn check_alarms(&self, actions: &[TimedAction]) -> Result<(), String> {
        let loses_data = |timed: &TimedAction| timed.action.rolls_back();
        let may_differ = self.has_false_data || actions.iter().any(loses_data);
        match self.alarm.as_ref().filter(|_| !may_differ) {
            Some((node, kind)) => {
                Err(format!("n{} says: {}", node + 1, kind.describe(|node| node.to_string())))
            }
            None => Ok(()),
        }
    }
}

fn sender(testbed: &Testbed, node: u16) -> Sender<'_> {
    Sender { now: testbed.now(), node, machine: &testbed.machines()[usize::from(node)] }
}
