//! Opening a node: reading its data folder, or formatting a new one.
//!
//! Besides the keys, the store has records about the node itself: the identity of the folder, the layout, the settings
//! and the list of earlier starts. A node that is in no cluster yet may also have stored a *promise*: to let one
//! certain node found the cluster, and nobody else.
//! [`open_folder`] reads these records, logs the new start, and builds the parts of the node from them.
//!
//! A folder that has lost durable data is *outdated*. Its node must not vote or write under its old identity, its
//! *incarnation*. If other members may have the data, [`open`] reports that as [`OpenError::Outdated`]. The shell then
//! *renews* the folder, which gives it a new incarnation, and opens it again to wait for readmission.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use serde::de::DeserializeOwned;

use super::metadata::{self, Metadata};
use super::{
    Admin, Keyspaces, Node, OpenError, Requests, SettingsInForce, StoreMaintenance, Watchdog,
};
use crate::causal::Causal;
use crate::cluster::Cluster;
use crate::cluster::change::NAME_BYTES;
use crate::eventual::{Counters, Eventual, PartitionClocks};
use crate::format;
use crate::format::backup::Description;
use crate::format::keys::{CLOCK_JUMPS, IDENTITY, LAYOUT, PAST, PROMISE, RESTORE, SETTINGS};
use crate::format::node::{Identity, Pasts, Promise, Restore};
use crate::io::outbox::Outbox;
use crate::io::{Boot, Founding};
use crate::model::event::EventKind;
use crate::model::id::{BootCount, Incarnation, LogPosition, NodeId, Replica};
use crate::model::message::Hello;
use crate::model::message::folder::Start;
use crate::model::release::Release;
use crate::model::ring::PARTITIONS;
use crate::model::ring::layout::{Layout, Member, SHARDS};
use crate::model::settings::{Setting, Settings, SettingsDocument};
use crate::model::time::{HybridClock, Now};
use crate::peers::Peers;
use crate::peers::clock_jumps::ClockJumps;
use crate::peers::detours::Detours;
use crate::peers::outdated_folders::{FolderChecks, Record, is_log_outdated};
use crate::primitives::hash;
use crate::primitives::rng::Rng;
use crate::raft;
use crate::raft::consistency_checks::Checks;
use crate::raft::groups::Groups;
use crate::storage::disk::Disk;
use crate::storage::pinned_snapshots::Pins;
use crate::storage::{Batch, Opening, Store};
use crate::strong::{self, Strong};

/// Opens a node. If its folder has lost data that other members may have, the error is [`OpenError::Outdated`].
pub(super) fn open(boot: &Boot, now: Now, disk: &mut dyn Disk) -> Result<Node, OpenError> {
    check_boot(boot)?;
    let opened = match open_folder(boot, now, disk) {
        // A single read may have returned wrong bytes, so damage counts only if a second attempt finds it too.
        Err(error) if error.loss().is_some() => open_folder(boot, now, disk),
        opened => opened,
    };

    opened.map_err(|error| match error.loss() {
        // `Outdated` would make the shell renew the folder. A release that cannot use the folder must not do that.
        Some(_) if let Err(refusal) = check_release(boot, &*disk) => refusal,
        Some(loss) if may_others_have_data(boot, &*disk) => OpenError::Outdated(loss),
        _ => error,
    })
}

/// Whether a damaged folder belongs to this node, and to a cluster with other members, as far as that can be known.
fn may_others_have_data(boot: &Boot, disk: &dyn Disk) -> bool {
    let mut identity: Option<Identity> = None;
    let mut layout: Option<Layout> = None;
    if let Ok((mut store, _)) = Store::open_despite_damage(boot.storage, disk) {
        identity = read(&mut store, disk, IDENTITY, "the identity").ok().flatten();
        layout = read(&mut store, disk, LAYOUT, "the layout").ok().flatten();
    }

    let is_own_folder = identity.is_none_or(|identity| identity.name == boot.name);
    let layout_has_others = layout.is_some_and(|layout| layout.members.len() > 1);
    // The last readable layout may be from before the others joined, so the options of this start count too.
    let options_name_others = match &boot.founding {
        Founding::Alone | Founding::First => false,
        Founding::Join | Founding::Rejoin => true,
        Founding::Listed { nodes } => nodes.len() > 1,
    };
    is_own_folder && (options_name_others || layout_has_others)
}

/// Reads the records of a node from its folder, records this start, and builds the node's parts.
fn open_folder(boot: &Boot, now: Now, disk: &mut dyn Disk) -> Result<Node, OpenError> {
    // `Opening::read` only reads the folder, and `finish` may change it. All that can refuse the folder comes between
    // the two, so that a refused folder stays unchanged.
    let mut opening = Opening::read(boot.storage, &*disk).map_err(OpenError::Storage)?;
    let store = opening.store();
    let mut rng = Rng::new(boot.entropy);
    let identity = identity_for_this_start(store, &*disk, &boot.name, &mut rng)?;
    let me = NodeId::of_name(&boot.name);
    let mut layout: Option<Layout> = read(store, &*disk, LAYOUT, "the layout")?;
    check_version(layout.as_ref(), &boot.release)?;

    // A renewal marks this node as `GIVEN_UP` in the stored layout. Such a layout is not in force. It only says which
    // cluster to rejoin.
    let former_layout = layout.take_if(|layout| layout.is_member(me, Member::GIVEN_UP));
    let restored = read_restored_backup(store, &*disk)?;
    let document: SettingsDocument =
        read(store, &*disk, SETTINGS, "the settings")?.unwrap_or_default();
    let jumps = read(store, &*disk, CLOCK_JUMPS, "the jumps of the clock")?.unwrap_or_default();
    let (counters, clocks) = counters_and_clocks(store, &*disk, identity.boot)?;
    let past = read_past(store, &*disk, &identity)?;
    let promise = read(store, &*disk, PROMISE, "the promise made to a founding node")?;
    if let Some(layout) = layout.as_ref().filter(|layout| layout.members.len() == 1) {
        try_groups(store.clone(), &*disk, &identity, layout, now)?;
    }

    let (mut store, recovery) = opening.finish(disk).map_err(OpenError::Storage)?;
    let (record, start_at) =
        record_start(&mut store, disk, &identity, past, layout.as_ref(), boot.entropy)?;

    let Identity { incarnation, boot: boot_count, .. } = identity;
    let mut out = new_outbox(&identity, layout.as_ref(), start_at, now);
    out.event(EventKind::Opened { incarnation, boot: boot_count, records: recovery.records });
    if let Some(cut) = recovery.cut {
        out.event(EventKind::LogCut { at: cut.at, bytes: cut.bytes });
    }

    let hello = hello(boot, &identity, layout.as_ref());
    let replicas = match (&layout, &restored) {
        (Some(layout), _) => layout.replicas,
        (None, Some(restored)) => restored.description.replicas,
        (None, None) => Settings::default().get(Setting::Replicas),
    };
    let settings = document.values(replicas).scaled(boot.scale);
    // The ids of this start's requests count up from this hash, so they are far from those of other starts. Halving
    // the hash keeps them from overflowing.
    let first_correlation = hash::of_value(&(incarnation, boot_count)) >> 1;

    let mut node = Node {
        detours: Detours::new(&hello),
        folder_checks: FolderChecks::new(record, now.mono, &hello, layout.as_ref()),
        peers: Peers::new(hello.replica(), boot_count, document, Rng::new(rng.any())),
        cluster: Cluster::new(now, hello, boot, rng.any(), layout).after_renewal(former_layout),
        keyspaces: Keyspaces {
            eventual: Eventual::new(me, incarnation, boot_count, counters, clocks),
            strong: Strong::new(me, incarnation, boot_count, now.mono),
            causal: Causal::new(me, incarnation, boot_count),
        },
        groups: Groups::default(),
        replica_checks: Checks::new(first_correlation),
        metadata: Metadata::default(),
        requests: Requests::new(boot.access),
        store,
        out,
        clock: HybridClock::default(),
        clock_jumps: ClockJumps::resume(&jumps, now),
        rng,
        settings: SettingsInForce::new(settings),
        review_at: now.mono + super::REVIEW_INTERVAL,
        started: now.mono,
        watchdog: Watchdog::default(),
        maintenance: StoreMaintenance::new(now.mono),
        pins: Pins::new(me, first_correlation),
        admin: Admin::new(first_correlation),
        log_ends_at_start: Vec::new(),
        is_refilling: false,
        halted: None,
    };

    if let Some(RestoredBackup { description, has_causal_keys }) = &restored {
        node.cluster.restore(description, *has_causal_keys);
    }
    open_groups(&mut node, now, disk)?;
    // The first input is due by the first review. If it comes much later, the process was paused, and the users and
    // permissions that the node knows may be out of date.
    node.requests.users_mut().expect_input(node.review_at);
    resume(&mut node, now, promise, start_at, disk);
    Ok(node)
}

/// Every message names its sender, so the new outbox lets none leave before the identity is durable, at `start_at`.
fn new_outbox(
    identity: &Identity,
    layout: Option<&Layout>,
    start_at: LogPosition,
    now: Now,
) -> Outbox {
    let mut out = Outbox::new(NodeId::of_name(&identity.name), identity.incarnation, now);
    out.hold_messages_until(start_at);
    if let Some(layout) = layout {
        out.send_as_member_of(layout.cluster, start_at);
    }
    out
}

/// The record of the earlier starts. Fails if it shows that the log is an old copy.
fn read_past(
    store: &mut Store,
    disk: &dyn Disk,
    identity: &Identity,
) -> Result<Option<Pasts>, OpenError> {
    let stored = read(store, disk, PAST, "the record of earlier starts")?;
    // `identity` already counts this start.
    let previous_boot = BootCount(identity.boot.0 - 1);
    if stored.as_ref().is_some_and(|starts| is_log_outdated(starts, previous_boot, store, disk)) {
        return Err(OpenError::LogOutdated);
    }
    Ok(stored)
}

/// Writes the identity and this start to the log. Returns the record of all starts, and the log position at which
/// this one is durable. Other members compare that record with what they have seen, to find an outdated folder.
fn record_start(
    store: &mut Store,
    disk: &mut dyn Disk,
    identity: &Identity,
    past: Option<Pasts>,
    layout: Option<&Layout>,
    entropy: u64,
) -> Result<(Record, LogPosition), OpenError> {
    // Each start has a random id. The first one uses the incarnation, so that the hello of a new folder, which states
    // the incarnation, also identifies the start.
    let id = if identity.boot == BootCount(1) {
        identity.incarnation.0
    } else {
        hash::of_value(&entropy)
    };
    let mut record = Record::new(past, Start { boot: identity.boot, id, found: store.last_seq() });

    let mut batch = Batch::default();
    batch.put_record(IDENTITY, identity);
    // Only a member stores the record of its starts.
    if layout.is_some() {
        record.add_to(&mut batch);
    }
    // Replaying the log may have filled more memtables than the store allows, and none is flushed before the node runs.
    let at = store.apply_beyond_limit(&batch, disk).map_err(OpenError::Write)?;
    Ok((record, at))
}

/// What `eventual` must know before it writes: which counters it has used, and which writes it has seen.
fn counters_and_clocks(
    store: &Store,
    disk: &dyn Disk,
    boot: BootCount,
) -> Result<(Counters, PartitionClocks), OpenError> {
    let counters = Counters::read(store, disk, boot)
        .map_err(|fault| OpenError::Damaged("the counters", fault))?
        .ok_or(OpenError::Unreadable("a reservation"))?;
    let clocks =
        PartitionClocks::read(store, disk).ok_or(OpenError::Unreadable("a partition clock"))?;
    Ok((counters, clocks))
}

/// What the node sends first on every link, to introduce itself.
fn hello(boot: &Boot, identity: &Identity, layout: Option<&Layout>) -> Hello {
    Hello {
        node: NodeId::of_name(&boot.name),
        name: boot.name.clone(),
        address: boot.address.clone(),
        incarnation: identity.incarnation,
        boot: identity.boot,
        cluster: layout.map(|layout| layout.cluster),
        placement: boot.placement.clone(),
        release: boot.release.clone(),
        version: layout.map(|layout| layout.version).unwrap_or_default(),
    }
}

/// Refuses a folder that is too old or too new for the release, as [`Node::open`] does, and only reads it. It is for a
/// shell that must change the folder before it opens the node. All other faults are left for [`Node::open`] to find.
///
/// # Errors
///
/// [`OpenError::Version`] or [`OpenError::Unreadable`]. The message says how to upgrade.
pub fn check_release(boot: &Boot, disk: &dyn Disk) -> Result<(), OpenError> {
    let Ok((mut store, _)) = Store::open_despite_damage(boot.storage, disk) else { return Ok(()) };
    let identity = read::<Identity>(&mut store, disk, IDENTITY, "the identity of the node");
    // Damage to one of the two records must not hide what the other says.
    let layout = read::<Layout>(&mut store, disk, LAYOUT, "the layout");
    match (identity, layout) {
        (Err(error @ OpenError::Unreadable(_)), _) | (_, Err(error @ OpenError::Unreadable(_))) => {
            Err(error)
        }
        (_, Ok(layout)) => check_version(layout.as_ref(), &boot.release),
        (_, Err(_)) => Ok(()),
    }
}

/// Refuses a layout whose cluster version the release does not support.
pub(super) fn check_version(layout: Option<&Layout>, release: &Release) -> Result<(), OpenError> {
    match layout.map(|layout| layout.version).filter(|version| !release.supports(*version)) {
        Some(version) => Err(OpenError::Version { version, release: release.clone() }),
        None => Ok(()),
    }
}

/// A backup that was loaded into the store. The node founds a cluster like the saved one.
struct RestoredBackup {
    description: Description,
    has_causal_keys: bool,
}

/// The backup that was loaded into the store, if there is one.
fn read_restored_backup(
    store: &mut Store,
    disk: &dyn Disk,
) -> Result<Option<RestoredBackup>, OpenError> {
    match read(store, disk, RESTORE, "the state of a restore")? {
        None => Ok(None),
        Some(Restore::Loading) => Err(OpenError::RestoreInterrupted),
        Some(Restore::Loaded { description, has_causal_keys }) => {
            Ok(Some(RestoredBackup { description, has_causal_keys }))
        }
    }
}

/// Fails if [`open_groups`] would, but keeps nothing. That function runs only after this start is in the log.
///
/// Reading the groups twice takes time, so this is for a cluster's only member. Any other renews a damaged folder.
fn try_groups(
    mut store: Store,
    disk: &dyn Disk,
    identity: &Identity,
    layout: &Layout,
    now: Now,
) -> Result<(), OpenError> {
    let me = Replica { node: NodeId::of_name(&identity.name), incarnation: identity.incarnation };
    metadata::read(me, layout, &store, disk)?;

    let limits = strong::limits(&Settings::default(), Some(layout));
    let entropy = 0;
    let start = |opened| raft::Group::open(opened, limits, entropy, now.mono);
    let mut strong = Strong::new(me.node, me.incarnation, identity.boot, now.mono);
    strong.open(me, &mut store, disk, start)?;

    let first_correlation = 0;
    Ok(Checks::new(first_correlation).open(now.mono, &mut Groups::default(), &store, disk)?)
}

/// Opens the metadata group and the shards of which the node has a replica.
fn open_groups(node: &mut Node, now: Now, disk: &mut dyn Disk) -> Result<(), OpenError> {
    if let Some(layout) = node.cluster.layout() {
        let opened = metadata::read(node.cluster.hello().replica(), layout, &node.store, &*disk)?;
        let limits = metadata::limits(&node.settings, Some(layout));
        node.groups.insert(raft::Group::open(opened, limits, node.rng.any(), now.mono));
    }

    // A renewed folder has no layout in force, but keeps its shards. They are opened, and idle until it is readmitted.
    if node.cluster.layout().is_some() || node.cluster.waits_for_readmission() {
        let me = node.cluster.hello().replica();
        let limits = strong::limits(&node.settings, node.cluster.layout());
        let start = |opened| raft::Group::open(opened, limits, node.rng.any(), now.mono);
        for group in node.keyspaces.strong.open(me, &mut node.store, disk, start)? {
            node.groups.insert(group);
        }
    }

    node.log_ends_at_start = super::halt::shard_log_ends(&node.groups);
    Ok(node.replica_checks.open(now.mono, &mut node.groups, &node.store, &*disk)?)
}

/// Continues as a member, or takes the first step towards becoming one. This start is durable at `start_at`.
fn resume(
    node: &mut Node,
    now: Now,
    promise: Option<Promise>,
    start_at: LogPosition,
    disk: &mut dyn Disk,
) {
    node.store.set_level_0_tables(node.settings.get(Setting::CompactionTables));
    // What was read from the folder is certain to be durable only once this start is.
    node.cluster.resume_promise(promise, start_at);
    node.peers.settings_mut().written(start_at);

    if let Some(layout) = node.cluster.layout() {
        let me = node.cluster.hello().replica();
        // Members get the same writes, so their memtables would fill at the same time. Each shifts its flushes by its
        // rank among them.
        let rank = layout.members.range(..me.node).count() as u64;
        node.store.stagger_flushes(rank);

        let is_first_layout = true;
        node.requests.on_layout(
            now,
            layout,
            me,
            is_first_layout,
            &mut node.keyspaces,
            &mut node.out,
        );
    }
    node.is_refilling = super::refilling::is_refilling(node);

    if let Some(layout) = node.cluster.layout_as_member().cloned() {
        node.peers.adopt(now, &layout, &node.settings);
        node.with_keyspaces(now, disk, Keyspaces::on_layout);
    } else {
        let entropy = node.rng.any();
        let replicas = node.settings.get(Setting::Replicas);
        let adoption = node.cluster.seek_membership(now, entropy, replicas, &mut node.out);
        if let Some(adoption) = adoption {
            super::layout_switch::adopt(node, now, adoption, disk);
        }
    }

    // Finish as after any input, including the work of the Raft groups that were just opened.
    let concerns_groups = true;
    node.settle(now, concerns_groups, disk);
}

/// Refuses boot parameters that are out of range.
fn check_boot(boot: &Boot) -> Result<(), OpenError> {
    if !NAME_BYTES.contains(&boot.name.len()) {
        return Err(OpenError::Invalid(format!(
            "the name of a node must be {} to {} bytes long, not {}",
            NAME_BYTES.start(),
            NAME_BYTES.end(),
            boot.name.len()
        )));
    }
    if !boot.partitions.is_power_of_two() || !PARTITIONS.contains(&boot.partitions) {
        return Err(OpenError::Invalid(format!(
            "the number of partitions must be a power of two from {} to {}, not {}",
            PARTITIONS.start(),
            PARTITIONS.end(),
            boot.partitions
        )));
    }
    if !SHARDS.contains(&boot.shards) {
        return Err(OpenError::Invalid(format!(
            "the number of shards must be from {} to {}, not {}",
            SHARDS.start(),
            SHARDS.end(),
            boot.shards
        )));
    }
    boot.placement.check().map_err(|error| OpenError::Invalid(format!("{error}")))
}

/// The identity found in the folder, with its boot count increased, or a new one.
fn identity_for_this_start(
    store: &mut Store,
    disk: &dyn Disk,
    name: &str,
    rng: &mut Rng,
) -> Result<Identity, OpenError> {
    let found: Option<Identity> = read(store, disk, IDENTITY, "the identity of the node")?;
    match found {
        Some(found) if found.name != name => {
            Err(OpenError::OtherNode { found: found.name, expected: String::from(name) })
        }
        Some(found) => Ok(Identity { boot: BootCount(found.boot.0 + 1), ..found }),
        None => Ok(Identity {
            name: String::from(name),
            incarnation: Incarnation(rng.any()),
            boot: BootCount(1),
        }),
    }
}

/// Reads a record about the node itself. `what` names it in errors.
pub(super) fn read<T: format::Record + DeserializeOwned>(
    store: &mut Store,
    disk: &dyn Disk,
    key: &[u8],
    what: &'static str,
) -> Result<Option<T>, OpenError> {
    let found = store.get(key, disk).map_err(|fault| OpenError::Damaged(what, fault))?;
    let Some((bytes, _)) = found else { return Ok(None) };
    format::decode(&bytes).map(Some).map_err(|_| OpenError::Unreadable(what))
}
