//! Proposes changes to the shards of the causal keyspace, and answers the clients that have asked for them.
//!
//! The shards are part of the layout, which the metadata group orders with Raft. So resharding is a single entry in
//! that group's log: it happens completely or not at all, and of two at once, the later one counts. A proposal may be
//! lost, so each tick of the timer repeats it until the layout contains it. A node proposes three things:
//!
//! - The changes that its clients request.
//! - The end of the current *generation*. Each change of the shards begins a new one, in which replicas have new
//!   counters and copy their partitions. A node also asks for one to get the first shards, after damage, and to shorten
//!   long vectors.
//! - Its own *progress* with that copying. Once all replicas are complete, the generation is *settled*.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use super::state::Claims;
use super::{BEFORE_FIRST_USE, CHANGES_MAX, Env};
use crate::io::outbox::Outbox;
use crate::model::error::{Invalid, RequestError, Unavailable, Unknown};
use crate::model::id::{LogPosition, NodeId, RequestId};
use crate::model::limit::Limit;
use crate::model::request::Reply;
use crate::model::ring::sharding::{SHARD_NODES_MIN, ShardingChange, across_zones};
use crate::model::time::{Micros, Mono};

/// The most temporary actors that a shard may have. With more, a new generation begins, which gets rid of them.
///
/// An *actor* is the name under which a replica numbers its writes. After a start, a replica may use a *temporary* one,
/// and each of those adds a counter to the stored version vectors.
const TEMPORARY_ACTORS_MAX: Limit = Limit { usual: 16, lowest: 2 };

/// A change that a client waits for.
#[derive(Clone, Debug)]
struct RequestedChange {
    change: ShardingChange,

    /// Whether a layout has contained the change. It is then never proposed again.
    is_in_force: bool,

    deadline: Mono,
}

/// The changes that clients wait for, and the proposals that the node has yet to pass to the metadata group.
#[derive(Clone, Debug, Default)]
pub(super) struct Proposer {
    pending: BTreeMap<RequestId, RequestedChange>,
    proposals: Vec<ShardingChange>,
}

impl Proposer {
    /// Proposes the change that a client asks for, unless the layout contains it already.
    pub(super) fn request(
        &mut self,
        env: &mut Env<'_>,
        id: RequestId,
        change: ShardingChange,
        timeout: Micros,
    ) -> Result<(), RequestError> {
        if self.pending.len() >= CHANGES_MAX {
            return Err(RequestError::Busy);
        }

        let deadline = env.now.mono + timeout;
        self.pending
            .insert(id, RequestedChange { change: change.clone(), is_in_force: false, deadline });

        // The change may be in force already, or impossible. It is then answered at once, and not proposed.
        self.answer_finished(env);
        if self.pending.get(&id).is_some_and(|pending| !pending.is_in_force) {
            self.proposals.push(change);
        }
        Ok(())
    }

    /// Answers the changes that are done, have become impossible, or took too long.
    pub(super) fn answer_finished(&mut self, env: &mut Env<'_>) {
        let sharding = &env.layout.causal;
        // A replica has an entry in `progress` once it has copied enough to serve its shard.
        let do_all_replicas_serve = sharding
            .shards
            .iter()
            .flatten()
            .filter(|node| env.peers.reachable().contains(node))
            .all(|node| sharding.progress.contains_key(node));

        // The closure returns true for the changes that go on waiting.
        self.pending.retain(|id, pending| {
            // A change is in force if applying it again would change nothing.
            let after = env.layout.sharding_after(&pending.change);
            if after.as_ref() == Ok(sharding) {
                pending.is_in_force = true;
            }

            // The client waits until the new replicas serve. A change of the *view*, the list of nodes that a later
            // resharding may use, moves no data, so there is nothing to wait for.
            let is_done =
                do_all_replicas_serve || matches!(pending.change, ShardingChange::View { .. });
            let result = if pending.is_in_force && is_done {
                Ok(Reply::Done)
            } else if !pending.is_in_force
                && let Err(error) = after
            {
                Err(error)
            } else if env.now.mono < pending.deadline {
                return true;
            } else if pending.is_in_force {
                Ok(Reply::InProgress)
            } else {
                Err(Unknown::ChangeTimeout.into())
            };
            env.out.reply(*id, LogPosition::START, result);
            false
        });
    }

    /// Proposes everything that the layout does not contain yet.
    ///
    /// `claims` is this node's stored record of which writes it has. `needs_shards` says whether a read or write waits.
    pub(super) fn repeat_proposals(&mut self, env: &Env<'_>, claims: &Claims, needs_shards: bool) {
        let sharding = &env.layout.causal;
        let generation = sharding.generation;

        // The changes of clients are repeated one at a time.
        if let Some(pending) = self.pending.values().find(|pending| !pending.is_in_force) {
            self.proposals.push(pending.change.clone());
        }

        // Before the keyspace is first used, it has no shards. Ending that generation creates them.
        let must_end_generation = if generation == BEFORE_FIRST_USE {
            needs_shards
        } else {
            // A node that has found damage can take part again only in a new generation.
            let is_damaged = generation == claims.state().damaged;
            is_damaged || (sharding.is_settled() && should_drop_temporary_actors(env, claims))
        };
        if must_end_generation {
            self.proposals.push(ShardingChange::EndGeneration(generation));
        }

        // Report progress that the layout lacks. If the layout has no entry, that `None` is less than any progress.
        if let Some(progress) = claims.progress(generation, env.store.durable())
            && sharding.progress.get(&claims.me()) < Some(&progress)
        {
            self.proposals.push(ShardingChange::Report(claims.me(), generation, progress));
        }
    }

    /// Asks for the first shards.
    pub(super) fn start_keyspace(&mut self) {
        self.proposals.push(ShardingChange::EndGeneration(BEFORE_FIRST_USE));
    }

    pub(super) fn take_proposals(&mut self) -> Vec<ShardingChange> {
        core::mem::take(&mut self.proposals)
    }

    pub(super) fn len(&self) -> usize {
        self.pending.len()
    }

    pub(super) fn cancel(&mut self, id: RequestId) {
        self.pending.remove(&id);
    }

    /// Answers all waiting clients, because this node is no longer a member. Their changes may still take effect.
    pub(super) fn give_up_all(&mut self, out: &mut Outbox) {
        for id in core::mem::take(&mut self.pending).into_keys() {
            out.reply(id, LogPosition::START, Err(Unknown::ChangeTimeout.into()));
        }
    }
}

/// The change that divides the nodes into `count` shards.
pub(super) fn change_for_shard_count(
    env: &Env<'_>,
    count: usize,
) -> Result<ShardingChange, RequestError> {
    // The members that may get a shard. Each shard needs at least `SHARD_NODES_MIN` of them.
    let nodes = env.layout.view(env.peers.reachable());
    let sharding = &env.layout.causal;
    if !(1..=nodes.len() / SHARD_NODES_MIN).contains(&count) {
        return Err(Invalid::TooFewNodes.into());
    }

    // If a whole shard is down, the new replicas of its partitions would have nobody to copy from. A shard whose nodes
    // have all been removed from the cluster does not count, because they will never return.
    let is_down = |shard: &BTreeSet<NodeId>| {
        shard.is_disjoint(env.peers.reachable())
            && shard.iter().any(|node| env.layout.members.contains_key(node))
    };
    if sharding.shards.iter().any(is_down) {
        return Err(Unavailable::ShardDown.into());
    }

    // Spread each shard over the zones. Keep the current shards if they are as good, so that a repeated request moves
    // nothing.
    let share_zone = |one, other| env.layout.share_zone(one, other);
    let mut shards = across_zones(sharding.divide(&nodes, count, share_zone), share_zone);
    if sharding.is_as_good_as(&shards, share_zone) {
        shards.clone_from(&sharding.shards);
    }
    Ok(ShardingChange::Assign(shards))
}

/// Whether the shard has too many temporary actors, and all members are up, so that a new generation can settle.
fn should_drop_temporary_actors(env: &Env<'_>, claims: &Claims) -> bool {
    if !claims.is_replica() {
        return false;
    }

    // `latest_dots` has the last write of each actor in this node's shard. `usual` maps a temporary actor to the
    // regular one of the same replica.
    let latest_dots = claims.shard_writes().latest();
    let temporary = latest_dots.filter(|dot| dot.actor != dot.actor.usual());

    temporary.count() > env.settings.limit(TEMPORARY_ACTORS_MAX)
        && env.layout.members.keys().all(|member| env.peers.reachable().contains(member))
}
