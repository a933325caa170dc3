//! The nemesis as an operator of the `causal` keyspace, who changes its shards in the middle of all other faults.

use kv_core::rng::{Ratio, Rng};

use crate::testbed::action::Action;
use crate::world::World;

/// The share of operations that use the `causal` keyspace.
const SHARE: Ratio = Ratio { numerator: 300, denominator: 1_000 };

/// Draws the action of a round, if it has one. The first one lets clients use the keyspace.
pub(super) fn draw(rng: &mut Rng, world: &World) -> Option<Action> {
    if world.clients().causal_share() != SHARE {
        return Some(Action::CausalShare(SHARE));
    }
    let nodes = u64::from(world.nodes());
    let (node, by) = (rng.below(nodes) as u16, rng.below(nodes) as u16);
    let shard = rng.below((nodes / 2).max(1)) as u32;
    match rng.below(12) {
        0 | 1 => Some(Action::Reshard { node, shards: shard + 1 }),
        2 => Some(Action::AddReplica { node, by, shard }),
        _ => None,
    }
}
