//! The ring: which members store which keys of `eventual`.
//!
//! The top bits of a key's hash name one of Q equal *partitions*. These form a ring, and each is *claimed* by one
//! member, its claimant. The owners of a key are the first N distinct claimants from its partition on, in as many
//! *zones* as possible. A zone names machines that can fail together (DeCandia et al., "Dynamo", 2007, section 6.2,
//! strategy 3).
//!
//! For example, let the claimants of eight partitions be `A B B C D A C D`, with N = 3 and no zones. A key in the
//! second partition is then owned by B, C and D. So a member stores more partitions than it claims.
//!
//! A [`Ring`] is a pure function of the members and the previous ring, so every member computes the same one. After a
//! change of the members, `claims` divides the partitions again, and moves as few as it can. Then `balancing` swaps
//! claims if some member would store too much or too little.
//!
//! [`layout`] describes a whole cluster, and [`moves`] the partitions that are on their way to new owners. [`quorums`]
//! says how many owners a request needs. [`sharding`] places the keys of `causal`.

mod balancing;
mod claims;
pub mod layout;
pub mod moves;
mod placement;
pub mod quorums;
mod released_order;
pub mod sharding;
pub(crate) mod shares;
mod stray_senders;

use alloc::collections::BTreeMap;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::ops::{Range, RangeInclusive};

use serde::{Deserialize, Serialize};

use crate::model::id::{NodeId, PartitionId};
use crate::primitives::hash;
pub use placement::{Placement, WEIGHT_MAX, spread};
pub use stray_senders::StraySenders;

/// The range for the number of partitions of a cluster, which must be a power of two.
pub const PARTITIONS: RangeInclusive<u16> = 8..=4096;

/// The member that claims each partition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ring {
    /// The claimant of each partition, in the order of the partitions.
    claimants: Vec<NodeId>,
    /// The zones of the members that are in one. The ring has its own copy, because during a move the previous ring
    /// must still give the same owners, even if members have changed their zone or are gone.
    zones: BTreeMap<NodeId, String>,
}

impl Ring {
    /// The ring of a new cluster: its founder claims all partitions. `partitions` is a power of two within
    /// [`PARTITIONS`].
    #[must_use]
    pub fn new(partitions: u16, founder: NodeId) -> Self {
        debug_assert!(partitions.is_power_of_two() && PARTITIONS.contains(&partitions));
        Self { claimants: alloc::vec![founder; usize::from(partitions)], zones: BTreeMap::new() }
    }

    /// The ring for other members, or for other weights and zones, that moves as few partitions as possible. Each
    /// member computes it, so all releases must get the same ring for the same cluster version.
    #[must_use]
    pub fn with_members(&self, members: &BTreeMap<NodeId, Placement>) -> Self {
        Self::with_claimants(claims::divide(&self.claimants, members), members)
    }

    /// Whether [`Self::with_members`] would change nothing for these members.
    pub(crate) fn suits(&self, members: &BTreeMap<NodeId, Placement>) -> bool {
        // Dividing the partitions takes long after many joins, and a member without a claim already gives the answer.
        let has_room_for_all = members.len() <= self.claimants.len();
        if has_room_for_all && !members.keys().all(|node| self.has_claim(*node)) {
            return false;
        }

        self.with_members(members) == *self
    }

    /// Looks for a ring in which each member claims as many partitions as in this one, but stores closer to its fair
    /// share. Returns `None` if no such ring is needed or found.
    ///
    /// If data must move anyway, `filled` is the ring whose owners hold it now. The search then prefers rings that need
    /// little copying from there.
    pub(crate) fn balanced(
        &self,
        filled: Option<&Self>,
        members: &BTreeMap<NodeId, Placement>,
        replicas: u64,
    ) -> Option<Self> {
        let claimants = balancing::balance(self, filled, members, replicas)?;
        Some(Self { claimants, zones: self.zones.clone() })
    }

    /// The ring in which these members claim the partitions, in this order.
    #[must_use]
    pub fn with_claimants(claimants: Vec<NodeId>, members: &BTreeMap<NodeId, Placement>) -> Self {
        let zones = members.iter().filter(|(_, placement)| !placement.zone.is_empty());
        Self {
            claimants,
            zones: zones.map(|(node, placement)| (*node, placement.zone.clone())).collect(),
        }
    }

    /// The number of partitions (Q).
    #[must_use]
    pub fn partitions(&self) -> u16 {
        self.claimants.len() as u16
    }

    /// The partition that a key belongs to.
    #[must_use]
    pub fn partition_of(&self, key: &[u8]) -> PartitionId {
        PartitionId(partition_of(key, self.partitions()))
    }

    /// The partitions that may hold keys with this prefix: a single one if the prefix has a [`tag`], and otherwise all.
    pub(crate) fn partitions_with_prefix(&self, prefix: &[u8]) -> Range<u16> {
        if tag(prefix).is_none() {
            return 0..self.partitions();
        }
        let partition = self.partition_of(prefix).0;
        partition..partition + 1
    }

    /// Makes up a key with this prefix that belongs to a partition, by appending a number. That takes about as many
    /// tries as there are partitions. `None` if the partition cannot hold such a key.
    pub(crate) fn some_key_in(&self, partition: PartitionId, prefix: &[u8]) -> Option<Vec<u8>> {
        if !self.partitions_with_prefix(prefix).contains(&partition.0) {
            return None;
        }

        let mut keys = (0..u32::MAX).map(|number| [prefix, number.to_string().as_bytes()].concat());
        keys.find(|key| self.partition_of(key) == partition)
    }

    /// The member that claims a partition.
    #[must_use]
    pub fn claimant(&self, partition: PartitionId) -> Option<NodeId> {
        self.claimants.get(usize::from(partition.0)).copied()
    }

    /// Whether a node claims any partition.
    fn has_claim(&self, node: NodeId) -> bool {
        self.claimants.contains(&node)
    }

    /// The owners of a partition: the first `replicas` distinct claimants from it on, wrapping around.
    ///
    /// A member is passed over if its zone is already in the list, unless all zones are. If the ring has fewer than
    /// `replicas` members, the list has all of them.
    #[must_use]
    pub fn preference_list(&self, partition: PartitionId, replicas: u64) -> Vec<NodeId> {
        let start = usize::from(partition.0).min(self.claimants.len());
        let (before, from) = self.claimants.split_at(start);
        let count = usize::try_from(replicas).unwrap_or(usize::MAX);
        spread(&from.iter().chain(before).copied(), count, |one, other| self.share_zone(one, other))
    }

    /// Whether some replicas of a key must be in the same zone, because there are too few zones.
    #[must_use]
    pub fn lacks_zones(&self, replicas: u64) -> bool {
        // Every preference list contains as many zones as possible, so any one of them gives the answer.
        let list = self.preference_list(PartitionId(0), replicas);
        let repeats_zone = |(at, node): (usize, &NodeId)| {
            list[..at].iter().any(|other| self.share_zone(*other, *node))
        };
        list.iter().enumerate().any(repeats_zone)
    }

    fn share_zone(&self, one: NodeId, other: NodeId) -> bool {
        self.zones.get(&one).is_some_and(|zone| self.zones.get(&other) == Some(zone))
    }
}

/// The number of the partition that a key belongs to, if there are `partitions` of them. Keys that begin with
/// the same tag in braces, such as `{cart7}items` and `{cart7}total`, belong to the same partition.
#[must_use]
pub fn partition_of(key: &[u8], partitions: u16) -> u16 {
    let bits = partitions.max(1).ilog2();
    // The top `bits` bits of the position. With a single partition, the shift by 64 would overflow.
    if bits == 0 { 0 } else { (position_of(key) >> (64 - bits)) as u16 }
}

/// The position of a key in the hash space. If the key has a tag, only the tag counts.
fn position_of(key: &[u8]) -> u64 {
    hash::of(tag(key).unwrap_or(key))
}

/// The *tag* of a key: the text in braces at its start. Text with quotes is no tag, so that a key that is a JSON object
/// does not have one by accident.
#[must_use]
pub fn tag(key: &[u8]) -> Option<&[u8]> {
    let rest = key.strip_prefix(b"{")?;
    let end = rest.iter().position(|byte| *byte == b'}')?;
    let tag = &rest[..end];
    if tag.is_empty() || tag.contains(&b'"') { None } else { Some(tag) }
}

#[cfg(test)]
mod tests {
    use alloc::collections::BTreeSet;
    use alloc::format;
    use alloc::string::ToString;

    use super::*;
    use crate::primitives::rng::Rng;

    /// Members that have stated neither a weight nor a zone.
    fn members(ids: impl IntoIterator<Item = u64>) -> BTreeMap<NodeId, Placement> {
        ids.into_iter().map(|id| (NodeId(id), Placement::default())).collect()
    }

    /// How many partitions a member stores with three replicas.
    fn stored(ring: &Ring, node: u64) -> usize {
        let lists = (0..ring.partitions()).map(|at| ring.preference_list(PartitionId(at), 3));
        lists.filter(|owners| owners.contains(&NodeId(node))).count()
    }

    /// Checks the shares of the members, and the owners of each partition.
    fn check(ring: &Ring, members: &BTreeMap<NodeId, Placement>) {
        let partitions = usize::from(ring.partitions());
        let weight = |placement: &Placement| usize::from(placement.weight);
        let total: usize = members.values().map(weight).sum();
        for (member, placement) in members {
            let claimed = ring.claimants.iter().filter(|claimant| *claimant == member).count();
            let share = partitions * weight(placement);
            let rounded = share / total..=share.div_ceil(total);
            assert!(rounded.contains(&claimed), "{claimed} of {partitions}, not {rounded:?}");
        }
        let zone = |node: &NodeId| match members[node].zone.as_str() {
            "" => node.to_string(),
            zone => zone.to_string(),
        };
        let zones: BTreeSet<String> = members.keys().map(zone).collect();
        for partition in (0..ring.partitions()).map(PartitionId) {
            let owners = ring.preference_list(partition, 3);
            let different: BTreeSet<NodeId> = owners.iter().copied().collect();
            let different_zones: BTreeSet<String> = owners.iter().map(zone).collect();
            assert_eq!((owners.len(), different.len()), (members.len().min(3), owners.len()));
            assert_eq!(different_zones.len(), zones.len().min(3));
        }
        assert_eq!(ring.lacks_zones(3), zones.len() < members.len().min(3));
    }

    #[test]
    #[ignore = "slow"]
    fn rings_stay_balanced_and_move_little_while_members_join_and_leave() {
        for partitions in [32, 64] {
            let mut rng = Rng::new(5);
            let mut current = members([1]);
            let mut ring = Ring::new(partitions, NodeId(1));
            for _ in 0..60 {
                let node = NodeId(rng.between(1, 8));
                let joins = !current.contains_key(&node);
                if joins {
                    let weight = rng.between(1, 4) as u8;
                    let zone = ["", "a", "b", "c"][rng.below(4) as usize].to_string();
                    current.insert(node, Placement { weight, zone });
                } else if current.len() > 1 {
                    current.remove(&node);
                }
                let before = ring;
                ring = before.with_members(&current);
                check(&ring, &current);
                for (old, new) in before.claimants.iter().zip(&ring.claimants) {
                    let moves_for = if joins { new } else { old };
                    assert!(
                        old == new || *moves_for == node,
                        "only {node} gains or loses partitions"
                    );
                }
                assert_eq!(before.with_members(&current), ring);
                assert_eq!(ring.with_members(&current), ring, "nothing is left to move");
            }
        }
    }

    /// Old and new releases run side by side during an upgrade, and must compute the same rings.
    #[test]
    fn released_rings_never_change() {
        for (weight, zones, expected) in [
            (1, ["", "", ""], "32435614521564256136134261325421"),
            (1, ["a", "b", "c"], "54354321621621621561243543216543"),
            (2, ["a", "b", "c"], "53123153126123143541261261451461"),
        ] {
            let member = |node: u64| {
                let weight = if node == 1 { weight } else { 1 };
                (NodeId(node), Placement { weight, zone: zones[node as usize % 3].to_string() })
            };
            let members = (1..=6).map(member).collect();
            let ring = Ring::new(32, NodeId(1)).with_members(&members);
            let claimants = ring.claimants.iter().map(|claimant| claimant.0.to_string());
            assert_eq!(claimants.collect::<String>(), expected);
        }
    }

    #[test]
    #[ignore = "slow"]
    fn shares_are_even_in_whatever_order_and_groups_members_join() {
        // `steps` has one digit in base 5 for each of the nodes 0 to 4: the step in which it joins node 5, the founder.
        for steps in 0..5_u64.pow(5) {
            let mut ring = Ring::new(64, NodeId(5));
            for step in 0..5 {
                let joined = (0..=5).filter(|node| steps / 5_u64.pow(*node) % 5 <= step);
                ring = ring.with_members(&members(joined.map(u64::from)));
            }
            let shares: Vec<usize> = (0..=5).map(|node| stored(&ring, node)).collect();
            // A fair share is 3 replicas * 64 partitions / 6 members = 32.
            assert!(shares.iter().all(|share| share.abs_diff(32) <= 3), "{steps}: {shares:?}");
        }
    }

    #[test]
    fn ten_members_store_almost_equal_shares_and_each_join_copies_little() {
        let owners = |ring: &Ring, partition| ring.preference_list(PartitionId(partition), 3);
        let mut ring = Ring::new(256, NodeId(1)).with_members(&members(1..=3));
        for nodes in 4..=10 {
            let next = ring.with_members(&members(1..=nodes));
            let gained: Vec<NodeId> = (0..256)
                .flat_map(|partition| {
                    let before = owners(&ring, partition);
                    owners(&next, partition).into_iter().filter(move |node| !before.contains(node))
                })
                .collect();
            let between_old = gained.iter().filter(|node| node.0 != nodes).count();
            assert_eq!(between_old, 0, "of {} copies with {nodes} members", gained.len());
            // The new member's fair share is 3 * 256 / nodes. At most 10% more than that is copied.
            assert!(gained.len() as u64 * nodes * 10 <= 3 * 256 * 11, "{} copies", gained.len());
            ring = next;
        }
        let largest = (1..=10).map(|node| stored(&ring, node)).max().unwrap();
        // The largest share is at most 5% above the fair one, which is 3 * 256 / 10.
        assert!(largest * 10 * 100 <= 3 * 256 * 105, "{largest} partitions");
    }

    #[test]
    fn a_member_with_twice_the_weight_stores_twice_as_many_partitions() {
        // The heavy member is the last to join, the first, or in between.
        for heavy in [7, 1, 4] {
            let mut ring = Ring::new(64, NodeId(1));
            let mut current = BTreeMap::new();
            for node in 1..=7 {
                let weight = if node == heavy { 2 } else { 1 };
                current.insert(NodeId(node), Placement { weight, ..Placement::default() });
                ring = ring.with_members(&current);
            }
            let shares: Vec<usize> = (1..=7).map(|node| stored(&ring, node)).collect();
            // 3 * 64 replicas are divided by a total weight of 8.
            let expected: Vec<usize> =
                (1..=7).map(|node| if node == heavy { 48 } else { 24 }).collect();
            assert_eq!(shares, expected);
        }
    }

    #[test]
    fn only_a_tag_at_the_start_of_a_key_counts() {
        assert_eq!(tag(b"{cart7}items}"), Some(&b"cart7"[..]));
        for key in ["a{cart7}", "{}a", "{cart7", r#"{"a":{},"b":1}"#] {
            assert_eq!(tag(key.as_bytes()), None, "{key}");
        }
    }

    #[test]
    fn only_a_new_member_receives_partitions() {
        let before = Ring::new(64, NodeId(1)).with_members(&members(1..=3));
        let after = before.with_members(&members(1..=4));
        let moved: Vec<(&NodeId, &NodeId)> =
            before.claimants.iter().zip(&after.claimants).filter(|(old, new)| old != new).collect();
        assert_eq!(moved.len(), 16);
        assert!(moved.iter().all(|(_, new)| **new == NodeId(4)));
    }

    #[test]
    fn every_member_claims_a_partition_whatever_its_weight() {
        let mut members = members(1..=3);
        members.insert(NodeId(2), Placement { weight: WEIGHT_MAX, ..Placement::default() });
        let ring = Ring::new(8, NodeId(1)).with_members(&members);
        assert_eq!(ring.preference_list(PartitionId(0), 3).len(), 3);
    }

    #[test]
    fn adjacent_partitions_have_different_claimants() {
        for (nodes, partitions, at_least) in [(5, 64, 56), (5, 256, 224), (9, 256, 256)] {
            let mut ring = Ring::new(partitions, NodeId(1));
            for last in 2..=nodes {
                ring = ring.with_members(&members(1..=last));
            }
            let lists = (0..partitions).map(|partition| {
                let at = |step| ring.claimant(PartitionId((partition + step) % partitions));
                at(0) != at(1) && at(1) != at(2) && at(0) != at(2)
            });
            let apart = lists.filter(|apart| *apart).count();
            assert!(apart >= at_least, "{apart} of {partitions} with {nodes} nodes");
        }
    }

    #[test]
    fn a_stable_hash_distributes_keys_over_all_partitions() {
        let known = ["apple", "pear", "plum"].map(|key| partition_of(key.as_bytes(), 8));
        assert_eq!(known, [3, 7, 4], "a key never changes its partition");
        let mut keys = [0; 8];
        for number in 0..8_000 {
            let key = format!("user/{number}");
            keys[usize::from(partition_of(key.as_bytes(), 8))] += 1;
        }
        assert!(keys.iter().all(|count| (950..=1_050).contains(count)), "{keys:?}");
    }

    #[test]
    fn the_top_bits_of_the_hash_determine_the_partition() {
        assert_eq!(partition_of(b"foo", 1), 0);
        let in_8 = partition_of(b"foo", 8);
        assert_eq!(partition_of(b"foo", 64) >> 3, in_8);
    }
}
