//! Chooses which happenings in a simulated cluster the web page mentions in its text.
//!
//! [`describe_action`] covers the actions of the reader or a script. It returns a `Claim`: a statement such as "n2
//! crashed". [`select_event`] filters the events that the nodes report. Most of these matter only if they concern a key
//! that the page shows, or if the script has asked for their topic, an `Extra`. Events name a key only by its hash.

use kv_core::model::event::EventKind;
use kv_core::model::event::raft::RaftEvent;
use kv_core::primitives::hash;
use kv_sim::{Action, Verb};

use super::cluster::Cluster;
use super::setup::Extra;
use crate::claim::{Change, Claim, Event};

/// Describes an action that has just been carried out. Returns `None` if the action is not worth a sentence.
pub(crate) fn describe_action(cluster: &Cluster, action: &Action) -> Option<Claim> {
    let (node, change) = match *action {
        Action::Crash { node } => (node, Change::Crashed),
        Action::Restart { node } if cluster.world.is_up(node) => (node, Change::Started),
        Action::Restart { node } => (node, Change::FailedToStart),
        Action::Pause { node } => (node, Change::Froze),
        Action::Resume { node } => (node, Change::Woke),
        Action::Wipe { node } => (node, Change::Wiped),
        Action::TimeOut { node, .. } => (node, Change::TimedOut),
        Action::Add => (cluster.world.nodes() - 1, Change::Added),
        Action::Remove { node, .. } => (node, Change::AskedToLeave),
        Action::Cut { from, to } | Action::Reconnect { from, to } => {
            // Reconnecting a link has no effect while a partition still separates its ends.
            let is_cut = cluster.world.is_cut(from, to);
            let has_worked = is_cut == matches!(action, Action::Cut { .. });
            if !has_worked {
                return None;
            }
            return Some(Claim::Cable { ends: (from, to), is_cut, is_one_way: true });
        }
        Action::Partition { ref groups } => {
            // `groups` has the side of the partition for each node. The sentence names the smaller side as cut off.
            let is_with_first = |node: &u16| groups.get(usize::from(*node)) == groups.first();
            let (first, rest): (Vec<u16>, Vec<u16>) = cluster.nodes().partition(is_with_first);
            let smaller_side = if rest.len() < first.len() { rest } else { first };
            if smaller_side.is_empty() {
                return None;
            }
            return Some(Claim::Split(smaller_side));
        }
        Action::Heal => return Some(Claim::Healed),
        _ => return None,
    };
    Some(Claim::Servers(vec![node], change))
}

/// Whether a write of the key with this hash is under way. If a read overtakes such a write and "repairs" a copy, that
/// copy was not really stale, so the page does not mention the repair.
fn is_being_written(cluster: &Cluster, key_hash: u64) -> bool {
    for record in cluster.world.operations() {
        let is_open_write = record.outcome.is_none() && *record.operation.verb() != Verb::Get;
        if is_open_write && hash::of(record.operation.key()) == key_hash {
            return true;
        }
    }
    false
}

/// Converts an event of a node, if it concerns what the page shows.
pub(super) fn select_event(cluster: &Cluster, kind: &EventKind) -> Option<Event> {
    // The page knows nodes by their index. Where a node has none, `?` drops the event.
    let index = |id| cluster.world.index_of(id);
    // If background traffic uses the shown key, events about that key would never end, so none is mentioned.
    let is_busy = cluster.is_whole() && cluster.is_shown_key_busy();
    let is_shown = |key_hash| {
        !is_busy && cluster.setup.keys.iter().any(|shown| hash::of(shown.as_bytes()) == key_hash)
    };
    let shows_suspicions = || cluster.has(Extra::Heartbeats) || cluster.has(Extra::Suspicions);
    // A *hint* is a write that a node keeps for an owner that is down. Background traffic leaves hints all the time, so
    // they are mentioned only without it.
    let shows_hints = || cluster.has(Extra::Hints) && cluster.world.workload().per_second == 0;

    Some(match *kind {
        // A node has started, and has recovered at least one record from its write-ahead log. This is left out where
        // the page shows a Raft group (`shown_group_id`), because readers would confuse the two kinds of log.
        EventKind::Opened { records: records @ 1.., .. } if cluster.shown_group_id().is_none() => {
            Event::Recovered { records }
        }
        EventKind::Repaired { replica, key }
            if is_shown(key) && !is_being_written(cluster, key) =>
        {
            Event::Repaired(index(replica)?)
        }
        EventKind::ClockPruned { key, pairs } if is_shown(key) => Event::Pruned { pairs },
        EventKind::HintsDelivered { to, objects: writes @ 1.. } if shows_hints() => {
            Event::HandedOver { to: index(to)?, writes }
        }
        EventKind::Differs { from, buckets, .. } if cluster.has(Extra::Comparisons) => {
            Event::Differs { from: index(from)?, buckets }
        }
        EventKind::Suspected { node, .. } if shows_suspicions() => Event::Suspected(index(node)?),
        EventKind::Trusted(node) if shows_suspicions() => Event::Trusted(index(node)?),
        EventKind::Raft { group, event } if cluster.shown_group_id() == Some(group) => {
            match event {
                RaftEvent::Asked { .. } => Event::AskedForPreVotes,
                RaftEvent::Stood { term } => Event::Stood { term: term.0 },
                RaftEvent::Elected { term } => Event::Elected { term: term.0 },
                RaftEvent::SteppedDown { .. } => Event::SteppedDown,
                RaftEvent::Installed { last } => Event::Installed { index: last.0 },
                _ => return None,
            }
        }
        EventKind::Flushed { .. } if cluster.has(Extra::Tables) => Event::Flushed,
        EventKind::Compacted { .. } if cluster.has(Extra::Tables) => Event::Compacted,
        EventKind::DiskFull => Event::DiskFull,
        EventKind::DiskFreed => Event::DiskFreed,
        EventKind::Halted { .. } => Event::Halted,
        EventKind::Unreadable { .. } | EventKind::FileDamaged { .. } => Event::FoundDamage,
        EventKind::ClockWrong { ahead_ms } => Event::ClockWrong { is_ahead: ahead_ms > 0 },
        _ => return None,
    })
}
