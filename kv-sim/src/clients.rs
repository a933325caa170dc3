//! The clients of a simulated cluster.
//!
//! There are generated clients ([`workload`]), [`mixed`] ones, an [`operator`], and those of drills. Each says
//! what it wants to send as a [`Call`], and later gets an [`Outcome`]. [`Clients`] passes each outcome to the
//! kind that has asked. It runs no node itself, but returns what should be sent.

mod disk_losses;
pub(crate) mod history;
pub(crate) mod mixed;
pub(crate) mod operations;
mod operator;
pub(crate) mod reminders;
pub(crate) mod requests;
mod sessions;
mod workload;

use alloc::boxed::Box;

use bytes::Bytes;
use kv_core::collections::Map;
use kv_core::io::Input;
use kv_core::model::error::{Unavailable, Unknown};
use kv_core::model::event::EventKind;
use kv_core::model::id::RequestId;
use kv_core::model::request::Request;
use kv_core::model::request::strong::{SessionSeq, StrongRequest};
use kv_core::model::time::{Micros, Mono};
use kv_core::rng::Ratio;

use crate::clients::disk_losses::DiskLosses;
use crate::clients::mixed::{MixedClients, Situation};
use crate::clients::operations::Operations;
use crate::clients::operator::Operator;
use crate::clients::reminders::{Due, Reminders};
use crate::clients::requests::{Call, Outcome, Purpose, Requests};
use crate::clients::sessions::Sessions;
use crate::clients::workload::Generators;
use crate::testbed::Testbed;
use crate::testbed::action::ClientOperation;
use crate::testbed::config::{SimConfig, Workload};
use crate::testbed::machine::Machine;

/// The delay before the first settings are tried again after a failure.
const RETRY: Micros = Micros::from_millis(100);

#[derive(Clone, Debug)]
pub(crate) struct Clients {
    requests: Requests,
    reminders: Reminders,
    operations: Operations,
    disk_losses: DiskLosses,
    generators: Generators,
    sessions: Sessions,
    operator: Operator,
    /// The mixed clients, once they have been started.
    mixed: Option<Box<MixedClients>>,
    /// The outcomes that a drill has not taken yet.
    of_drill: Map<u64, Outcome>,
}

impl Clients {
    pub(crate) fn new(config: &SimConfig) -> Self {
        Self {
            requests: Requests::new(),
            reminders: Reminders::default(),
            operations: Operations::new(),
            disk_losses: DiskLosses::default(),
            generators: Generators::new(config.seed, config.workload),
            sessions: Sessions::default(),
            operator: Operator::new(config),
            mixed: None,
            of_drill: Map::new(),
        }
    }

    pub(crate) fn operations(&self) -> &Operations {
        &self.operations
    }

    pub(crate) fn generators(&self) -> &Generators {
        &self.generators
    }

    pub(crate) fn operator(&self) -> &Operator {
        &self.operator
    }

    pub(crate) fn mixed(&self) -> Option<&MixedClients> {
        self.mixed.as_deref()
    }

    pub(crate) fn mixed_mut(&mut self) -> Option<&mut MixedClients> {
        self.mixed.as_deref_mut()
    }

    pub(crate) fn open_requests(&self) -> impl Iterator<Item = (u16, Purpose)> {
        self.requests.iter()
    }

    /// The key of an open request, if the request is an operation.
    pub(crate) fn key_of(&self, id: RequestId) -> Option<&Bytes> {
        let Purpose::Operation { number, .. } = self.requests.purpose(id)? else { return None };
        self.operations.since(number).next().map(|record| record.operation.key())
    }

    pub(crate) fn has_drill_outcome(&self, number: u64) -> bool {
        self.of_drill.contains_key(&number)
    }

    pub(crate) fn take_drill_outcome(&mut self, number: u64) -> Option<Outcome> {
        self.of_drill.remove(&number)
    }

    /// From now on, no request waits for a busy node.
    pub(crate) fn fail_while_busy(&mut self) {
        self.requests.fail_while_busy();
    }

    pub(crate) fn set_causal_share(&mut self, share: Ratio) {
        self.generators.causal = share;
    }

    /// Changes the workload of the generated clients.
    pub(crate) fn generate(&mut self, testbed: &mut Testbed, workload: Workload) {
        self.reminders.withdraw_all(testbed, |due| matches!(due, Due::Generated(_)));
        for (client, at) in self.generators.change(testbed.now(), workload) {
            self.reminders.set(testbed, at, Due::Generated(client));
        }
    }

    pub(crate) fn switch_mixed(&mut self, testbed: &mut Testbed, on: bool) {
        self.reminders.withdraw_all(testbed, |due| matches!(due, Due::Mixed(_)));
        self.disk_losses.begin_noting();
        let new = || Box::new(MixedClients::new(testbed.config().seed));
        for client in self.mixed.get_or_insert_with(new).switch(on) {
            self.reminders.set(testbed, testbed.now() + Micros(1), Due::Mixed(client));
        }
    }

    /// What is due, when the testbed has reached a reminder.
    pub(crate) fn take_due(&mut self) -> Option<Due> {
        self.reminders.take()
    }

    /// The next operation of a generated client, and its node.
    pub(crate) fn next_operation(
        &mut self,
        testbed: &Testbed,
        client: u16,
    ) -> Option<(u16, ClientOperation)> {
        let nodes = testbed.nodes();
        let (chosen, operation) = self.generators.begin(testbed.now(), client, nodes)?;
        // If the node is down, the client tries the next one. It learns of an added node once that has joined.
        let node = (chosen..nodes).chain(0..chosen).find(|node| is_used(testbed, *node));
        Some((node.unwrap_or(chosen), operation))
    }

    pub(crate) fn next_mixed(&mut self, testbed: &mut Testbed, client: usize) -> Option<Call> {
        let (situation, mixed) = (self.situation(testbed), self.mixed.as_mut()?);
        let call = mixed.begin(&situation, client);
        if call.is_none() {
            self.reminders.set(testbed, testbed.now() + mixed.pause(client), Due::Mixed(client));
        }
        call
    }

    pub(crate) fn first_settings(&mut self, testbed: &mut Testbed) -> Option<Call> {
        let call = Call::set(0, Purpose::FirstSettings, testbed.config().settings.clone());
        self.unless_down(testbed, call)
    }

    /// The session and number for the next write of a client, if it uses sessions. Until all its sessions are
    /// open, its writes go without one, and this returns the call that opens the next.
    pub(crate) fn next_in_session(
        &mut self,
        testbed: &Testbed,
        client: u16,
        node: u16,
    ) -> (Option<SessionSeq>, Option<Call>) {
        let shards = testbed.config().shards;
        let next = self.sessions.next(client, shards);
        let shard = self.sessions.next_to_open(client, shards).filter(|_| testbed.is_up(node));
        let call = shard.map(|shard| Call {
            node,
            purpose: Purpose::Session { client, shard },
            request: Request::Strong {
                request: StrongRequest::OpenSession { shard },
                timeout: None,
            },
        });
        (next, call)
    }

    /// Begins an operation. `waits` tells whether a generated client waits for the answer before its next one.
    pub(crate) fn operate(
        &mut self,
        testbed: &mut Testbed,
        (client, node): (Option<u16>, u16),
        waits: bool,
        operation: ClientOperation,
        session: Option<SessionSeq>,
    ) -> Option<Call> {
        if matches!(operation, ClientOperation::Causal(_)) {
            self.disk_losses.begin_noting();
        }
        let quorum = self.generators.quorum();
        let (number, request) =
            self.operations.begin(testbed.now(), (client, node), operation, quorum, session);
        let purpose = Purpose::Operation { number, client: client.filter(|_| waits) };
        self.unless_down(testbed, Call { node, purpose, request })
    }

    /// Opens the request of a call, and returns the input for its node.
    pub(crate) fn open(&mut self, testbed: &mut Testbed, call: Call) -> Input {
        self.requests.open(testbed, &mut self.reminders, call)
    }

    pub(crate) fn answered(&mut self, testbed: &mut Testbed, id: RequestId, outcome: Outcome) {
        if !self.requests.repeat(testbed, id, &outcome) {
            self.close(testbed, id, outcome);
        }
    }

    /// Ends a request, and returns its node; `None` if it has ended before.
    pub(crate) fn close(
        &mut self,
        testbed: &mut Testbed,
        id: RequestId,
        outcome: Outcome,
    ) -> Option<u16> {
        let (node, purpose) = self.requests.close(testbed, &mut self.reminders, id)?;
        self.ended(testbed, purpose, outcome);
        Some(node)
    }

    /// Ends all requests of a node that has crashed or halted.
    pub(crate) fn lose_requests(&mut self, testbed: &mut Testbed, node: u16, cause: &Unknown) {
        for id in self.requests.at(node) {
            self.close(testbed, id, Err(cause.clone().into()));
        }
    }

    pub(crate) fn note_event(&mut self, testbed: &mut Testbed, node: u16, event: &EventKind) {
        if matches!(event, EventKind::CausalDamaged) {
            self.note_disk_loss(testbed, node);
        }
        if self.operator.observe(node, event) {
            self.reminders.set(testbed, testbed.now() + Micros(1), Due::FirstSettings);
        }
    }

    /// Notes that the cluster loses what is on a node's disk, or a part of it.
    pub(crate) fn note_disk_loss(&mut self, testbed: &Testbed, node: u16) {
        self.disk_losses.note(testbed, node);
    }

    pub(crate) fn note_wipe(&mut self, testbed: &Testbed, node: u16) {
        if !self.operator.forget(node) {
            self.note_disk_loss(testbed, node);
        }
    }

    /// A call to a node that is down fails at once.
    fn unless_down(&mut self, testbed: &mut Testbed, call: Call) -> Option<Call> {
        if testbed.is_up(call.node) {
            return Some(call);
        }
        let machine = testbed.machines().get(usize::from(call.node));
        let down = Unavailable::Down { node: machine.map_or("the node", Machine::name).into() };
        self.ended(testbed, call.purpose, Err(down.into()));
        None
    }

    fn ended(&mut self, testbed: &mut Testbed, purpose: Purpose, outcome: Outcome) {
        if let Some((at, due)) = self.pass_on(testbed, purpose, outcome) {
            self.reminders.set(testbed, at, due);
        }
    }

    /// Gives an outcome to the client that has asked. Returns what that client does next, and when.
    fn pass_on(
        &mut self,
        testbed: &Testbed,
        purpose: Purpose,
        outcome: Outcome,
    ) -> Option<(Mono, Due)> {
        let now = testbed.now();
        match purpose {
            Purpose::Operation { number, client: Some(client) } => {
                self.sessions.answered(client, &outcome);
                self.operations.end(now, number, outcome);
                return Some((self.generators.ended(now, client)?, Due::Generated(client)));
            }
            Purpose::Mixed(client) => {
                let situation = self.situation(testbed);
                let pause = self.mixed.as_mut()?.answered(&situation, client, &outcome)?;
                return Some((now + pause, Due::Mixed(client)));
            }
            Purpose::FirstSettings => {
                return outcome.is_err().then(|| (now + RETRY, Due::FirstSettings));
            }
            Purpose::Operation { number, client: None } => {
                self.operations.end(now, number, outcome)
            }
            Purpose::Session { client, shard } => self.sessions.opened(client, shard, &outcome),
            Purpose::Settings | Purpose::Removal { .. } => self.operator.answered(purpose, outcome),
            Purpose::Drill(number) => drop(self.of_drill.insert(number, outcome)),
        }
        None
    }

    fn situation<'a>(&self, testbed: &'a Testbed) -> Situation<'a> {
        let (quorum, has_lost_disk) = (self.generators.quorum(), self.disk_losses.any());
        Situation { testbed, quorum, has_lost_disk }
    }
}

/// Whether generated clients send requests to a node. Like a load balancer, they avoid one that is leaving. In a
/// varied cluster they do not, so that attacks also cover that mistake.
fn is_used(testbed: &Testbed, index: u16) -> bool {
    let Some(node) = testbed.node(index) else { return false };
    let Some(layout) = node.layout() else { return index < testbed.config().nodes };
    testbed.is_varied() || layout.members.get(&testbed.node_id(index)).is_some_and(|it| !it.leaving)
}
