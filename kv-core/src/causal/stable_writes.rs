//! Works out which causal writes are *stable*: on the disks of all replicas of their shard.
//!
//! A client's *context* lists the writes that it depends on, and a replica waits for those before it serves the client.
//! Nobody can need to wait for a stable write, so contexts drop it and stay short. Replicas already report to each
//! other what they have ([`super::broadcast`]), so each can work out what is stable in its own shard. It learns about
//! the other shards from a message that each replica passes to the next, in a circle.
//!
//! After the shards change, a new replica may lack a write that a context has dropped, and must not serve that context
//! yet. Each such change begins a *generation*, which has *settled* once all replicas have copied their partitions. A
//! context drops writes only in a settled generation, and keeps that generation's number as its *floor*.
//!
//! For example, a node serves a context with floor 3 only if it is a replica in generation 3, or has copied from such a
//! replica since. Either way, it has the writes that were stable in generation 3.

use alloc::collections::BTreeMap;

use super::state::Claims;
use super::{Env, send};
use crate::model::causality::{Actor, CausalContext, CausalDot, Vector};
use crate::model::id::{Generation, LogPosition, NodeId};
use crate::model::message::causal::CausalMessage;
use crate::model::ring::sharding::Sharding;
use crate::primitives::injected_bugs::{Bug, is_injected};

/// What a replica knows about the stable writes of the current generation.
#[derive(Clone, Debug, Default)]
pub(super) struct Stability {
    /// The stable writes of all shards.
    stable: Vector,

    /// What each replica of this shard has on disk.
    durable: BTreeMap<NodeId, Vector>,

    /// What this replica will have on disk once its log is durable up to `unsynced_at`.
    unsynced: Vector,
    unsynced_at: LogPosition,
}

impl Stability {
    /// Drops from a context what every replica has.
    pub(super) fn shorten(&self, context: &mut CausalContext, sharding: &Sharding) {
        // Raise the context's floor, and drop its entries for earlier generations: the floor stands for all of them.
        context.writes.raise(sharding.settled);
        if sharding.is_settled() {
            context.writes.drop_covered_by(&self.stable);
        }
    }

    /// Notes what a replica of this shard has on disk.
    pub(super) fn note_durable(&mut self, replica: NodeId, writes: &Vector) {
        self.durable.entry(replica).or_default().merge(writes);
    }

    /// What a replica of this shard has on disk. `None` until it has reported all writes from before `generation`.
    pub(super) fn report_of(&self, replica: NodeId, generation: Generation) -> Option<&Vector> {
        self.durable.get(&replica).filter(|writes| generation <= writes.floor())
    }

    /// Notes the writes that another replica knows to be stable.
    pub(super) fn note_stable(&mut self, writes: &Vector) {
        self.stable.merge(writes);
    }

    /// Works out what has become stable in this shard, and passes on what is stable anywhere. Each tick calls this.
    pub(super) fn advance(&mut self, env: &mut Env<'_>, claims: &Claims) {
        let sharding = &env.layout.causal;
        // `me` is the actor, the name under which this node numbers its writes. Only a replica has one.
        let Some(me) = claims.actor() else { return };
        if !sharding.is_settled() {
            return;
        }

        // This replica may count a write as on its own disk only after a sync. So it works in two steps: it puts the
        // applied writes into `unsynced`, and counts them at a later tick, when the log is durable that far.
        let applied = claims.shard_writes();
        if self.unsynced_at <= env.store.durable() {
            let synced = core::mem::replace(&mut self.unsynced, applied.clone());
            self.unsynced_at = claims.state_at();
            self.note_durable(claims.me(), &synced);
        }

        for CausalDot { actor, .. } in applied.latest() {
            if let Some(counter) = self.last_stable_counter(env, me.span.start, actor) {
                self.stable.add(CausalDot { actor, counter });
            }
        }

        // With one shard, each replica works out everything by itself.
        if sharding.shards.len() > 1
            && let Some(next) = next_replica(env, claims.me())
            && next != claims.me()
        {
            let message = CausalMessage::Stable(me.generation, self.stable.clone());
            send(env.out, next, LogPosition::START, message);
        }
    }

    /// The counter up to which all replicas of a partition have an actor's writes on disk. `None` if a replica has not
    /// reported yet.
    fn last_stable_counter(&self, env: &Env<'_>, partition: u16, actor: Actor) -> Option<u64> {
        let last_durable = |writes: &Vector| writes.next(actor).counter - 1;
        let counter_at = |node| self.durable.get(&node).map(last_durable);
        // `None` sorts first, so one missing report makes the minimum `None`.
        required_replicas(env, partition).map(counter_at).min().flatten()
    }
}

/// The replica after this one, in a circle of the reachable replicas of all shards.
fn next_replica(env: &Env<'_>, me: NodeId) -> Option<NodeId> {
    let all = env.layout.causal.shards.iter().flatten().copied();
    let reachable = all.filter(|node| env.peers.reachable().contains(node));

    // The circle starts at this node, and wraps around to the first replica.
    let from_me = reachable.clone().skip_while(|node| *node != me);
    let mut circle = from_me.chain(reachable);
    circle.nth(1)
}

/// The replicas that must have a write before it is stable: all of them.
fn required_replicas(env: &Env<'_>, partition: u16) -> impl Iterator<Item = NodeId> {
    let replicas = env.layout.causal.replicas(partition);
    replicas.filter(|node| {
        !is_injected(Bug::StableWithoutAllReplicas) || env.peers.reachable().contains(node)
    })
}
