//! Asking another node to carry out an operation, and trying again.
//!
//! A node carries out a request itself if it can. Otherwise it asks a node with a replica of the shard, a *holder*.
//! Each such try is an *attempt*. A node that was asked never forwards the request: it refuses, and names the leader as
//! a *hint* if it knows it. Only the node with the client tries again, until the request times out. An operation keeps
//! one id, `id`, and each of its attempts gets another, `attempt`. Messages carry only the id of the attempt.
//!
//! An attempt is *in doubt* if it may have taken effect, for example because its link broke. Only a *repeatable*
//! request is sent again after that, such as a read or a write in a session. Any other ends with an unknown outcome.
//! A repeatable request is also sent again if the answer is slow. The earlier attempt is then *overdue*, and its answer
//! still counts if it arrives.
//!
//! Two things are called a refusal. `StrongRefusal::NotHere` sends the request on to another node. `is_refusal` matches
//! errors, such as an invalid request, after which nothing has changed and another attempt would not help.

use alloc::boxed::Box;
use alloc::vec::Vec;

use super::operation::{Need, Operation, Phase, is_refusal, unknown_outcome};
use super::operations::Operations;
use super::outgoing::lane_of_request;
use super::{Answer, Retry};
use crate::model::error::RequestError;
use crate::model::id::{NodeId, ShardId};
use crate::model::message::CorrelationId;
use crate::model::message::strong::{StrongMessage, StrongRefusal};
use crate::model::time::Micros;
use crate::raft::Group;
use crate::requests::{Origin, rules};
use crate::strong::Env;
use crate::strong::shard::{Failed, Shards};

/// The first pause between two attempts. It doubles after each failed attempt.
const RETRY_PAUSE: Micros = Micros::from_millis(10);

/// How often [`RETRY_PAUSE`] doubles at most.
const PAUSE_DOUBLINGS_MAX: u32 = 4;

/// How long to wait for another node's answer before a request is repeated. The wait doubles with each overdue
/// answer, but is limited to a quarter of the remaining time.
const ANSWER_WAIT: Micros = Micros::from_millis(500);

/// How often [`ANSWER_WAIT`] doubles at most.
const WAIT_DOUBLINGS_MAX: usize = 8;

/// What is known when a node is chosen for the next attempt of a request.
#[derive(Clone, Copy)]
pub(super) struct Search {
    pub(super) shard: ShardId,
    /// How many attempts have failed.
    pub(super) tries: u32,
    /// The node that the last refusal has named.
    pub(super) hint: Option<NodeId>,
    /// The leader, as the replica on this node knows it.
    pub(super) leader: Option<NodeId>,
    /// Whether the request may be sent again if its outcome is unknown.
    pub(super) is_repeatable: bool,
}

impl Operations {
    /// Sends an operation to another replica. `leader` is the leader as this node knows it.
    pub(super) fn forward(&mut self, env: &mut Env<'_>, id: CorrelationId, leader: Option<NodeId>) {
        let Some(operation) = self.open.get_mut(&id) else { return };
        // A request that another node has forwarded here is refused, and not forwarded again.
        if let Origin::Peer(..) = operation.origin {
            return self.finish(env, id, Err(StrongRefusal::NotHere(leader)));
        }

        let search = Search {
            shard: operation.shard,
            tries: operation.tries,
            hint: operation.hint.take(),
            leader,
            is_repeatable: operation.is_repeatable(),
        };
        match self.choose_node(env, search) {
            Some(to) => self.send_attempt(env, id, to),
            None => self.retry_later(env, id),
        }
    }

    /// Chooses the node for the next attempt: the hint, else the leader, else a guess. `None` if the request must wait.
    pub(super) fn choose_node(&self, env: &Env<'_>, search: Search) -> Option<NodeId> {
        let is_holder = |node| env.layout.holders(search.shard).any(|holder| holder == node);

        // A leaving member that has handed the shard over cannot lead it, and may be removed before it can say so.
        let shard = env.layout.shards.get(search.shard.0 as usize);
        let is_settled = shard.is_some_and(|shard| shard.settled);
        let is_leaving = |node| env.layout.leaving().any(|leaving| leaving == node);
        let may_lead = |node: &NodeId| !is_settled || is_holder(*node) || !is_leaving(*node);
        let hint = search.hint.filter(may_lead);

        // The known leader may be out of date if this node or that leader is no longer a holder. A removed replica is
        // never told of the next leader, and a removed leader steps down. In these cases, the attempts take turns: one
        // asks the known leader, and the next ignores it, so that a stale name cannot block the request.
        let leader = search.leader.filter(may_lead).filter(|leader| {
            let is_even_attempt = search.tries.is_multiple_of(2);
            is_even_attempt || (is_holder(self.me) && is_holder(*leader))
        });

        if let Some(named) = hint.or(leader)
            && self.can_ask(env, named)
        {
            return Some(named);
        }

        // Wait if the leader is known but cannot be asked. Also wait while this node stands for election, if the write
        // is not repeatable: no other node is likely to accept it, and a bad link could leave its outcome unknown.
        let awaits_votes = !search.is_repeatable
            && env.groups.get(search.shard.group()).is_some_and(Group::stands_for_election);
        if leader.is_some() || awaits_votes {
            return None;
        }
        self.guess_node(env, search.shard, search.tries)
    }

    /// Picks one of the shard's replicas that are within reach, and the next one after each failed attempt.
    fn guess_node(&self, env: &Env<'_>, shard: ShardId, tries: u32) -> Option<NodeId> {
        let mut holders: Vec<NodeId> =
            env.layout.holders(shard).filter(|node| self.can_ask(env, *node)).collect();

        // A member that has only just joined may not know yet that it has, and would drop the request. Avoid it if
        // possible.
        let has_established_holder = holders.iter().any(|node| !env.layout.is_newcomer(*node));
        if has_established_holder {
            holders.retain(|node| !env.layout.is_newcomer(*node));
        }
        // The first attempt avoids *impaired* members, which have lately worked much worse than the others.
        if tries == 0 {
            env.peers.keep_preferred(&mut holders);
        }
        if holders.is_empty() {
            return None;
        }

        // Begin at the node that has lately been the right one for this shard, and go one further for each failure.
        let ask_first = self.ask_first.get(&shard);
        let first = holders.iter().position(|node| Some(node) == ask_first).unwrap_or(0);
        let steps = tries as usize % holders.len();
        Some(holders[(first + steps) % holders.len()])
    }

    fn can_ask(&self, env: &Env<'_>, node: NodeId) -> bool {
        node != self.me && env.peers.reachable().contains(&node)
    }

    fn send_attempt(&mut self, env: &Env<'_>, id: CorrelationId, to: NodeId) {
        // Each attempt has its own id, because the receiver drops a request whose id it has seen before.
        let attempt = self.new_id();
        let Some(operation) = self.open.get_mut(&id) else { return };
        let time_left = operation.deadline - env.now.mono;

        // A repeatable request is sent again at `retry_at`, unless its answer has arrived by then.
        let mut retry_at = None;
        if operation.is_repeatable() {
            let at = env.now.mono + answer_wait(operation, time_left);
            self.retries.insert(Retry { at, id });
            retry_at = Some(at);
        }
        operation.phase = Phase::Forwarded { to, attempt, retry_at };
        self.attempts.insert(attempt, id);

        let message = StrongMessage::Forward {
            correlation: attempt,
            request: Box::new(operation.request.clone()),
            timeout: rules::forwarded_timeout(time_left),
            reply_limit: operation.reply_limit,
        };
        self.outgoing.push(to, lane_of_request(&operation.request), message);
    }

    /// Tries again after a pause.
    pub(super) fn retry_later(&mut self, env: &Env<'_>, id: CorrelationId) {
        let Some(operation) = self.open.get_mut(&id) else { return };
        let at = env.now.mono + retry_pause(operation.tries);
        operation.tries = operation.tries.saturating_add(1);
        operation.phase = Phase::Pausing { until: at };
        self.retries.insert(Retry { at, id });
    }

    /// Continues after a pause, or after another node has not answered in time.
    pub(super) fn retry(&mut self, env: &mut Env<'_>, shards: &mut Shards, retry: Retry) {
        self.retries.remove(&retry);
        let id = retry.id;
        let Some(operation) = self.open.get(&id) else { return };

        match operation.phase {
            Phase::Pausing { until } if until <= env.now.mono => self.route(env, shards, id),
            Phase::Forwarded { attempt, retry_at: Some(at), .. } if at <= env.now.mono => {
                self.on_failed_attempt(env, shards, id, Failed::InDoubt, None);

                // The answer may still arrive. `on_failed_attempt` has forgotten the attempt, so it is registered
                // again, as overdue.
                if let Some(operation) = self.open.get_mut(&id) {
                    operation.overdue.push(attempt);
                    self.attempts.insert(attempt, id);
                }
            }
            // The operation has gone on in the meantime.
            _ => {}
        }
    }

    /// Handles a failed attempt. `hint` is the node to ask next.
    pub(super) fn on_failed_attempt(
        &mut self,
        env: &mut Env<'_>,
        shards: &mut Shards,
        id: CorrelationId,
        failed: Failed,
        hint: Option<NodeId>,
    ) {
        let Some(operation) = self.open.get_mut(&id) else { return };
        let is_in_doubt = failed == Failed::InDoubt;
        if is_in_doubt {
            operation.attempts_in_doubt += 1;
        }
        if let Phase::Forwarded { attempt, .. } = operation.phase {
            self.attempts.remove(&attempt);
        }
        operation.phase = Phase::Here;
        operation.hint = hint.filter(|node| *node != self.me);

        if is_in_doubt && !operation.is_repeatable() {
            self.fail(env, id, unknown_outcome());
        } else if let Origin::Peer(..) = operation.origin {
            // Only the node with the client tries again. Tell it whether this attempt may have taken effect.
            let refusal = if is_in_doubt && operation.may_take_effect() {
                StrongRefusal::Error(unknown_outcome())
            } else {
                StrongRefusal::NotHere(hint)
            };
            self.finish(env, id, Err(refusal));
        } else if hint.is_some() && operation.tries.is_multiple_of(2) {
            // A hint is followed at once only after every second failure. Otherwise, two nodes that name each other as
            // the leader would keep this node sending without a pause.
            operation.tries += 1;
            self.route(env, shards, id);
        } else {
            self.retry_later(env, id);
        }
    }

    /// Handles another node's answer to an attempt.
    pub(super) fn on_answer(
        &mut self,
        env: &mut Env<'_>,
        shards: &mut Shards,
        from: NodeId,
        attempt: CorrelationId,
        answer: Answer,
    ) {
        let Some(&id) = self.attempts.get(&attempt) else { return };
        let Some(operation) = self.open.get(&id) else { return };

        // Remember the node that has answered after others failed, or the leader that a refusal names. `guess_node`
        // begins there, so later requests for the shard need not repeat the search.
        let better_node = match answer {
            Ok(_) if operation.tries > 0 => Some(from),
            Err(StrongRefusal::NotHere(leader)) if operation.need() == Need::Leader => leader,
            _ => None,
        };
        if let Some(node) = better_node {
            self.ask_first.insert(operation.shard, node);
        }

        if operation.overdue.contains(&attempt) {
            return self.on_late_answer(env, id, attempt, answer);
        }
        if operation.forwarded_to() != Some(from) {
            // The answer is not from the node that the current attempt has asked.
            return;
        }

        match answer {
            Err(StrongRefusal::NotHere(hint)) => {
                self.on_failed_attempt(env, shards, id, Failed::WithoutEffect, hint);
            }
            Err(StrongRefusal::Error(RequestError::Unknown(_))) => {
                self.on_failed_attempt(env, shards, id, Failed::InDoubt, None);
            }
            answer => self.finish(env, id, answer),
        }
    }

    /// Handles the answer to an attempt that has been repeated since. On slow links, every answer is late.
    fn on_late_answer(
        &mut self,
        env: &mut Env<'_>,
        id: CorrelationId,
        attempt: CorrelationId,
        answer: Answer,
    ) {
        let Some(operation) = self.open.get_mut(&id) else { return };
        match answer {
            Ok(reply) => self.finish(env, id, Ok(reply)),
            // The error is the answer whatever becomes of the other attempts, as when a read is denied.
            Err(StrongRefusal::Error(error)) if operation.is_final(&error) => {
                self.fail(env, id, error);
            }
            Err(StrongRefusal::Error(error)) if is_refusal(&error) => {
                // This attempt has changed nothing, so it is no longer in doubt. Forget its id, so that a duplicate of
                // this answer does not lower the count again.
                self.attempts.remove(&attempt);
                operation.attempts_in_doubt -= 1;

                match operation.phase {
                    // The current attempt will probably be refused too. But if its answer is also slow, a retry would
                    // put it in doubt, and so on until the timeout. So cancel the retry, and wait for that answer.
                    Phase::Forwarded { to, attempt: current, retry_at: Some(at) } => {
                        self.retries.remove(&Retry { at, id });
                        operation.phase = Phase::Forwarded { to, attempt: current, retry_at: None };
                    }
                    // No other attempt is open or in doubt, so this refusal is the answer.
                    Phase::Pausing { .. } if operation.attempts_in_doubt == 0 => {
                        self.fail(env, id, error)
                    }
                    _ => {}
                }
            }
            Err(StrongRefusal::NotHere(Some(leader))) if leader != self.me => {
                operation.hint = Some(leader);
            }
            Err(_) => {}
        }
    }

    /// Whether an operation waits for the answer of a node.
    pub(crate) fn awaits(&self, node: NodeId) -> bool {
        self.open.iter().any(|(_, operation)| operation.forwarded_to() == Some(node))
    }

    /// The operations that wait for the answer of one of the matching nodes.
    pub(super) fn forwarded_to(&self, matches: impl Fn(NodeId) -> bool) -> Vec<CorrelationId> {
        self.open.select(|operation| operation.forwarded_to().is_some_and(&matches))
    }

    /// The operations of a shard that pause between two attempts.
    pub(super) fn pausing(&self, shard: ShardId) -> Vec<CorrelationId> {
        self.open.select(|operation| {
            operation.shard == shard && matches!(operation.phase, Phase::Pausing { .. })
        })
    }
}

/// How long a request pauses after `tries` earlier attempts have failed.
pub(super) fn retry_pause(tries: u32) -> Micros {
    Micros(RETRY_PAUSE.0 << tries.min(PAUSE_DOUBLINGS_MAX))
}

/// How long an operation waits for another node's answer before it is repeated.
fn answer_wait(operation: &Operation, time_left: Micros) -> Micros {
    let quarter = time_left.0 / 4;
    if operation.expects_large_answer() {
        // A large answer may just be queued on a slow link, where a second copy would delay all other messages.
        // So wait for three quarters of the remaining time.
        return Micros(3 * quarter);
    }

    let doubled = ANSWER_WAIT.0 << operation.overdue.len().min(WAIT_DOUBLINGS_MAX);
    Micros(doubled.min(quarter))
}
