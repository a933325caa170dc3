//! Renews an outdated data folder: its node gives up its incarnation, and keeps its data.
//!
//! A folder is *outdated* if it has lost something that its node had made durable, as after a reset to a snapshot of
//! the machine. Under its old identity, its *incarnation*, the node could vote twice or reuse the counter of a write.
//! So the node halts, and the shell calls [`renew`] before it opens the folder again.
//!
//! Nobody counts on the votes or the counters of an incarnation that is gone. The keys may be the last copy, though.
//! Once the cluster has admitted the node again, each keyspace treats them like those of a replica that was long away:
//!
//! - `eventual` hands them to their owners, whose partition clocks say which are deleted.
//! - In `causal`, all replicas copy from all members, and remove what a source has deleted.
//! - A replica of `strong` catches up as a learner. If its shard has no majority, a recovery can choose it.
//!
//! Until then, the folder's layout lists the node as [`Member::GIVEN_UP`], in place of an incarnation.

use alloc::vec::Vec;

use super::opening::read;
use super::{METADATA, OpenError};
use crate::eventual::Counters;
use crate::format::causal::State;
use crate::format::check::{StopReason, StoppedReplica};
use crate::format::keys::{
    CAUSAL, CLOCK_JUMPS, CLOCKS, IDENTITY, LAYOUT, PAST, PROMISE, PROMISES, PROMISES_END,
    RESERVATIONS, RESTORE, SETTINGS,
};
use crate::format::node::{Identity, StoredJumps};
use crate::model::causality::Seen;
use crate::model::id::{BootCount, FileId, Incarnation, NodeId, Replica, ShardId};
use crate::model::ring::layout::{Layout, Member};
use crate::model::settings::SettingsDocument;
use crate::model::time::Mono;
use crate::peers::outdated_folders::is_log_outdated;
use crate::raft::consistency_checks::Checks;
use crate::raft::groups::Groups;
use crate::raft::{Group, Opened};
use crate::storage::disk::{Disk, DiskError, JobDisk};
use crate::storage::{self, Batch, Store, StoreOptions};

/// Renews the folder of a stopped node.
///
/// `has_diverged` is from [`Halt::Outdated`](super::Halt::Outdated). It says that the node has run on the outdated
/// folder, so that its Raft logs may contradict what it has lost. `entropy` becomes the new incarnation, and must be
/// random.
///
/// The shell must have made a copy of the folder: this cuts a damaged log, and empties a folder on which no node could
/// start.
///
/// # Errors
///
/// If the disk fails, or this release cannot use the folder. After an error or a crash, call it again.
pub fn renew(
    options: StoreOptions,
    has_diverged: bool,
    entropy: u64,
    disk: &mut dyn JobDisk,
) -> Result<(), OpenError> {
    let as_open_error = |error: DiskError| OpenError::Storage(storage::OpenError::Disk(error));
    let attempt = || renewed_store(options, has_diverged, Incarnation(entropy), &*disk);
    // A single read may have returned wrong bytes, so an error counts only if a second attempt fails too.
    match none_if_damaged(attempt().or_else(|_| attempt()))? {
        // The changes are in the store's memory already, so the batch to add is empty.
        Some(store) => store.replace_log(&Batch::default(), disk).map_err(as_open_error),
        // The folder is too damaged to be renewed, or its node was removed.
        None => remove_all(disk).map_err(as_open_error),
    }
}

/// Empties a folder for good. If a crash brought back an old segment, the node would start as its former incarnation.
fn remove_all(disk: &mut dyn JobDisk) -> Result<(), DiskError> {
    disk.list()?.into_iter().try_for_each(|file| disk.remove(file))?;
    // The removals are durable only once the folder is synced. `Disk` does that when it syncs a new file, so a file is
    // created only for this purpose.
    disk.create(FileId::RESERVE, 0)?;
    disk.sync(FileId::RESERVE)?;
    disk.remove(FileId::RESERVE)
}

/// The store as it will be after the renewal, in memory. `None` if its node was removed, and so has nothing that the
/// cluster needs.
fn renewed_store(
    options: StoreOptions,
    has_diverged: bool,
    incarnation: Incarnation,
    disk: &dyn Disk,
) -> Result<Option<Store>, OpenError> {
    let (mut store, _) = Store::open_despite_damage(options, disk).map_err(OpenError::Storage)?;
    if has_outdated_log(&mut store, disk) {
        store.ignore_log();
    }

    let identity: Option<Identity> =
        none_if_damaged(read(&mut store, disk, IDENTITY, "the identity"))?;
    let mut layout: Option<Layout> = none_if_damaged(read(&mut store, disk, LAYOUT, "the layout"))?;

    // Remove the records about the node itself, including its promise to let another node found the cluster, and the
    // progress of a restore. The identity and the layout are put back below if they are readable.
    let mut batch = Batch::default();
    for key in [IDENTITY, LAYOUT, PROMISE, RESTORE] {
        batch.remove(key);
    }
    batch.remove(StoppedReplica::key(METADATA));
    let settings =
        none_if_damaged(read::<SettingsDocument>(&mut store, disk, SETTINGS, "the settings"))?;
    if settings.is_none() {
        batch.remove(SETTINGS); // The record may exist, but be damaged.
    }

    // Without an identity, the id only serves to read the Raft logs below.
    let node =
        identity.as_ref().map(|identity| NodeId::of_name(&identity.name)).unwrap_or_default();
    if let Some(identity) = identity {
        batch.put_record(IDENTITY, &Identity { incarnation, boot: BootCount(0), ..identity });
        if let Some(layout) = &mut layout {
            // A node that is not in its own layout was removed.
            let Some(member) = layout.members.get_mut(&node) else { return Ok(None) };
            member.incarnation = Member::GIVEN_UP;
            batch.put_record(LAYOUT, &*layout);
        }
    }

    // Only other nodes can tell that a folder is outdated, and a sole member writes without such a check. So its
    // records of the writes that it has seen may include writes that it has lost.
    let has_other_members = layout.is_some_and(|layout| layout.members.len() > 1);
    let seen_writes = if has_other_members { SeenWrites::Keep } else { SeenWrites::Forget };
    end_incarnation(&mut store, disk, seen_writes, &mut batch)?;

    // A shard whose Raft log is damaged loses that log. A log that may contradict the other replicas is kept, but its
    // replica is marked as stopped.
    for (shard, opened) in open_shards(Replica { node, incarnation }, &store, disk)? {
        match opened {
            None => Group::remove(shard.group(), &mut batch),
            Some(opened) if has_diverged => {
                let reason = StopReason::Conflicts { at: opened.log().last().index };
                batch.put_record(
                    StoppedReplica::key(shard.group()),
                    &StoppedReplica { era: opened.era(), reason },
                );
            }
            Some(_) => {}
        }
    }

    store.apply_in_memory(&batch);
    // Opening the node also reads the counters and the list of stopped replicas. With damage in these, the node would
    // be renewed again at each start. So they are read on trial, and an error makes `renew` empty the folder.
    Counters::read(&store, disk, BootCount(0))
        .map_err(|fault| OpenError::Damaged("the counters", fault))?;
    let any_correlation = 0;
    let any_time = Mono(0);
    Checks::new(any_correlation).open(any_time, &mut Groups::default(), &store, disk)?;
    Ok(Some(store))
}

/// Whether the store's log was replaced by an older copy while its tables were not, so that the two do not fit.
pub(super) fn has_outdated_log(store: &mut Store, disk: &dyn Disk) -> bool {
    let identity: Option<Identity> = read(store, disk, IDENTITY, "the identity").ok().flatten();
    let starts = read(store, disk, PAST, "the record of earlier starts").ok().flatten();
    identity
        .zip(starts)
        .is_some_and(|(identity, starts)| is_log_outdated(&starts, identity.boot, store, disk))
}

/// What becomes of the records in which `eventual` and `causal` note which writes the node has seen.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum SeenWrites {
    Keep,
    Forget,
}

/// Adds to a batch what any folder needs to go on under a new incarnation.
pub(super) fn end_incarnation(
    store: &mut Store,
    disk: &dyn Disk,
    seen_writes: SeenWrites,
    batch: &mut Batch,
) -> Result<(), OpenError> {
    // All keys with a one-byte prefix lie before the next byte.
    let end_of = |[prefix]: [u8; 1]| [prefix + 1];

    // These belong to the old incarnation: its starts, its Raft promises in shards that it has left, and its counters.
    batch.remove(PAST);
    batch.remove_range(PROMISES, PROMISES_END);
    batch.remove_range(RESERVATIONS, end_of(*RESERVATIONS));
    if seen_writes == SeenWrites::Forget {
        batch.remove_range(CLOCKS, end_of(*CLOCKS));
    }

    let jumps = read::<StoredJumps>(store, disk, CLOCK_JUMPS, "the jumps of the clock");
    if none_if_damaged(jumps)?.is_none() {
        batch.remove(CLOCK_JUMPS); // The record may be damaged, and would then stop the next start.
    }

    if let Some(mut state) =
        none_if_damaged(read::<State>(store, disk, CAUSAL, "the state of causal"))?
    {
        state.give_up_membership();
        if seen_writes == SeenWrites::Forget {
            state.seen = Seen::default();
        }
        batch.put_record(CAUSAL, &state);
    }
    Ok(())
}

/// The shards in a store, each with its Raft log unless that is damaged.
pub(super) fn open_shards(
    me: Replica,
    store: &Store,
    disk: &dyn Disk,
) -> Result<Vec<(ShardId, Option<Opened>)>, OpenError> {
    let open = |shard: ShardId| {
        // This record is read only to find out whether it is damaged.
        crate::strong::stream_of(shard, store, disk)?;
        Opened::read(shard.group(), me, store, disk)
    };
    let shards = Opened::list(store, disk)?.into_iter().filter_map(ShardId::of_group);
    shards
        .map(|shard| Ok((shard, none_if_damaged(open(shard).map_err(OpenError::from))?)))
        .collect()
}

/// Treats a damaged record as missing. A disk that cannot be read at the moment stays an error.
fn none_if_damaged<T>(read: Result<Option<T>, OpenError>) -> Result<Option<T>, OpenError> {
    match read {
        Err(error) if error.loss().is_some() => Ok(None),
        read => read,
    }
}
