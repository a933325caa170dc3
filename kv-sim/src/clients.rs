//! The clients of a simulated cluster.
//!
//! *Generated* clients ([`workload`]) read and write single keys, and [`mixed`] clients send all other kinds of
//! requests. Both choose their own requests, and *reminders* in the event queue tell them when to send the next one.
//! Scripts, drills (simulated incidents with a required outcome) and the [`operator`], who changes settings and
//! members, send requests from outside.
//!
//! For the checkers, [`Clients`] records a read or write of one key as an *operation*, and any request of a mixed
//! client or a drill as an *exchange*. It runs no node itself. The world takes each request through three steps:
//!
//! 1. A method such as `operate` or `exchange` records the request, and returns a [`Submission`].
//! 2. `open` turns the submission into the input for its node.
//! 3. `answered` takes the node's [`Outcome`], and either tries again or ends the request.
//!
//! An open request is always in one *stage*: it pauses before another attempt, queues for admission control, or is with
//! its node.

pub(crate) mod application;
pub mod client;
mod disk_losses;
pub mod history;
pub mod mixed;
pub mod operations;
mod operator;
pub mod requests;
pub(crate) mod scan_pages;
mod sessions;
pub(crate) mod timers;
pub mod users;
mod workload;

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;
use kv_core::io::Input;
use kv_core::model::Keyspace;
use kv_core::model::error::{Unavailable, Unknown};
use kv_core::model::event::EventKind;
use kv_core::model::id::RequestId;
use kv_core::model::request::Request;
use kv_core::model::request::strong::{SessionSeq, StrongRequest};
use kv_core::model::time::{Micros, Mono};
use kv_core::primitives::rng::{Ratio, Rng};
use kv_core::shell::admission;

use crate::clients::client::{ChosenRequest, ClientId, PacedClient, Situation};
use crate::clients::disk_losses::DiskLosses;
use crate::clients::history::Exchange;
use crate::clients::operations::{NewOperation, Operations, quorums, strong};
use crate::clients::operator::Operator;
use crate::clients::requests::{Closed, Outcome, Purpose, Requests, Submission};
use crate::clients::sessions::Sessions;
use crate::clients::timers::{Due, Reminders};
use crate::testbed::Testbed;
use crate::testbed::config::{Mix, RandomSource, SimConfig, Workload};
use crate::testbed::machine::Machine;

/// The delay before the initial settings of the run are sent again after a failure.
const FIRST_SETTINGS_RETRY_DELAY: Micros = Micros::from_millis(100);

/// All clients of a world, their open requests, and the records of what they have done.
#[derive(Clone, Debug)]
pub struct Clients {
    requests: Requests,
    reminders: Reminders,
    operations: Operations,
    /// All exchanges so far. The number of an exchange is its index.
    exchanges: Vec<Arc<Exchange>>,
    /// Which causal writes were lost with a disk, so that the checkers can excuse them.
    disk_losses: DiskLosses,
    /// All generated and mixed clients that were ever switched on, each with the time of its next request.
    paced: BTreeMap<ClientId, PacedClient>,
    workload: Workload,
    /// The share of generated operations that use the `causal` keyspace. The workload divides the others.
    causal_share: Ratio,
    /// Which keys the generated clients prefer, and whether they remove any.
    mix: Mix,
    sessions: Sessions,
    operator: Operator,
}

impl Clients {
    pub(crate) fn new(config: &SimConfig) -> Self {
        Self {
            requests: Requests::new(),
            reminders: Reminders::default(),
            operations: Operations::new(),
            exchanges: Vec::new(),
            disk_losses: DiskLosses::default(),
            paced: BTreeMap::new(),
            workload: config.workload,
            causal_share: Ratio::ZERO,
            mix: Mix::default(),
            sessions: Sessions::default(),
            operator: Operator::new(config),
        }
    }

    // What the world and the checkers can look up.

    pub(crate) fn operations(&self) -> &Operations {
        &self.operations
    }

    pub(crate) fn operations_mut(&mut self) -> &mut Operations {
        &mut self.operations
    }

    /// The requests of mixed clients and drills so far, in the order in which they were sent.
    pub fn exchanges(&self) -> &[Arc<Exchange>] {
        &self.exchanges
    }

    pub(crate) fn workload(&self) -> Workload {
        self.workload
    }

    pub(crate) fn operator(&self) -> &Operator {
        &self.operator
    }

    /// Whether the mixed clients were ever switched on.
    pub(crate) fn has_mixed(&self) -> bool {
        self.paced.contains_key(&ClientId::Mixed(0))
    }

    /// The node and the purpose of each open request.
    pub fn open_requests(&self) -> impl Iterator<Item = (u16, Purpose)> {
        self.requests.iter()
    }

    pub(crate) fn purpose(&self, id: RequestId) -> Option<Purpose> {
        self.requests.purpose(id)
    }

    /// The key of an open request, if the request is an operation.
    pub(crate) fn key_of(&self, id: RequestId) -> Option<&Bytes> {
        let Purpose::Operation { number, .. } = self.requests.purpose(id)? else { return None };
        self.operations.since(number).next().map(|record| record.operation.key())
    }

    // Changing how the clients behave.

    /// From now on, a request fails at once if its node is busy, and does not ask again.
    pub fn fail_while_busy(&mut self) {
        self.requests.fail_while_busy();
    }

    pub(crate) fn set_causal_share(&mut self, share: Ratio) {
        self.causal_share = share;
    }

    pub(crate) fn set_mix(&mut self, mix: Mix) {
        self.mix = mix;
    }

    /// Changes the workload of the generated clients.
    pub(crate) fn set_workload(&mut self, testbed: &mut Testbed, workload: Workload) {
        self.reminders
            .withdraw_all(testbed, |due| matches!(due, Due::Next(ClientId::Generated(_))));
        let before = core::mem::replace(&mut self.workload, workload);

        // Clients that only the old workload had are switched off.
        let seed = testbed.config().seed;
        for number in 0..workload.clients.max(before.clients) {
            let id = ClientId::Generated(number);
            let client = self.paced.entry(id).or_insert_with(|| workload::client(seed, number));
            client.set_pace(testbed.now(), workload::longest_pause(workload, number));
            self.schedule_next_request(testbed, id);
        }
    }

    /// Switches all mixed clients on or off.
    pub(crate) fn switch_mixed(&mut self, testbed: &mut Testbed, on: bool) {
        self.reminders.withdraw_all(testbed, |due| matches!(due, Due::Next(ClientId::Mixed(_))));
        // Some mixed clients write to `causal`, where a lost disk can take acknowledged writes with it.
        self.disk_losses.begin_noting();

        let seed = RandomSource::Mixed.generator(testbed.config().seed).any();
        for (number, recipe) in (0..).zip(mixed::CLIENTS) {
            let id = ClientId::Mixed(number);
            let create = || PacedClient::new((recipe.create)(), Rng::stream(seed, number.into()));
            let longest_pause = if on { Some(recipe.longest_pause) } else { None };
            self.paced.entry(id).or_insert_with(create).set_pace(testbed.now(), longest_pause);
            self.schedule_next_request(testbed, id);
        }
    }

    // Choosing and recording a request (step 1).

    /// Takes what the clients must do now. The world calls this when the testbed has reached a reminder.
    pub(crate) fn take_due(&mut self) -> Option<Due> {
        self.reminders.take()
    }

    /// Lets a client choose its next request. Returns the node and the request, or `None` if no node suits the client.
    pub(crate) fn choose_request(
        &mut self,
        testbed: &mut Testbed,
        id: ClientId,
    ) -> Option<(u16, ChosenRequest)> {
        // `self.situation` would borrow all of `self`, including the client that changes here.
        let situation = Situation {
            testbed,
            workload: self.workload,
            causal_share: self.causal_share,
            mix: self.mix,
            exchanges: &self.exchanges,
        };
        let next = self.paced.get_mut(&id)?.begin(&situation);
        // If the client has sent nothing, it tries again after a pause. Otherwise it waits, and gets no reminder yet.
        self.schedule_next_request(testbed, id);
        next
    }

    /// Begins an exchange. `waiter` is the client that takes the answer.
    pub fn exchange(&mut self, waiter: Option<ClientId>, exchange: Exchange) -> Submission {
        let purpose = Purpose::Exchange { number: self.exchanges.len(), waiter };
        let submission =
            Submission { node: exchange.node, purpose, request: exchange.request.clone() };
        self.exchanges.push(Arc::new(exchange));
        submission
    }

    /// Begins an exchange of an application outside the simulator. A read or write of one key is also recorded as an
    /// operation, unless it repeats a recorded write whose outcome is unknown.
    pub(crate) fn begin_for_application(
        &mut self,
        now: Mono,
        node: u16,
        request: Request,
    ) -> Submission {
        let mut exchange = Exchange::new(application::KIND, node, request, now);
        if !application::repeats_unknown_write(&exchange, &self.exchanges)
            && let Some(operation) = application::operation_of(&exchange.request)
        {
            let by_context = application::has_context(&exchange.request);
            exchange.operation = Some(self.operations.note(now, node, operation, by_context));
        }

        self.exchange(None, exchange)
    }

    /// The request that applies the initial settings of the run; `None` while the first node is down.
    pub(crate) fn first_settings(&mut self, testbed: &mut Testbed) -> Option<Submission> {
        let first_node = 0;
        let settings = testbed.config().settings.clone();
        let submission = Submission::set(first_node, Purpose::FirstSettings, settings);
        self.unless_down(testbed, submission)
    }

    /// The session and number for the next write of a client, if it uses sessions. Such a client needs a session in
    /// each shard of `strong`. Until all of them are open, its writes go without a session.
    pub(crate) fn next_in_session(&mut self, testbed: &Testbed, client: u16) -> Option<SessionSeq> {
        self.sessions.next_write(client, testbed.config().shards)
    }

    /// The request that opens the next session of a client, if it needs one and its node is up.
    pub(crate) fn open_session(
        &mut self,
        testbed: &Testbed,
        client: u16,
        node: u16,
    ) -> Option<Submission> {
        if !testbed.is_up(node) {
            return None;
        }

        let shard = self.sessions.begin_opening(client, testbed.config().shards)?;
        Some(Submission {
            node,
            purpose: Purpose::Session { client, shard },
            request: strong(StrongRequest::OpenSession { shard }),
        })
    }

    /// Begins an operation. `waiter` is the client that takes the answer. Returns `None` if the node is down, in which
    /// case the operation has already failed.
    pub(crate) fn operate(
        &mut self,
        testbed: &mut Testbed,
        waiter: Option<ClientId>,
        new: NewOperation<'_>,
    ) -> Option<Submission> {
        // From the first causal write on, a lost disk can take acknowledged writes with it.
        if new.operation.keyspace() == Keyspace::Causal {
            self.disk_losses.begin_noting();
        }

        let node = new.node;
        let options = quorums(self.situation(testbed).quorum());
        let (number, request) = self.operations.begin(testbed.now(), new, options);
        let purpose = Purpose::Operation { number, waiter };
        self.unless_down(testbed, Submission { node, purpose, request })
    }

    // Sending, repeating and ending a request (steps 2 and 3).

    /// Opens a request, and returns the input for its node if admission control lets it in at once. Otherwise, the
    /// request waits, and is sent later. `client` says whose share of the node an application's request uses.
    pub(crate) fn open(
        &mut self,
        testbed: &mut Testbed,
        submission: Submission,
        client: Option<admission::Client>,
    ) -> Option<Input> {
        self.requests.open(testbed, &mut self.reminders, submission, client)
    }

    /// Goes on with a request whose current stage has reached its time limit. Returns the node and the input for it,
    /// if the request is to be sent now.
    ///
    /// A request that has paused makes its next attempt. One that has queued for admission fails as busy. One that its
    /// node is working on gives up its place in admission control, but still waits for the answer.
    pub(crate) fn end_stage(
        &mut self,
        testbed: &mut Testbed,
        id: RequestId,
    ) -> Option<(u16, Input)> {
        match self.requests.end_stage(testbed, &mut self.reminders, id) {
            Ok(next) => next,
            Err(refusal) => {
                self.answered(testbed, id, Err(refusal));
                None
            }
        }
    }

    /// Handles an answer: the request is repeated, or ends.
    pub(crate) fn answered(&mut self, testbed: &mut Testbed, id: RequestId, outcome: Outcome) {
        let is_repeated = self.requests.try_repeat(testbed, &mut self.reminders, id, &outcome);
        if !is_repeated {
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
        let Closed { node, purpose } = self.requests.close(testbed, &mut self.reminders, id)?;
        self.deliver_outcome(testbed, purpose, outcome);
        Some(node)
    }

    /// Ends all requests of a node that has crashed or halted.
    pub(crate) fn lose_requests(&mut self, testbed: &mut Testbed, node: u16, cause: &Unknown) {
        for id in self.requests.on_node_stopped(node) {
            self.close(testbed, id, Err(cause.clone().into()));
        }
    }

    // Keeping track of what happens to the nodes.

    /// Reacts to an event that a node has reported.
    pub(crate) fn note_event(&mut self, testbed: &mut Testbed, node: u16, event: &EventKind) {
        // The node cannot read all of its causal keys any more. For its writes, that is like the loss of its disk.
        if matches!(event, EventKind::CausalDamaged) {
            self.note_disk_loss(testbed, node);
        }

        let first_node_has_joined = self.operator.take_first_join(node, event);
        if first_node_has_joined {
            self.reminders.set(testbed, testbed.now() + Micros(1), Due::FirstSettings);
        }
    }

    /// Notes that the cluster loses what is on a node's disk, or a part of it.
    pub(crate) fn note_disk_loss(&mut self, testbed: &Testbed, node: u16) {
        self.disk_losses.note(testbed, node);
    }

    /// Notes that a node's disk was erased. That loses data, unless the node had been removed from the cluster.
    pub(crate) fn note_wipe(&mut self, testbed: &Testbed, node: u16) {
        let was_removed = self.operator.take_removed(node);
        if !was_removed {
            self.note_disk_loss(testbed, node);
        }
    }

    // Shared by the steps above.

    /// Returns a request if its node is up. Otherwise, the request fails at once, and its client is told so.
    pub(crate) fn unless_down(
        &mut self,
        testbed: &mut Testbed,
        submission: Submission,
    ) -> Option<Submission> {
        if testbed.is_up(submission.node) {
            return Some(submission);
        }

        let machine = testbed.machines().get(usize::from(submission.node));
        let down = Unavailable::Down { node: machine.map_or("the node", Machine::name).into() };
        self.deliver_outcome(testbed, submission.purpose, Err(down.into()));
        None
    }

    /// Gives an outcome to the client that has asked, and records it.
    fn deliver_outcome(&mut self, testbed: &mut Testbed, purpose: Purpose, outcome: Outcome) {
        if let Some(id) = purpose.waiter()
            && let Some(client) = self.paced.get_mut(&id)
        {
            client.end(&outcome);
            self.schedule_next_request(testbed, id);
        }

        match purpose {
            Purpose::Operation { number, waiter } => {
                if let Some(ClientId::Generated(client)) = waiter {
                    self.sessions.on_operation_answer(client, &outcome);
                }
                self.operations.end(testbed.now(), number, outcome);
            }
            Purpose::Exchange { number, .. } => {
                // The request of an application may also be recorded as an operation, which ends with it.
                if let Some(operation) = self.exchanges[number].operation {
                    self.operations.end(testbed.now(), operation, outcome.clone());
                }
                if self.exchanges[number].kind == scan_pages::KIND {
                    self.operations.learn_from_page(scan_pages::SCANNING_CLIENT, &outcome);
                }
                Arc::make_mut(&mut self.exchanges[number]).end(testbed, outcome);
            }
            // `User` is a request whose rights are checked. It stays out of the history, and the checker of access
            // rights has already seen the answer.
            Purpose::User { .. } => {}
            Purpose::FirstSettings if outcome.is_ok() => {}
            Purpose::FirstSettings => {
                let retry_at = testbed.now() + FIRST_SETTINGS_RETRY_DELAY;
                self.reminders.set(testbed, retry_at, Due::FirstSettings);
            }
            Purpose::Session { client, shard } => {
                self.sessions.on_opening_answer(client, shard, &outcome)
            }
            Purpose::Settings | Purpose::Removal { .. } => self.operator.answered(purpose, outcome),
        }
    }

    /// Sets the reminder for a client's next request, unless it waits or is switched off.
    fn schedule_next_request(&mut self, testbed: &mut Testbed, id: ClientId) {
        if let Some(at) = self.paced.get(&id).and_then(|client| client.due(testbed.now())) {
            self.reminders.set(testbed, at, Due::Next(id));
        }
    }

    /// What a client may look at when it chooses a request.
    pub fn situation<'a>(&'a self, testbed: &'a Testbed) -> Situation<'a> {
        Situation {
            testbed,
            workload: self.workload,
            causal_share: self.causal_share,
            mix: self.mix,
            exchanges: &self.exchanges,
        }
    }
}
