//! The data for the web page's diagram of the ring: who owns which keys, and what the latest change has moved.
//!
//! The hash of a key gives its *position* on the ring. Each partition or shard of the shown keyspace is an *arc*: a
//! range of positions with its owners. Comparing the current layout with the one before the latest change of members or
//! shards tells which keys have moved. For contrast, the diagram says how many would move under `hash mod N`.
//!
//! The *shown* key is the first key that the figure follows. The diagram marks its position. Servers appear as their
//! indices in the simulator (`u16`), not as node ids.

use std::collections::BTreeSet;

use kv_core::model::id::{NodeId, PartitionId, ShardId};
use kv_core::model::ring::layout::Layout;
use kv_core::model::{Keyspace, causality, ring};
use kv_core::primitives::hash;
use serde::Serialize;
use tsify::Tsify;

use crate::run::{Cluster, RunState};

/// The number of positions on the ring.
const POSITIONS: u16 = causality::PARTITIONS;

/// The ring.
#[derive(Debug, Default, Serialize, Tsify)]
pub struct Ring {
    /// The partitions or shards, clockwise.
    pub arcs: Vec<RingArc>,
    /// The hash of the key that is shown, in 4,096ths of the ring.
    pub position: u16,
    /// The first hexadecimal digits of that hash.
    pub hash: String,
    /// The number of keys.
    pub keys: u64,
    /// How many keys got a new owner by the latest change of members or shards.
    pub moved_keys: u64,
    /// The percentage of keys that the same change of members would move if a key were on server `hash mod N`.
    pub modulo_percent: Option<u64>,
    /// How many servers have given up partitions in that change.
    pub givers: u64,
    /// How many keys each server keeps.
    pub loads: Vec<Load>,
    /// The members, without those that are leaving.
    pub members: Vec<u16>,
    /// Whether copies are on their way to new owners.
    pub moving: bool,
}

/// A partition or a shard.
#[derive(Debug, Serialize, Tsify)]
pub struct RingArc {
    /// Where the arc begins and ends, in 4,096ths of the ring.
    pub span: (u16, u16),
    /// The owners. The arc is said to be *claimed* by the first one.
    pub owners: Vec<u16>,
    /// Whether the latest change has given the arc a new owner.
    pub moved: bool,
    /// The server that claimed this partition before the latest change, if that was another one.
    pub taken_from: Option<u16>,
    /// The number of keys on the arc.
    pub keys: u64,
}

/// The keys of which one server owns a copy.
#[derive(Debug, Serialize, Tsify)]
pub struct Load {
    /// The server.
    pub node: u16,
    /// The number of keys.
    pub keys: u64,
    /// The number of keys in the layout before the latest change, if there was one.
    pub before: Option<u64>,
}

/// A number of keys that are counted at one position of the ring: a single key, or all keys of a partition.
struct KeyCountAt {
    position: u16,
    keys: u64,
}

/// Builds the diagram; an empty one while the cluster has no layout.
pub(crate) fn ring(run: &RunState<'_>) -> Ring {
    let cluster = run.cluster;
    let Some(layout) = cluster.layout() else { return Ring::default() };
    let keyspace = cluster.setup.keyspace;
    let earlier = run.members.earlier_layout();

    // A position has moved if it has an owner that it did not have before. Getting its first owners is not a move.
    let has_moved = |position: u16| {
        let Some(earlier) = earlier else { return false };
        let before = owners_at(earlier, keyspace, position);
        let now = owners_at(layout, keyspace, position);
        !before.is_empty() && now.iter().any(|owner| !before.contains(owner))
    };

    let key_counts = count_keys_by_position(run, layout);
    let earlier_arcs = earlier.map(|earlier| arcs(cluster, earlier, &key_counts));
    let mut arcs = arcs(cluster, layout, &key_counts);
    for arc in &mut arcs {
        let (start, _) = arc.span;
        arc.moved = has_moved(start);
    }

    // `eventual` has the same partitions in both layouts, so its arcs can be compared one by one.
    if keyspace == Keyspace::Eventual
        && let Some(earlier_arcs) = &earlier_arcs
    {
        for (arc, before) in arcs.iter_mut().zip(earlier_arcs) {
            let claimant = before.owners.first();
            if claimant != arc.owners.first() {
                arc.taken_from = claimant.copied();
            }
        }
    }

    // The playground shows a move as it happens. The book's figures show where it leads.
    if keyspace == Keyspace::Eventual && cluster.is_whole() {
        for (partition, arc) in (0..).map(PartitionId).zip(&mut arcs) {
            if is_on_its_way(cluster, layout, partition) {
                let old_owners = layout.readers(partition).into_iter();
                arc.owners = old_owners.filter_map(|id| cluster.world.index_of(id)).collect();
                arc.moved = false;
                arc.taken_from = None;
            }
        }
    }

    let load = |node| Load {
        node,
        keys: keys_of(node, &arcs),
        before: earlier_arcs.as_ref().map(|arcs| keys_of(node, arcs)),
    };
    let members = staying_members(cluster, layout);
    let givers: BTreeSet<u16> = arcs.iter().filter_map(|arc| arc.taken_from).collect();
    let moved = key_counts.iter().filter(|count| has_moved(count.position));

    Ring {
        position: position(keyspace, cluster.key()),
        // The top 16 bits are the first four digits.
        hash: format!("{:04x}", hash_of(keyspace, cluster.key()) >> 48),
        keys: key_counts.iter().map(|count| count.keys).sum(),
        moved_keys: moved.map(|count| count.keys).sum(),
        modulo_percent: earlier.and_then(|earlier| modulo_percent(run, earlier, layout)),
        givers: givers.len() as u64,
        loads: members.iter().copied().map(load).collect(),
        members,
        arcs,
        moving: !layout.is_settled(),
    }
}

/// Whether a new owner of a partition still lacks keys. The layout alone tells that late, because senders report many
/// partitions at once.
fn is_on_its_way(cluster: &Cluster, layout: &Layout, partition: PartitionId) -> bool {
    if !layout.awaits_copy(partition) {
        return false;
    }

    let key_counts = |owners: Vec<NodeId>| {
        cluster.indices(&owners).into_iter().map(|node| cluster.keys_in(node, partition))
    };
    let old_owners = layout.readers(partition);
    let mut new_owners = layout.owners(partition);
    new_owners.retain(|owner| !old_owners.contains(owner));

    let complete = key_counts(old_owners).max().unwrap_or(0);
    key_counts(new_owners).any(|keys| keys < complete)
}

/// The members of a layout that are not leaving.
fn staying_members(cluster: &Cluster, layout: &Layout) -> Vec<u16> {
    cluster.indices(&layout.staying().collect::<Vec<_>>())
}

/// Where the partitions or shards of a layout begin and end.
fn spans(layout: &Layout, keyspace: Keyspace) -> impl Iterator<Item = (u16, u16)> {
    let parts = match keyspace {
        Keyspace::Eventual => usize::from(layout.ring.partitions()),
        Keyspace::Causal => layout.causal.shards.len().max(1),
        Keyspace::Strong => layout.shards.len().max(1),
    };
    // The parts are equally wide, and the bounds are rounded up to agree with `owners_at`. With 3 parts, the second
    // begins at 1,365.3. `owners_at` puts position 1,365 in the first part, so the bound must be 1,366.
    let bound = move |part: usize| (part * usize::from(POSITIONS)).div_ceil(parts) as u16;
    (0..parts).map(move |part| (bound(part), bound(part + 1)))
}

/// Where the stored keys lie on the ring.
fn count_keys_by_position(run: &RunState<'_>, layout: &Layout) -> Vec<KeyCountAt> {
    let cluster = run.cluster;
    let keyspace = cluster.setup.keyspace;
    let single = |key: &[u8]| KeyCountAt { position: position(keyspace, key), keys: 1 };

    // The playground, which shows the whole cluster, keeps a list of all keys.
    if cluster.is_whole() {
        return run.inventory.keys().map(|key| single(key)).collect();
    }
    if keyspace != Keyspace::Eventual {
        return stored_keys(cluster).map(|key| single(&key)).collect();
    }

    // In `eventual`, the nodes count their keys per partition. An owner may lack some, so the highest count is taken.
    // The whole count is placed at the start of the partition's arc.
    let mut key_counts = Vec::new();
    for (partition, (position, _)) in (0..).map(PartitionId).zip(spans(layout, keyspace)) {
        let most = cluster.nodes().map(|node| cluster.keys_in(node, partition)).max();
        key_counts.push(KeyCountAt { position, keys: most.unwrap_or(0) });
    }
    key_counts
}

/// The arcs of one layout, without what has changed.
fn arcs(cluster: &Cluster, layout: &Layout, key_counts: &[KeyCountAt]) -> Vec<RingArc> {
    let keyspace = cluster.setup.keyspace;
    let arc = |(start, end)| {
        let ids = owners_at(layout, keyspace, start).into_iter();
        let nodes: Vec<u16> = ids.filter_map(|id| cluster.world.index_of(id)).collect();
        // If the layout names no owners for the arc, it is drawn with the owners of the shown key.
        let owners = if nodes.is_empty() { cluster.shown_key_owners() } else { nodes };

        let inside = key_counts.iter().filter(|count| (start..end).contains(&count.position));
        let keys = inside.map(|count| count.keys).sum();
        RingArc { span: (start, end), owners, moved: false, taken_from: None, keys }
    };
    spans(layout, keyspace).map(arc).collect()
}

fn keys_of(node: u16, arcs: &[RingArc]) -> u64 {
    arcs.iter().filter(|arc| arc.owners.contains(&node)).map(|arc| arc.keys).sum()
}

/// The percentage of the eventual keys that would get a new owner if their copies began at server `hash mod N`.
fn modulo_percent(run: &RunState<'_>, earlier: &Layout, layout: &Layout) -> Option<u64> {
    let cluster = run.cluster;
    let before = staying_members(cluster, earlier);
    let after = staying_members(cluster, layout);
    let keyspace = cluster.setup.keyspace;
    if keyspace != Keyspace::Eventual || before == after {
        return None;
    }

    let hashes: Vec<u64> = if cluster.is_whole() {
        run.inventory.keys().map(|key| hash_of(keyspace, key)).collect()
    } else {
        stored_keys(cluster).map(|key| hash_of(keyspace, &key)).collect()
    };
    // Under `hash mod N`, the copies of a key are on that member and on the next ones, wrapping around at the end.
    let modulo_owners = |members: &[u16], hash: u64| -> Vec<u16> {
        let first = hash.checked_rem(members.len() as u64).unwrap_or(0) as usize;
        members.iter().copied().cycle().skip(first).take(layout.replicas as usize).collect()
    };
    let moved = hashes.iter().filter(|hash| {
        let old_owners = modulo_owners(&before, **hash);
        modulo_owners(&after, **hash).iter().any(|owner| !old_owners.contains(owner))
    });
    (100 * moved.count() as u64).checked_div(hashes.len() as u64)
}

/// The hash that places a key on the ring. Outside `causal`, a key with a tag in braces is placed by that tag alone.
fn hash_of(keyspace: Keyspace, key: &[u8]) -> u64 {
    match keyspace {
        Keyspace::Causal => hash::of(key),
        Keyspace::Eventual | Keyspace::Strong => hash::of(ring::tag(key).unwrap_or(key)),
    }
}

/// The keys of the shown keyspace that a running node has.
fn stored_keys(cluster: &Cluster) -> impl Iterator<Item = Vec<u8>> {
    let keyspace = cluster.setup.keyspace;
    cluster.known_keys(keyspace).into_iter().filter(move |key| {
        cluster.nodes().any(|node| match keyspace {
            Keyspace::Eventual => cluster.world.object(node, key).is_some(),
            Keyspace::Causal => cluster.world.causal_value(node, key).is_some(),
            Keyspace::Strong => cluster.world.strong_value(node, key).is_some(),
        })
    })
}

fn position(keyspace: Keyspace, key: &[u8]) -> u16 {
    match keyspace {
        Keyspace::Causal => causality::partition_of(key),
        Keyspace::Eventual | Keyspace::Strong => ring::partition_of(key, POSITIONS),
    }
}

/// The nodes that own the keys at a position.
fn owners_at(layout: &Layout, keyspace: Keyspace, position: u16) -> Vec<NodeId> {
    // The index of the part that contains the position, if the ring is divided into equal parts.
    let part = |parts: usize| usize::from(position) * parts / usize::from(POSITIONS);
    match keyspace {
        Keyspace::Eventual => {
            layout.owners(PartitionId(part(layout.ring.partitions().into()) as u16))
        }
        Keyspace::Causal => layout.causal.replicas(position).collect(),
        Keyspace::Strong => layout.holders(ShardId(part(layout.shards.len()) as u32)).collect(),
    }
}
