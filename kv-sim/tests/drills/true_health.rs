//! Checks what the word "healthy" in `kv status` promises: all replicas exist, are spread over the zones, and are
//! shared fairly among the members.
//!
//! The truth comes from the simulated [`Machines`]: the zones and weights that they were started with, the keys on
//! their disks, and who votes. Nodes are given by their index. A *group* is the replicas of one partition or shard.

use std::collections::BTreeSet;

use kv_core::model::id::{PartitionId, ShardId};
use kv_core::node::metadata::METADATA;

use super::cluster::Cluster;
use super::copies::missing_copies;
use super::keyspace::KEYSPACES;
use super::recovery::voters_of;
use super::{Verdict, require};

/// The number of partitions that the cluster must have.
pub(super) const PARTITIONS: u64 = 64;
const REPLICAS: usize = 3;

/// Requires all that "healthy" promises.
pub(super) fn require_health(cluster: &Cluster) -> Verdict {
    let layout = cluster.layout()?;
    let index_of = |id| cluster.index_of(id);
    let machines =
        Machines { cluster, members: layout.members.keys().copied().map(index_of).collect() };
    for keyspace in KEYSPACES {
        let missing = missing_copies(cluster, &layout, keyspace);
        require!(missing == 0, "{missing} copies are missing in {keyspace:?}");
    }

    // The replicas of each partition of `eventual`, and of each shard of `strong`.
    let owners =
        |partition| layout.owners(PartitionId(partition)).into_iter().map(index_of).collect();
    let eventual: Vec<Vec<u16>> = (0..layout.ring.partitions()).map(owners).collect();
    let mut strong = Vec::new();
    for shard in 0..cluster.setup.shards {
        strong.push(voters_of(cluster, ShardId(shard).group())?);
    }
    for group in eventual.iter().chain(&strong) {
        machines.require_spread(group, REPLICAS)?;
    }

    // The metadata group has three voters in a small cluster, and five from five members on.
    let metadata_voters = if machines.members.len() < 5 { 3 } else { 5 };
    machines.require_spread(&voters_of(cluster, METADATA)?, metadata_voters)?;
    machines.require_shares(&eventual, &strong)?;

    let causal =
        layout.causal.shards.iter().map(|shard| shard.iter().copied().map(index_of).collect());
    machines.require_causal(&Vec::from_iter(causal))
}

fn count_groups_with(node: u16, groups: &[Vec<u16>]) -> u64 {
    groups.iter().filter(|group| group.contains(&node)).count() as u64
}

/// Checks groups of replicas by the machines of the members.
struct Machines<'a> {
    cluster: &'a Cluster,
    members: Vec<u16>,
}

impl Machines<'_> {
    /// How many nodes of a group fail together with this node: the node itself, and those in its zone.
    fn count_in_zone_of(&self, node: u16, group: &[u16]) -> usize {
        let zone = self.cluster.world.zone(node);
        let shares_zone = |other: u16| !zone.is_empty() && self.cluster.world.zone(other) == zone;
        group.iter().filter(|&&other| other == node || shares_zone(other)).count()
    }

    /// Requires that a group has this many running replicas, and that no other member would spread it over more zones.
    fn require_spread(&self, group: &[u16], wanted: usize) -> Verdict {
        let running = group.iter().filter(|node| self.cluster.world.is_up(**node)).count();
        require!(running == wanted, "{group:?} should be {wanted} replicas");

        // A member outside the group would spread it better if, even with that member added, its zone had fewer
        // replicas than the fullest one. With replicas in the zones a, a and b, a member in zone c would be better, but
        // a member in zone b would not.
        let in_fullest_zone =
            group.iter().map(|node| self.count_in_zone_of(*node, group)).max().unwrap_or(0);
        let mut outsiders = self.members.iter().filter(|node| !group.contains(node));
        let better =
            outsiders.find(|node| self.count_in_zone_of(**node, group) + 1 < in_fullest_zone);
        require!(
            better.is_none(),
            "{in_fullest_zone} of {group:?} share a zone, though there is {better:?}"
        );
        Ok(())
    }

    /// Two members of one zone can take each other's place, so they must divide their replicas by weight.
    fn require_shares(&self, eventual: &[Vec<u16>], strong: &[Vec<u16>]) -> Verdict {
        let world = &self.cluster.world;
        for &one in &self.members {
            for &other in &self.members {
                if world.zone(one) == world.zone(other) {
                    self.require_fair_partitions([one, other], eventual)?;
                    self.require_fair_shards([one, other], strong)?;
                }
            }
        }
        Ok(())
    }

    fn weight_of(&self, node: u16) -> u64 {
        self.cluster.world.machines()[usize::from(node)].placement.weight.into()
    }

    /// Requires that the first member of a pair has about its share of the partitions that the two hold together.
    fn require_fair_partitions(&self, pair: [u16; 2], eventual: &[Vec<u16>]) -> Verdict {
        let [weight, other_weight] = pair.map(|node| self.weight_of(node));
        let [partitions, other_partitions] = pair.map(|node| count_groups_with(node, eventual));

        // The share is by weight, but a member holds at most one copy of each partition.
        let fair_share =
            PARTITIONS.min((partitions + other_partitions) * weight / (weight + other_weight));
        // The member may fall short of that by about a tenth, and always by a few partitions.
        let slack = 1 + (fair_share.max(other_partitions) / 10).max(REPLICAS as u64);
        require!(
            fair_share <= partitions + slack,
            "{pair:?} weigh {weight}:{other_weight}, and store {partitions}:{other_partitions} partitions"
        );
        Ok(())
    }

    /// Requires that the first member of a pair votes in about its share of the shards of `strong`.
    fn require_fair_shards(&self, pair: [u16; 2], strong: &[Vec<u16>]) -> Verdict {
        let [weight, other_weight] = pair.map(|node| self.weight_of(node));
        let [shards, other_shards] = pair.map(|node| count_groups_with(node, strong));

        // There are few shards, so each member may be off by half a shard. With fractions, the test would be:
        // (other_shards - 1/2) / other_weight <= (shards + 1/2) / weight.
        let is_fair = other_shards <= shards
            || (2 * other_shards - 1) * weight <= (2 * shards + 1) * other_weight;
        require!(
            is_fair,
            "{pair:?} weigh {weight}:{other_weight}, and vote in {shards}:{other_shards} shards"
        );
        Ok(())
    }

    /// Requires that the shards of `causal` use all members, have even sizes, and are spread over the zones.
    fn require_causal(&self, shards: &[Vec<u16>]) -> Verdict {
        let members = self.members.len();
        let shard_count = shards.len();
        let used: BTreeSet<&u16> = shards.iter().flatten().collect();
        // The average size is rounded down or up, but no shard may have fewer than two members.
        let sizes = (members / shard_count).max(2)..=members.div_ceil(shard_count);
        let is_even =
            used.len() == members && shards.iter().all(|shard| sizes.contains(&shard.len()));
        require!(is_even, "{members} members form the causal shards {shards:?}");

        // Each member is in exactly one shard, so each member outside a zone can give one shard a second zone. Only the
        // shards that are left over may be confined to that zone: with 3 shards and 2 members outside, that is one.
        for &node in &self.members {
            let outside = members - self.count_in_zone_of(node, &self.members);
            let confined = shards
                .iter()
                .filter(|shard| self.count_in_zone_of(node, shard) == shard.len())
                .count();
            let zone = self.cluster.world.zone(node);
            require!(
                confined <= shard_count.saturating_sub(outside),
                "{confined} causal shards are only in {zone}"
            );
        }
        Ok(())
    }
}
