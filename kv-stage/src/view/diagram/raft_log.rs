//! The data for the web page's diagram of a Raft log: one row for each replica of the shard that stores the figure's
//! key, and one cell for each of the latest entries.
//!
//! The diagram also shows two things that no running replica can tell: the entries that a later leader has replaced,
//! and the logs of crashed nodes. [`Logs`] collects these while the cluster runs, and builds the [`RaftLog`].

use std::collections::BTreeMap;

use kv_core::model::id::{GroupId, Index};
use kv_core::model::message::raft::{Entry, EntryId, Payload};
use kv_sim::Action;
use serde::Serialize;
use tsify::Tsify;

use crate::run::Cluster;
use crate::run::commits::{EntryLabel, entry_label};
use crate::scene::State;

/// How many indices are shown.
const ENTRIES_SHOWN: u64 = 6;
/// How many replaced entries are remembered.
const REPLACED_MAX: usize = 20;

/// The latest entries of all replicas. There are no rows unless the key is strong.
#[derive(Default, Serialize, Tsify)]
pub struct RaftLog {
    /// The index of the first cell of each row. All earlier entries are folded into one cell.
    pub first: u64,
    /// Whether these earlier entries were all written while the cluster was being set up.
    pub folds_founding: bool,
    /// The node whose next and match indexes the rows have: the leader of the highest term.
    pub leader: Option<u16>,
    /// The log of each replica.
    pub rows: Vec<LogRow>,
    /// The values that were committed, and that a later leader lacked.
    pub lost: Vec<String>,
}

/// The log of one replica.
#[derive(Clone, Default, Serialize, Tsify)]
pub struct LogRow {
    /// The index of the replica's node.
    pub node: u16,
    /// The replica's role, or why it has none.
    pub role: &'static str,
    /// The current term, if the node runs.
    pub term: Option<u64>,
    /// The commit index, if the node runs.
    pub commit: Option<u64>,
    /// The match index and the next index that the leader has for the replica.
    pub progress: Option<(u64, u64)>,
    /// The index of the last entry.
    pub last: u64,
    /// The last index that a snapshot has replaced; 0 if none has.
    pub snapshot: u64,
    /// The entries that are shown.
    pub cells: Vec<LogCell>,
}

/// An entry.
#[derive(Clone, Debug, Serialize, Tsify)]
pub struct LogCell {
    /// The entry's place in the log.
    pub index: u64,
    /// The term of the leader that appended it.
    pub term: u64,
    /// What the entry says.
    pub label: String,
    /// Whether the entry writes a key that is shown.
    pub matters: bool,
    /// Whether the replica knows that it is committed.
    pub committed: bool,
    /// What the replica had in this place before another leader replaced it.
    pub replaced: Option<String>,
}

/// Remembers what the running replicas cannot tell: the entries that were replaced, and the logs of crashed nodes.
#[derive(Clone, Default)]
pub(crate) struct Logs {
    /// The Raft group that the other fields describe. They are cleared when the figure turns to another group.
    group: Option<GroupId>,
    /// How far the log of each node had come when it was last looked at.
    seen: BTreeMap<u16, LogPosition>,
    /// The writes that a node has not applied yet, and which a later leader may still replace.
    unapplied: Vec<NotedWrite>,
    /// The latest writes that a leader has replaced, oldest first.
    replaced: Vec<NotedWrite>,
    /// What the nodes had on their disks when they last lost power.
    crashed_rows: Vec<LogRow>,
}

/// Enough of a replica's state to tell whether its log needs another look.
#[derive(Clone, Copy, PartialEq)]
struct LogPosition {
    applied: Index,
    last: EntryId,
}

/// A write that was seen in the log of a node.
#[derive(Clone)]
struct NotedWrite {
    node: u16,
    id: EntryId,
    label: String,
}

impl Logs {
    /// Looks for writes that have been replaced since the last call. The stage calls this in each frame.
    pub(crate) fn follow(&mut self, cluster: &Cluster) {
        let Some(id) = cluster.shown_group_id() else { return };
        if self.group != Some(id) {
            *self = Self { group: Some(id), ..Self::default() };
        }

        for (node, group) in cluster.replicas() {
            let log = group.log();
            let position = LogPosition { applied: group.applied(), last: log.last() };
            let previous = self.seen.insert(node, position);
            let is_unchanged = previous == Some(position);
            if is_unchanged {
                continue;
            }

            // Take out the writes that were noted for this node. A write was replaced if the log no longer has an entry
            // of its term at its index. An entry that has merely moved into a snapshot does not count.
            for write in self.unapplied.extract_if(.., |write| write.node == node) {
                let EntryId { index, term } = write.id;
                let is_in_snapshot = index <= log.base().index;
                if !is_in_snapshot && log.term(index) != Some(term) {
                    self.replaced.push(write);
                }
            }

            // Note the node's first `ENTRIES_SHOWN` unapplied writes anew, to compare them with its log next time.
            let writes = log
                .from(Index(group.applied().0 + 1))
                .filter(|entry| matches!(entry.payload, Payload::Command(_)));
            for entry in writes.take(ENTRIES_SHOWN as usize) {
                self.unapplied.push(NotedWrite {
                    node,
                    id: entry.id,
                    label: entry_label(entry, cluster).text,
                });
            }
        }
        let excess = self.replaced.len().saturating_sub(REPLACED_MAX);
        self.replaced.drain(..excess);
    }

    /// Call this before an action is carried out. For a crash, it keeps the node's row with only the durable entries,
    /// so that they stay in view. For a wipe, it forgets the row. Other actions are ignored.
    pub(crate) fn before_action(&mut self, cluster: &Cluster, action: &Action) {
        let (Action::Crash { node } | Action::Wipe { node }) = *action else { return };
        let row = self.raft_log(cluster).rows.into_iter().find(|row| row.node == node);
        self.crashed_rows.retain(|row| row.node != node);

        if matches!(action, Action::Crash { .. })
            && let Some(mut row) = row
            && let Some(group) = cluster.group_view(node)
        {
            let durable = group.durable.0;
            row.cells.retain(|cell| cell.index <= durable);
            let last = row.last.min(durable);
            self.crashed_rows.push(LogRow {
                role: "crashed",
                term: None,
                commit: None,
                last,
                ..row
            });
        }
    }

    /// Builds the diagram, except for `lost`, which the caller gets from the checkers.
    pub(super) fn raft_log(&self, cluster: &Cluster) -> RaftLog {
        let Some(id) = cluster.shown_group_id() else {
            return RaftLog { first: 1, ..RaftLog::default() };
        };

        // The last `ENTRIES_SHOWN` entries are shown, except those that were written while the cluster was starting up.
        let last = self.last_index(cluster);
        let startup_end =
            cluster.startup.as_ref().map_or(0, |startup| startup.last_entry(id)).min(last);
        let last_folded = last.saturating_sub(ENTRIES_SHOWN).max(startup_end);
        let first = last_folded + 1;

        let owners = cluster.shown_key_owners();
        let leader = cluster.leader();
        // What the leader knows about the logs of the other replicas.
        let peers = leader
            .and_then(|node| cluster.group_view(node))
            .map_or_else(Vec::new, |group| group.peers);

        let mut rows = Vec::new();
        for node in cluster.nodes() {
            // An *owner*, a node that should store the figure's key, gets a row even while no replica runs on it.
            let runs_replica = cluster.group_view(node).is_some();
            if owners.contains(&node) || runs_replica {
                let mut row = self
                    .running_row(cluster, node, id, first)
                    .unwrap_or_else(|| self.stopped_row(cluster, node));
                let peer =
                    peers.iter().find(|peer| peer.replica.node == cluster.world.node_id(node));
                row.progress = peer.map(|peer| (peer.matched.0, peer.next.0));
                rows.push(row);
            }
        }
        RaftLog {
            first,
            folds_founding: last_folded == startup_end,
            leader,
            rows,
            lost: Vec::new(),
        }
    }

    /// The highest index in the logs of the running replicas or, if none runs, in those of the crashed ones.
    fn last_index(&self, cluster: &Cluster) -> u64 {
        let running = cluster
            .nodes()
            .filter_map(|node| cluster.group_view(node))
            .map(|group| group.last.index.0);
        let crashed = self
            .crashed_rows
            .iter()
            .filter(|row| cluster.state(row.node) == State::Down)
            .map(|row| row.last);
        running.max().or_else(|| crashed.max()).unwrap_or(0)
    }

    /// The row of a node on which no replica runs.
    fn stopped_row(&self, cluster: &Cluster, node: u16) -> LogRow {
        if cluster.state(node) != State::Down {
            return LogRow { node, role: "no replica", ..LogRow::default() };
        }

        match self.crashed_rows.iter().find(|row| row.node == node) {
            Some(row) => row.clone(),
            None => LogRow { node, role: "crashed", ..LogRow::default() },
        }
    }

    /// The row of a running replica, with its cells from the index `first` on. `None` if the node runs no replica.
    fn running_row(&self, cluster: &Cluster, node: u16, id: GroupId, first: u64) -> Option<LogRow> {
        let group = cluster.world.node(node)?.inspect().raft_group(id)?;
        let view = group.view();
        let log = group.log();

        let cell = |entry: &Entry| {
            let EntryId { index, term } = entry.id;
            let EntryLabel { text: label, writes_shown_key: matters } = entry_label(entry, cluster);
            let replaced =
                self.replaced.iter().rfind(|write| write.node == node && write.id.index == index);
            LogCell {
                index: index.0,
                term: term.0,
                label,
                matters,
                committed: index <= view.commit,
                replaced: replaced.map(|write| write.label.clone()),
            }
        };

        Some(LogRow {
            node,
            role: view.role.name(),
            term: Some(view.term.0),
            commit: Some(view.commit.0),
            progress: None,
            last: view.last.index.0,
            snapshot: log.base().index.0,
            cells: (first..first + ENTRIES_SHOWN)
                .filter_map(|index| log.get(Index(index)))
                .map(cell)
                .collect(),
        })
    }
}
