//! The simulated client that watches `eventual`, so that a check can find changes that a watch has missed.
//!
//! The client runs the same [`EventualWatch`] as a server. That state machine asks each member for changes, and names
//! its open requests by *slots*. A server sends all these requests at once. A simulated client can only send one at
//! a time, each to any node. To keep that fast enough, no request waits for changes, no value is read, and the watch's
//! clock stands still. The drills check what this leaves out.
//!
//! A server asks a member for its next page at once, and so does this client. If that request had to wait for a *pass*
//! through all other members, a large cluster would write to a feed faster than the client reads it.
//!
//! If the watch ends, the client opens a new one. The new watch continues at the same position, unless the old one may
//! have missed a change.

use alloc::boxed::Box;
use alloc::collections::VecDeque;

use kv_core::model::error::Unavailable;
use kv_core::model::request::eventual::watch::WatchRequest;
use kv_core::model::request::eventual::{EventualReply, EventualRequest};
use kv_core::model::request::{Reply, Request};
use kv_core::model::time::{Micros, Mono};
use kv_core::model::version::Context;
use kv_core::primitives::rng::Rng;
use kv_core::shell::watch::{End, Env, EventualWatch, Slot, Step, Watcher as _};

use super::unique_keys::PREFIX;
use crate::clients::client::{ChosenRequest, Client, Situation};
use crate::clients::requests::Outcome;

const KIND: &str = "eventual: watch";

/// The longest pause between two requests, in milliseconds.
pub(super) const LONGEST_PAUSE_MS: u64 = 100;

/// The longest time for which the client pauses before it has read the feeds of this many members to their ends.
///
/// It needs up to three passes: one to find that its watch has missed a change, one to open another, and one to read.
pub(crate) fn pauses_to_catch_up(members: u16) -> Micros {
    Micros::from_millis(3 * u64::from(members) * LONGEST_PAUSE_MS)
}

#[derive(Clone, Debug, Default)]
pub(super) struct Watcher {
    watch: Option<EventualWatch>,
    /// Whether the watch has a position, from which a later watch could continue.
    has_position: bool,
    /// The requests that the watch has asked for. The first one is sent next, or has been sent and awaits its answer.
    requests: VecDeque<Pending>,
    /// The last answer, until the watch has been told about it.
    answer: Option<Outcome>,
}

/// A request that the watch has asked for, and the slot in which it expects the answer.
#[derive(Clone, Debug)]
struct Pending {
    slot: Slot,
    request: WatchRequest,
}

impl Watcher {
    /// Gives the last answer to the watch, and collects its requests. Fails if a new watch must begin.
    fn advance_watch(&mut self, env: &Env<'_>) -> Result<(), End> {
        let has_backlog = self.has_backlog();
        // At first there is no watch. The error makes the caller open one.
        let watch = self.watch.as_mut().ok_or(End::Missed)?;
        let mut slot_with_backlog = None;
        if let Some(answer) = self.answer.take()
            && let Some(answered) = self.requests.pop_front()
        {
            slot_with_backlog = has_backlog.then_some(answered.slot);
            watch.on_answer(env, answered.slot, answer)?;
        }

        // The slots in which the watch wants to read a value. The client sends no such reads. Once the watch has
        // nothing else to do, the client answers them itself, as if the keys were absent.
        let mut value_reads = VecDeque::new();
        loop {
            match watch.poll(env)? {
                // The watch wants to replace a request that is still in the queue. The new one differs only in how long
                // it waits for changes, and no request waits here, so the old one stays.
                Step::Ask(slot, ..) if is_queued(&self.requests, slot) => {}
                // The watch wants either the changes of a member, or the value of a changed key.
                Step::Ask(slot, request, _) => match *request {
                    Request::Eventual(EventualRequest::Watch(request)) => {
                        let request = WatchRequest { wait: Micros(0), ..request };
                        if slot_with_backlog == Some(slot) {
                            self.requests.push_front(Pending { slot, request });
                        } else {
                            self.requests.push_back(Pending { slot, request });
                        }
                    }
                    _ => value_reads.push_back(slot),
                },
                Step::Cancel(slot) => self.requests.retain(|pending| pending.slot != slot),
                // After its first report, the watch has a position. The check finds the changes themselves in the
                // answers, so they are not needed here.
                Step::Report(_) => self.has_position = true,
                Step::Wait(_) => {
                    let Some(slot) = value_reads.pop_front() else { return Ok(()) };
                    watch.on_answer(env, slot, Ok(no_value()))?;
                }
            }
        }
    }

    /// Opens a new watch. It continues at the position of the old one, unless that may have missed a change.
    fn reopen(&mut self, env: &Env<'_>, end: &End) {
        let can_continue = self.has_position && *end != End::Missed;
        let after = match &self.watch {
            Some(watch) if can_continue => Some(watch.position()),
            _ => None,
        };
        let watch = EventualWatch::open(env.layout, PREFIX.into(), after.as_deref()).ok();
        *self = Self { watch, has_position: can_continue, ..Self::default() };
    }
}

impl Client for Watcher {
    fn exchange_kinds(&self) -> &'static [&'static str] {
        &[KIND]
    }

    /// A watch ends if its node cannot reach the others. So the client picks a ready node, as a load balancer would.
    fn choose_node(&mut self, situation: &Situation<'_>, rng: &mut Rng) -> Option<u16> {
        let index = situation.any_node(rng, |node| node.readiness().is_ok())?;
        let node = situation.testbed.node(index)?;
        // The time is always 0, so that the watch never gives up on a slow member.
        let env = node.watch_env(Mono(0))?;

        // The watch needs a node's layout to handle an answer. So `take_answer` has only kept the last answer, and the
        // watch gets it here, once a node is chosen.
        while let Err(end) = self.advance_watch(&env) {
            self.reopen(&env, &end);
        }
        if self.requests.is_empty() { None } else { Some(index) }
    }

    fn next_request(&mut self, _: &Situation<'_>, _: &mut Rng) -> ChosenRequest {
        // `choose_node` has made sure that there is a request.
        let request = self.requests[0].request.clone();
        ChosenRequest::Other(KIND, EventualRequest::Watch(request).into())
    }

    fn has_backlog(&self) -> bool {
        match &self.answer {
            Some(Ok(Reply::Eventual(EventualReply::Changed(changed)))) => !changed.is_last,
            _ => false,
        }
    }

    /// Keeps the answer for the watch, and turns every error into "member unreachable".
    ///
    /// On a server, other errors mean that the watch's own node has failed, so they end the watch. This client can
    /// simply send its next request to another node.
    fn take_answer(&mut self, outcome: &Outcome) {
        self.answer = Some(outcome.clone().map_err(|_| Unavailable::MemberUnreachable.into()));
    }
}

fn is_queued(requests: &VecDeque<Pending>, slot: Slot) -> bool {
    requests.iter().any(|pending| pending.slot == slot)
}

/// The reply to a read of an absent key.
fn no_value() -> Reply {
    Reply::Eventual(EventualReply::Read {
        values: [].into(),
        has_concurrent_delete: false,
        context: Context::default(),
        receipt: Box::default(),
    })
}
