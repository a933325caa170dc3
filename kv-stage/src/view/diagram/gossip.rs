//! The data for the web page's diagram of gossip, which shows two things:
//!
//! - Failure detection: how long each member has heard nothing of one node, the *subject*, and whether it suspects it.
//! - Spreading: which nodes have learned the *news*, and from whom. The news is one heartbeat, which the command
//!   `news n1` has chosen to follow. A *round* is the time in which each node gossips once.

use kv_sim::Action;
use serde::Serialize;
use tsify::Tsify;

use crate::run::{Cluster, News, RunState};

/// What the nodes know of each other.
#[derive(Debug, Serialize, Tsify)]
pub struct Gossip {
    /// The node whose heartbeats the timers wait for.
    pub subject: u16,
    /// The node that has frozen or crashed last, which is the subject unless the reader chooses another.
    pub troubled: Option<u16>,
    /// What each member knows of the subject.
    pub watchers: Vec<Watcher>,
    /// The nodes that know the latest news. Empty until a node has had news.
    pub informed: Vec<Informed>,
    /// The messages that are carrying the news to others.
    pub tellings: Vec<Telling>,
}

/// A member, which may be the subject itself.
#[derive(Debug, Serialize, Tsify)]
pub struct Watcher {
    /// The index of the member.
    pub node: u16,
    /// What the member knows of the subject; nothing while the member is down.
    pub heartbeat: Option<Heartbeat>,
}

/// What one node knows about another, or about itself.
#[derive(Debug, Serialize, Tsify)]
pub struct Heartbeat {
    /// The highest heartbeat.
    pub count: u64,
    /// How long ago that heartbeat arrived.
    pub silent_ms: u64,
    /// After how long a silence the other node is suspected.
    pub allowed_ms: u64,
    /// Whether the other node is suspected.
    pub suspected: bool,
}

/// A node that knows the news.
#[derive(Debug, Serialize, Tsify)]
pub struct Informed {
    /// The index of the node.
    pub node: u16,
    /// The round in which the node learned the news; 0 for the origin.
    pub round: u64,
    /// The node that told it.
    pub from: Option<u16>,
}

/// A message with the news.
#[derive(Debug, Serialize, Tsify)]
pub struct Telling {
    /// The number of the message in the run.
    pub number: u64,
    /// The sender.
    pub from: u16,
    /// The receiver.
    pub to: u16,
    /// How much of the way the message has come, in percent.
    pub percent: u64,
}

/// Builds the diagram. The subject is the node that the reader has `chosen`, or else the one that has crashed or frozen
/// last, or else the last member.
pub(super) fn gossip(run: &RunState<'_>, chosen: Option<u16>) -> Gossip {
    let cluster = run.cluster;
    let members: Vec<u16> = cluster.nodes().filter(|node| !cluster.is_removed(*node)).collect();

    let troubled = last_crashed_or_frozen(cluster).filter(|node| members.contains(node));
    let chosen = chosen.filter(|node| members.contains(node));
    let subject = chosen.or(troubled).or_else(|| members.last().copied()).unwrap_or(0);

    let watcher = |&node| Watcher { node, heartbeat: heartbeat(cluster, node, subject) };
    Gossip {
        subject,
        troubled,
        watchers: members.iter().map(watcher).collect(),
        informed: run.news.map_or_else(Vec::new, informed),
        tellings: run.news.map_or_else(Vec::new, |news| tellings(cluster, news)),
    }
}

fn last_crashed_or_frozen(cluster: &Cluster) -> Option<u16> {
    cluster.world.actions().iter().rev().find_map(|timed| match timed.action {
        Action::Pause { node } | Action::Crash { node } => Some(node),
        _ => None,
    })
}

/// The row about `subject` in the gossip table of `watcher`, if there is one.
fn heartbeat(cluster: &Cluster, watcher: u16, subject: u16) -> Option<Heartbeat> {
    let id = cluster.world.node_id(subject);
    let row = cluster.gossip_table(watcher).find(|row| row.node == id)?;

    Some(Heartbeat {
        count: row.version,
        silent_ms: row.silent.as_millis(),
        allowed_ms: row.allowed.as_millis(),
        suspected: !row.alive,
    })
}

fn informed(news: &News) -> Vec<Informed> {
    let learned = news.learned().iter();
    learned.map(|(&node, how)| Informed { node, round: how.round, from: how.from }).collect()
}

fn tellings(cluster: &Cluster, news: &News) -> Vec<Telling> {
    let mut tellings = Vec::new();
    for info in news.under_way() {
        let travelled = (cluster.world.now() - info.sent).0;
        let latency = (info.arrives - info.sent).0.max(1);
        let percent = (100 * travelled / latency).min(100);
        tellings.push(Telling { number: info.number, from: info.from, to: info.to, percent });
    }
    tellings
}
