//! Builds the status of a node, which its API shows to operators, from its [`NodeView`].
//!
//! The view has the node's internal types. The status has plain, serializable ones: it replaces ids with names,
//! describes keys as text, and leaves out users and their secrets. Each function converts one section.

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use super::describe_entries::{describe_key, describe_last_key};
use super::{NodeView, PeerView};
use crate::eventual::RepairView;
use crate::model::id::{FileId, LogPosition, NodeId, PartitionId, Replica, ShardId};
use crate::model::ring::layout::Layout;
use crate::model::ring::moves::{Move, MovePhase, Stage};
use crate::model::status::{
    CausalStatus, ClusterStatus, GroupStatus, LevelStatus, LogOffset, MoveStatus, NodeIdentity,
    NodeStatus, PeerStatus, Quotient, RepairStatus, ReplicaStatus, SegmentStatus, SettingsStatus,
    StorageStatus, SuspectStatus, TableStatus,
};
use crate::model::time::Micros;
use crate::raft::{self, GroupView};
use crate::storage::{LevelView, StoreView, Suspect, TableView};

impl NodeView {
    /// The part of this view that may leave the process.
    #[must_use]
    pub fn status(&self) -> NodeStatus {
        NodeStatus {
            node: NodeIdentity {
                name: self.name.clone(),
                id: self.node.to_string(),
                address: self.address.clone(),
                incarnation: self.incarnation.to_string(),
                boot: self.boot.0,
                version: env!("CARGO_PKG_VERSION").into(),
                core_build: crate::BUILD.into(),
            },
            cluster: self.layout.as_ref().map(|layout| cluster(layout, self.node)),
            waits_for: self.waits_for.clone(),
            halted: self.halted.clone(),
            not_ready: self.not_ready.as_ref().map(ToString::to_string),
            clock_error_ms: self.clock_error_ms,
            settings: SettingsStatus {
                version: self.choices.latest().0.to_string(),
                digest: format!("{:016x}", self.choices.digest()),
            },
            peers: self.peers.iter().map(|peer| self.peer(peer)).collect(),
            groups: self.group_statuses(),
            causal: self.layout.as_ref().map(|layout| self.causal(layout)),
            repairs: repairs(&self.repairs),
            storage: storage(&self.storage),
            requests_open: self.requests_open,
            outputs_held: self.outputs_held,
            events: self.counters.iter().map(|(kind, count)| ((*kind).into(), *count)).collect(),
        }
    }

    /// The Raft groups of [`Self::status`] alone.
    #[must_use]
    pub fn group_statuses(&self) -> Vec<GroupStatus> {
        self.groups.iter().map(|group| self.group(group)).collect()
    }

    fn peer(&self, peer: &PeerView) -> PeerStatus {
        PeerStatus {
            name: self.name_of(peer.node),
            linked: peer.linked,
            alive: peer.alive,
            condition: peer.condition.into(),
            silent_ms: peer.silent.map(Micros::as_millis),
        }
    }

    fn group(&self, group: &GroupView) -> GroupStatus {
        let names = |replicas: &BTreeSet<Replica>| self.names(replicas.iter().map(|one| one.node));
        let replica = |peer: &raft::PeerView| ReplicaStatus {
            name: self.name_of(peer.replica.node),
            matched: peer.matched.0,
            // This `lag` counts the entries of the leader's log that the replica is not known to have.
            lag: group.last.index.0.saturating_sub(peer.matched.0),
            flow: peer.flow.into(),
        };

        GroupStatus {
            id: group.group.0,
            shard: ShardId::of_group(group.group).map(|shard| shard.0),
            role: group.role,
            term: group.term.0,
            leader: group.leader.map(|leader| self.name_of(leader.node)),
            commit: group.commit.0,
            applied: group.applied.0,
            // This `lag` counts the entries that the leader has committed, and this replica has not applied yet.
            lag: group.leader_commit.0.saturating_sub(group.applied.0),
            durable: group.durable.0,
            // The base is the last entry that compaction has removed.
            first: group.base.index.next().0,
            last: group.last.index.0,
            voters: names(&group.membership.voters),
            outgoing: names(&group.membership.outgoing),
            learners: names(&group.membership.learners),
            replicas: group.peers.iter().map(replica).collect(),
            agreement: self.disagreements.get(&group.group).copied().unwrap_or_default(),
        }
    }

    fn causal(&self, layout: &Layout) -> CausalStatus {
        let shards = layout.causal.shards.iter().map(|shard| self.names(shard.iter().copied()));
        CausalStatus {
            shards: shards.collect(),
            settled: layout.causal.is_settled(),
            lag: self.causal_lag,
        }
    }

    fn names(&self, nodes: impl Iterator<Item = NodeId>) -> Vec<String> {
        let mut names: Vec<String> = nodes.map(|node| self.name_of(node)).collect();
        names.sort_unstable();
        names
    }

    fn name_of(&self, node: NodeId) -> String {
        match &self.layout {
            _ if node == self.node => self.name.clone(),
            Some(layout) => layout.name_of(node),
            None => node.to_string(),
        }
    }
}

fn cluster(layout: &Layout, me: NodeId) -> ClusterStatus {
    let members = layout.members.len() as u64;
    let partitions = layout.ring.partitions();
    let is_claimed = |number: &u16| layout.ring.claimant(PartitionId(*number)) == Some(me);

    ClusterStatus {
        id: layout.cluster.to_string(),
        epoch: layout.epoch.0,
        version: layout.version.0,
        newest_version: layout.newest_version().0,
        founder: layout.name_of(layout.founder),
        members,
        replicas: layout.replicas,
        partitions,
        shards: layout.shards.len() as u64,
        claimed_partitions: (0..partitions).filter(is_claimed).count() as u64,
        moving: layout.moving.as_ref().map(|moving| move_status(moving, members, partitions)),
        moving_shards: layout.shards.iter().filter(|shard| !shard.settled).count() as u64,
        leaving: layout.leaving().map(|node| layout.name_of(node)).collect(),
        progress: layout.progress(),
    }
}

fn move_status(moving: &Move, members: u64, partitions: impl Into<u64>) -> MoveStatus {
    let status = |stage: &str, done, of| MoveStatus { stage: String::from(stage), done, of };
    let reported = moving.done.len() as u64;
    match &moving.stage {
        Stage::Copy => status("copy", reported, members),
        Stage::Switch => status("switch", reported, members),
        Stage::ByPartition { partitions: on_their_way, .. } => {
            let partitions = partitions.into();
            let is_learning =
                on_their_way.values().any(|moving| moving.phase == MovePhase::Learning);
            let stage = if is_learning { "copy" } else { "switch" };
            status(stage, partitions - on_their_way.len() as u64, partitions)
        }
    }
}

fn repairs(repairs: &RepairView) -> RepairStatus {
    RepairStatus {
        missed_writes: repairs.missed_writes(),
        unowned_keys: repairs.unowned_keys,
        under_replicated_keys: repairs.under_replicated_keys,
        traffic_bytes: repairs.traffic_bytes,
        tombstones: repairs.tombstones,
        differences: repairs.differences,
        oldest_difference_ms: repairs.oldest_difference.map(Micros::as_millis),
    }
}

fn storage(store: &StoreView) -> StorageStatus {
    let segment = |&(file, bytes): &(FileId, u64)| SegmentStatus { number: file.number(), bytes };
    let offset = |at: LogPosition| LogOffset { segment: at.segment.number(), offset: at.offset };
    let written = &store.written;
    let table_bytes = store.table_bytes();
    // Space amplification compares all tables with the live data. The deepest level that has tables stands for the live
    // data, because it contains each key only once. The last level counts in addition, because it has the value tables.
    let mut level_bytes = store.levels.iter().map(LevelView::bytes);
    let last_level = level_bytes.next_back().unwrap_or(0);
    let deepest = level_bytes.rfind(|bytes| *bytes > 0).unwrap_or(0);

    StorageStatus {
        entries: store.versions,
        bytes: store.bytes,
        full: store.full,
        segments: store.segments.iter().map(segment).collect(),
        log_bytes: store.log_bytes(),
        log_end: offset(store.end),
        log_durable: offset(store.durable),
        unsynced_bytes: store.unsynced_bytes,
        memtable: store.memtable.clone(),
        levels: store.levels.iter().map(level).collect(),
        table_bytes,
        index_bytes: store.index_bytes,
        filter: store.filter.clone(),
        cache: store.cache.clone(),
        written: written.clone(),
        write_amplification: Quotient::of(
            written.log_bytes + written.table_bytes,
            written.user_bytes,
        ),
        space_amplification: Quotient::of(table_bytes, deepest + last_level),
        jobs: store.jobs,
        snapshots: store.snapshots,
        suspects: store.suspects.iter().map(damaged_range).collect(),
    }
}

fn level(level: &LevelView) -> LevelStatus {
    let tables = level.tables.iter().map(table).collect();
    LevelStatus { bytes: level.bytes(), target_bytes: level.target_bytes, tables }
}

fn table(table: &TableView) -> TableStatus {
    TableStatus {
        number: table.file.number(),
        file: table.file.name(),
        bytes: table.bytes,
        raw_bytes: table.raw_bytes,
        versions: table.versions,
        removals: table.removals,
        ranges: table.ranges,
        filter_bytes: table.filter_bytes,
        first: describe_key(&table.first),
        last: describe_last_key(&table.end),
        fault: table.fault.as_ref().map(ToString::to_string),
    }
}

/// Describes a range of keys that the store cannot vouch for, because a table is damaged there.
fn damaged_range(suspect: &Suspect) -> SuspectStatus {
    SuspectStatus {
        first: describe_key(&suspect.start),
        last: describe_last_key(&suspect.end),
        file: suspect.file.name(),
        offset: suspect.offset,
    }
}
