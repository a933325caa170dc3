//! Drills of backups that are made from the data folder of one node, without a running cluster.
//!
//! Such a backup must have all that the node had, and must be restorable even if the folder is damaged. It consists of
//! *pages* of bytes. Its `Contents` say which shards it lacks, and list *caveats*: warnings for the operator.

use bytes::Bytes;
use kv_core::backup::{Contents, Item, Reader, StoppedNode, Unusable};
use kv_core::model::Keyspace;
use kv_core::model::id::{FileKind, ShardId};
use kv_core::model::request::Request;
use kv_core::model::request::admin::AdminRequest;
use kv_core::model::time::Wall;
use kv_core::primitives::rng::Rng;
use kv_core::storage::StoreOptions;
use kv_core::storage::disk::Disk;
use kv_core::storage::disk::memory::MemoryDisk;

use super::backup::restore_one_node;
use super::cluster::Cluster;
use super::keyspace::{AtOnce, KEYSPACES, ValueBytes, key, put, replicas, request};
use super::{Verdict, require};
use kv_sim::action::{Action, ClientOperation, Verb};

const KEYS: u64 = 24;

/// A backup is made from the disk of a node that has just acknowledged a write, and a table on it may be damaged. The
/// restored cluster must have the keys of which that node was a replica. Keys with a time to live must still expire.
pub(super) fn restore(cluster: &mut Cluster) -> Verdict {
    let value = cluster.random_value(600);
    // Here and below, a duration is a fixed time plus some multiple of the longest latency of a message.
    let ttl = cluster.millis(10_000).plus_latencies(20);
    for keyspace in KEYSPACES {
        cluster.for_keys(0..KEYS, AtOnce(8), |_, key| put(keyspace, key, value.clone()))?;
    }
    let layout = cluster.layout()?;
    let short_lived_twin = |key: &Bytes| Bytes::from([key, &b"-short"[..]].concat());
    cluster.for_keys(0..KEYS, AtOnce(12), |_, key| {
        request(&ClientOperation::strong(short_lived_twin(&key), Verb::PutFor(value.clone(), ttl)))
    })?;
    cluster.run_for(cluster.millis(1_000).plus_latencies(4));

    // The folder is copied right after its node has acknowledged a last write.
    let last_key = key(KEYS);
    let shard = layout.shard_of(&last_key).ok_or("there is no shard")?;
    let node = cluster.leader(shard.group())?;
    let is_damaged = cluster.rng.below(2) == 0;
    if is_damaged {
        // A compaction moves the data into a table, where it can be damaged.
        cluster.call_until_done(node, &Request::Admin(AdminRequest::Compact))?;
    }
    cluster.call_expecting_ok(node, put(Keyspace::Strong, last_key.clone(), value.clone()))?;
    let (mut disk, now) = copy_of_disk(cluster, node);
    if is_damaged {
        damage_largest_table(&mut disk, &mut cluster.rng)?;
    }
    let (pages, Contents { caveats, .. }) = match make_backup(&disk, now) {
        // The damage has left nothing to read.
        Err(Unusable::Unreadable(_)) if is_damaged => return Ok(()),
        saved => saved.map_err(|error| error.to_string())?,
    };

    let id = cluster.world.node_id(node);
    // The backup is restored on one node, and the other nodes then join it.
    let nodes = restore_one_node(cluster, &pages)?;
    let has_lost_settings =
        caveats.iter().any(|caveat| caveat.contains("settings have their defaults"));
    if is_damaged && has_lost_settings {
        set_settings_again(cluster)?;
    }
    cluster.join_one_by_one(&nodes)?;

    // A damaged folder may have lost any key, so only an intact one is checked for its values.
    if !is_damaged {
        cluster.require_value(Keyspace::Strong, &last_key, Some(&value))?;
        for key in (0..KEYS).map(key) {
            for keyspace in KEYSPACES {
                if replicas(&layout, keyspace, &key).contains(&id) {
                    cluster.require_value(keyspace, &key, Some(&value))?;
                }
            }
        }
    }

    // Even after damage, no key with a time to live may outlast it.
    cluster.run_for(cluster.millis(ttl.as_millis() + 3_000).plus_latencies(10));
    for key in (0..KEYS).map(key) {
        cluster.require_value(Keyspace::Strong, &short_lived_twin(&key), None)?;
    }
    Ok(())
}

/// Does what an operator does if a backup warns that damage has destroyed the settings.
fn set_settings_again(cluster: &mut Cluster) -> Verdict {
    cluster.run_for(cluster.millis(5_000).plus_latencies(10));
    for (setting, value) in cluster.world.config().settings.clone() {
        cluster.change_setting(setting, value)?;
    }
    Ok(())
}

/// Overwrites a few bytes of the largest table, if there is a table.
fn damage_largest_table(disk: &mut MemoryDisk, rng: &mut Rng) -> Verdict {
    let files = disk.list().unwrap_or_default();
    let tables = files.into_iter().filter(|file| file.kind() == Some(FileKind::Table));
    let largest = tables.filter_map(|file| Some((disk.len(file).ok()?, file))).max();
    if let Some((bytes, file)) = largest {
        disk.write_at(file, rng.below(bytes), &[0x55; 8]).map_err(|error| error.to_string())?;
    }
    Ok(())
}

/// A replica returns with an empty disk, and receives a snapshot of a shard. A backup is made after each change of that
/// disk. It must have all keys of the shard, or have none and say so.
pub(super) fn during_snapshot(cluster: &mut Cluster) -> Verdict {
    cluster.put_keys(Keyspace::Strong, 0..KEYS, ValueBytes(600))?;
    let layout = cluster.layout()?;
    let shard = ShardId(0);
    let shard_keys =
        (0..KEYS).filter(|number| layout.shard_of(&key(*number)) == Some(shard)).count();
    let node = cluster.index_of(layout.holders(shard).next().ok_or("the shard has no replica")?);
    cluster.act(Action::Wipe { node })?;
    cluster.act(Action::Restart { node })?;

    let limit = cluster.world.now() + cluster.millis(60_000).plus_latencies(200);
    let mut disk_operations_seen = 0;
    let mut complete_backups = 0;
    // The snapshot is first only in the log, then installed in memory, and finally in tables. A backup must work in
    // each of these stages, so the drill goes on after the first complete one.
    while complete_backups < 10 {
        let time_after_step = cluster.world.step();
        if limit <= time_after_step {
            break;
        }

        // Only a change of the disk calls for a new backup.
        let disk_operations = cluster.world.machines()[usize::from(node)].disk.operations();
        if disk_operations == disk_operations_seen {
            continue;
        }
        disk_operations_seen = disk_operations;

        let (disk, now) = copy_of_disk(cluster, node);
        let (pages, Contents { missing_parts, caveats, .. }) = match make_backup(&disk, now) {
            // The node has not joined yet.
            Err(Unusable::NoCluster) => continue,
            saved => saved.map_err(|error| error.to_string())?,
        };
        let found = count_keys(&pages, shard)?;
        let is_missing = missing_parts.contains(&format!("shard {} of strong", shard.0));
        let expected = if is_missing { 0 } else { shard_keys };
        require!(
            found == expected,
            "the backup has {found} of {shard_keys} keys: {missing_parts:?} {caveats:?}"
        );
        if !is_missing {
            complete_backups += 1;
        }
    }
    require!(complete_backups > 0, "the shard never arrives");
    Ok(())
}

/// How many keys of a shard of `strong` a backup has.
fn count_keys(pages: &[Bytes], shard: ShardId) -> Verdict<usize> {
    let is_of_shard = |item: &&Item<'_>| matches!(item, Item::Strong { shard: its_shard, .. } if *its_shard == shard);
    let mut reader = Reader::default();
    let mut count = 0;
    for page in pages {
        let items = reader.read(page).map_err(|error| error.to_string())?;
        count += items.iter().filter(is_of_shard).count();
    }
    Ok(count)
}

/// The files of a node as if its process were killed now, and the time on its machine.
fn copy_of_disk(cluster: &Cluster, node: u16) -> (MemoryDisk, Wall) {
    let machine = &cluster.world.machines()[usize::from(node)];
    (machine.disk.clone(), machine.clocks.at(cluster.world.now()).wall)
}

/// Makes a backup of a data folder, and returns its pages.
fn make_backup(disk: &MemoryDisk, now: Wall) -> Result<(Vec<Bytes>, Contents), Unusable> {
    let mut stopped = StoppedNode::open(StoreOptions::SIMULATED, now, disk)?;
    let pages = std::iter::from_fn(|| stopped.next_page(disk).transpose());
    Ok((pages.collect::<Result<_, _>>()?, stopped.contents().clone()))
}
