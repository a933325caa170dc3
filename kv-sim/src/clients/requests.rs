//! How clients send requests to nodes, wait for answers, give up and continue.

use alloc::boxed::Box;

use kv_core::io::Input;
use kv_core::model::error::RequestError;
use kv_core::model::error::{Unavailable, Unknown};
use kv_core::model::id::RequestId;
use kv_core::model::limit::Scale;
use kv_core::model::request::Room;
use kv_core::model::request::strong::{SessionSeq, StrongRequest};
use kv_core::model::request::{Reply, Request};
use kv_core::model::settings::Setting;
use kv_core::model::time::{Micros, Mono};
use kv_core::node::Node;

use crate::action::ClientOperation;
use crate::clients::{self, Open, Outcome, Purpose};
use crate::config::Workload;
use crate::machine::Machine;
use crate::scheduled::Scheduled;
use crate::world::World;

/// The pause before a request is offered again to a node that is busy.
const BUSY_PAUSE: Micros = Micros::from_millis(10);

impl World {
    /// Why changes of settings, members or shards have failed, oldest first.
    #[must_use]
    pub fn operator_errors(&self) -> &[RequestError] {
        &self.clients.operator_errors
    }

    /// Whether an operator waits for the answer to a change of settings.
    #[must_use]
    pub fn awaits_settings(&self) -> bool {
        self.clients.awaits_settings()
    }

    /// Whether any client waits for an answer from this node.
    #[must_use]
    pub fn has_open_requests(&self, node: u16) -> bool {
        self.clients.waits_for(node)
    }

    /// A client sends a request to a node. `waits` tells whether a generated client waits for the answer
    /// before its next operation.
    pub(crate) fn operate(
        &mut self,
        client: Option<u16>,
        waits: bool,
        node: u16,
        operation: ClientOperation,
    ) {
        let quorum = Some(self.workload().quorum).filter(|nodes| *nodes > 0);
        let session = client
            .filter(|_| operation.is_strong())
            .and_then(|client| self.next_in_session(node, client));
        let context = self.clients.context(client, &operation);
        let by_context = context.is_some();
        let seen = client.and_then(|client| Some(&self.clients.causal.get(&client)?.context));
        let request = clients::request(&operation, quorum, context, session, seen);
        let number = self.clients.call(self.now(), client, node, operation, by_context);
        if let Some(client) = client.and_then(|client| self.clients.causal.get_mut(&client)) {
            client.sent_with = Some(number);
        }
        let purpose = Purpose::Operation { number, client: client.filter(|_| waits) };
        if self.is_up(node) {
            self.ask(node, purpose, request);
        } else {
            let name = self.machines.get(usize::from(node)).map_or("the node", Machine::name);
            self.ended(purpose, Err(Unavailable::Down { node: name.into() }.into()));
        }
    }

    /// Sends a request to a running node.
    pub(crate) fn ask(&mut self, node: u16, purpose: Purpose, request: Request) {
        let id = self.clients.next_id();
        let gives_up = match purpose {
            Purpose::Operation { .. } | Purpose::Mixed(_) => {
                Some(self.queue.enter(self.limit(node), Scheduled::GiveUp { request: id }))
            }
            Purpose::Session { .. }
            | Purpose::Settings
            | Purpose::FirstSettings
            | Purpose::Drill(_)
            | Purpose::Removal { .. } => None,
        };
        // Where limits are lowered, every third request has little room for its reply.
        let scale = self.machines.get(usize::from(node)).map(|machine| machine.scale);
        let is_cramped = matches!(scale, Some(Scale::Random(_))) && id.0.is_multiple_of(3);
        let (request, room) = (Box::new(request), if is_cramped { Room(2) } else { Room::ANY });
        let timeout = self.node(node).map(|node| node.settings().span(Setting::RequestTimeoutMs));
        let patient_until = self.now() + Micros(timeout.map_or(0, |timeout| timeout.0 / 2));
        let sent = self.now();
        self.clients.open(
            id,
            Open { node, purpose, gives_up, request: request.clone(), patient_until, sent },
        );
        self.tell(node, Input::Request { id, request, room });
    }

    /// The session and number for the next write of a client, if it uses sessions. Until all its sessions are
    /// open, its writes go without one.
    fn next_in_session(&mut self, node: u16, client: u16) -> Option<SessionSeq> {
        let shards = self.config().shards;
        let next = self.sessions.next(client, shards);
        if let Some(shard) = self.sessions.next_to_open(client, shards).filter(|_| self.is_up(node))
        {
            let request = StrongRequest::OpenSession { shard };
            let request = Request::Strong { request, timeout: None };
            self.ask(node, Purpose::Session { client, shard }, request);
        }
        next
    }

    /// Handles the answer of a node to a request.
    pub(crate) fn answered(&mut self, id: RequestId, outcome: Outcome) {
        let Some(mut open) = self.clients.close(id) else { return };
        let is_patient = self.clients.waits_while_busy && self.now() < open.patient_until;
        let pause = match outcome {
            Err(RequestError::Unavailable(Unavailable::NoRoom { .. })) => {
                if let Some(node) = self.node(open.node) {
                    let usual = node.settings().span(Setting::RequestTimeoutMs);
                    open.request.deduct(self.now() - open.sent, usual);
                }
                Some(Micros(0))
            }
            Err(RequestError::Busy) if is_patient => Some(BUSY_PAUSE),
            _ => None,
        };
        if let Some(pause) = pause {
            let (node, request) = (open.node, open.request.clone());
            let input = Box::new(Input::Request { id, request, room: Room::ANY });
            self.queue.enter(self.now() + pause, Scheduled::Client { node, input });
            return self.clients.open(id, open);
        }
        if let Some(ticket) = open.gives_up {
            self.queue.withdraw(ticket);
        }
        self.ended(open.purpose, outcome);
    }

    /// A client has waited too long and gives up. Its request may still be carried out.
    pub(crate) fn give_up(&mut self, id: RequestId) {
        let Some(open) = self.clients.close(id) else { return };
        self.ended(open.purpose, Err(Unknown::NoAnswer.into()));
        self.tell(open.node, Input::Cancel { id });
    }

    /// Passes an input from a client to its node without delay, unless the node is paused.
    fn tell(&mut self, node: u16, input: Input) {
        if self.is_paused(node) {
            self.handle_event(Scheduled::Client { node, input: Box::new(input) });
        } else {
            self.deliver(node, input);
        }
    }

    /// Ends all requests of a node that has crashed or halted. Their clients cannot know whether they were
    /// carried out.
    pub(crate) fn lose_requests(&mut self, node: u16, cause: &Unknown) {
        for open in self.clients.lose_node(node) {
            if let Some(ticket) = open.gives_up {
                self.queue.withdraw(ticket);
            }
            self.ended(open.purpose, Err(cause.clone().into()));
        }
    }

    /// A generated client begins its next operation.
    pub(crate) fn begin(&mut self, client: u16) {
        let nodes = self.nodes();
        let Some((chosen, operation)) = self.generators.begin(self.now(), client, nodes) else {
            return;
        };
        // If the node is down, the client tries the next one. It learns of an added node once that has joined.
        let mut order = (chosen..nodes).chain(0..chosen);
        let node =
            order.find(|index| self.node(*index).is_some_and(|node| self.is_used(*index, node)));
        self.operate(Some(client), true, node.unwrap_or(chosen), operation);
    }

    /// Whether generated clients send requests to a node. Like a load balancer, they avoid one that is leaving. In a
    /// varied cluster they do not, so that attacks also cover that mistake.
    fn is_used(&self, index: u16, node: &Node) -> bool {
        let Some(layout) = node.layout() else { return index < self.config().nodes };
        self.is_varied || layout.members.get(&self.node_id(index)).is_some_and(|it| !it.leaving)
    }

    /// Changes the workload of the generated clients.
    pub(crate) fn generate(&mut self, workload: Workload) {
        self.queue.withdraw_all(|event| matches!(event, Scheduled::Begin { .. }));
        for (client, at) in self.generators.change(self.now(), workload) {
            self.queue.enter(at, Scheduled::Begin { client });
        }
    }

    fn ended(&mut self, purpose: Purpose, outcome: Outcome) {
        match purpose {
            Purpose::Operation { number, client } => {
                if let Some(client) = client {
                    self.sessions.answered(client, &outcome);
                }
                self.clients.end(self.now(), number, outcome);
                let now = self.now();
                let next =
                    client.and_then(|client| Some((client, self.generators.ended(now, client)?)));
                if let Some((client, at)) = next {
                    self.queue.enter(at, Scheduled::Begin { client });
                }
            }
            Purpose::Drill(number) => drop(self.clients.of_drill.insert(number, outcome)),
            Purpose::Mixed(client) => self.end_mixed(client, &outcome),
            Purpose::FirstSettings => self.first_settings_ended(outcome.is_ok()),
            Purpose::Session { client, shard } => self.sessions.opened(client, shard, &outcome),
            // A node removed by force has lost its disk, and may be a new member by the time of this answer.
            Purpose::Removal { node, force: false } if outcome == Ok(Reply::Done) => {
                self.removed.insert(node);
            }
            Purpose::Settings | Purpose::Removal { .. } => {
                self.clients.operator_errors.extend(outcome.err());
            }
        }
    }

    /// When a client of this node gives up: after twice the request timeout of the node.
    fn limit(&self, node: u16) -> Mono {
        let timeout = self
            .node(node)
            .map_or(Micros(0), |node| node.settings().span(Setting::RequestTimeoutMs));
        self.now() + timeout + timeout
    }
}
