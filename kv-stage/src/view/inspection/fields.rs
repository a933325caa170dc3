//! The rows that the web page's inspector lists for a Raft replica or a Raft message. They use the names of Figure 2 of
//! the Raft paper, such as `currentTerm`, so that a student can compare the two.

use kv_core::model::message::raft::{Appended, Entry, RaftBody, RaftMessage};
use kv_core::raft::{GroupView, PeerView};

use crate::run::Cluster;
use crate::run::commits::entry_label;
use crate::words::{name, names, span};

/// The most entries of a message that are named.
const ENTRIES_MAX: usize = 3;

/// The name and the value of each row.
type Fields = Vec<(&'static str, String)>;

/// The state of the replica on `node`.
pub(super) fn of_replica(cluster: &Cluster, node: u16, view: &GroupView) -> Fields {
    let mut fields = vec![
        ("currentTerm", view.term.0.to_string()),
        ("votedFor", view.vote.map_or_else(|| "none".into(), |vote| cluster.name_of(vote.node))),
        ("commitIndex", view.commit.0.to_string()),
        ("lastApplied", view.applied.0.to_string()),
        ("lastLogIndex", view.last.index.0.to_string()),
        ("lastLogTerm", view.last.term.0.to_string()),
    ];

    // Formats one index of each follower, as in "n2: 7, n3: 5".
    let for_each_peer = |index: fn(&PeerView) -> u64| {
        let peers = cluster.nodes().filter_map(|node| {
            let peer =
                view.peers.iter().find(|peer| peer.replica.node == cluster.world.node_id(node))?;
            Some(format!("{}: {}", name(node), index(peer)))
        });
        peers.collect::<Vec<_>>().join(", ")
    };
    if !view.peers.is_empty() {
        fields.push(("nextIndex", for_each_peer(|peer| peer.next.0)));
        fields.push(("matchIndex", for_each_peer(|peer| peer.matched.0)));
    }

    // The replicas that support this one in an election.
    if !view.votes.is_empty() {
        let voters: Vec<_> = view.votes.iter().map(|voter| voter.node).collect();
        fields.push(("backed by", names(&cluster.indices(&voters))));
    }
    if let Some(left) = cluster.time_left(node, view) {
        fields.push(("times out in", span(left)));
    }
    fields
}

/// The name of a kind of message, as the paper has it where it has one.
pub(super) fn title(body: &RaftBody) -> &'static str {
    match body {
        RaftBody::PreVote { .. } => "PreVote",
        RaftBody::PreVoteReply { .. } => "PreVote reply",
        RaftBody::Vote { .. } => "RequestVote",
        RaftBody::VoteReply { .. } => "RequestVote reply",
        RaftBody::Append { .. } => "AppendEntries",
        RaftBody::AppendReply(_) => "AppendEntries reply",
        RaftBody::Heartbeat { .. } | RaftBody::Sleep { .. } => "Heartbeat",
        RaftBody::HeartbeatReply { .. } => "Heartbeat reply",
        RaftBody::Commit { .. } => "Commit notice",
        RaftBody::Read { .. } => "ReadIndex",
        RaftBody::ReadReply { .. } => "ReadIndex reply",
        RaftBody::Offer(_) | RaftBody::Chunk { .. } => "InstallSnapshot",
        RaftBody::Have { .. } => "InstallSnapshot reply",
        RaftBody::StateLost { .. } => "Snapshot request",
        RaftBody::TimeoutNow => "TimeoutNow",
        RaftBody::Stale => "Later term",
        RaftBody::Removed => "Removal notice",
    }
}

/// The contents of a message that the node `from` has sent.
pub(super) fn of_message(cluster: &Cluster, from: u16, message: &RaftMessage) -> Fields {
    let number = |field, value: u64| (field, value.to_string());
    let leader = ("leaderId", name(from));

    let mut fields = vec![number("term", message.term.0)];
    fields.extend(match &message.body {
        RaftBody::PreVote { last } | RaftBody::Vote { last, .. } => vec![
            ("candidateId", name(from)),
            number("lastLogIndex", last.index.0),
            number("lastLogTerm", last.term.0),
        ],
        RaftBody::PreVoteReply { granted } | RaftBody::VoteReply { granted } => {
            vec![("voteGranted", granted.to_string())]
        }
        RaftBody::Append { prev, entries, commit } => vec![
            leader,
            number("prevLogIndex", prev.index.0),
            number("prevLogTerm", prev.term.0),
            ("entries", describe_entries(cluster, entries)),
            number("leaderCommit", commit.0),
        ],
        RaftBody::AppendReply(Appended::UpTo(index)) => {
            vec![("success", "true".into()), number("matchIndex", index.0)]
        }
        // The follower lacks the entry `prev`. Its `hint` tells the leader where to look for a match next.
        RaftBody::AppendReply(Appended::Missing { prev, hint }) => vec![
            ("success", "false".into()),
            number("prevLogIndex", prev.0),
            number("may agree at", hint.index.0),
        ],
        RaftBody::Heartbeat { leader_commit: commit, .. }
        | RaftBody::Sleep { leader_commit: commit, .. }
        | RaftBody::Commit { commit } => vec![leader, number("leaderCommit", commit.0)],
        RaftBody::ReadReply { index, .. } => vec![number("readIndex", index.0)],
        RaftBody::Offer(manifest) => vec![
            leader,
            number("lastIncludedIndex", manifest.last.index.0),
            number("lastIncludedTerm", manifest.last.term.0),
        ],
        RaftBody::Chunk { number: chunk, .. } => vec![leader, number("chunk", (*chunk).into())],
        RaftBody::Have { next, .. } => vec![number("next chunk", (*next).into())],
        _ => Vec::new(),
    });
    fields
}

/// Names the first entries of a message, and counts the others.
fn describe_entries(cluster: &Cluster, entries: &[Entry]) -> String {
    if entries.is_empty() {
        return "none".into();
    }

    let mut texts = Vec::new();
    for entry in entries.iter().take(ENTRIES_MAX) {
        texts.push(format!("{} (term {})", entry_label(entry, cluster).text, entry.id.term.0));
    }
    if entries.len() > ENTRIES_MAX {
        texts.push(format!("{} more", entries.len() - ENTRIES_MAX));
    }
    texts.join(", ")
}
