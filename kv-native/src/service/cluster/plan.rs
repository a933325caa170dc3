//! What adding or removing a member would copy.

use kv_core::cluster::preview::{Share, preview};
use kv_core::model::error::{RequestError, Unavailable};
use kv_core::model::id::Incarnation;
use kv_core::model::message::cluster::ClusterCommand;
use kv_core::model::release::Release;
use kv_core::model::ring::Placement;
use kv_core::model::ring::layout::{Layout, Member};

use super::{Cluster, member_named};
use crate::service::Error;

/// Stands for the name of the node to add, which is not known yet. No member can have this name.
const NEW_NODE: &str = "(new node)";

pub(crate) enum MemberChange {
    /// Adds the node at `HOST:PORT`.
    Add { address: String, placement: Placement },
    /// Removes the member with this name. With `force`, that member need not be able to hand over its keys.
    Remove { name: String, force: bool },
}

/// The effect of a change on the `eventual` keyspace.
pub(crate) struct Plan {
    /// The layout after the change.
    pub(crate) layout: Layout,
    /// The effect on each member of that layout.
    pub(crate) members: Vec<PlannedMember>,
}

/// The effect of a change on one member.
pub(crate) struct PlannedMember {
    /// The member's name and placement.
    pub(crate) member: Member,
    /// How many partitions the member stores before and after.
    pub(crate) share: Share,
    /// An estimate; `None` if this node has not counted its keys yet.
    pub(crate) keys_to_copy: Option<u64>,
}

impl Cluster<'_> {
    /// Works out the effect of a change without making it.
    pub(crate) async fn plan(self, change: MemberChange) -> Result<Plan, Error> {
        let view = self.service.view().await?;
        let before = view.layout.as_ref().ok_or(Unavailable::NotMember)?;
        if let MemberChange::Add { address, .. } = &change {
            self.check_new_address(address)?;
        }

        let is_forced = matches!(change, MemberChange::Remove { force: true, .. });
        let command = command_of(before, change)?;
        if let ClusterCommand::RemoveMember { node, .. } = command
            && !is_forced
            && let Some(conflict) = view.obstacle_to_removal(node)
        {
            return Err(RequestError::from(conflict).into());
        }
        let (layout, shares) = preview(before, &command)?;

        // A hash distributes the keys, so any partition has about as many keys as this node's average partition.
        let own_counts = &view.repairs;
        let keys_in = |partitions: u64| {
            partitions
                .saturating_mul(own_counts.owned_keys)
                .checked_div(own_counts.owned_partitions)
        };

        let members = layout.members.iter().map(|(node, member)| {
            let share = shares.get(node).copied().unwrap_or_default();
            PlannedMember { member: member.clone(), share, keys_to_copy: keys_in(share.gained) }
        });
        Ok(Plan { members: members.collect(), layout })
    }
}

fn command_of(layout: &Layout, change: MemberChange) -> Result<ClusterCommand, Error> {
    match change {
        MemberChange::Add { address, placement } => {
            // The node has not been asked, so its incarnation and release are placeholders, like its name.
            Ok(ClusterCommand::AddMember {
                name: NEW_NODE.to_owned(),
                incarnation: Incarnation::default(),
                address,
                placement,
                release: Release::default(),
            })
        }
        MemberChange::Remove { name, .. } => Ok(ClusterCommand::RemoveMember {
            node: member_named(Some(layout), &name)?,
            force: false,
        }),
    }
}
