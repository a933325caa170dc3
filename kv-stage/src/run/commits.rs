//! Notices when Raft commits a write of a key that the web page shows, so that the page can say so.
//!
//! Nodes report no event for a commit. So [`Commits::follow`] reads their Raft logs after each frame, and returns a
//! `Claim`: a statement such as "n1 committed eggs at index 7". This file also labels the entries of a log for drawing,
//! and lists the values that a node has in its log but has not applied.

use kv_core::model::id::{GroupId, Index};
use kv_core::model::message::raft::{Entry, EntryId, Payload};
use kv_core::raft::RaftRole;
use kv_core::strong::{self, Summary};

use super::cluster::Cluster;
use crate::claim::Claim;
use crate::words::{membership, text};

/// How many commits are remembered.
const COMMITS_MAX: usize = 50;

/// The recent commits of the shown keys, and how far the logs have been searched for them.
#[derive(Clone, Default)]
pub(crate) struct Commits {
    highest: Option<HighestCommit>,
    latest: Vec<Commit>,
}

/// The group of the shown key, and the highest commit index that any of its replicas has had.
#[derive(Clone, Copy)]
struct HighestCommit {
    group: GroupId,
    commit: Index,
}

/// A committed write of a shown key.
#[derive(Clone)]
pub(crate) struct Commit {
    pub(crate) entry: EntryId,
    pub(crate) value: String,
}

/// What an entry of a Raft log says.
pub(crate) struct EntryLabel {
    pub(crate) text: String,
    /// Whether the entry writes a key that is shown. The text is then the value, or "delete".
    pub(crate) writes_shown_key: bool,
}

impl Commits {
    /// The latest commits, oldest first.
    pub(crate) fn latest(&self) -> &[Commit] {
        &self.latest
    }

    /// Whether one of the latest commits has written this value.
    pub(crate) fn contains(&self, value: &str) -> bool {
        self.latest.iter().any(|commit| commit.value == value)
    }

    /// Looks for new commits, and returns a claim about the last one.
    pub(crate) fn follow(&mut self, cluster: &Cluster) -> Option<Claim> {
        let Some(id) = cluster.shown_group_id() else {
            self.highest = None;
            return None;
        };
        let known_commit = match self.highest {
            Some(highest) if highest.group == id => Some(highest.commit),
            _ => None,
        };

        // Only a replica whose log goes beyond the known commit can have news. Of those, take the one that has
        // committed most, and preferably a leader.
        let (node, group, view) = cluster
            .replicas()
            .filter(|(_, group)| known_commit.is_none_or(|known| group.log().last().index > known))
            .map(|(node, group)| (node, group, group.view()))
            .max_by_key(|(_, _, view)| (view.commit, view.role == RaftRole::Leader))?;

        // What was committed before the group was shown is not reported.
        let reported_up_to = known_commit.unwrap_or(view.commit);
        self.highest = Some(HighestCommit { group: id, commit: reported_up_to.max(view.commit) });

        let mut claim = None;
        let later_entries = group.log().from(Index(reported_up_to.0 + 1));
        for entry in later_entries.take_while(|entry| entry.id.index <= view.commit) {
            let EntryLabel { text: value, writes_shown_key } = entry_label(entry, cluster);
            if writes_shown_key {
                claim =
                    Some(Claim::Committed { node, value: value.clone(), index: entry.id.index.0 });
                self.latest.push(Commit { entry: entry.id, value });
            }
        }
        self.latest.drain(..self.latest.len().saturating_sub(COMMITS_MAX));

        // Under steady traffic to the key, a sentence for each commit would never end.
        if cluster.is_shown_key_busy() { None } else { claim }
    }
}

/// The values for the shown keys that are in the Raft log of a running node, after the entry with this index.
pub(super) fn values_after(cluster: &Cluster, node: u16, index: Index) -> Vec<String> {
    let Some(group) = cluster.replica(node) else { return Vec::new() };
    group
        .log()
        .from(Index(index.0 + 1))
        .take(COMMITS_MAX)
        .map(|entry| entry_label(entry, cluster))
        .filter(|label| label.writes_shown_key)
        .map(|label| label.text)
        .collect()
}

/// Labels an entry: with its value if it writes a shown key, with the key if it writes another, or else with its kind.
pub(crate) fn entry_label(entry: &Entry, cluster: &Cluster) -> EntryLabel {
    let shown = |text| EntryLabel { text, writes_shown_key: true };
    let other = |text| EntryLabel { text, writes_shown_key: false };

    let summary = match &entry.payload {
        Payload::Empty => Summary::Other("no-op"),
        Payload::Membership(members) => return other(membership(members)),
        Payload::Command(command) => strong::summary_of(command),
    };
    match summary {
        Summary::Other(word) => other(word.into()),
        Summary::Write(key, _) if !cluster.shows_key(&key) => other(text(&key)),
        Summary::Write(_, Some(value)) => shown(text(&value)),
        Summary::Write(_, None) => shown("delete".into()),
    }
}
