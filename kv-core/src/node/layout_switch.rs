//! The switch from a node's known layout to a new one, which concerns all protocols.
//!
//! A *layout* describes the cluster: its members, its users, and which members store which keys. The *metadata group*
//! is the Raft group that decides on each new layout.
//!
//! The node calls [`adopt`] when the metadata group has committed a change, when another node has sent a later layout,
//! and when it founds a cluster. If the node enters a cluster with the layout, the Raft groups and the settings of any
//! previous cluster end.
//!
//! One batch stores the layout together with the Raft groups that begin or end with it. Only when that is in the log
//! do the parts of the node learn of the layout.

use alloc::sync::Arc;
use alloc::vec::Vec;

use super::{Keyspaces, METADATA, Node, SettingsInForce, halt, metadata};
use crate::cluster::{Adoption, Cluster};
use crate::format::keys;
use crate::io::outbox::Outbox;
use crate::model::error::Unavailable;
use crate::model::event::EventKind;
use crate::model::id::{LogPosition, NodeId, Replica};
use crate::model::ring::layout::{FOUNDED_AT, Layout};
use crate::model::settings::SettingsDocument;
use crate::model::time::Now;
use crate::raft::groups::Groups;
use crate::storage::Batch;
use crate::storage::disk::Disk;
use crate::strong::{self};

/// Switches to a new layout: writes it to the log, and then passes it to every protocol. Returns false if this release
/// does not support the layout's version, or if the disk is full. The node then keeps its layout until the new one
/// arrives again.
pub(super) fn adopt(node: &mut Node, now: Now, adoption: Adoption, disk: &mut dyn Disk) -> bool {
    let version = adoption.layout.version;
    let is_layout_too_old = version < node.cluster.hello().release.oldest;
    // In the opposite case, where this release is too old for the layout, the node also halts.
    if is_layout_too_old || halt::if_too_old(node, version) {
        return false;
    }

    let Some(at) = write_to_log(node, now, &adoption, disk) else { return false };
    pass_to_parts(node, now, adoption, at, disk);
    true
}

/// Writes a layout to the log, and starts the Raft groups that begin with it. Returns its position in the log, or
/// `None` if the disk is full.
fn write_to_log(
    node: &mut Node,
    now: Now,
    adoption: &Adoption,
    disk: &mut dyn Disk,
) -> Option<LogPosition> {
    let me = node.cluster.hello().replica();
    let mut batch = layout_batch(node.cluster.layout(), adoption);
    // The promise to let another node found the cluster is stored too, and the new layout may change or end it.
    node.cluster.add_promise_to(adoption, &mut batch);

    // The metadata group begins anew in another cluster, and in a new era, which follows the loss of its majority.
    let is_new_era = node.cluster.layout().is_some_and(|known| known.eras != adoption.layout.eras);
    let metadata_group = if adoption.enters_cluster || is_new_era {
        let entropy = node.rng.any();
        Some(node.with_metadata(now, |_, env| {
            metadata::begin(env, &adoption.layout, entropy, &mut batch)
        }))
    } else {
        None
    };

    if adoption.enters_cluster {
        node.with_strong(now, disk, |strong, env| strong.forget_shards(env, &mut batch));
    }
    // The founder of a cluster is the first replica of all its shards.
    let is_founding = adoption.enters_cluster && is_founder(&adoption.layout, me);
    let shards = node.with_keyspaces(now, disk, |_, env| {
        if is_founding {
            strong::create_shards(&mut env.strong_in(&adoption.layout), &mut batch)
        } else {
            Vec::new()
        }
    });

    // The new groups join the node only once their records are in the log.
    let at = node.store.apply_always(&batch, disk).ok()?;
    if let Some(mut group) = metadata_group {
        group.written(at);
        node.groups.remove(METADATA);
        node.groups.insert(group);
    }
    node.with_keyspaces(now, disk, |keyspaces, env| {
        keyspaces.strong.insert_shards(&mut env.strong_in(&adoption.layout), shards, at);
    });
    Some(at)
}

/// Passes a layout that is in the log, up to `at`, to every part of the node.
fn pass_to_parts(
    node: &mut Node,
    now: Now,
    adoption: Adoption,
    at: LogPosition,
    disk: &mut dyn Disk,
) {
    let me = node.cluster.hello().replica();
    let layout = adoption.layout.clone();
    let enters_cluster = adoption.enters_cluster;
    // Finding the newcomers and the events needs the previous layout, so both come before
    // `Cluster::on_adoption_stored`.
    let linked_newcomers = linked_newcomers(&layout, &node.cluster, &node.groups);

    node.out.send_as_member_of(layout.cluster, at);
    // The settings of the previous cluster end. `layout_batch` has removed them from the store.
    if enters_cluster && node.cluster.layout().is_some() {
        node.peers.settings_mut().replace(SettingsDocument::default());
    }
    record_events(node.cluster.layout(), &adoption, me.node, &mut node.out);
    node.cluster.on_adoption_stored(now, adoption, at, &mut node.out);

    // Each member has another rank in the order of ids, so the members flush their stores at different times.
    let rank = layout.members.range(..me.node).count() as u64;
    node.store.stagger_flushes(rank);
    // A member that has come back with a new data folder is *refilling* until it has its copies and votes again.
    node.is_refilling |= layout.is_refilling(me.node);
    node.requests.on_layout(now, &layout, me, enters_cluster, &mut node.keyspaces, &mut node.out);
    for newcomer in linked_newcomers {
        // Sent right behind the layout, so that the new member uses no other settings.
        node.peers.settings().send(newcomer, &mut node.out);
    }

    // The members may have changed, so the metadata group must review who its voters are.
    node.metadata.request_review();
    node.review_soon(now);
    node.with_settings(now, SettingsInForce::refresh);
    node.peers.adopt(now, &layout, &node.settings);
    let was_removed = !node.cluster.is_member();
    if was_removed {
        node.peers.stop();
        node.requests.refuse_all(&Unavailable::Removed, &mut node.out);
    }
    node.with_keyspaces(now, disk, Keyspaces::on_layout);
}

/// A batch that stores the layout. On entering a cluster, it also removes the settings of the previous cluster, and the
/// record of a restored backup.
fn layout_batch(known: Option<&Layout>, adoption: &Adoption) -> Batch {
    let mut batch = Batch::default();
    batch.put_record(keys::LAYOUT, &adoption.layout);
    if adoption.enters_cluster && known.is_some() {
        batch.remove(keys::SETTINGS);
    }
    if adoption.enters_cluster {
        batch.remove(keys::RESTORE);
    }
    batch
}

/// Whether this is the first layout of a cluster that this node founds.
pub(super) fn is_founder(layout: &Layout, me: Replica) -> bool {
    layout.at == FOUNDED_AT && layout.founder == me.node
}

/// Records the events that a new layout brings.
fn record_events(known: Option<&Layout>, adoption: &Adoption, me: NodeId, out: &mut Outbox) {
    let layout = &adoption.layout;
    if adoption.enters_cluster && layout.founder != me {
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

    let auth_before = known.map_or_else(Arc::default, |known| Arc::clone(&known.auth));
    if auth_before != layout.auth {
        out.event(EventKind::AuthChanged {
            users: layout.auth.users.len() as u64,
            enabled: layout.auth.enabled,
        });
    }
}

/// The members that a layout adds, if this node leads the metadata group and is linked to them.
fn linked_newcomers(layout: &Layout, cluster: &Cluster, groups: &Groups) -> Vec<NodeId> {
    if !metadata::is_leader(groups) {
        return Vec::new();
    }
    let Some(known) = cluster.layout() else { return Vec::new() };

    let added =
        layout.members.iter().filter(|(node, member)| !known.is_member(**node, member.incarnation));
    added.map(|(node, _)| *node).filter(|node| cluster.linked().contains_key(node)).collect()
}
