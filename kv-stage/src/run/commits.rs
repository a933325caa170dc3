//! Notices when a write of a shown key is committed. Nodes report no event for that, so it is read from their logs.

use kv_core::model::id::{GroupId, Index};
use kv_core::model::message::raft::{Entry, EntryId, Payload};
use kv_core::raft::RaftRole;
use kv_core::strong::{self, Summary};

use super::cluster::Cluster;
use crate::claim::Claim;
use crate::words::{membership, text};

/// How many commits are remembered.
const COMMITS_MAX: usize = 50;

#[derive(Clone, Default)]
pub(crate) struct Commits {
    /// The group of the shown key, and the highest commit index that any of its replicas has had.
    reached: Option<(GroupId, Index)>,
    latest: Vec<(EntryId, String)>,
}

impl Commits {
    /// The entries and the values of the latest commits, oldest first.
    pub(crate) fn latest(&self) -> &[(EntryId, String)] {
        &self.latest
    }

    pub(crate) fn contains(&self, value: &str) -> bool {
        self.latest.iter().any(|it| it.1 == value)
    }

    /// Looks for new commits, and tells of the last one.
    pub(crate) fn follow(&mut self, cluster: &Cluster) -> Option<Claim> {
        let Some(id) = cluster.group_id() else {
            self.reached = None;
            return None;
        };
        let reached = self.reached.filter(|it| it.0 == id).map(|it| it.1);
        let ahead = cluster.replicas().filter(|(_, it)| Some(it.log().last().index) > reached);
        let views = ahead.map(|(node, group)| (node, group.view()));
        let (node, view) = views.max_by_key(|(_, it)| (it.commit, it.role == RaftRole::Leader))?;
        let before = reached.unwrap_or(view.commit);
        self.reached = Some((id, before.max(view.commit)));
        let (log, mut news) = (cluster.world.node(node)?.inspect().raft_group(id)?.log(), None);
        for entry in log.from(Index(before.0 + 1)).take_while(|it| it.id.index <= view.commit) {
            let (value, true) = entry_label(entry, cluster) else { continue };
            news = Some(Claim::Committed { node, value: value.clone(), index: entry.id.index.0 });
            self.latest.push((entry.id, value));
        }
        self.latest.drain(..self.latest.len().saturating_sub(COMMITS_MAX));
        news.filter(|_| !cluster.shows_generated_key())
    }
}

/// The values for the shown keys in the entries of a running node that it does not know to be committed.
pub(crate) fn proposed(cluster: &Cluster, node: u16) -> Vec<String> {
    let group =
        cluster.group_id().and_then(|id| cluster.world.node(node)?.inspect().raft_group(id));
    let entries = group.into_iter().flat_map(|it| it.log().from(Index(it.applied().0 + 1)));
    let labels = entries.take(COMMITS_MAX).map(|entry| entry_label(entry, cluster));
    labels.filter_map(|(value, is_shown)| is_shown.then_some(value)).collect()
}

/// What an entry says, and whether it writes a key that is shown.
pub(crate) fn entry_label(entry: &Entry, cluster: &Cluster) -> (String, bool) {
    let summary = match &entry.payload {
        Payload::Empty => Summary::Other("no-op"),
        Payload::Membership(members) => return (membership(members), false),
        Payload::Command(command) => strong::summary_of(command),
    };
    match summary {
        Summary::Other(word) => (word.into(), false),
        Summary::Write(key, _) if !cluster.shows(&key) => (text(&key), false),
        Summary::Write(_, value) => (value.map_or_else(|| "delete".into(), |it| text(&it)), true),
    }
}
