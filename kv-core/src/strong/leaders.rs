//! Spreads the leaderships of shards over the members.
//!
//! The layout determines a preferred leader for each shard. Any other leader hands over to it once it is healthy
//! and has caught up. A single shard stays with whoever was elected, because moving it would balance nothing.

use super::{Env, Strong};
use crate::model::id::{NodeId, ShardId};
use crate::model::time::Micros;

/// How long a leader leads before it hands over, and between two attempts. Each attempt pauses writes briefly.
const TERM_MIN: Micros = Micros::from_millis(10_000);

impl Strong {
    /// Offers the shards that this node leads to their preferred leaders.
    pub fn balance_leaders<D>(&mut self, env: &mut Env<'_, D>) {
        let now = env.now.mono;
        let mut due = self
            .replicas
            .iter_mut()
            .filter(|(_, replica)| {
                replica.leader == Some(self.me) && TERM_MIN <= now - replica.leader_since
            })
            .peekable();
        if env.layout.shards.len() < 2 || due.peek().is_none() {
            return;
        }
        let preferred = env.layout.preferred_leaders();
        for (shard, replica) in due {
            replica.leader_since = now;
            let Some(group) = env.groups.get(shard.group()) else { continue };
            let successor = group.successor(|node| {
                preferred.get(shard.0 as usize) == Some(&Some(node))
                    && env.reachable.contains(&node)
                    && !env.full.contains(&node)
            });
            if let Some(successor) = successor.filter(|successor| group.could_take_over(*successor))
                && let Some(group) = env.groups.touch(shard.group())
            {
                // If the voters are changing, the next attempt will do.
                let _ = group.transfer(now, successor);
            }
        }
    }
}

/// Transfers the leadership of a shard to the suitable voter that has most of the log, because one that lacks the
/// state might wait for it forever. If the transfer fails, or another one is in progress, the next turn tries
/// again. Returns whether there is such a voter.
pub(super) fn transfer_leadership<D>(
    env: &mut Env<'_, D>,
    shard: ShardId,
    is_suitable: impl Fn(NodeId) -> bool,
) -> bool {
    let next = env.groups.get(shard.group()).and_then(|group| group.successor(is_suitable));
    if let Some((next, group)) = next.zip(env.groups.touch(shard.group())) {
        let _ = group.transfer(env.now.mono, next);
    }
    next.is_some()
}
