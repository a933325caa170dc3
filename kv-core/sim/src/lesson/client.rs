//! The named clients of a lesson, such as the phone: what they ask, and what they are told.

use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use kv_core::collections;
use kv_core::model::Keyspace;
use kv_core::model::error::{RequestError, Unavailable};
use kv_core::model::request::Reply;
use kv_core::model::request::causal::CausalReply;
use kv_core::model::request::eventual::EventualReply;
use kv_core::model::request::strong::StrongReply;

use super::scene::{Device, Reason, Tone, Word};
use super::stage::Stage;
use super::story::span;
use super::words::{joined, text};
use crate::action::command::name;
use crate::action::{Action, ClientOperation};
use crate::clients::{OperationRecord, Outcome};
use crate::config::{ActionRefused, refuse};
use crate::why::{self, Explanation, Finding};
use crate::world::World;

/// The most clients that fit on the stage.
pub(super) const CLIENTS_MAX: usize = 4;
/// The number of the first client, above those of generated clients. Only even numbers are used, because
/// those clients read before they write.
const FIRST_ID: u16 = 1_000;
/// How many frames a message takes between a client and its node.
const HOP: u32 = 36;
/// How many frames a client rests before it repeats its request.
const REST: u32 = 60;

#[derive(Clone, Debug, Default)]
pub(super) struct Client {
    name: String,
    id: u16,
    node: u16,
    /// Whether it repeats its request while the reader thinks.
    pub(super) repeats: bool,
    request: Option<ClientOperation>,
    pub(super) answer: Option<Arc<Answer>>,
    /// Why it got its latest answer.
    pub(super) reason: Option<Arc<Reason>>,
    state: State,
    /// For how many frames it has been in this state.
    frames: u32,
}

#[derive(Clone, Debug, Default)]
enum State {
    #[default]
    Idle,
    Sending,
    /// It waits for the outcome of the operation with this number.
    Waiting(u64),
    Receiving(Arc<Answer>),
}

#[derive(Clone, Debug)]
pub(super) struct Answer {
    /// The number of the operation.
    pub(super) number: u64,
    pub(super) writes: bool,
    /// The nodes on whose word it rests.
    pub(super) quorum: Vec<u16>,
    word: Word,
    note: String,
    sentence: String,
    finding: Finding,
    explanation: Explanation,
}

impl Client {
    pub(super) fn told(&self) -> Option<&Word> {
        self.answer.as_ref().map(|answer| &answer.word)
    }

    pub(super) fn is_busy(&self) -> bool {
        !matches!(self.state, State::Idle)
    }

    pub(super) fn is_reading(&self) -> bool {
        self.is_busy() && matches!(self.request, Some(ClientOperation::Get { .. }))
    }

    pub(super) fn has_message(&self) -> bool {
        matches!(self.state, State::Sending | State::Receiving(_))
    }

    pub(super) fn forget(&mut self) {
        (self.request, self.answer, self.state) = (None, None, State::Idle);
    }

    /// The operation for which it has been waiting for too long.
    pub(super) fn overdue<'a>(&self, world: &'a World) -> Option<&'a OperationRecord> {
        let State::Waiting(number) = self.state else { return None };
        world.operations_since(number).next().filter(|record| why::is_overdue(world, record))
    }

    pub(super) fn device(&self, world: &World) -> Device {
        let progress = self.frames.min(HOP) * 1_000 / HOP;
        Device {
            name: self.name.clone(),
            node: self.node,
            told: self.told().cloned(),
            note: match &self.answer {
                Some(_) if self.is_busy() => "asking again…".into(),
                Some(answer) => answer.note.clone(),
                None if self.is_busy() => "waiting…".into(),
                None => String::new(),
            },
            message: match &self.state {
                State::Sending => self.request.as_ref().map(|it| (request_word(it), progress)),
                State::Receiving(answer) => Some((answer.word.clone(), 1_000 - progress)),
                State::Idle | State::Waiting(_) => None,
            },
            question: match self.answer.as_deref() {
                _ if self.overdue(world).is_some() => Some("Why no answer?".into()),
                None | Some(Answer { finding: Finding::Fine, .. }) => None,
                Some(Answer { finding: Finding::Late, .. }) => Some("Why so slow?".into()),
                Some(answer) => Some(format!("Why “{}”?", answer.word.text)),
            },
        }
    }

    /// What a sentence calls it: "the phone", but "Ann".
    fn called(&self, article: &str) -> String {
        match self.name.starts_with(|first: char| first.is_ascii_uppercase()) {
            true => self.name.clone(),
            false => format!("{article} {}", self.name),
        }
    }

    fn enter(&mut self, state: State) {
        (self.state, self.frames) = (state, 0);
    }
}

impl Stage {
    pub(super) fn client_index(&self, name: &str) -> Result<usize, ActionRefused> {
        let index = self.clients.iter().position(|client| client.name == name);
        index.ok_or_else(|| ActionRefused(format!("there is no client named {name}")))
    }

    /// Connects a client to a node, and creates the client if it is new.
    pub(super) fn place_client(
        &mut self,
        client: &str,
        node: u16,
    ) -> Result<&mut Client, ActionRefused> {
        if node >= self.world.nodes() {
            return refuse(format!("there is no node {}", name(node)));
        }
        let index = self.client_index(client).unwrap_or(self.clients.len());
        if index == CLIENTS_MAX {
            return refuse(format!("a lesson can show at most {CLIENTS_MAX} clients"));
        }
        if index == self.clients.len() {
            let id = FIRST_ID + 2 * index as u16;
            self.clients.push(Client { name: client.into(), id, ..Client::default() });
        }
        self.clients[index].node = node;
        Ok(&mut self.clients[index])
    }

    /// Lets a client send a request. The command `look` reads the first key that is shown.
    pub(super) fn request(&mut self, client: &str, command: &str) -> Result<(), ActionRefused> {
        let command = match (command, self.keys.first()) {
            ("look", Some(key)) => {
                let node = name(self.clients[self.client_index(client)?].node);
                match self.keyspace {
                    Keyspace::Eventual => format!("get {node} {key}"),
                    Keyspace::Causal => format!("causal_get {node} {key}"),
                    Keyspace::Strong => format!("strong_get {node} {key}"),
                }
            }
            _ => command.into(),
        };
        let action = Action::parse(&self.world, &command)?;
        self.world.check_action(&action)?;
        let Action::Client { client: id, node, operation } = action else {
            return refuse("a client can only put, get and delete");
        };
        let client = self.place_client(client, node)?;
        (client.id, client.request, client.answer) =
            (id.unwrap_or(client.id), Some(operation), None);
        client.enter(State::Sending);
        Ok(())
    }

    /// Whether a client is in the middle of a request that it repeats.
    pub(super) fn is_repeating(&self, name: &str) -> bool {
        self.clients.iter().any(|client| client.name == name && client.repeats && client.is_busy())
    }

    pub(super) fn repeat_requests(&mut self) {
        for client in self.clients.iter_mut().filter(|client| client.repeats && !client.is_busy()) {
            client.frames += 1;
            if client.frames >= REST || self.frame == 0 {
                client.enter(State::Sending);
            }
        }
    }

    /// Moves requests and answers on by one frame, and delivers those that arrive.
    pub(super) fn move_client_messages(&mut self) {
        for index in 0..self.clients.len() {
            let client = &mut self.clients[index];
            client.frames += 1;
            if client.frames < HOP || !client.has_message() {
                continue;
            }
            if let State::Receiving(answer) = client.state.clone() {
                let slow = if answer.finding == Finding::Late { ", slow" } else { "" };
                let label =
                    answer.word.tone.word(format!("{}: {}{slow}", client.name, answer.word.text));
                client.answer = Some(answer.clone());
                client.enter(State::Idle);
                let reason = Arc::new(self.reason(answer.explanation.clone()));
                self.clients[index].reason = Some(reason.clone());
                self.tell(label, answer.sentence.clone(), reason);
            } else {
                let number = client.request.clone().and_then(|operation| {
                    let action =
                        Action::Client { client: Some(client.id), node: client.node, operation };
                    self.world.act(action).ok()?;
                    Some(self.world.operations().last()?.number)
                });
                client.enter(number.map_or(State::Idle, State::Waiting));
            }
        }
    }

    pub(super) fn observe_answers(&mut self) {
        for index in 0..self.clients.len() {
            let client = &self.clients[index];
            let State::Waiting(number) = client.state else { continue };
            let record = self.world.operations_since(number).next();
            if let Some(answer) =
                record.and_then(|record| self.answer(&client.called("The"), record))
            {
                self.clients[index].enter(State::Receiving(answer.into()));
            }
        }
    }

    fn answer(&self, client: &str, record: &OperationRecord) -> Option<Answer> {
        let (at, outcome) = record.outcome.as_ref()?;
        let mut word = outcome_word(outcome);
        let writes = !record.operation.name().ends_with("get");
        if let (false, Ok(Reply::Causal(CausalReply::Key(reply)))) = (writes, outcome) {
            word = joined(reply.value().map(|it| Tone::New.word(text(it))).into_iter().collect());
        }
        let finding = why::finding(&self.world, record);
        if !writes && finding == Finding::Old {
            word.tone = Tone::Old;
        }
        let confirmed = match outcome {
            Ok(
                Reply::Eventual(EventualReply::Read { receipt, .. })
                | Reply::Eventual(EventualReply::Written { receipt, .. }),
            ) => &receipt.acknowledged[..],
            _ => &[],
        };
        let quorum: Vec<u16> = (0..self.world.nodes())
            .filter(|node| confirmed.contains(&self.world.node_id(*node)))
            .collect();
        let (told, nodes) = (&word.text, why::names(&quorum));
        let source = if quorum.is_empty() { name(record.node) } else { nodes.clone() };
        let sentence = match outcome {
            Err(RequestError::Unknown(_)) => {
                format!("{client} got no confirmation. Its request may or may not have worked.")
            }
            Err(error) => format!("{client} got an error: {}.", cause(error)),
            Ok(_) if word.tone == Tone::Old => {
                format!("{client} got “{told}” from {source}, although a newer value was saved.")
            }
            Ok(Reply::Strong(_)) if writes => format!("{client} was told “{told}” by the leader."),
            Ok(_) if writes && !quorum.is_empty() => {
                format!("{client} was told “{told}” once {nodes} had it on disk.")
            }
            Ok(_) if quorum.len() > 1 => {
                format!("{nodes} answered. {client} got the newest of their answers: “{told}”.")
            }
            Ok(_) => format!("{client} got “{told}” from {source}."),
        };
        let note = match (word.tone, record.operation.value()) {
            (Tone::Old, _) => "out of date".into(),
            (_, Some(value)) => format!("{}, {}", text(value), span(*at - record.called)),
            _ if *at == record.called => "at once".into(),
            _ => format!("after {}", span(*at - record.called)),
        };
        let mut explanation = self.ask(|why| why.explain_answer(record));
        for term in ["was refused", "got no answer"] {
            explanation.sentence =
                explanation.sentence.replace(term, &format!("was told “{told}”"));
        }
        Some(Answer {
            number: record.number,
            writes,
            quorum,
            word,
            note,
            sentence,
            finding,
            explanation,
        })
    }

    /// What a sentence calls the client with this number.
    pub(super) fn client_name(&self, id: Option<u16>) -> String {
        let client = self.clients.iter().find(|client| Some(client.id) == id);
        client.map_or_else(|| "another client".into(), |client| client.called("the"))
    }
}

fn request_word(operation: &ClientOperation) -> Word {
    match operation.value() {
        Some(value) => Tone::New.word(format!("save {}", text(value))),
        None if operation.name().ends_with("delete") => Tone::New.word("delete"),
        None => Tone::Plain.word(format!("{}?", text(operation.key()))),
    }
}

pub(super) fn outcome_word(outcome: &Outcome) -> Word {
    match outcome {
        Ok(Reply::Eventual(EventualReply::Read { values, .. })) => {
            let mut values: Vec<Word> =
                values.iter().map(|it| Tone::New.word(text(&it.value))).collect();
            collections::sort_by_key(&mut values, |word| word.text.clone());
            joined(values)
        }
        Ok(Reply::Strong(StrongReply::Value { record, .. })) => {
            joined(record.iter().map(|it| Tone::New.word(text(&it.value))).collect())
        }
        Ok(Reply::Strong(StrongReply::Unmet { .. })) => Tone::Failed.word("too late"),
        Ok(_) => Tone::New.word("saved"),
        Err(RequestError::Unknown(_)) => Tone::Failed.word("not sure"),
        Err(_) => Tone::Failed.word("error"),
    }
}

/// Why a request failed, in the words of the lessons and without the advice for operators.
fn cause(error: &RequestError) -> String {
    let too_few = |what: &str, reachable: u32, copies: u32, needed: u32| {
        format!("only {reachable} of {copies} copies can be reached, but the {what} needs {needed}")
    };
    let RequestError::Unavailable(cause) = error else { return format!("{error}") };
    match *cause {
        Unavailable::ReadQuorum { reachable, replicas, needed } => {
            too_few("read", reachable, replicas, needed)
        }
        Unavailable::WriteQuorum { reachable, replicas, needed } => {
            too_few("write", reachable, replicas, needed)
        }
        Unavailable::ReadTimeout { answered, needed } => {
            format!("only {answered} of {needed} required copies answered in time")
        }
        Unavailable::TooFewAnswers | Unavailable::RepairTimeout { .. } => {
            "too few copies answered in time".into()
        }
        Unavailable::NoOwner | Unavailable::ShardDown => "no copy can be reached".into(),
        Unavailable::NoMajority { .. } => {
            "no majority of the copies could be reached in time".into()
        }
        Unavailable::DependenciesMissing => {
            "writes that the request depends on have not reached this copy".into()
        }
        _ => format!("{error}"),
    }
}
