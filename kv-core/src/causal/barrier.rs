//! The wait before a page of a complete scan.
//!
//! A replica acknowledges a write on its own, so any of them may hold writes that the others lack. Before a replica
//! reads the page, it asks all others of its shard what they have, and waits until it has that, too. A node that knows
//! no shards asks all members. They answer only if they know none either.

use super::{BUSY_TICK, Causal, Env, send};
use crate::collections::Set;
use crate::model::causality::{Seen, Span};
use crate::model::error::Unavailable;
use crate::model::id::{Generation, LogPosition, NodeId};
use crate::model::message::CorrelationId;
use crate::model::message::causal::CausalMessage;
use crate::model::time::Mono;

/// What one page waits for.
#[derive(Clone, Debug)]
pub(super) struct Barrier {
    correlation: CorrelationId,
    generation: Generation,
    /// The replicas that have not said what they have.
    silent: Set<NodeId>,
    /// What the others have said.
    needed: Seen,
    ask_at: Mono,
}

impl Barrier {
    /// Records what a replica has, if this barrier has asked for it.
    pub(super) fn on_latest(
        &mut self,
        from: NodeId,
        correlation: CorrelationId,
        seen: &Seen,
        span: Span,
    ) {
        if self.correlation == correlation && self.silent.remove(&from) {
            self.needed.merge(seen, span);
        }
    }
}

impl Causal {
    /// Whether this replica has every write of its shard that was acknowledged before the first call. Fails if it
    /// needs a member that cannot be reached.
    pub(super) fn passes<D>(
        &mut self,
        env: &mut Env<'_, D>,
        barrier: &mut Option<Barrier>,
    ) -> Result<bool, Unavailable> {
        let (sharding, span) = (&env.layout.causal, self.span());
        let generation = sharding.generation;
        let must_answer = |node: &NodeId| {
            *node != self.me
                && (sharding.shards.is_empty()
                    || sharding.shard_of(*node) == sharding.shard_of(self.me))
        };
        barrier.take_if(|barrier| barrier.generation != generation);
        let barrier = barrier.get_or_insert_with(|| Barrier {
            correlation: self.operations.new_correlation(),
            generation,
            silent: env
                .layout
                .members
                .keys()
                .chain(sharding.shards.iter().flatten())
                .copied()
                .filter(must_answer)
                .collect(),
            needed: Seen::default(),
            ask_at: env.now.mono,
        });
        // After a change of the shards, any member may hold writes from before.
        let has_earlier = sharding.shards.is_empty() || self.state.seen.floor(span) == generation;
        let sources = self.copies.keys().filter(|_| !has_earlier);
        let is_down = |node: &&NodeId| !env.reachable.contains(node);
        let down = barrier
            .silent
            .iter()
            .chain(sources)
            .filter(is_down)
            .find_map(|node| env.layout.members.get(node));
        if let Some(member) = down {
            return Err(Unavailable::ReplicaMissing { member: member.name.as_str().into() });
        }
        // The writes of a member that was removed are lost for good, unless another replica has them.
        barrier.silent.retain(|node| env.layout.members.contains_key(node));
        if barrier.ask_at <= env.now.mono {
            barrier.ask_at = env.now.mono + BUSY_TICK;
            let request = CausalMessage::AskLatest { correlation: barrier.correlation, generation };
            for &node in barrier.silent.iter() {
                send(env.out, node, LogPosition::START, request.clone());
            }
        }
        Ok(has_earlier
            && barrier.silent.is_empty()
            && self.state.seen.includes(&barrier.needed, span))
    }
}
