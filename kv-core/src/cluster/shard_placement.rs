//! Places the shards of the strong keyspace on members: first in as many zones as possible, then by weight.
//!
//! A *zone* is a group of members that may fail together, such as a rack. A member's *weight* says how large its share
//! of the replicas should be.
//!
//! [`place`] runs when the members or the number of replicas change, and again whenever all shards have *settled*. A
//! shard has settled when the members assigned to it have its data and vote in it.
//!
//! A shard that lacks replicas or has too many is *corrected* at once. Any other shard is *improved* only when it has
//! settled, and only by exchanging a single replica. So most replicas that a layout names have the data.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use crate::model::id::{Epoch, NodeId, ShardId};
use crate::model::ring::layout::{Layout, Shard};
use crate::model::ring::spread;

/// Costs are fixed-point numbers with this many bits after the point, so that an integer division keeps the fraction.
const COST_FRACTION_BITS: u32 = 16;

/// Brings each shard one step closer to its best placement. `before` is the layout before the current command.
/// Returns whether any shard must move.
pub(super) fn place(layout: &mut Layout, before: &Layout) -> bool {
    let members: BTreeSet<NodeId> = layout.staying().collect();
    let wanted_count = usize::try_from(layout.replicas).unwrap_or(usize::MAX).min(members.len());

    // Drop the replicas of members that leave, and count those of the others.
    let mut shards = layout.shards.clone();
    let mut loads = Loads { layout, replicas: members.iter().map(|node| (*node, 0)).collect() };
    for shard in &mut shards {
        shard.replicas.retain(|node| members.contains(node));
        loads.add(&shard.replicas);
    }

    for (id, shard) in (0..).map(ShardId).zip(&mut shards) {
        let has_wrong_count = shard.replicas.len() != wanted_count;
        // `replicas_of` names each member with its data folder. A member that has just returned with another folder
        // must get the data first, so its shard is not improved now.
        let has_same_folders = layout.replicas_of(id) == before.replicas_of(id);
        if has_wrong_count || (has_same_folders && shard.settled) {
            // The shard's own replicas do not count as load while its members are chosen.
            loads.remove(&shard.replicas);
            shard.replicas = if has_wrong_count {
                loads.with_corrected_count(shard, wanted_count)
            } else {
                loads.after_best_exchange(shard)
            };
            loads.add(&shard.replicas);
        }
    }
    layout.shards = shards;

    // A shard with other members or other data folders than before begins to move in the next epoch.
    let mut has_any_moved = false;
    for number in 0..layout.shards.len() {
        let id = ShardId(number as u32);
        if layout.replicas_of(id) != before.replicas_of(id) {
            let shard = &mut layout.shards[number];
            shard.since = Epoch(before.epoch.0 + 1);
            shard.settled = false;
            has_any_moved = true;
        }
    }
    has_any_moved
}

/// The *load* of each member that stays: how many replicas it has.
struct Loads<'a> {
    layout: &'a Layout,
    replicas: BTreeMap<NodeId, u64>,
}

impl Loads<'_> {
    fn add(&mut self, nodes: &BTreeSet<NodeId>) {
        for node in nodes {
            *self.replicas.entry(*node).or_default() += 1;
        }
    }

    fn remove(&mut self, nodes: &BTreeSet<NodeId>) {
        for node in nodes {
            *self.replicas.entry(*node).or_default() -= 1;
        }
    }

    /// The cost of giving a member one more replica: (2 × replicas + 1) / weight. Always choosing the lowest cost
    /// divides the replicas in proportion to the weights (the Sainte-Laguë method).
    ///
    /// For example, a member of weight 1 costs 1, 3, 5 and so on, and one of weight 2 costs 0.5, 1.5, 2.5. So the
    /// second member gets about twice as many replicas.
    fn cost(&self, node: NodeId) -> u64 {
        let replicas = self.replicas.get(&node).copied().unwrap_or_default();
        ((2 * replicas + 1) << COST_FRACTION_BITS) / self.layout.weight(node)
    }

    /// The number of pairs of these nodes that share a zone.
    fn zone_pairs(&self, nodes: &BTreeSet<NodeId>) -> usize {
        let pairs_with_later_nodes = |one: &NodeId| {
            nodes
                .iter()
                .filter(|other| one < *other && self.layout.share_zone(*one, **other))
                .count()
        };
        nodes.iter().map(pairs_with_later_nodes).sum()
    }

    /// The replicas of a shard with their number corrected. As many of the current ones as possible stay.
    fn with_corrected_count(&self, shard: &Shard, count: usize) -> BTreeSet<NodeId> {
        // The current replicas come first, and then the cheapest members.
        let mut members: Vec<NodeId> = self.replicas.keys().copied().collect();
        members.sort_by_key(|node| (!shard.replicas.contains(node), self.cost(*node), *node));
        let share_zone = |one, other| self.layout.share_zone(one, other);

        // `spread` orders the members across zones, so the best ones to add or to keep come first. Ask it for enough
        // that `count` of them are left even without the current replicas.
        let candidates = (count + shard.replicas.len()).min(members.len());
        let mut order = spread(&members.iter().copied(), candidates, share_zone);
        // `spread` may have passed over current replicas that share a zone. They can stay too, but are the first to go.
        let left_out: Vec<_> = shard.replicas.iter().filter(|node| !order.contains(node)).collect();
        order.extend(left_out);

        // Current replicas come before all others, so none is given up for a better member here. `after_best_exchange`
        // does that later, one at a time.
        let (current, others): (Vec<NodeId>, Vec<NodeId>) =
            order.into_iter().partition(|node| shard.replicas.contains(node));
        current.into_iter().chain(others).take(count).collect()
    }

    /// The replicas of a shard after the best exchange of one of them, if any exchange helps.
    fn after_best_exchange(&self, shard: &Shard) -> BTreeSet<NodeId> {
        // A lower rating is better, and zones count before weights.
        let rate = |nodes: &BTreeSet<NodeId>| {
            (self.zone_pairs(nodes), nodes.iter().map(|node| self.cost(*node)).sum::<u64>())
        };
        let mut best = shard.replicas.clone();
        let mut best_rating = rate(&best);

        // Try each replica against the best member to replace it: the one that shares its zone with the fewest of the
        // remaining replicas, and among those the cheapest.
        for leaving in &shard.replicas {
            let others = self.replicas.keys().filter(|node| !shard.replicas.contains(node));
            let replicas_in_zone_of = |node: NodeId| {
                shard
                    .replicas
                    .iter()
                    .filter(|stays| *stays != leaving && self.layout.share_zone(**stays, node))
                    .count()
            };
            let Some(joining) =
                others.min_by_key(|node| (replicas_in_zone_of(**node), self.cost(**node)))
            else {
                // All members are replicas already.
                break;
            };

            let mut nodes = shard.replicas.clone();
            nodes.remove(leaving);
            nodes.insert(*joining);
            let rating = rate(&nodes);
            if rating < best_rating {
                best_rating = rating;
                best = nodes;
            }
        }
        best
    }
}

#[cfg(test)]
mod tests {
    use crate::model::release::Release;
    use alloc::format;
    use alloc::string::String;

    use super::*;
    use crate::cluster::change;
    use crate::model::id::{ClusterId, Incarnation};
    use crate::model::message::cluster::ClusterCommand;
    use crate::model::ring::Placement;
    use crate::model::ring::layout::Member;

    fn node(number: usize) -> NodeId {
        NodeId::of_name(&format!("n{number}"))
    }

    /// A cluster that has grown member by member, each with a weight and a zone, after its shards have settled.
    fn grown(shards: u32, members: &[(u8, &str)]) -> Layout {
        let placement = |at: usize| {
            let (weight, zone) = members[at];
            Placement { weight, zone: zone.into() }
        };
        let incarnation = Incarnation(1);
        let address = String::new;
        let founder = Member {
            name: "n0".into(),
            incarnation,
            address: address(),
            since: Epoch(1),
            leaving: false,
            placement: placement(0),
            release: Release::default(),
        };
        let mut layout = change::found(ClusterId(1), node(0), founder, 8, 3, shards);
        for at in 1..members.len() {
            let name = format!("n{at}");
            let command = ClusterCommand::AddMember {
                name,
                incarnation,
                address: address(),
                placement: placement(at),
                release: Release::default(),
            };
            layout = change::apply(&layout, &command).unwrap().unwrap();
        }
        while let Some(shard) = layout.first_unsettled_shard() {
            let since = layout.shards[shard.0 as usize].since;
            let next = change::apply(&layout, &ClusterCommand::ShardSettled { shard, since })
                .unwrap()
                .unwrap();
            for (before, after) in layout.shards.iter().zip(&next.shards) {
                assert!(
                    after.replicas.difference(&before.replicas).count() <= 1,
                    "one replica moves at a time"
                );
            }
            layout = next;
        }
        layout
    }

    fn replicas(layout: &Layout) -> Vec<usize> {
        let count =
            |at| layout.shards.iter().filter(|shard| shard.replicas.contains(&node(at))).count();
        (0..layout.members.len()).map(count).collect()
    }

    #[test]
    fn new_members_take_their_share_of_replicas_and_leaders() {
        let layout = grown(12, &[(1, ""); 6]);
        // 12 shards with 3 replicas each, on 6 members.
        assert_eq!(replicas(&layout), [6; 6]);
        let leaders = layout.preferred_leaders();
        for at in 0..6 {
            let led = leaders.iter().filter(|leader| **leader == Some(node(at))).count();
            assert!((1..=3).contains(&led), "n{at} leads {led} of 12 shards");
        }
    }

    #[test]
    fn twice_the_weight_gives_twice_the_replicas() {
        let members = [(1, ""), (1, ""), (1, ""), (1, ""), (1, ""), (1, ""), (2, "")];
        assert_eq!(replicas(&grown(16, &members)), [6, 6, 6, 6, 6, 6, 12]);
    }

    #[test]
    fn a_free_zone_counts_more_than_an_even_load() {
        let layout = grown(12, &["a", "a", "a", "a", "a", "b", "c"].map(|zone| (1, zone)));
        assert_eq!(replicas(&layout)[5..], [12, 12]);
    }

    #[test]
    fn members_that_join_zone_by_zone_get_one_replica_in_each_zone() {
        let members = ["a", "a", "a", "b", "b", "b", "c", "c", "c"].map(|zone| (1, zone));
        let layout = grown(6, &members);
        for shard in &layout.shards {
            let zone = |node| layout.members[node].placement.zone.as_str();
            assert_eq!(shard.replicas.iter().map(zone).collect::<BTreeSet<_>>().len(), 3);
        }
        assert_eq!(replicas(&layout), [2; 9]);
    }
}
