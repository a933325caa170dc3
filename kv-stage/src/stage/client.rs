//! The clients that have names, such as the phone, and the way of their requests and answers.

use std::rc::Rc;

use kv_core::model::Keyspace;
use kv_sim::action::command::quoted;
use kv_sim::config::refuse;
use kv_sim::{Action, ActionRefused, ClientOperation, OperationRecord, World};

use super::Stage;
use super::answer::{Answer, request_word};
use crate::scene::{Device, Question, Reason, State, Subject, Word};
use crate::why::{self, Finding};
use crate::words::name;

/// The most clients that fit on the stage.
pub(crate) const CLIENTS_MAX: usize = 4;
/// The number of the first client, above those of generated clients. Only even numbers are used, because
/// those clients read before they write.
const FIRST_ID: u16 = 1_000;
/// How many frames a message takes between a client and its node.
const HOP: u32 = 36;
/// How many frames a client rests before it repeats its request.
const REST: u32 = 60;
/// How many answers of a client are remembered.
const ANSWERS_MAX: usize = 20;

#[derive(Clone, Debug, Default)]
pub(crate) struct Client {
    pub(crate) name: String,
    /// `None` sends each request as a new client.
    pub(crate) id: Option<u16>,
    node: u16,
    /// Whether it repeats its request while the reader thinks.
    pub(crate) repeats: bool,
    request: Option<ClientOperation>,
    /// The answer to its latest request, or to the one before while it repeats that.
    pub(crate) answer: Option<Rc<Answer>>,
    /// Its latest answers, oldest first.
    pub(crate) answers: Vec<Rc<Answer>>,
    /// Why it got its latest answer.
    pub(crate) reason: Option<Rc<Reason>>,
    activity: Activity,
    /// For how many frames it has been doing that.
    frames: u32,
}

#[derive(Clone, Debug, Default)]
enum Activity {
    #[default]
    Idle,
    Sending,
    /// It waits for the outcome of the operation with this number.
    Waiting(u64),
    Receiving(Rc<Answer>),
}

impl Client {
    pub(crate) fn told(&self) -> Option<&Word> {
        self.answer.as_ref().map(|answer| &answer.word)
    }

    pub(crate) fn is_busy(&self) -> bool {
        !matches!(self.activity, Activity::Idle)
    }

    pub(super) fn is_reading(&self) -> bool {
        self.is_busy() && matches!(self.request, Some(ClientOperation::Get { .. }))
    }

    pub(super) fn has_message(&self) -> bool {
        matches!(self.activity, Activity::Sending | Activity::Receiving(_))
    }

    pub(super) fn forget(&mut self) {
        (self.request, self.answer, self.activity) = (None, None, Activity::Idle);
    }

    /// The operation whose answer it has not got yet.
    pub(crate) fn awaited<'a>(&self, world: &'a World) -> Option<&'a OperationRecord> {
        let number = match &self.activity {
            Activity::Waiting(number) => *number,
            Activity::Receiving(answer) => answer.record.number,
            Activity::Idle | Activity::Sending => return None,
        };
        world.operations_since(number).next().filter(|record| record.number == number)
    }

    /// The operation for which it has been waiting for too long.
    pub(crate) fn overdue<'a>(&self, world: &'a World) -> Option<&'a OperationRecord> {
        self.awaited(world).filter(|it| it.outcome.is_none() && why::is_overdue(world, it))
    }

    pub(super) fn device(&self) -> Device {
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
            message: match &self.activity {
                Activity::Sending => self.request.as_ref().map(|it| (request_word(it), progress)),
                Activity::Receiving(answer) => Some((answer.word.clone(), 1_000 - progress)),
                Activity::Idle | Activity::Waiting(_) => None,
            },
        }
    }

    /// What a sentence calls it: "the phone", but "Ann".
    pub(crate) fn called(&self) -> String {
        match self.name.starts_with(|first: char| first.is_ascii_uppercase()) {
            true => self.name.clone(),
            false => format!("the {}", self.name),
        }
    }

    fn begin(&mut self, activity: Activity) {
        (self.activity, self.frames) = (activity, 0);
    }
}

impl Stage {
    pub(crate) fn client_index(&self, name: &str) -> Result<usize, ActionRefused> {
        let index = self.clients.iter().position(|client| client.name == name);
        index.ok_or_else(|| ActionRefused(format!("there is no client named {name}")))
    }

    /// Connects a client to a node, and creates the client if it is new.
    pub(crate) fn place_client(
        &mut self,
        client: &str,
        node: u16,
    ) -> Result<&mut Client, ActionRefused> {
        if node >= self.world.nodes() {
            return refuse(format!("there is no node {}", name(node)));
        }
        let index = self.client_index(client).unwrap_or(self.clients.len());
        if index == CLIENTS_MAX {
            return refuse(format!("the stage can show at most {CLIENTS_MAX} clients"));
        }
        if index == self.clients.len() {
            let id = (!self.setup.clients_stay).then_some(FIRST_ID + 2 * index as u16);
            self.clients.push(Client { name: client.into(), id, ..Client::default() });
        }
        self.clients[index].node = node;
        Ok(&mut self.clients[index])
    }

    /// Adds a phone and a laptop, as far as there are fewer than two clients.
    pub(crate) fn complete_cast(&mut self) -> Result<(), ActionRefused> {
        let owners = self.owners();
        for (client, node) in [("phone", owners.first()), ("laptop", owners.last())] {
            if self.clients.len() < 2 && self.client_index(client).is_err() {
                self.act(&format!("clients {client}@{}", name(node.copied().unwrap_or(0))))?;
            }
        }
        Ok(())
    }

    /// A request in the keyspace that is shown, as a command: `verb` is `get`, `put` or `delete`.
    pub(crate) fn operation(&self, verb: &str, node: u16, key: &[u8]) -> String {
        let prefix = match self.setup.keyspace {
            Keyspace::Eventual => "",
            Keyspace::Causal => "causal_",
            Keyspace::Strong => "strong_",
        };
        format!("{prefix}{verb} {} {}", name(node), quoted(key))
    }

    /// Lets a client send a request. `look`, `save VALUE` and `erase` concern the first key that is shown.
    pub(super) fn request(&mut self, client: &str, command: &str) -> Result<(), ActionRefused> {
        let own = |verb| {
            let node = self.clients[self.client_index(client)?].node;
            Ok::<_, ActionRefused>(self.operation(verb, node, self.key()))
        };
        let command = match crate::words::first_word(command) {
            ("look", "") => own("get")?,
            ("erase", "") => own("delete")?,
            ("save", value) => format!("{} {value}", own("put")?),
            _ => command.into(),
        };
        let action = Action::parse(&self.world, &command)?;
        self.world.check_action(&action)?;
        let Action::Client { client: id, node, operation } = action else {
            return refuse("a client can only put, get and delete");
        };
        let client = self.place_client(client, node)?;
        (client.id, client.request, client.answer) = (id.or(client.id), Some(operation), None);
        client.begin(Activity::Sending);
        self.leave_dead_nodes();
        Ok(())
    }

    /// Whether a client is in the middle of a request that it repeats.
    pub(crate) fn is_repeating(&self, name: &str) -> bool {
        self.clients.iter().any(|client| client.name == name && client.repeats && client.is_busy())
    }

    pub(crate) fn repeat_requests(&mut self) {
        for client in self.clients.iter_mut().filter(|client| client.repeats && !client.is_busy()) {
            client.frames += 1;
            if client.frames >= REST || self.frame == 0 {
                client.begin(Activity::Sending);
            }
        }
        self.leave_dead_nodes();
    }

    /// Connects the clients of one node to another.
    pub(super) fn move_clients(&mut self, from: u16, to: u16) {
        self.clients
            .iter_mut()
            .filter(|client| client.node == from)
            .for_each(|client| client.node = to);
    }

    /// Like a real one, a client whose connection is refused tries the next node.
    fn leave_dead_nodes(&mut self) {
        for index in 0..self.clients.len() {
            let Client { node, activity: Activity::Sending, .. } = self.clients[index] else {
                continue;
            };
            let listens = |node: &u16| matches!(self.state(*node), State::Up | State::Frozen);
            let next = (node..self.world.nodes()).chain(0..node).find(listens);
            self.clients[index].node = next.filter(|_| !self.setup.clients_stay).unwrap_or(node);
        }
    }

    /// Moves requests and answers on by one frame, and delivers those that arrive.
    pub(super) fn move_client_messages(&mut self) {
        self.leave_dead_nodes();
        for index in 0..self.clients.len() {
            let client = &mut self.clients[index];
            client.frames += 1;
            match client.activity.clone() {
                Activity::Receiving(answer) if client.frames >= HOP => self.receive(index, answer),
                Activity::Sending if client.frames >= HOP => self.send(index),
                _ => {}
            }
        }
    }

    fn send(&mut self, index: usize) {
        if let Some(twin) = &mut self.twin {
            let Client { name, id, node, request, .. } = self.clients[index].clone();
            if let Ok(client) = twin.stage.place_client(&name, node) {
                (client.id, client.request, client.answer) = (id, request, None);
                twin.stage.send(index);
                twin.stage.observe();
            }
        }
        let Some(client) = self.clients.get_mut(index) else { return };
        let number = client.request.clone().and_then(|operation| {
            let action = Action::Client { client: client.id, node: client.node, operation };
            self.world.act(action).ok()?;
            Some(self.world.operations().last()?.number)
        });
        client.begin(number.map_or(Activity::Idle, Activity::Waiting));
    }

    fn receive(&mut self, index: usize, answer: Rc<Answer>) {
        let client = &mut self.clients[index];
        let slow = if answer.finding == Finding::Late { ", slow" } else { "" };
        let label = answer.word.tone.word(format!("{}: {}{slow}", client.name, answer.word.text));
        client.answer = Some(answer.clone());
        client.answers.push(answer.clone());
        client.answers.drain(..client.answers.len().saturating_sub(ANSWERS_MAX));
        client.begin(Activity::Idle);
        let reason = Rc::new(self.reason(answer.explanation.clone()));
        self.clients[index].reason = Some(reason.clone());
        self.tell(label, answer.sentence.clone(), reason);
    }

    pub(super) fn observe_answers(&mut self) {
        for index in 0..self.clients.len() {
            let client = &self.clients[index];
            let Activity::Waiting(_) = client.activity else { continue };
            let activity = match client.awaited(&self.world) {
                // The world has forgotten the operation among too many others.
                None => Activity::Idle,
                Some(record) if self.is_repeated_elsewhere(record) => Activity::Sending,
                Some(record) => match self.answer(&client.called(), record) {
                    Some(answer) => Activity::Receiving(answer.into()),
                    None => continue,
                },
            };
            self.clients[index].begin(activity);
        }
    }

    /// Whether this is a read whose node has crashed, and which another node could answer.
    fn is_repeated_elsewhere(&self, record: &OperationRecord) -> bool {
        let is_lost = matches!(record.outcome, Some((_, Err(_)))) && !self.world.is_up(record.node);
        let may_repeat = why::is_read(record) && !self.setup.clients_stay && !self.story.is_twin;
        is_lost && may_repeat && self.nodes().any(|node| self.state(node) == State::Up)
    }

    /// A question for each client whose answer in this step is old, refused, late or missing.
    pub(crate) fn client_questions(&self) -> Vec<Question> {
        let question = |client: &Client| {
            if client.overdue(&self.world).is_some() {
                return Some("Why no answer?".into());
            }
            let answer = client.answer.as_ref()?;
            match answer.finding {
                _ if !self.story.has_answer(answer) => None,
                Finding::Fine => None,
                Finding::Late => Some("Why so slow?".into()),
                _ => Some(format!("Why “{}”?", answer.word.text)),
            }
        };
        let asked = self.clients.iter().enumerate();
        let asked: Vec<(usize, String)> =
            asked.filter_map(|(index, client)| Some((index, question(client)?))).collect();
        let labelled = asked.iter().map(|(index, label)| Question {
            label: match asked.len() {
                1 => label.clone(),
                _ => format!("{}: {label}", self.clients[*index].name),
            },
            subject: Subject::Client(*index),
        });
        labelled.collect()
    }

    /// What a sentence calls the client with this number.
    pub(crate) fn client_name(&self, id: Option<u16>) -> String {
        let client = self.clients.iter().find(|client| client.id == id);
        client.map_or_else(|| "another client".into(), Client::called)
    }
}
