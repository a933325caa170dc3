//! What a switch from the `known` layout to a new one writes and reports. [`Node::adopt`](super::Node::adopt) makes it.

use alloc::sync::Arc;
use alloc::vec::Vec;

use super::metadata;
use crate::cluster::{Adoption, Cluster};
use crate::format::keys;
use crate::model::event::EventKind;
use crate::model::id::{NodeId, Replica};
use crate::model::ring::layout::{FOUNDED_AT, Layout};
use crate::outbox::Outbox;
use crate::raft::groups::Groups;
use crate::storage::Batch;

/// Stores the layout, and removes what belongs to the time before its cluster.
pub(super) fn batch(known: Option<&Layout>, adoption: &Adoption) -> Batch {
    let mut batch = Batch::default();
    batch.put_record(keys::LAYOUT, &adoption.layout);
    if adoption.switched && known.is_some() {
        batch.remove(keys::SETTINGS);
    }
    if adoption.switched {
        batch.remove(keys::PROMISE);
        batch.remove(keys::RESTORE);
    }
    batch
}

/// Whether this is the first layout of a cluster that this node founds.
pub(super) fn is_founder(layout: &Layout, me: Replica) -> bool {
    layout.at == FOUNDED_AT && layout.founder == me.node
}

pub(super) fn report(known: Option<&Layout>, adoption: &Adoption, me: NodeId, out: &mut Outbox) {
    let layout = &adoption.layout;
    if adoption.switched && layout.founder != me {
        out.event(EventKind::Joined(layout.cluster));
    }
    out.event(EventKind::LayoutChanged {
        epoch: layout.epoch,
        members: layout.members.len() as u64,
        moving: layout.moving.is_some(),
    });
    if known.is_some_and(|known| known.version < layout.version) {
        out.event(EventKind::Upgraded(layout.version));
    }
    let known = known.map(|known| &known.auth);
    let before = known.map_or_else(Default::default, Arc::clone);
    if before != layout.auth {
        let (users, enabled) = (layout.auth.users.len() as u64, layout.auth.enabled);
        out.event(EventKind::AuthChanged { users, enabled });
    }
}

/// The members that a layout adds, if this node leads the metadata group and is linked to them.
pub(super) fn newcomers(layout: &Layout, cluster: &Cluster, groups: &Groups) -> Vec<NodeId> {
    let leads = metadata::is_leader(groups);
    let linked = cluster.linked();
    let new = |node: &NodeId, incarnation| {
        linked.contains_key(node)
            && cluster.layout().is_some_and(|known| !known.is_member(*node, incarnation))
    };
    let members = layout.members.iter().filter(|_| leads);
    let new = members.filter(|(node, member)| new(node, member.incarnation));
    new.map(|(node, _)| *node).collect()
}
