//! Makes a *complete* scan of the causal keyspace wait until it can show every acknowledged write.
//!
//! A replica acknowledges a write on its own, so any replica may hold writes that the others lack. Before this replica
//! reads a page of such a scan, a [`Barrier`] asks all others of its shard which writes they have. The request then
//! waits until this replica has those, too, through the usual broadcasts and repairs.
//!
//! The keyspace has no shards until somebody uses it. A node that knows of none asks all members, to make sure that the
//! keyspace is still unused. They answer only if they know of no shards either.

use alloc::collections::BTreeSet;

use super::partition_transfer::Copies;
use super::state::Claims;
use super::timers::BUSY_TICK;
use super::{Env, send};
use crate::model::causality::{Seen, Span};
use crate::model::error::Unavailable;
use crate::model::id::{Generation, LogPosition, NodeId};
use crate::model::message::CorrelationId;
use crate::model::message::causal::CausalMessage;
use crate::model::ring::layout::Member;
use crate::model::time::Mono;

/// What one page waits for.
#[derive(Clone, Debug)]
pub(super) struct Barrier {
    correlation: CorrelationId,
    generation: Generation,

    /// The replicas that have not said what they have.
    unanswered: BTreeSet<NodeId>,

    /// The writes that the other replicas have reported.
    reported_writes: Seen,

    /// When to ask the replicas in `unanswered` again.
    ask_at: Mono,
}

impl Barrier {
    pub(super) fn new(env: &Env<'_>, me: NodeId, correlation: CorrelationId) -> Self {
        let sharding = &env.layout.causal;
        let generation = sharding.generation;
        let must_answer = |node: &NodeId| {
            // The other replicas of this node's shard must answer, or all other nodes if there are no shards.
            *node != me
                && (sharding.shards.is_empty() || sharding.shard_of(*node) == sharding.shard_of(me))
        };
        // A shard may also name nodes that are not members. `poll` drops those.
        let nodes = env.layout.members.keys().chain(sharding.shards.iter().flatten());
        let unanswered = nodes.copied().filter(must_answer).collect();
        Self {
            correlation,
            generation,
            unanswered,
            reported_writes: Seen::default(),
            ask_at: env.now.mono,
        }
    }

    /// The barrier is valid only in this generation, that is, until the shards or the members change.
    pub(super) fn generation(&self) -> Generation {
        self.generation
    }

    /// Handles the answer to `AskLatest`: `seen` is the set of writes that the replica has. Only those in `span`, the
    /// partitions of this shard, count.
    pub(super) fn on_latest(
        &mut self,
        from: NodeId,
        correlation: CorrelationId,
        seen: &Seen,
        span: Span,
    ) {
        if self.correlation != correlation {
            return;
        }
        let is_first_answer = self.unanswered.remove(&from);
        if is_first_answer {
            self.reported_writes.merge(seen, span);
        }
    }

    /// Asks the replicas that have not answered, if that is due. Returns whether this replica has every write of its
    /// shard that was acknowledged before the first call. Fails if it needs a member that cannot be reached.
    ///
    /// `claims` says which writes this replica has, and `copies` from which members it is still copying partitions.
    pub(super) fn poll(
        &mut self,
        env: &mut Env<'_>,
        claims: &Claims,
        copies: &Copies,
    ) -> Result<bool, Unavailable> {
        let span = claims.span();
        let generation = self.generation;

        // After a change of the shards, any member may hold writes of earlier generations. The *floor* is the first
        // generation of which this replica may lack writes. It reaches the current generation once the replica has
        // copied from all members.
        let has_earlier_writes =
            env.layout.causal.shards.is_empty() || claims.state().seen.floor(span) == generation;

        let mut missing = first_member_down(env, self.unanswered.iter());
        if missing.is_none() && !has_earlier_writes {
            missing = first_member_down(env, copies.sources());
        }
        if let Some(member) = missing {
            return Err(Unavailable::ReplicaMissing { member: member.name.as_str().into() });
        }

        // The writes of a member that was removed are lost for good, unless another replica has them.
        self.unanswered.retain(|node| env.layout.members.contains_key(node));

        if self.ask_at <= env.now.mono {
            self.ask_at = env.now.mono + BUSY_TICK;
            let request = CausalMessage::AskLatest { correlation: self.correlation, generation };
            for &node in &self.unanswered {
                // The request promises nothing, so it need not wait for the log to be durable.
                send(env.out, node, LogPosition::START, request.clone());
            }
        }

        Ok(has_earlier_writes
            && self.unanswered.is_empty()
            && claims.state().seen.includes(&self.reported_writes, span))
    }
}

/// The first of these nodes that is a member, and cannot be reached.
fn first_member_down<'a, 'env>(
    env: &Env<'env>,
    nodes: impl Iterator<Item = &'a NodeId>,
) -> Option<&'env Member> {
    nodes
        .filter(|node| !env.peers.reachable().contains(node))
        .find_map(|node| env.layout.members.get(node))
}
