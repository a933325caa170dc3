//! Decides which messages between simulated nodes the web page draws, and labels each with a `Word`: a short coloured
//! text such as "save eggs" or "ok". In this file, `None` means that a message is not drawn.
//!
//! A figure follows a few *shown keys*, and a request is drawn if it names one of them. An answer names no key. So
//! labelling a request also remembers it. Its answer is the message that goes the opposite way with the same
//! correlation id. Elections are drawn for the Raft group of the shown key. Heartbeats and the like are drawn only if
//! the figure's script asks for them with an `Extra`.

use bytes::Bytes;
use kv_core::model::Keyspace;
use kv_core::model::message::causal::CausalMessage;
use kv_core::model::message::eventual::EventualMessage;
use kv_core::model::message::eventual::anti_entropy::AntiEntropy;
use kv_core::model::message::gossip::GossipMessage;
use kv_core::model::message::raft::{Appended, Entry, Payload, RaftBody, RaftMessage};
use kv_core::model::message::strong::StrongMessage;
use kv_core::model::message::{CorrelationId, Message};
use kv_core::model::request::Reply;
use kv_core::model::request::causal::{Access, CausalRequest};
use kv_core::model::request::eventual::EventualRequest;
use kv_core::model::request::strong::{Action, StrongRequest, WriteOperation};
use kv_core::model::version::Object;
use kv_core::strong;
use kv_sim::{InFlight, Outcome, World};

use super::answer::outcome_word;
use super::cluster::Cluster;
use super::setup::Extra;
use crate::scene::{Tone, Word};
use crate::words::{count, joined, membership, text};

/// How many requests are remembered, to recognize their answers.
const REQUESTS_MAX: usize = 32;

/// The words on a candidate's request for a vote, and on the answer that denies it.
pub(super) const VOTE_REQUEST: &str = "vote for me";
pub(super) const VOTE_REFUSAL: &str = "no";

/// A message between two nodes, with the word that is drawn on it.
#[derive(Clone)]
pub(crate) struct ShownMessage {
    pub(crate) info: InFlight,
    pub(crate) word: Word,
}

impl ShownMessage {
    /// Updates whether the message is lost, and when it arrives. Returns whether it is still in the network.
    pub(super) fn refresh(&mut self, world: &World) -> bool {
        let Some(current) = world.message(self.info.number) else {
            // The message has arrived, or its receiver was down.
            self.info.lost |= !world.is_up(self.info.to);
            return false;
        };

        self.info.lost = current.lost;
        self.info.arrives = current.arrives;
        true
    }
}

/// A request that was drawn, and is remembered so that its answer is drawn too.
#[derive(Clone)]
pub(super) struct ShownRequest {
    from: u16,
    to: u16,
    /// The id that the answer repeats. For an entry of a Raft log, this is its index.
    correlation: CorrelationId,
    key: Bytes,
    /// Whether the request is a `Fetch`. A write of `eventual` sends a `Fetch` and then a `Store` with the same
    /// correlation id, so the id alone does not say which of the two an answer belongs to.
    is_fetch: bool,
}

/// Which of the messages about the shown keys get a word now.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Interest {
    /// No message: the whole cluster is shown, and the reader waits for no answer.
    Nothing,
    /// All messages but those of reads, because a client repeats a read that has no news.
    NoReads,
    /// All messages but the read with which a write begins.
    Usual,
    /// All messages, because somebody waits for a read.
    Reading,
}

impl Interest {
    /// Whether the messages of a client's read get a word.
    pub(super) fn includes_reads(self) -> bool {
        matches!(self, Self::Usual | Self::Reading)
    }
}

/// Finds the word for one message. No labeller is made while the interest is `Nothing`.
pub(super) struct Labeller<'a> {
    pub(super) cluster: &'a Cluster,
    pub(super) interest: Interest,
    /// The drawn requests that still lack an answer, newest first.
    pub(super) requests: &'a mut Vec<ShownRequest>,
    /// The sender, the receiver and the kind of the message, and whether the network will lose it.
    pub(super) info: &'a InFlight,
}

impl Labeller<'_> {
    /// The word for a message. A batch gets the word of its first part that has one.
    pub(super) fn word(&mut self, message: &Message) -> Option<Word> {
        match (message, self.cluster.setup.keyspace) {
            (
                Message::Gossip(
                    GossipMessage::Heartbeats { .. } | GossipMessage::TimedHeartbeats { .. },
                ),
                Keyspace::Eventual | Keyspace::Causal,
            ) if self.cluster.has(Extra::Heartbeats) => Some(Tone::Routine.word("heartbeat")),
            (Message::Raft(batch), Keyspace::Strong) => {
                batch.iter().find_map(|part| self.raft_word(part))
            }
            (Message::Strong(batch), Keyspace::Strong) => {
                batch.iter().find_map(|part| self.strong_word(part))
            }
            (Message::Causal(message), Keyspace::Causal) => self.causal_word(message),
            (Message::Eventual(message), Keyspace::Eventual) => self.eventual_word(message),
            _ => None,
        }
    }

    fn shows_reads(&self) -> bool {
        self.interest.includes_reads()
    }

    // The words for each protocol. In these methods, the `?` after `note_request` ends the search if the request is not
    // drawn. The `?` after `take_request` does so for an answer whose request was not drawn.

    fn eventual_word(&mut self, message: &EventualMessage) -> Option<Word> {
        match message {
            EventualMessage::Store { correlation, key, object, .. } => {
                self.note_request(*correlation, key)?;
                Some(self.copy_word(key, object))
            }
            EventualMessage::Stored { correlation, refused } => {
                self.take_request(*correlation)?;
                Some(Tone::Plain.word(if refused.is_some() { "no" } else { "ok" }))
            }
            // A write begins with a `Fetch` too, which looks like that of a read. So a `Fetch` is drawn only while
            // somebody waits for a read.
            EventualMessage::Fetch { correlation, key, .. }
                if self.interest == Interest::Reading =>
            {
                self.note_request(*correlation, key)?;
                Some(read_word(key))
            }
            EventualMessage::Fetched { correlation, object: Ok(object), .. } => {
                let key = self.take_request(*correlation)?;
                let values =
                    object.iter().flat_map(|object| self.cluster.values_in_copy(&key, object));
                Some(joined(values.collect()))
            }
            EventualMessage::FetchedEqual { correlation, .. } => {
                self.take_request(*correlation)?;
                Some(Tone::Plain.word("same"))
            }
            EventualMessage::Forward { correlation, request, .. } => {
                let (key, word) = match &**request {
                    EventualRequest::Put { key, value, .. } => (key, save_word([text(value)])?),
                    EventualRequest::Delete { key, .. } => (key, Tone::New.word("delete")),
                    EventualRequest::Get { key, .. } if self.shows_reads() => (key, read_word(key)),
                    _ => return None,
                };
                self.note_request(*correlation, key)?;
                Some(word)
            }
            EventualMessage::Forwarded { correlation, result } => {
                self.take_request(*correlation)?;
                let outcome = result.clone().map(|reply| Reply::Eventual(*reply));
                Some(answer_word(&outcome))
            }
            EventualMessage::AntiEntropy(message) => self.anti_entropy_word(message),
            _ => None,
        }
    }

    /// The word for a message of anti-entropy, which also delivers hints. Two nodes compare the roots of their Merkle
    /// trees ("fingerprints"), then finer hashes, then lists of versions, and finally send the objects that are
    /// missing.
    fn anti_entropy_word(&mut self, message: &AntiEntropy) -> Option<Word> {
        // With `Extra::Comparisons`, every step is drawn, whichever keys it concerns. With only `Extra::Hints`, the
        // lists of versions and of missing keys are drawn if they name a shown key. Copies of a shown key always are.
        let shows_comparisons = self.cluster.has(Extra::Comparisons);
        let shows_lists = shows_comparisons || self.cluster.has(Extra::Hints);

        let caption = match message {
            AntiEntropy::Objects(objects) => {
                let (key, object) = objects.iter().find(|(key, _)| self.cluster.shows_key(key))?;
                return Some(self.copy_word(key, object));
            }
            AntiEntropy::Roots(roots) if shows_comparisons => {
                count(roots.len() as u64, "fingerprint")
            }
            AntiEntropy::Buckets { hashes, .. } if shows_comparisons => {
                format!("{} finer ones", hashes.len())
            }
            AntiEntropy::Versions(versions) if shows_lists => {
                let names_shown_key =
                    || versions.objects.iter().any(|(key, _)| self.cluster.shows_key(key));
                if !shows_comparisons && !names_shown_key() {
                    return None;
                }
                match versions.objects.as_slice() {
                    [(key, _)] => format!("latest {}?", text(key)),
                    objects => format!("these {} keys?", objects.len()),
                }
            }
            AntiEntropy::Missing { keys, .. } if shows_lists => {
                match keys.iter().find(|key| shows_comparisons || self.cluster.shows_key(key)) {
                    Some(key) => format!("send {}", text(key)),
                    None if shows_comparisons => "ok".into(),
                    None => return None,
                }
            }
            _ => return None,
        };
        Some(Tone::Plain.word(caption))
    }

    fn raft_word(&mut self, message: &RaftMessage) -> Option<Word> {
        let is_shown_group = || self.cluster.shown_group_id() == Some(message.group);
        // Elections and heartbeats name no key. They are drawn only for the shown group, and only if they will arrive.
        let is_visible = || !self.info.lost && is_shown_group();
        if let Some(word) = self.optional_raft_word(&message.body)
            && is_visible()
        {
            return Some(word);
        }

        match &message.body {
            RaftBody::Append { entries, .. } => {
                let shows_all = self.cluster.has(Extra::Entries) && is_visible();
                self.append_word(entries, shows_all)
            }
            RaftBody::AppendReply(Appended::UpTo(index)) if is_shown_group() => {
                // An entry was noted as a request, with its index in place of a correlation id.
                self.take_request(index.0)?;
                Some(Tone::Plain.word("ok"))
            }
            other => election_word(other).filter(|_| is_visible()),
        }
    }

    /// The word for new entries of a Raft log. With `shows_all`, no-ops and changes of the members are named too.
    fn append_word(&mut self, entries: &[Entry], shows_all: bool) -> Option<Word> {
        let captions = entries.iter().filter_map(|entry| match &entry.payload {
            Payload::Empty if shows_all => Some("no-op".into()),
            Payload::Membership(members) if shows_all => Some(membership(members)),
            Payload::Command(bytes) => self.note_put(entry.id.index.0, &strong::writes_in(bytes)),
            _ => None,
        });
        if !shows_all {
            return save_word(captions);
        }

        let mut captions: Vec<String> = captions.collect();
        captions.dedup();
        if captions.is_empty() { None } else { Some(Tone::New.word(captions.join(", "))) }
    }

    /// The word for a message of Raft that is shown only if the script asks for heartbeats or for *probes*: the
    /// messages with which a leader finds where a follower's log matches its own, or sends a snapshot.
    fn optional_raft_word(&self, body: &RaftBody) -> Option<Word> {
        let shows_probes = self.cluster.has(Extra::Probes);
        let shows_heartbeats = self.cluster.has(Extra::Heartbeats);

        Some(match body {
            RaftBody::Append { prev, .. } if shows_probes => {
                Tone::New.word(format!("after {}, term {}", prev.index.0, prev.term.0))
            }
            RaftBody::AppendReply(Appended::UpTo(index)) if shows_probes => {
                Tone::Plain.word(format!("ok up to {}", index.0))
            }
            RaftBody::AppendReply(Appended::Missing { .. }) if shows_probes => {
                Tone::Failed.word("no match")
            }
            RaftBody::Offer(_) if shows_probes => Tone::New.word("snapshot"),
            RaftBody::Chunk { number, .. } if shows_probes => {
                Tone::New.word(format!("part {}", number + 1))
            }
            RaftBody::Heartbeat { .. } if shows_heartbeats => Tone::Routine.word("heartbeat"),
            RaftBody::HeartbeatReply { .. } if shows_heartbeats => Tone::Routine.word("ok"),
            _ => return None,
        })
    }

    fn strong_word(&mut self, message: &StrongMessage) -> Option<Word> {
        match message {
            StrongMessage::Forward { correlation, request, .. } => match &**request {
                StrongRequest::Write { operations, .. } => {
                    save_word(self.note_put(*correlation, operations))
                }
                StrongRequest::Get { key, .. } if self.shows_reads() => {
                    self.note_request(*correlation, key)?;
                    Some(read_word(key))
                }
                _ => None,
            },
            StrongMessage::Answer { correlation, result } => {
                self.take_request(*correlation)?;
                let reply = result.clone().ok()?;
                Some(answer_word(&Ok(Reply::Strong(*reply))))
            }
        }
    }

    fn causal_word(&mut self, message: &CausalMessage) -> Option<Word> {
        match message {
            CausalMessage::Updates(updates) => {
                let shown = updates.iter().filter(|update| self.cluster.shows_key(&update.key));
                save_word(shown.filter_map(|update| update.version.value.as_deref().map(text)))
            }
            CausalMessage::Forward { correlation, request, .. } => {
                let CausalRequest::Key { key, access, .. } = &**request else { return None };
                if *access == Access::Get && !self.shows_reads() {
                    return None;
                }
                self.note_request(*correlation, key)?;
                match access {
                    Access::Put(value) => save_word([text(value)]),
                    Access::Delete => Some(Tone::New.word("delete")),
                    Access::Get => Some(read_word(key)),
                }
            }
            CausalMessage::Answer { correlation, .. }
            | CausalMessage::WrittenTwice { correlation, .. } => {
                self.take_request(*correlation)?;
                Some(Tone::Plain.word("answer"))
            }
            // Replicas tell each other all the time which writes they have. The message is drawn only while its sender
            // holds writes back because it lacks what they depend on.
            CausalMessage::Have(..) if self.cluster.world.causal_held(self.info.from) > 0 => {
                Some(Tone::Plain.word("what did I miss?"))
            }
            _ => None,
        }
    }

    /// The word for a message that carries a copy of an eventual key.
    fn copy_word(&self, key: &[u8], object: &Object) -> Word {
        let Word { text, tone } = joined(self.cluster.values_in_copy(key, object));
        tone.word(if object.is_live() { format!("save {text}") } else { "delete".into() })
    }

    // Matching answers with their requests.

    /// Remembers a strong put of a shown key as a request, and returns its value. Only the first of `writes` counts.
    fn note_put(
        &mut self,
        correlation: CorrelationId,
        writes: &[WriteOperation],
    ) -> Option<String> {
        let WriteOperation { key, action: Action::Put { value, .. }, .. } = writes.first()? else {
            return None;
        };
        self.note_request(correlation, key)?;
        Some(text(value))
    }

    /// Remembers this message as a request, so that its answer is drawn too. Returns `None` instead if the request is
    /// not drawn: because its key is not shown, or because it is a retry that will be lost.
    fn note_request(&mut self, correlation: CorrelationId, key: &Bytes) -> Option<()> {
        let InFlight { from, to, .. } = *self.info;
        let is_repeated = self.requests.iter().any(|request| {
            request.from == from && request.to == to && request.correlation == correlation
        });
        if !self.cluster.shows_key(key) || (is_repeated && self.info.lost) {
            return None;
        }

        let is_fetch = self.info.kind == "fetch";
        self.requests.insert(0, ShownRequest { from, to, correlation, key: key.clone(), is_fetch });
        self.requests.truncate(REQUESTS_MAX);
        Some(())
    }

    /// Forgets the request that this message answers, and returns its key. `None` unless that request was shown.
    fn take_request(&mut self, correlation: CorrelationId) -> Option<Bytes> {
        let answers_fetch = self.info.kind == "fetched";
        let is_answered = |request: &ShownRequest| {
            request.from == self.info.to
                && request.to == self.info.from
                && request.correlation == correlation
                && request.is_fetch == answers_fetch
        };

        let index = self.requests.iter().position(is_answered)?;
        Some(self.requests.remove(index).key)
    }
}

/// The word for a message of an election; `None` for any other message of Raft.
pub(super) fn election_word(body: &RaftBody) -> Option<Word> {
    let caption = match body {
        RaftBody::PreVote { .. } => "may I run?",
        RaftBody::PreVoteReply { granted: true } => "go ahead",
        RaftBody::Vote { .. } => VOTE_REQUEST,
        RaftBody::VoteReply { granted: true } => "my vote",
        RaftBody::PreVoteReply { .. } | RaftBody::VoteReply { .. } => VOTE_REFUSAL,
        _ => return None,
    };
    Some(Tone::Plain.word(caption))
}

/// The word for the answer to a forwarded request. The answer does not say whether that request was a read, so it is
/// labelled as for a write: an unknown outcome becomes "not sure".
fn answer_word(outcome: &Outcome) -> Word {
    let is_read = false;
    outcome_word(is_read, outcome)
}

/// The word for a message with these writes, if there are any.
fn save_word(values: impl IntoIterator<Item = String>) -> Option<Word> {
    let values = values.into_iter().reduce(|all, next| format!("{all}, then {next}"))?;
    Some(Tone::New.word(format!("save {values}")))
}

fn read_word(key: &[u8]) -> Word {
    Tone::Plain.word(format!("{}?", text(key)))
}
