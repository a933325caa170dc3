//! Recognizes the messages that a request causes, and their answers.

use kv_core::model::Keyspace;
use kv_core::model::id::{GroupId, Index};
use kv_core::model::message::causal::CausalMessage;
use kv_core::model::message::eventual::{EventualMessage, Refusal};
use kv_core::model::message::raft::{Appended, Entry, Payload, RaftBody, RaftMessage};
use kv_core::model::message::strong::{StrongMessage, StrongRefusal};
use kv_core::model::message::{CorrelationId, Message};
use kv_core::model::request::Request;
use kv_core::model::request::causal::{Access, CausalRequest};
use kv_core::model::request::eventual::EventualRequest;
use kv_core::model::request::strong::StrongRequest;
use kv_core::strong::writes_in;

use super::{HopKind, Target};

/// What ends a step.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Expected {
    /// The read and the write of one operation have the same id.
    Answer(Keyspace, HopKind, CorrelationId),
    /// A follower has the entries up to this one.
    Appended(GroupId, Index),
    /// A follower has answered a heartbeat of this round of reads, or of a later one.
    Heartbeat(GroupId, u64),
    /// A leader has named the index for this attempt to read, or for a later one.
    ReadIndex(GroupId, u64),
    Sync,
}

impl Target {
    pub(super) fn is(&self, request: &Request) -> bool {
        match request {
            Request::Eventual(request) => self.is_eventual(request),
            Request::Causal { request, .. } => self.is_causal(request),
            Request::Strong { request, .. } => self.is_strong(request),
            Request::Admin(_) | Request::Export(_) => false,
        }
    }

    /// What a message asks on behalf of this request, if anything.
    pub(super) fn question_in(&self, message: &Message) -> Option<(HopKind, Expected)> {
        let (kind, correlation) = match message {
            Message::Eventual(message) if self.keyspace == Keyspace::Eventual => match message {
                EventualMessage::Forward { correlation, request, .. }
                    if self.is_eventual(request) =>
                {
                    (HopKind::Forward, correlation)
                }
                EventualMessage::Fetch { correlation, key, .. } if *key == self.key => {
                    (HopKind::Read, correlation)
                }
                EventualMessage::Store { correlation, key, .. } if *key == self.key => {
                    (HopKind::Write, correlation)
                }
                _ => return None,
            },
            Message::Causal(CausalMessage::Forward { correlation, request, .. })
                if self.is_causal(request) =>
            {
                (HopKind::Forward, correlation)
            }
            Message::Strong(messages) => messages.iter().find_map(|message| match message {
                StrongMessage::Forward { correlation, request, .. } if self.is_strong(request) => {
                    Some((HopKind::Forward, correlation))
                }
                _ => None,
            })?,
            Message::Raft(messages) => {
                return messages.iter().find_map(|message| self.raft_question(message));
            }
            _ => return None,
        };
        Some((kind, Expected::Answer(self.keyspace, kind, *correlation)))
    }

    fn raft_question(&self, message: &RaftMessage) -> Option<(HopKind, Expected)> {
        let group = self.group.filter(|group| *group == message.group)?;
        let has_key = |entry: &&Entry| matches!(&entry.payload, Payload::Command(bytes) if writes_in(bytes).iter().any(|it| it.key == self.key));
        match (&message.body, self.writes) {
            (RaftBody::Append { entries, .. }, true) => Some((
                HopKind::Write,
                Expected::Appended(group, entries.iter().find(has_key)?.id.index),
            )),
            (RaftBody::Heartbeat { read, .. }, false) => {
                Some((HopKind::Confirm, Expected::Heartbeat(group, *read)))
            }
            (RaftBody::Read { attempt }, false) => {
                Some((HopKind::Confirm, Expected::ReadIndex(group, *attempt)))
            }
            _ => None,
        }
    }

    fn is_eventual(&self, request: &EventualRequest) -> bool {
        match request {
            EventualRequest::Get { key, .. } => self.has(Keyspace::Eventual, key, false),
            EventualRequest::Put { key, .. } | EventualRequest::Delete { key, .. } => {
                self.has(Keyspace::Eventual, key, true)
            }
            _ => false,
        }
    }

    fn is_causal(&self, request: &CausalRequest) -> bool {
        matches!(request, CausalRequest::Key { key, access, .. } if self.has(Keyspace::Causal, key, *access != Access::Get))
    }

    fn is_strong(&self, request: &StrongRequest) -> bool {
        match request {
            StrongRequest::Get { key, .. } => self.has(Keyspace::Strong, key, false),
            StrongRequest::Write { operations, .. } => {
                operations.iter().any(|it| self.has(Keyspace::Strong, &it.key, true))
            }
            _ => false,
        }
    }

    fn has(&self, keyspace: Keyspace, key: &[u8], writes: bool) -> bool {
        (self.keyspace, &self.key[..], self.writes) == (keyspace, key, writes)
    }
}

impl Expected {
    /// The answer, if the message has it. An error is the reason for a refusal.
    pub(super) fn answer_in(self, message: &Message) -> Option<Result<(), &'static str>> {
        let kind = match message {
            Message::Eventual(
                EventualMessage::Stored { .. } | EventualMessage::StoredAll { .. },
            ) => HopKind::Write,
            Message::Eventual(
                EventualMessage::Fetched { .. } | EventualMessage::FetchedEqual { .. },
            ) => HopKind::Read,
            _ => HopKind::Forward,
        };
        let answer = |keyspace, correlation: &CorrelationId, refusal: Option<&'static str>| {
            (self == Self::Answer(keyspace, kind, *correlation))
                .then_some(refusal.map_or(Ok(()), Err))
        };
        match message {
            Message::Eventual(message) => match message {
                EventualMessage::Stored { correlation, refused } => {
                    answer(Keyspace::Eventual, correlation, refused.as_ref().map(reason))
                }
                EventualMessage::StoredAll { correlations } => {
                    correlations.iter().find_map(|it| answer(Keyspace::Eventual, it, None))
                }
                EventualMessage::Fetched { correlation, object, .. } => {
                    answer(Keyspace::Eventual, correlation, object.as_ref().err().map(reason))
                }
                EventualMessage::FetchedEqual { correlation, .. }
                | EventualMessage::Forwarded { correlation, .. } => {
                    answer(Keyspace::Eventual, correlation, None)
                }
                _ => None,
            },
            Message::Causal(CausalMessage::Answer { correlation, result }) => answer(
                Keyspace::Causal,
                correlation,
                result.is_none().then_some("it cannot serve the key"),
            ),
            Message::Strong(messages) => messages.iter().find_map(|message| {
                let StrongMessage::Answer { correlation, result } = message else { return None };
                let is_elsewhere = matches!(result, Err(StrongRefusal::NotHere(_)));
                answer(Keyspace::Strong, correlation, is_elsewhere.then_some("it does not lead"))
            }),
            Message::Raft(messages) => {
                messages.iter().any(|message| self.is_met_by(message)).then_some(Ok(()))
            }
            _ => None,
        }
    }

    fn is_met_by(self, message: &RaftMessage) -> bool {
        match (self, &message.body) {
            (Self::Appended(group, index), RaftBody::AppendReply(Appended::UpTo(last))) => {
                group == message.group && index <= *last
            }
            (Self::Heartbeat(group, round), RaftBody::HeartbeatReply { read: last })
            | (Self::ReadIndex(group, round), RaftBody::ReadReply { attempt: last, .. }) => {
                group == message.group && round <= *last
            }
            _ => false,
        }
    }
}

fn reason(refusal: &Refusal) -> &'static str {
    match refusal {
        Refusal::StaleEpoch => "it has a later layout",
        Refusal::Full => "its disk is full",
        Refusal::Busy => "its disk is busy",
        Refusal::Unreadable => "its copy is damaged",
        Refusal::ReplyTooLarge(_) => "the value needs more room than was reserved",
    }
}
