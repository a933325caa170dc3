//! The open requests of all simulated clients: their way to the node, their retries, and when their clients give up.
//!
//! This file does what a server does between its API and its node. A node's [admission](kv_core::shell::admission)
//! lets in only a limited amount of work, and a request's share of that is its *place*. So each attempt of a request
//! goes through up to three *stages*: it is queued for a place, it asks the node, and it pauses before the next
//! attempt. A *reminder* in the simulator's event queue ends a stage that has a time limit.
//!
//! A client runs on the same machine as the node that it asks. If the node crashes or does not answer for a
//! long time, the client cannot know whether its request was carried out, and the outcome is
//! [`RequestError::Unknown`].

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use kv_core::io::Input;
use kv_core::model::auth::Caller;
use kv_core::model::error::RequestError;
use kv_core::model::id::{Epoch, RequestId, ShardId};
use kv_core::model::limit::Scale;
use kv_core::model::request::admin::AdminRequest;
use kv_core::model::request::strong::{Detail, Step, StrongRequest};
use kv_core::model::request::{Reply, ReplyLimit, Request};
use kv_core::model::settings::Setting;
use kv_core::model::time::{Micros, Mono};
use kv_core::shell::admission::{
    Admission, Attempts, Client, Decision, PAUSE_MAX, Place, Retry, RetryPolicy,
};

use crate::clients::client::ClientId;
use crate::clients::timers::{Due, Reminders};
use crate::clients::users::Attempt;
use crate::testbed::Testbed;
use crate::testbed::queue::Ticket;

/// How many request timeouts a client waits for an answer.
const TIMEOUTS_TO_WAIT: u64 = 2;

/// How many request timeouts a client waits for a delete that may be large.
const TIMEOUTS_TO_WAIT_FOR_LARGE_DELETE: u64 = 10;

/// In a run with lowered limits, one in this many requests has [`LOW_REPLY_LIMIT`].
const LOW_REPLY_LIMIT_PERIOD: u64 = 3;
/// A limit on the size of a reply that is so low that most reads exceed it, and must be repeated with a higher one.
const LOW_REPLY_LIMIT: ReplyLimit = ReplyLimit(2);

/// How a request ended.
pub type Outcome = Result<Reply, RequestError>;

/// Why a request was sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "each variant explains its fields")]
pub enum Purpose {
    /// A read or write of one key, with its number in the history. `waiter` is the client that takes the answer.
    Operation { number: u64, waiter: Option<ClientId> },
    /// Any other request that the history records, with its position there. The requests of drills have no `waiter`,
    /// because drills look up their outcomes themselves.
    Exchange { number: usize, waiter: Option<ClientId> },
    /// A generated client opens a session in a shard.
    Session { client: u16, shard: ShardId },
    /// An action changes settings or shards.
    Settings,
    /// The initial settings of the run are applied.
    FirstSettings,
    /// An action removes a node from the cluster. `force` skips the move of its data.
    Removal { node: u16, force: bool },
    /// A request whose rights are checked. It was sent at `called`, when its node had the layout with this `epoch`.
    /// This `attempt` says which user asks for what. It is unrelated to the attempts of a request that is repeated.
    User { attempt: Attempt, called: Mono, epoch: Epoch, waiter: Option<ClientId> },
}

impl Purpose {
    /// Who the node takes the sender to be. All clients but users act as the node itself, and need no rights.
    fn caller(self) -> Caller {
        match self {
            Self::User { attempt, .. } => attempt.token.caller(),
            _ => Caller::Node,
        }
    }

    /// The simulated client that takes the answer, if any.
    pub(super) fn waiter(self) -> Option<ClientId> {
        match self {
            Self::Operation { waiter, .. }
            | Self::Exchange { waiter, .. }
            | Self::User { waiter, .. } => waiter,
            _ => None,
        }
    }

    /// Whether the client stops waiting after some time. Operations and all requests with a `waiter` have such a limit.
    /// The requests of drills and of the operator have none.
    fn gives_up(self) -> bool {
        matches!(self, Self::Operation { .. }) || self.waiter().is_some()
    }
}

/// A request that a client of any kind wants to send. Its outcome returns with the same purpose.
pub struct Submission {
    pub(crate) node: u16,
    pub(crate) purpose: Purpose,
    pub(crate) request: Request,
}

impl Submission {
    /// A request whose rights are checked.
    pub fn of_user(
        testbed: &Testbed,
        node: u16,
        waiter: Option<ClientId>,
        attempt: Attempt,
        request: Request,
    ) -> Self {
        let layout = testbed.node(node).and_then(|node| node.layout());
        let epoch = layout.map(|layout| layout.epoch).unwrap_or_default();
        let purpose = Purpose::User { attempt, called: testbed.now(), epoch, waiter };
        Self { node, purpose, request }
    }

    /// A request that changes settings.
    pub(crate) fn set(node: u16, purpose: Purpose, changes: Vec<(Setting, u64)>) -> Self {
        Self { node, purpose, request: Request::Admin(AdminRequest::Set { changes }) }
    }
}

/// A request that has ended.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Closed {
    pub(super) node: u16,
    pub(super) purpose: Purpose,
}

/// A request that has not been answered yet.
#[derive(Clone, Debug)]
struct Open {
    node: u16,
    purpose: Purpose,
    /// The reminder at which the client gives up, if it does. The `Ticket` is the handle for withdrawing the reminder.
    gives_up: Option<Ticket>,
    /// Whose share of the node's places the request uses.
    client: Client,
    /// The request itself, and the rules for repeating it.
    attempts: Box<Attempts>,
    stage: Stage,
    /// The reminder at which the stage ends, if it does.
    stage_ends: Option<Ticket>,
}

#[derive(Clone, Debug)]
enum Stage {
    /// The request waits for its next attempt.
    Pausing,
    /// The request waits for a place.
    Queued,
    /// The request waits for the node's answer. It has no place if it needs none, or has already released it.
    Asking(Option<Place>),
}

/// All open requests of a run.
#[derive(Clone, Debug)]
pub(super) struct Requests {
    open: BTreeMap<RequestId, Open>,
    /// The admission in front of each node.
    admissions: BTreeMap<u16, Admission<RequestId>>,
    last_id: u64,
    /// Whether a request that its node refuses as busy asks again, as on a server. If not, it fails at once.
    waits_while_busy: bool,
}

impl Requests {
    pub(super) fn new() -> Self {
        Self {
            open: BTreeMap::new(),
            admissions: BTreeMap::new(),
            last_id: 0,
            waits_while_busy: true,
        }
    }

    pub(super) fn fail_while_busy(&mut self) {
        self.waits_while_busy = false;
    }

    pub(super) fn purpose(&self, id: RequestId) -> Option<Purpose> {
        self.open.get(&id).map(|open| open.purpose)
    }

    /// The node and the purpose of each open request.
    pub(super) fn iter(&self) -> impl Iterator<Item = (u16, Purpose)> {
        self.open.values().map(|open| (open.node, open.purpose))
    }

    /// Opens a request to a running node, and returns the input for that node if it is admitted at once.
    ///
    /// Only an application outside the simulator names a `client`. Its request is treated exactly as on a server. The
    /// requests of simulated clients differ in two ways. They are not retried while the cluster is unavailable, so that
    /// checks and lessons see the error. And their replies usually have no limit on their size.
    pub(super) fn open(
        &mut self,
        testbed: &mut Testbed,
        reminders: &mut Reminders,
        Submission { node, purpose, request }: Submission,
        client: Option<Client>,
    ) -> Option<Input> {
        self.last_id += 1;
        let id = RequestId(self.last_id);
        let sent = testbed.now();
        let timeout = request_timeout(testbed, node).unwrap_or(Micros(0));

        let mut gives_up = None;
        if purpose.gives_up() {
            let deadline = sent + longest_wait(&request, timeout);
            gives_up = Some(reminders.set(testbed, deadline, Due::GiveUp(id)));
        }

        let is_from_application = client.is_some();
        let retry_policy =
            if is_from_application { RetryPolicy::Timeout } else { RetryPolicy::None };
        let mut attempts = Box::new(Attempts::new(request, retry_policy, timeout, sent));
        let reply_limit = if is_from_application {
            self.guess_reply_limit(node, &attempts)
        } else {
            Some(simulated_reply_limit(testbed, node, id))
        };
        if let Some(limit) = reply_limit {
            attempts.begin_with(limit);
        }

        // The requests of simulated clients count as the node's own.
        let client = client.unwrap_or(Client::Own);
        let open = Open {
            node,
            purpose,
            gives_up,
            client,
            attempts,
            // Only a placeholder: `begin_attempt` below sets the first real stage.
            stage: Stage::Pausing,
            stage_ends: None,
        };
        self.open.insert(id, open);
        self.begin_attempt(testbed, reminders, id)
    }

    /// Guesses how much memory to reserve for a reply, from the size of the node's last similar one, as a server does.
    /// `None` leaves the default limit.
    fn guess_reply_limit(&self, node: u16, attempts: &Attempts) -> Option<ReplyLimit> {
        let gate = attempts.gate()?;
        self.admissions.get(&node)?.guess(gate)
    }

    /// Sends a request again if its outcome calls for that. Returns whether it did.
    pub(super) fn try_repeat(
        &mut self,
        testbed: &mut Testbed,
        reminders: &mut Reminders,
        id: RequestId,
        outcome: &Outcome,
    ) -> bool {
        // The client may have given up already.
        let Some(open) = self.open.get_mut(&id) else { return false };
        let now = testbed.now();

        // While its node is busy, a request keeps its place and asks again.
        if self.waits_while_busy
            && matches!(outcome, Err(RequestError::Busy))
            && let Stage::Asking(place) = &open.stage
        {
            let longest = match (self.admissions.get(&open.node), place) {
                (Some(admission), Some(place)) => admission.longest_pause(place),
                _ => PAUSE_MAX,
            };
            if let Some(pause) = open.attempts.pause_while_busy(longest, now) {
                testbed.tell_at(now + pause, open.node, open.input(id));
                return true;
            }
        }

        // Any other outcome frees the place. If there is another attempt, it must ask for a new one.
        let reply_bytes = outcome.as_ref().ok().map(Reply::bytes);
        self.release_place(testbed, reminders, id, reply_bytes);

        let Some(open) = self.open.get_mut(&id) else { return false };
        let retry = match outcome {
            Ok(reply) => open.attempts.next_after(reply, now),
            Err(error) => open.attempts.next(error, now),
        };
        let pause = match retry {
            None => return false,
            Some(Retry::Now) => Micros(0),
            Some(Retry::After(pause)) => pause,
        };
        open.begin_stage(testbed, reminders, id, Stage::Pausing, Some(pause));
        true
    }

    /// Goes on with a request whose stage has reached its time limit. Returns the node and its input if the request is
    /// to be sent now, `None` if there is nothing to send, or the error with which the request ends.
    pub(super) fn end_stage(
        &mut self,
        testbed: &mut Testbed,
        reminders: &mut Reminders,
        id: RequestId,
    ) -> Result<Option<(u16, Input)>, RequestError> {
        let Some(open) = self.open.get_mut(&id) else { return Ok(None) };
        open.stage_ends = None;

        match open.stage {
            Stage::Pausing => {
                let node = open.node;
                let input = self.begin_attempt(testbed, reminders, id);
                Ok(input.map(|input| (node, input)))
            }
            // No place has become free in time.
            Stage::Queued => Err(RequestError::Busy),
            // The request has held its place for as long as it may. It gives that up, but still waits for its answer.
            Stage::Asking(_) => {
                self.release_place(testbed, reminders, id, None);
                Ok(None)
            }
        }
    }

    /// Asks for a place. Returns the input for the node if the request is admitted at once. Otherwise, it is queued.
    fn begin_attempt(
        &mut self,
        testbed: &mut Testbed,
        reminders: &mut Reminders,
        id: RequestId,
    ) -> Option<Input> {
        let open = self.open.get_mut(&id)?;
        // Only requests for keys need a place, and only those have an admission ticket with which to ask for one. That
        // ticket is unrelated to the `Ticket` of a reminder.
        let Some(ticket) = open.attempts.ticket() else {
            return Some(open.begin_asking(testbed, reminders, id, None));
        };

        let admission = self.admissions.entry(open.node).or_default();
        let wait = match admission.enter(&open.client, ticket, testbed.now(), || id) {
            Decision::Granted(place) => {
                return Some(open.begin_asking(testbed, reminders, id, Some(place)));
            }
            Decision::Queued => admission.wait(&ticket),
            // A wait of zero ends the request as busy, in the same way as a wait that runs out.
            Decision::Refused => Micros(0),
        };
        open.begin_stage(testbed, reminders, id, Stage::Queued, Some(wait));
        None
    }

    /// Takes a request out of its place or its queue, and sends the requests that are admitted instead. `reply_bytes`
    /// is the size of its reply, if it has one.
    fn release_place(
        &mut self,
        testbed: &mut Testbed,
        reminders: &mut Reminders,
        id: RequestId,
        reply_bytes: Option<u64>,
    ) {
        // The request may have ended before.
        let Some(open) = self.open.get_mut(&id) else { return };
        let now = testbed.now();

        // The admission has several *gates*, each with its own places and its own queue.
        let admission = self.admissions.get_mut(&open.node);
        let admitted = match (admission, &open.stage, open.attempts.gate()) {
            (Some(admission), Stage::Asking(Some(place)), _) => {
                admission.leave(place, reply_bytes, now)
            }
            (Some(admission), Stage::Queued, Some(gate)) => {
                admission.withdraw(gate, &open.client, now, |queued| *queued == id)
            }
            _ => Vec::new(),
        };
        // The request stays open, now without a place and without a time limit. The caller decides what comes next.
        open.begin_stage(testbed, reminders, id, Stage::Asking(None), None);

        for (next_id, place) in admitted {
            if let Some(next) = self.open.get_mut(&next_id) {
                let input = next.begin_asking(testbed, reminders, next_id, Some(place));
                testbed.tell_at(now, next.node, input);
            }
        }
    }

    /// Closes a request; `None` if it was closed before.
    pub(super) fn close(
        &mut self,
        testbed: &mut Testbed,
        reminders: &mut Reminders,
        id: RequestId,
    ) -> Option<Closed> {
        self.release_place(testbed, reminders, id, None);
        let open = self.open.remove(&id)?;
        if let Some(ticket) = open.gives_up {
            reminders.withdraw(testbed, ticket);
        }
        Some(Closed { node: open.node, purpose: open.purpose })
    }

    /// Forgets the admission of a node whose process has ended. Returns its open requests, oldest first.
    pub(super) fn on_node_stopped(&mut self, node: u16) -> Vec<RequestId> {
        self.admissions.remove(&node);
        self.open.iter().filter(|(_, open)| open.node == node).map(|(id, _)| *id).collect()
    }
}

impl Open {
    /// Moves on to a stage. If the stage has a `time_limit`, a reminder ends it.
    fn begin_stage(
        &mut self,
        testbed: &mut Testbed,
        reminders: &mut Reminders,
        id: RequestId,
        stage: Stage,
        time_limit: Option<Micros>,
    ) {
        if let Some(ticket) = self.stage_ends.take() {
            reminders.withdraw(testbed, ticket);
        }

        self.stage = stage;
        if let Some(duration) = time_limit {
            let end = testbed.now() + duration;
            self.stage_ends = Some(reminders.set(testbed, end, Due::StageEnds(id)));
        }
    }

    /// Begins the stage in which an admitted request asks its node. Returns the input that the caller must deliver.
    fn begin_asking(
        &mut self,
        testbed: &mut Testbed,
        reminders: &mut Reminders,
        id: RequestId,
        place: Option<Place>,
    ) -> Input {
        self.attempts.on_admitted(testbed.now());
        let time_limit = self.attempts.keeps_place_for();
        self.begin_stage(testbed, reminders, id, Stage::Asking(place), time_limit);
        self.input(id)
    }

    fn input(&self, id: RequestId) -> Input {
        Input::Request {
            id,
            caller: self.purpose.caller(),
            request: Box::new(self.attempts.request().clone()),
            reply_limit: self.attempts.limit(),
        }
    }
}

/// The limit on the size of the reply to a simulated client. There is usually none. In a run with lowered limits, some
/// requests get a low one, so that the code for oversized replies runs too.
fn simulated_reply_limit(testbed: &Testbed, node: u16, id: RequestId) -> ReplyLimit {
    let machine = testbed.machines().get(usize::from(node));
    let has_lowered_limits =
        machine.is_some_and(|machine| matches!(machine.scale, Scale::Random(_)));
    if has_lowered_limits && id.0.is_multiple_of(LOW_REPLY_LIMIT_PERIOD) {
        LOW_REPLY_LIMIT
    } else {
        ReplyLimit::ANY
    }
}

/// For how long a client waits for its answer.
///
/// A node deletes a large range of keys in several steps, and each step gets the whole timeout again. The node itself
/// ends a delete that makes no progress. So the client waits much longer for such a request.
fn longest_wait(request: &Request, timeout: Micros) -> Micros {
    // A delete can be large if it covers a range, and returns only the number of keys.
    let may_be_large = |step: &Step| match step {
        Step::Delete { keys, previous: Detail::Count } => keys.only_key().is_none(),
        _ => false,
    };
    let has_large_delete = match request {
        Request::Strong { request: StrongRequest::Transact { transaction, .. }, .. } => {
            transaction.0.iter().any(may_be_large)
        }
        _ => false,
    };

    let timeouts =
        if has_large_delete { TIMEOUTS_TO_WAIT_FOR_LARGE_DELETE } else { TIMEOUTS_TO_WAIT };
    Micros(timeout.0 * timeouts)
}

fn request_timeout(testbed: &Testbed, node: u16) -> Option<Micros> {
    Some(testbed.node(node)?.settings().span(Setting::RequestTimeoutMs))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::SimConfig;

    #[test]
    fn a_closed_request_leaves_no_reminder() {
        let testbed = &mut Testbed::new(SimConfig::default(), 1).unwrap();
        let reminders = &mut Reminders::default();
        let mut requests = Requests::new();
        let purpose = Purpose::Operation { number: 0, waiter: None };
        requests.open(testbed, reminders, Submission::set(0, purpose, Vec::new()), None);
        assert!(testbed.next_due().is_some());

        let id = RequestId(1);
        assert_eq!(requests.close(testbed, reminders, id), Some(Closed { node: 0, purpose }));
        assert_eq!(requests.close(testbed, reminders, id), None);
        assert_eq!((testbed.next_due(), reminders.take()), (None, None));
    }
}
