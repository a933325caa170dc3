//! Decides which messages matter to a lesson, and puts a word on each. All others are hidden.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::mem;

use bytes::Bytes;
use kv_core::model::Keyspace;
use kv_core::model::message::causal::CausalMessage;
use kv_core::model::message::eventual::EventualMessage;
use kv_core::model::message::eventual::anti_entropy::AntiEntropy;
use kv_core::model::message::gossip::GossipMessage;
use kv_core::model::message::raft::{Appended, Payload, RaftBody, RaftMessage};
use kv_core::model::message::strong::StrongMessage;
use kv_core::model::message::{CorrelationId, Message};
use kv_core::model::request::Reply;
use kv_core::model::request::eventual::EventualRequest;
use kv_core::model::request::strong::{Action, StrongRequest, WriteOperation};
use kv_core::model::time::Micros;
use kv_core::model::version::Object;
use kv_core::strong;

use super::client::{Client, outcome_word};
use super::scene::{Flight, Tone, Word};
use super::stage::{Extra, Stage};
use super::story::count;
use crate::network::InFlight;
use crate::world::World;

/// The most messages that are drawn at once.
const SHOWN_MAX: usize = 6;
/// The most characters of a key or value that are shown.
const TEXT_MAX: usize = 12;
/// How many requests are remembered, to recognize their answers.
const REQUESTS_MAX: usize = 32;

/// The messages that are shown.
#[derive(Clone, Debug, Default)]
pub(super) struct Messages {
    /// The number of the latest message that was looked at.
    latest: u64,
    shown: Vec<(u64, Word)>,
    requests: Vec<ShownRequest>,
    /// How many keys the comparisons of this step have listed.
    pub(super) keys_listed: u64,
}

/// A message that was shown, and whose answer will be.
#[derive(Clone, Debug)]
struct ShownRequest {
    link: (u16, u16),
    /// For an entry of a Raft log, its index.
    correlation: CorrelationId,
    key: Bytes,
    /// A write and the read with which it begins have the same correlation id.
    is_read: bool,
}

impl Messages {
    pub(super) fn flights(&self, world: &World) -> Vec<Flight> {
        let flight = |(info, word): (&InFlight, &Word)| Flight {
            number: info.number,
            from: info.from,
            to: info.to,
            word: word.clone(),
            progress: (world.now() - info.sent).0 * 1_000 / (info.arrives - info.sent).0.max(1),
            lost: info.lost || !world.is_up(info.to),
        };
        self.under_way(world).take(SHOWN_MAX).map(flight).collect()
    }

    /// The pace at which the fastest message can be followed. A hop of 20 ms takes about a second on the
    /// screen, and a slower one a little longer. Heartbeats never end, so they do not slow time down.
    pub(super) fn pace(&self, world: &World) -> Option<Micros> {
        let flights = self.under_way(world).filter(|(info, _)| info.kind != "heartbeats");
        let latency = flights.map(|(info, _)| info.arrives - info.sent).min()?;
        let frames = 22 + 8 * u64::from(latency.as_millis().max(2).ilog2());
        Some(Micros((latency.0 / frames).max(1)))
    }

    fn under_way<'a>(&'a self, world: &'a World) -> impl Iterator<Item = (&'a InFlight, &'a Word)> {
        // A message for a frozen node stays in the network after it is due.
        world.in_flight().filter(|info| info.arrives >= world.now()).filter_map(|info| {
            Some((info, &self.shown.iter().find(|(number, _)| *number == info.number)?.1))
        })
    }
}

impl Stage {
    /// Looks at the messages that were sent since the last call. Returns whether one of them is shown.
    pub(super) fn observe_messages(&mut self) -> bool {
        let mut messages = mem::take(&mut self.messages);
        messages.shown.retain(|(number, _)| self.world.in_flight().any(|it| it.number == *number));
        let (before, latest) = (messages.shown.len(), messages.latest);
        for (info, envelope) in self.world.network.contents().filter(|(it, _)| it.number > latest) {
            messages.latest = info.number;
            let word =
                Labeller { stage: self, messages: &mut messages, info }.word(&envelope.message);
            messages.shown.extend(word.map(|word| (info.number, word)));
        }
        self.messages = messages;
        self.messages.shown.len() > before
    }
}

/// Finds the word for one message.
struct Labeller<'a> {
    stage: &'a Stage,
    messages: &'a mut Messages,
    info: &'a InFlight,
}

impl Labeller<'_> {
    fn word(&mut self, message: &Message) -> Option<Word> {
        match (message, self.stage.keyspace) {
            (Message::Gossip(GossipMessage::Heartbeats { .. }), _) => {
                self.stage.has(Extra::Heartbeats).then(|| Tone::Plain.word("alive"))
            }
            (Message::Raft(all), Keyspace::Strong) => all.iter().find_map(|it| self.raft(it)),
            (Message::Strong(all), Keyspace::Strong) => all.iter().find_map(|it| self.strong(it)),
            (Message::Causal(message), Keyspace::Causal) => self.causal(message),
            (Message::Eventual(message), Keyspace::Eventual) => self.eventual(message),
            _ => None,
        }
    }

    fn eventual(&mut self, message: &EventualMessage) -> Option<Word> {
        match message {
            EventualMessage::Store { correlation, key, object, .. } => {
                self.ask(*correlation, key)?;
                Some(self.save(key, object))
            }
            EventualMessage::Stored { correlation, refused } => {
                self.answer(*correlation)?;
                Some(Tone::Plain.word(if refused.is_some() { "no" } else { "ok" }))
            }
            // A write begins with a read too, which would only distract.
            EventualMessage::Fetch { correlation, key, .. }
                if self.stage.clients.iter().any(Client::is_reading) =>
            {
                self.ask(*correlation, key)?;
                Some(Tone::Plain.word(format!("{}?", text(key))))
            }
            EventualMessage::Fetched { correlation, object: Ok(object), .. } => {
                let key = self.answer(*correlation)?;
                Some(joined(object.iter().flat_map(|it| self.stage.values(&key, it)).collect()))
            }
            EventualMessage::Forward { correlation, request, .. } => {
                let EventualRequest::Put { key, value, .. } = &**request else { return None };
                self.ask(*correlation, key)?;
                Some(Tone::New.word(format!("save {}", text(value))))
            }
            EventualMessage::Forwarded { correlation, result } => {
                self.answer(*correlation)?;
                Some(outcome_word(&result.clone().map(|reply| Reply::Eventual(*reply))))
            }
            EventualMessage::AntiEntropy(message) => self.repair(message),
            _ => None,
        }
    }

    fn repair(&mut self, message: &AntiEntropy) -> Option<Word> {
        let compares = self.stage.has(Extra::Comparisons);
        let lists = compares || self.stage.has(Extra::Hints);
        Some(Tone::Plain.word(match message {
            AntiEntropy::Objects(objects) => {
                let (key, object) = objects.iter().find(|(key, _)| self.stage.shows(key))?;
                return Some(self.save(key, object));
            }
            AntiEntropy::Roots(roots) if compares => count(roots.len() as u64, "fingerprint"),
            AntiEntropy::Buckets { hashes, .. } if compares => {
                format!("{} finer ones", hashes.len())
            }
            AntiEntropy::Versions(versions) if lists => {
                self.messages.keys_listed += versions.objects.len() as u64;
                match versions.objects.as_slice() {
                    [(key, _)] => format!("latest {}?", text(key)),
                    objects => format!("these {} keys?", objects.len()),
                }
            }
            AntiEntropy::Missing { keys, .. } if lists => {
                keys.first().map_or_else(|| "ok".into(), |key| format!("send {}", text(key)))
            }
            _ => return None,
        }))
    }

    fn raft(&mut self, message: &RaftMessage) -> Option<Word> {
        let is_shown = || self.stage.shows_group(self.info.from, message.group);
        let word = match &message.body {
            RaftBody::Append { entries, .. } => {
                return in_order(entries.iter().filter_map(|entry| match &entry.payload {
                    Payload::Command(bytes) => {
                        self.write(entry.id.index.0, &strong::writes_in(bytes))
                    }
                    _ => None,
                }));
            }
            RaftBody::AppendReply(Appended::UpTo(index)) if is_shown() => {
                return self.answer(index.0).map(|_| Tone::Plain.word("ok"));
            }
            RaftBody::PreVote { .. } => "may I run?",
            RaftBody::PreVoteReply { granted: true } => "go ahead",
            RaftBody::Vote { .. } => "vote for me",
            RaftBody::VoteReply { granted: true } => "my vote",
            RaftBody::PreVoteReply { .. } | RaftBody::VoteReply { .. } => "no",
            _ => return None,
        };
        (!self.info.lost && is_shown()).then(|| Tone::Plain.word(word))
    }

    fn strong(&mut self, message: &StrongMessage) -> Option<Word> {
        match message {
            StrongMessage::Forward { correlation, request, .. } => match &**request {
                StrongRequest::Write { operations, .. } => {
                    in_order(self.write(*correlation, operations))
                }
                StrongRequest::Get { key, .. } => {
                    self.ask(*correlation, key)?;
                    Some(Tone::Plain.word(format!("{}?", text(key))))
                }
                _ => None,
            },
            StrongMessage::Answer { correlation, result } => {
                self.answer(*correlation)?;
                Some(outcome_word(&Ok(Reply::Strong(*result.clone().ok()?))))
            }
        }
    }

    fn causal(&self, message: &CausalMessage) -> Option<Word> {
        match message {
            CausalMessage::Updates(updates) => {
                let shown = updates.iter().filter(|update| self.stage.shows(&update.key));
                in_order(shown.filter_map(|update| update.version.value.as_deref().map(text)))
            }
            CausalMessage::Have(..) if self.stage.world.causal_held(self.info.from) > 0 => {
                Some(Tone::Plain.word("what did I miss?"))
            }
            _ => None,
        }
    }

    /// The value of a strong write, if it is to be shown.
    fn write(
        &mut self,
        correlation: CorrelationId,
        operations: &[WriteOperation],
    ) -> Option<String> {
        let WriteOperation { key, action: Action::Put { value, .. }, .. } = operations.first()?
        else {
            return None;
        };
        self.ask(correlation, key)?;
        Some(text(value))
    }

    fn save(&self, key: &[u8], object: &Object) -> Word {
        let Word { text, tone } = joined(self.stage.values(key, object));
        tone.word(if object.is_live() { format!("save {text}") } else { "delete".into() })
    }

    /// Remembers a request, if it is to be shown: it concerns a key that is shown, and is not merely
    /// another attempt that will be lost.
    fn ask(&mut self, correlation: CorrelationId, key: &Bytes) -> Option<()> {
        let (link, requests) = ((self.info.from, self.info.to), &mut self.messages.requests);
        let is_repeated =
            requests.iter().any(|it| (it.link, it.correlation) == (link, correlation));
        if !self.stage.shows(key) || (is_repeated && self.info.lost) {
            return None;
        }
        requests.insert(
            0,
            ShownRequest {
                link,
                correlation,
                key: key.clone(),
                is_read: self.info.kind == "fetch",
            },
        );
        requests.truncate(REQUESTS_MAX);
        Some(())
    }

    /// The key of the request that this message answers, if that was shown.
    fn answer(&mut self, correlation: CorrelationId) -> Option<Bytes> {
        let (link, requests) = ((self.info.to, self.info.from), &mut self.messages.requests);
        let wanted = (link, correlation, self.info.kind == "fetched");
        let index =
            requests.iter().position(|it| (it.link, it.correlation, it.is_read) == wanted)?;
        Some(requests.remove(index).key)
    }
}

/// The word for a message with these writes, if there are any.
fn in_order(values: impl IntoIterator<Item = String>) -> Option<Word> {
    let values = values.into_iter().reduce(|all, next| format!("{all}, then {next}"))?;
    Some(Tone::New.word(format!("save {values}")))
}

/// Several values as one word.
pub(super) fn joined(values: Vec<Word>) -> Word {
    let join = |all: Word, next: Word| {
        let tone = if next.tone == Tone::Old { Tone::Old } else { all.tone };
        tone.word(format!("{} + {}", all.text, next.text))
    };
    values.into_iter().reduce(join).unwrap_or_else(|| Tone::Plain.word("nothing"))
}

/// A key or a value, shortened to fit on the stage.
pub(super) fn text(bytes: &[u8]) -> String {
    let text = String::from_utf8_lossy(bytes);
    let more = text.chars().nth(TEXT_MAX).map(|_| '…');
    text.chars().take(TEXT_MAX).chain(more).collect()
}
