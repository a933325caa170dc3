//! A preview of a change of members: what each member would store, and have to copy.
//!
//! The preview applies the command to a copy of the layout, and compares the owners of each partition before and after.

use alloc::collections::BTreeMap;

use super::change;
use crate::model::error::RequestError;
use crate::model::id::{NodeId, PartitionId};
use crate::model::message::cluster::ClusterCommand;
use crate::model::ring::layout::Layout;

/// What a change would mean for one member, in partitions of the `eventual` keyspace.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Share {
    /// How many partitions it owns before the change.
    pub before: u64,
    /// How many it would own after the change.
    pub after: u64,
    /// How many of `after` it does not own yet. Others must copy these partitions to it.
    pub gained: u64,
}

/// The layout that a command would lead to, once everything has moved, and the share of each member. A move
/// in progress counts as complete.
///
/// # Errors
///
/// If [`change::has_effect`] refuses the command.
pub fn preview(
    layout: &Layout,
    command: &ClusterCommand,
) -> Result<(Layout, BTreeMap<NodeId, Share>), RequestError> {
    let before = Layout { moving: None, ..layout.clone() };
    // `apply` returns `None` if the command changes nothing.
    let after = change::apply(&before, command)?.unwrap_or_else(|| before.clone());

    let mut shares: BTreeMap<NodeId, Share> =
        after.members.keys().map(|node| (*node, Share::default())).collect();
    for partition in (0..after.ring.partitions()).map(PartitionId) {
        let owners = before.owners(partition);
        for node in &owners {
            shares.entry(*node).or_default().before += 1;
        }
        for node in after.owners(partition) {
            let share = shares.entry(node).or_default();
            share.after += 1;
            if !owners.contains(&node) {
                share.gained += 1;
            }
        }
    }
    Ok((after, shares))
}

#[cfg(test)]
mod tests {
    use crate::model::release::Release;
    use alloc::string::{String, ToString};

    use super::*;
    use crate::model::id::{ClusterId, Epoch, Incarnation};
    use crate::model::ring::Placement;
    use crate::model::ring::layout::Member;

    fn add(name: &str, weight: u8) -> ClusterCommand {
        ClusterCommand::AddMember {
            name: name.to_string(),
            incarnation: Incarnation(1),
            address: String::new(),
            placement: Placement { weight, zone: String::new() },
            release: Release::default(),
        }
    }

    /// A cluster of n1, n2 and n3, with 8 partitions.
    fn three_members(replicas: u64) -> Layout {
        let member = Member {
            name: "n1".to_string(),
            incarnation: Incarnation(1),
            address: String::new(),
            since: Epoch(1),
            leaving: false,
            placement: Placement::default(),
            release: Release::default(),
        };
        let alone = change::found(ClusterId(1), NodeId::of_name("n1"), member, 8, replicas, 1);
        ["n2", "n3"]
            .into_iter()
            .fold(alone, |layout, name| change::apply(&layout, &add(name, 1)).unwrap().unwrap())
    }

    #[test]
    fn a_new_member_gets_copies_in_proportion_to_its_weight() {
        let (after, shares) = preview(&three_members(1), &add("n4", 3)).unwrap();
        assert_eq!(after.members.len(), 4);
        assert_eq!(shares[&NodeId::of_name("n4")], Share { before: 0, after: 4, gained: 4 });
        let total = |of: fn(&Share) -> u64| shares.values().map(of).sum::<u64>();
        assert_eq!([total(|share| share.before), total(|share| share.after)], [8, 8]);
        assert_eq!(total(|share| share.gained), 4, "the others only give partitions away");
    }

    #[test]
    fn a_member_that_others_can_replace_leaves_without_copies() {
        let n3 = NodeId::of_name("n3");
        let removal = ClusterCommand::RemoveMember { node: n3, force: false };
        let (_, shares) = preview(&three_members(3), &removal).unwrap();
        for (node, share) in &shares {
            let after = if *node == n3 { 0 } else { 8 };
            assert_eq!(*share, Share { before: 8, after, gained: 0 });
        }
        let unknown = ClusterCommand::RemoveMember { node: NodeId(9), force: false };
        assert!(preview(&three_members(3), &unknown).is_err());
    }
}
