//! What a node proposes to the metadata group: the changes that clients request, and its own reports.
//!
//! Resharding is a single entry in the log of that group, and all else follows from the layout. So it needs no
//! coordinator: it happens completely or not at all, and of two at once, the later entry counts.

use super::{CHANGES_MAX, Causal, Env};
use crate::collections::Set;
use crate::model::error::{Invalid, RequestError, Unavailable, Unknown};
use crate::model::id::{Generation, LogPosition, NodeId, RequestId};
use crate::model::limit::Limit;
use crate::model::request::Reply;
use crate::model::ring::sharding::{Progress, SHARD_NODES_MIN, ShardingChange};
use crate::model::time::{Micros, Mono};

/// With more temporary actors in a shard, a new generation begins. Each write stores a counter for each of them.
const TEMPORARY_ACTORS_MAX: Limit = Limit { usual: 16, lowest: 2 };

/// A change that a client waits for.
#[derive(Clone, Debug)]
pub(super) struct Pending {
    change: ShardingChange,
    /// Whether a layout has contained the change. It is then never proposed again.
    in_force: bool,
    deadline: Mono,
}

impl Causal {
    pub(super) fn reshard<D>(
        &mut self,
        env: &mut Env<'_, D>,
        id: RequestId,
        count: u32,
        timeout: Micros,
    ) {
        let nodes = env.layout.view(env.reachable);
        let sharding = &env.layout.causal;
        // The new replicas of its partitions would have nobody to copy from.
        let is_down = |shard: &Set<NodeId>| {
            shard.is_disjoint(env.reachable)
                && shard.iter().any(|node| env.layout.members.contains_key(node))
        };
        let failure = if !(1..=nodes.len() / SHARD_NODES_MIN).contains(&(count as usize)) {
            Invalid::TooFewNodes.into()
        } else if sharding.shards.iter().any(is_down) {
            Unavailable::ShardDown.into()
        } else {
            let shards = sharding
                .divide(&nodes, count as usize, |one, other| env.layout.share_zone(one, other));
            return self.request_change(env, id, ShardingChange::Assign(shards), timeout);
        };
        env.out.reply(id, LogPosition::START, Err(failure));
    }

    pub(super) fn request_change<D>(
        &mut self,
        env: &mut Env<'_, D>,
        id: RequestId,
        change: ShardingChange,
        timeout: Micros,
    ) {
        if self.changes.len() >= CHANGES_MAX {
            return env.out.reply(id, LogPosition::START, Err(RequestError::Busy));
        }
        let deadline = env.now.mono + timeout;
        self.changes.insert(id, Pending { change: change.clone(), in_force: false, deadline });
        self.answer_changes(env);
        if self.changes.get(&id).is_some_and(|pending| !pending.in_force) {
            self.proposals.push(change);
        }
        self.tick_soon(env.now);
    }

    /// Answers the changes that are done, have become impossible, or took too long.
    pub(super) fn answer_changes<D>(&mut self, env: &mut Env<'_, D>) {
        let sharding = &env.layout.causal;
        let mut running =
            sharding.shards.iter().flatten().filter(|node| env.reachable.contains(node));
        let all_serve = running.all(|node| sharding.progress.contains_key(node));
        self.changes.retain(|id, pending| {
            let after = env.layout.sharding_after(&pending.change);
            pending.in_force |= after.as_ref() == Ok(sharding);
            let is_done = all_serve || matches!(pending.change, ShardingChange::View { .. });
            let result = match (pending.in_force, after) {
                (true, _) if is_done => Ok(Reply::Done),
                (false, Err(error)) => Err(error),
                _ if env.now.mono < pending.deadline => return true,
                (true, _) => Ok(Reply::InProgress),
                (false, _) => Err(unconfirmed()),
            };
            env.out.reply(*id, LogPosition::START, result);
            false
        });
    }

    /// Whether the shard has too many temporary actors, and all members are up, so that a new generation can settle.
    fn is_crowded<D>(&self, env: &Env<'_, D>) -> bool {
        let actors = self.state.seen.at(self.span().start).latest().map(|dot| dot.actor);
        let temporary = actors.filter(|actor| self.actor.is_some() && *actor != actor.usual());
        temporary.count() > env.settings.limit(TEMPORARY_ACTORS_MAX)
            && env.layout.members.keys().all(|member| env.reachable.contains(member))
    }

    /// Proposes everything that the layout does not contain yet.
    pub(super) fn repeat_proposals<D>(&mut self, env: &Env<'_, D>) {
        let sharding = &env.layout.causal;
        let generation = sharding.generation;
        let open = self.changes.values().find(|pending| !pending.in_force);
        self.proposals.extend(open.map(|pending| pending.change.clone()));
        let must_end = match generation {
            Generation(0) => self.needs_shards(),
            _ => generation == self.state.damaged || sharding.is_settled() && self.is_crowded(env),
        };
        if must_end {
            self.proposals.push(ShardingChange::EndGeneration(generation));
        }
        let Some(actor) = self.actor.filter(|actor| actor.span == self.state.serving) else {
            return;
        };
        let is_complete = self.state.seen.floor(actor.span) == generation;
        let progress = if is_complete { Progress::Complete } else { Progress::Serving };
        if sharding.progress.get(&self.me) < Some(&progress)
            && self.progress_at <= env.store.durable()
        {
            self.proposals.push(ShardingChange::Report(self.me, generation, progress));
        }
    }
}

pub(super) fn unconfirmed() -> RequestError {
    Unknown::ChangeTimeout.into()
}
