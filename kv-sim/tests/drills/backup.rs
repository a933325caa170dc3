//! The drill of a backup of a running cluster, and of its restore.
//!
//! A backup is a sequence of *pages*. It saves one *part* after the other: each shard, and all of `eventual`. Before it
//! reads a shard, a replica *pins* the shard's state, so that later writes do not show. The drill checks that each
//! shard is saved at that one instant. It also checks that the restored cluster accepts no revision or session that
//! clients got from the old one. [`Memories`] holds such leftovers.

use std::collections::BTreeMap;

use bytes::Bytes;
use kv_core::backup::{Loader, Position, Progress};
use kv_core::format::backup::{Page, Part};
use kv_core::model::Keyspace;
use kv_core::model::causality::partition_of;
use kv_core::model::id::Revision;
use kv_core::model::limit::Scale;
use kv_core::model::request::Reply;
use kv_core::model::request::eventual::{Basis, EventualReply, EventualRequest};
use kv_core::model::request::strong::StrongReply;
use kv_core::model::ring::layout::Layout;
use kv_core::model::version::Context;
use kv_core::storage::StoreOptions;

use super::cluster::{Cluster, FIRST_NODE};
use super::keyspace::{KEYSPACES, get, key, new_role, put};
use super::recovery::Memories;
use super::{Verdict, require};
use kv_sim::action::Action;

const KEYS: u64 = 24;
const KEYS_CHANGED_PER_SHARD: usize = 2;

/// A key with a value and a concurrent delete. A backup that saved only the values would lose the delete.
const CONTESTED: Bytes = Bytes::from_static(b"contested");

/// The value of each key.
type Values = BTreeMap<Bytes, Bytes>;

/// A cluster is saved while its keys change and a replica crashes. Then it loses all disks, and is restored.
pub(super) fn restore(cluster: &mut Cluster) -> Verdict {
    use_small_pages(cluster)?;
    cluster.call_with_retries(&new_role("saved"))?;
    let values = write_values(cluster)?;
    write_contested_key(cluster)?;

    let before = cluster.layout()?;
    let revisions: Vec<_> =
        values.keys().map(|key| revision_of(cluster, key)).collect::<Result<_, _>>()?;
    let first_values = values.clone();
    let saved = make_backup(cluster, values)?;
    // A pin that nobody reads expires after 60 seconds, so even those of abandoned attempts must be gone by then.
    cluster.wait_until(
        cluster.millis(70_000).plus_latencies(20),
        "no state is pinned any more",
        |cluster| cluster.live_nodes().all(|node| node.inspect().pins() == 0),
    )?;
    // These writes come after the backup, so the restore loses them.
    let memories = Memories::write_and_remember(cluster)?;

    // The restored cluster has a new id, but the same contents.
    restore_all_nodes(cluster, &saved.pages)?;
    let after = cluster.layout()?;
    require!(after.cluster != before.cluster, "the new cluster has the old id");
    require!(after.auth == before.auth, "the new cluster has other roles");
    let contested = cluster.call_with_retries(&get(Keyspace::Eventual, CONTESTED))?;
    let has_delete = matches!(
        contested,
        Reply::Eventual(EventualReply::Read { has_concurrent_delete: true, .. })
    );
    require!(has_delete, "a concurrent delete is lost");

    // The drill has not changed `eventual` during the backup. The other keyspaces must have their pinned values.
    for ((key, value), revision) in first_values.iter().zip(revisions) {
        cluster.require_value(Keyspace::Eventual, key, Some(value))?;
        cluster.require_value(Keyspace::Causal, key, saved.causal.get(key))?;
        cluster.require_value(Keyspace::Strong, key, saved.strong.get(key))?;
        // `revision` was read before the backup, so it is comparable only if the drill has not overwritten the key.
        let is_unchanged = saved.strong.get(key) == Some(value);
        if is_unchanged {
            require!(revision_of(cluster, key)? == revision, "{key:?} has another revision");
        }
    }
    memories.require_refused(cluster)
}

/// Restarts all nodes with lower limits, so that a backup takes many pages.
fn use_small_pages(cluster: &mut Cluster) -> Verdict {
    let scale = Scale::Random(cluster.rng.any());
    for node in cluster.running() {
        cluster.machine(node).scale = scale;
        cluster.crash_and_restart(node)?;
    }
    cluster.wait_until_settled()
}

/// Writes the same keys and values to all keyspaces.
fn write_values(cluster: &mut Cluster) -> Verdict<Values> {
    let mut values = Values::new();
    for key in (0..KEYS).map(key) {
        let value = cluster.random_value(200);
        for keyspace in KEYSPACES {
            cluster.call_with_retries(&put(keyspace, key.clone(), value.clone()))?;
        }
        values.insert(key, value);
    }
    Ok(values)
}

/// Gives [`CONTESTED`] a value and a concurrent delete.
fn write_contested_key(cluster: &mut Cluster) -> Verdict {
    cluster.call_with_retries(&put(Keyspace::Eventual, CONTESTED, "value".into()))?;

    // With an empty context, the delete has seen no value, so it replaces none.
    let basis = Basis::Context(Context::default());
    let delete = EventualRequest::Delete { key: CONTESTED, basis, options: Default::default() };
    cluster.call_with_retries(&delete.into())?;
    Ok(())
}

/// The pages of a backup, and the values that its shards had when they were pinned.
#[derive(Default)]
struct Saved {
    pages: Vec<Bytes>,
    strong: Values,
    causal: Values,
}

/// Makes a backup through random nodes. A backup pins the state of each shard before it reads it. Right after that, the
/// drill changes keys of the shard, and the backup must not show these changes.
fn make_backup(cluster: &mut Cluster, values: Values) -> Verdict<Saved> {
    let layout = cluster.layout()?;
    let settings = cluster.world.view(FIRST_NODE).ok_or("the first node is down")?.choices;
    // The first page describes the cluster. `next` is the position at which the backup continues.
    let Progress { page, mut next } = Progress::first(&layout, &settings);
    let mut saved = Saved { pages: vec![page], ..Saved::default() };

    // The values that the cluster has now.
    let mut strong = values.clone();
    let mut causal = values;
    let mut has_crashed = false;
    let limit = cluster.world.now() + cluster.millis(120_000).plus_latencies(4_000);
    while let Some(position) = next.clone() {
        // At most once, the node that holds a pinned state crashes.
        if let Position::Pinned { cursor, .. } = &position
            && !has_crashed
            && cluster.rng.below(4) == 0
        {
            has_crashed = true;
            cluster.crash_and_restart(cluster.index_of(cursor.node))?;
        }

        let node = cluster.any_node();
        let accepts_stale = false;
        let progress = match cluster.call(node, position.request(accepts_stale))? {
            Ok(reply) => position
                .advance(reply, cluster.setup.shards)
                .ok_or("a reply does not fit its request")?,
            Err(error) => {
                require!(cluster.world.now() < limit, "a backup keeps failing with \"{error}\"");
                // If the pinned state is lost, its part begins again. Otherwise, the same request is repeated.
                next = position.start_over(&error).or(next);
                cluster.run_for(cluster.millis(100).plus_latencies(1));
                continue;
            }
        };

        // A page that begins a shard's part shows that the shard was just pinned.
        if let Ok(Page::Begin(part)) = kv_core::format::decode_borrowed(&progress.page) {
            // If the same `Begin` page was saved before, this part has started over. Drop the earlier attempt's pages.
            if let Some(earlier) = saved.pages.iter().position(|page| *page == progress.page) {
                saved.pages.truncate(earlier);
            }
            let current = if matches!(part, Part::Strong(_)) { &mut strong } else { &mut causal };
            change_pinned_shard(cluster, &layout, part, current, &mut saved)?;
        }
        saved.pages.push(progress.page);
        next = progress.next;
    }
    Ok(saved)
}

/// Notes the `current` values of a shard that was just pinned as those that the backup must have. Then overwrites two
/// of them. For the part of `eventual`, this does nothing.
fn change_pinned_shard(
    cluster: &mut Cluster,
    layout: &Layout,
    part: Part,
    current: &mut Values,
    saved: &mut Saved,
) -> Verdict {
    let is_in_shard = |key: &[u8]| match part {
        Part::Strong(shard) => layout.shard_of(key) == Some(shard),
        // A shard of `causal` is named by its first partition.
        Part::Causal(first) => {
            layout.causal.shard_at(partition_of(key)) == layout.causal.shard_at(first)
        }
        Part::Eventual => false,
    };
    let (keyspace, pinned) = match part {
        Part::Strong(_) => (Keyspace::Strong, &mut saved.strong),
        // For `eventual`, no key is in the shard, so the choice does not matter.
        Part::Causal(_) | Part::Eventual => (Keyspace::Causal, &mut saved.causal),
    };

    for (number, (key, value)) in current.iter_mut().filter(|(key, _)| is_in_shard(key)).enumerate()
    {
        pinned.insert(key.clone(), value.clone());
        if number < KEYS_CHANGED_PER_SHARD {
            *value = format!("changed at {}", cluster.world.now().0).into();
            cluster.call_with_retries(&put(keyspace, key.clone(), value.clone()))?;
        }
    }
    Ok(())
}

/// Wipes all disks, loads the backup on one of them, and lets the other nodes join.
pub(super) fn restore_all_nodes(cluster: &mut Cluster, pages: &[Bytes]) -> Verdict {
    let nodes = restore_one_node(cluster, pages)?;
    cluster.join_one_by_one(&nodes)
}

/// Wipes all disks, loads the backup on one of them, and starts that node. Returns the nodes of the former cluster.
pub(super) fn restore_one_node(cluster: &mut Cluster, pages: &[Bytes]) -> Verdict<Vec<u16>> {
    let nodes = cluster.running();
    let first = cluster.any_node();
    cluster.wipe_each(&nodes)?;

    let now = cluster.world.machines()[usize::from(first)].clocks.at(cluster.world.now()).wall;
    // Power failures interrupt the first attempts to load the backup. The last attempt must succeed all the same.
    cluster.with_power_failures(first, |disk, entropy| {
        let mut loader = Loader::begin(StoreOptions::SIMULATED, now, entropy, disk)?;
        pages.iter().try_for_each(|page| loader.load(page, disk))?;
        loader.finish(disk).map(drop)
    })?;

    // The restored node must also survive a crash right after its first start.
    cluster.act(Action::Restart { node: first })?;
    cluster.run_for(cluster.latencies(1));
    cluster.crash_and_restart(first)?;
    Ok(nodes)
}

fn revision_of(cluster: &mut Cluster, key: &Bytes) -> Verdict<Option<Revision>> {
    Ok(match cluster.call_with_retries(&get(Keyspace::Strong, key.clone()))? {
        Reply::Strong(StrongReply::Value { record, .. }) => record.map(|record| record.revision),
        _ => None,
    })
}
