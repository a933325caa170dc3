//! The data for the web page's diagram of anti-entropy, which compares the Merkle trees of a node and one *peer*.
//!
//! Each partition has a tree, whose root is a hash of all its keys and whose leaves are *buckets* of keys. The diagram
//! follows one path down: it lists the partitions that both nodes own, *opens* one to list its buckets, and opens one
//! bucket to list its keys. Partitions and buckets are both called *branches*. The reader's choice of path is the
//! [`Focus`], which also names the first node, the one *in focus*. By default, the path leads to a key in which the two
//! nodes differ, and one of the two is the node that most needs a repair.

use std::cmp::Reverse;

use kv_core::eventual::TreeView;
use kv_core::model::id::PartitionId;
use kv_core::model::ring::layout::Layout;
use kv_core::model::settings::Setting;
use kv_core::model::version::Dot;
use kv_core::model::{Keyspace, ring};
use kv_sim::Action;
use serde::Serialize;
use tsify::Tsify;

use super::Focus;
use crate::lists::distinct;
use crate::run::{Cluster, RunState};
use crate::words::text;

/// How many branches of a level are shown.
const BRANCHES_SHOWN: usize = 5;
/// How many keys of the open bucket are shown.
const KEYS_SHOWN: usize = 4;

/// Two trees, opened along one path.
#[derive(Default, Serialize, Tsify)]
pub struct Merkle {
    /// The two nodes.
    pub nodes: (u16, u16),
    /// The nodes with which the first one shares partitions.
    pub peers: Vec<u16>,
    /// The partitions, and then the buckets of the open partition. Empty unless the trees of both nodes are known.
    pub levels: Vec<Level>,
    /// The first keys of the open bucket, with their values on both nodes.
    pub keys: Vec<(String, String, String)>,
    /// The version vectors of the first key that differs, or else of the key that the figure follows.
    pub contest: Option<Contest>,
}

/// The version vectors of one key on both nodes. A hash only shows that copies differ, but these show which is newer.
#[derive(Serialize, Tsify)]
pub struct Contest {
    /// The key.
    pub key: String,
    /// The names of the nodes that have written it.
    pub writers: Vec<String>,
    /// For each of the two nodes, the latest write of each writer that its copy has seen.
    pub vectors: [Vec<u64>; 2],
}

/// One level of both trees.
#[derive(Serialize, Tsify)]
pub struct Level {
    // `count` is a pair: all branches of the level, including those not shown, and the branches that differ.
    /// The number of its branches, and of those that differ.
    pub count: (usize, usize),
    /// A few branches, those that differ before others: the number of each, and the beginning of its hash on both
    /// nodes.
    pub branches: Vec<(u16, String, String)>,
    /// The number of the branch that is open.
    pub open: u16,
}

/// A partition or a bucket, with its hash on the node in focus and on its peer. The hash of an empty one is 0.
struct Branch {
    number: u16,
    own_hash: u64,
    peer_hash: u64,
}

impl Branch {
    fn differs(&self) -> bool {
        self.own_hash != self.peer_hash
    }

    fn is_empty(&self) -> bool {
        self.own_hash == 0 && self.peer_hash == 0
    }
}

/// A partition of the node in focus, with all its owners.
struct OwnedPartition {
    number: u16,
    owners: Vec<u16>,
}

/// The trees of the node in focus, which can be compared with those of a peer.
struct Trees<'a> {
    cluster: &'a Cluster,
    node: u16,
    partitions: Vec<OwnedPartition>,
}

/// Builds the diagram. It has no levels unless the trees of the node in focus and of one of its peers are known.
pub(super) fn merkle(run: &RunState<'_>, focus: &Focus) -> Merkle {
    let cluster = run.cluster;
    let Some(layout) = cluster.world.layout() else { return Merkle::default() };
    let patient = most_in_need_of_repair(run);

    // In a large cluster, that node may share nothing with the one in focus. It then takes the focus itself.
    let mut trees = Trees::new(cluster, layout, focus.node);
    if let Some(patient) = patient
        && focus.peer.is_none()
        && trees.shared_with(patient).next().is_none()
    {
        trees = Trees::new(cluster, layout, patient);
    }

    let node = trees.node;
    let peers = trees.peers();
    let peer = trees.choose_peer(&peers, focus.peer, patient);
    let (Some(peer), true) = (peer, has_known_trees(cluster, node)) else {
        return Merkle { nodes: (node, node), ..Merkle::default() };
    };

    // Open one partition, and one of its buckets.
    let partitions = layout.ring.partitions();
    let buckets = run.sliders().setting_value(Setting::MerkleBuckets) as usize;
    let partition_of = |key: &[u8]| ring::partition_of(key, partitions);
    let bucket_of = |key: &[u8]| TreeView::bucket_of(key, partitions, buckets) as u16;
    let partition_level =
        choose_branches(trees.roots(peer), focus.partition, partition_of(cluster.key()));
    let open_buckets = trees.buckets(peer, partition_level.open, buckets);
    let bucket_level = choose_branches(open_buckets, focus.bucket, bucket_of(cluster.key()));

    let mut bucket_keys =
        cluster.known_keys(Keyspace::Eventual).into_iter().collect::<Vec<Vec<u8>>>();
    bucket_keys.retain(|key| {
        partition_of(key) == partition_level.open && bucket_of(key) == bucket_level.open
    });

    // Show the version vectors of the first key that differs, or else of the key that the figure follows.
    let value = |node, key: &[u8]| value_text(cluster, node, key);
    let differing = bucket_keys.iter().find(|key| value(node, key) != value(peer, key));
    let compared_key = differing.or_else(|| bucket_keys.iter().find(|key| *key == cluster.key()));
    let contest = compared_key.map(|key| version_vectors(cluster, key, [node, peer]));

    // List the keys that have a value on either node, those that differ first.
    let mut keys: Vec<_> =
        bucket_keys.iter().map(|key| (text(key), value(node, key), value(peer, key))).collect();
    keys.retain(|(_, own, other)| !own.is_empty() || !other.is_empty());
    // `false` sorts before `true`.
    keys.sort_by_key(|(_, own, other)| own == other);
    keys.truncate(KEYS_SHOWN);

    let levels = vec![partition_level, bucket_level];
    Merkle { nodes: (node, peer), peers, levels, keys, contest }
}

/// The node that is behind for most keys, or else the one that was wiped last.
fn most_in_need_of_repair(run: &RunState<'_>) -> Option<u16> {
    let cluster = run.cluster;
    let keys_behind = |node: &u16| run.inventory.key_counts(*node).behind;
    let behind = cluster
        .nodes()
        .filter(|node| keys_behind(node) > 0 && has_known_trees(cluster, *node))
        .min_by_key(|node| Reverse(keys_behind(node)));
    if behind.is_some() {
        return behind;
    }

    let wiped = run.world.actions().iter().rev().find_map(|timed| match timed.action {
        Action::Wipe { node } => Some(node),
        _ => None,
    });
    wiped.filter(|node| has_known_trees(cluster, *node) && !cluster.is_removed(*node))
}

/// Whether a node runs, or has not run since it was wiped. Its trees are then known to be empty.
fn has_known_trees(cluster: &Cluster, node: u16) -> bool {
    if cluster.world.is_up(node) {
        return true;
    }

    let wipe = Action::Wipe { node };
    let start = Action::Restart { node };
    let mut latest_first = cluster.world.actions().iter().rev().map(|timed| &timed.action);
    latest_first.find(|action| **action == wipe || **action == start) == Some(&wipe)
}

impl<'a> Trees<'a> {
    fn new(cluster: &'a Cluster, layout: &Layout, node: u16) -> Self {
        let id = cluster.world.node_id(node);
        let mut partitions = Vec::new();
        for number in 0..layout.ring.partitions() {
            let owners = layout.owners(PartitionId(number));
            if owners.contains(&id) {
                partitions.push(OwnedPartition { number, owners: cluster.indices(&owners) });
            }
        }
        Self { cluster, node, partitions }
    }

    fn shared_with(&self, peer: u16) -> impl Iterator<Item = &OwnedPartition> {
        self.partitions.iter().filter(move |partition| partition.owners.contains(&peer))
    }

    /// The other nodes that own one of the partitions, and whose trees are known.
    fn peers(&self) -> Vec<u16> {
        let is_peer = |&other: &u16| {
            other != self.node
                && self.shared_with(other).next().is_some()
                && has_known_trees(self.cluster, other)
        };
        self.cluster.nodes().filter(is_peer).collect()
    }

    /// The peer that the reader has chosen, or else the `patient`, if that is a peer. Otherwise, this prefers an owner
    /// of the key that the figure follows, and among equals one whose trees differ from this node's.
    fn choose_peer(&self, peers: &[u16], chosen: Option<u16>, patient: Option<u16>) -> Option<u16> {
        let preferred = chosen.into_iter().chain(patient).find(|peer| peers.contains(peer));
        if preferred.is_some() {
            return preferred;
        }

        let owners = self.cluster.shown_key_owners();
        peers.iter().copied().min_by_key(|&peer| {
            let differs = self.roots(peer).iter().any(Branch::differs);
            // `false` sorts before `true`.
            (!owners.contains(&peer), !differs)
        })
    }

    /// The partitions that are shared with a peer.
    fn roots(&self, peer: u16) -> Vec<Branch> {
        // Only the root is used, so one bucket is enough.
        let buckets = 1;
        let root = |node, partition| self.tree(node, partition, buckets).root;
        let branch = |partition: &OwnedPartition| Branch {
            number: partition.number,
            own_hash: root(self.node, partition.number),
            peer_hash: root(peer, partition.number),
        };
        self.shared_with(peer).map(branch).collect()
    }

    /// The buckets of one partition.
    fn buckets(&self, peer: u16, partition: u16, buckets: usize) -> Vec<Branch> {
        let own_hashes = self.tree(self.node, partition, buckets).buckets;
        let peer_hashes = self.tree(peer, partition, buckets).buckets;
        let branch = |bucket: usize| Branch {
            number: bucket as u16,
            own_hash: own_hashes.get(bucket).copied().unwrap_or(0),
            peer_hash: peer_hashes.get(bucket).copied().unwrap_or(0),
        };
        (0..buckets).map(branch).collect()
    }

    /// The tree of a partition on a node; empty if the node is down or has none.
    fn tree(&self, node: u16, partition: u16, buckets: usize) -> TreeView {
        let Some(running) = self.cluster.world.node(node) else { return TreeView::default() };
        running.inspect().merkle_tree(PartitionId(partition), buckets).unwrap_or_default()
    }
}

/// The values that a node has for a key, joined by plus signs; empty if it has none.
fn value_text(cluster: &Cluster, node: u16, key: &[u8]) -> String {
    let Some(object) = cluster.world.object(node, key) else { return String::new() };
    let values = object.siblings().filter_map(|(_, sibling)| sibling.value.as_deref().map(text));
    values.collect::<Vec<_>>().join(" + ")
}

/// The version vectors of a key on two nodes, with a column for each writer that either copy knows.
fn version_vectors(cluster: &Cluster, key: &[u8], nodes: [u16; 2]) -> Contest {
    // Either copy may have pruned a write that the other one names.
    let named_writes: Vec<Dot> = nodes.map(|node| cluster.stored_vector(node, key)).concat();
    let actors = distinct(named_writes.iter().map(|write| write.actor).collect());

    let vectors = nodes.map(|node| {
        let seen = cluster.seen_pairs(node, key, &named_writes);
        let counter_of = |actor| {
            let pair = seen.iter().find(|pair| pair.latest.actor == actor);
            pair.map_or(0, |pair| pair.latest.counter)
        };
        actors.iter().copied().map(counter_of).collect()
    });
    let writers = actors.into_iter().map(|actor| cluster.writer_name(actor)).collect();
    Contest { key: text(key), writers, vectors }
}

/// Chooses the branches to show. It opens the one that the reader has `chosen`, or else one that differs, or else
/// `branch_of_key`: the branch with the key that the figure follows.
fn choose_branches(mut branches: Vec<Branch>, chosen: Option<u16>, branch_of_key: u16) -> Level {
    let differing = branches.iter().filter(|branch| branch.differs()).count();
    let count = (branches.len(), differing);

    // Branches that differ come first, then that of the key, and then those that are not empty on this node. Each part
    // of the sort key is `false` for the branches that it prefers.
    branches.sort_by_key(|branch| {
        (!branch.differs(), branch.number != branch_of_key, branch.own_hash == 0, branch.number)
    });
    let open = match chosen {
        Some(chosen) if branches.iter().any(|branch| branch.number == chosen) => chosen,
        _ => branches.first().map_or(0, |branch| branch.number),
    };

    // Empty branches say nothing, so they go, unless they are open or have the key. Of the others, the first
    // `BRANCHES_SHOWN` stay. If the open branch comes later, it takes the last of those places.
    branches.retain(|branch| {
        branch.number == open || branch.number == branch_of_key || !branch.is_empty()
    });
    if let Some(place) = branches.iter().position(|branch| branch.number == open)
        && place >= BRANCHES_SHOWN
    {
        branches.swap(place, BRANCHES_SHOWN - 1);
    }
    branches.truncate(BRANCHES_SHOWN);
    branches.sort_unstable_by_key(|branch| branch.number);

    // The top 16 bits are the first four hexadecimal digits.
    let short = |hash: u64| format!("{:04x}", hash >> 48);
    let shown = branches
        .iter()
        .map(|branch| (branch.number, short(branch.own_hash), short(branch.peer_hash)));
    Level { count, branches: shown.collect(), open }
}
