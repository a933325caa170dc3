//! The data for the web page's space-time diagram, in which each client and node has a *lane* along the axis of time.
//!
//! A client's request is a *bar* on its lane, a message is an *arrow* between two lanes, and a fault is a *band* over
//! the time that it lasts. The diagram covers the current step of the script. All times are simulated microseconds.

use std::collections::BTreeSet;

use kv_core::model::time::Mono;
use kv_sim::{Action, OperationRecord};
use serde::Serialize;
use tsify::Tsify;

use crate::run::answer::request_word;
use crate::run::{Cluster, RunState, SMALL_CLUSTER_MAX, ShownMessage};
use crate::scene::Word;

/// How many of each client's latest requests are shown.
const REQUESTS_MAX: usize = 6;

/// The latest requests and messages of the step.
#[derive(Serialize, Tsify)]
pub struct SpaceTime {
    /// The nodes that have a lane. The lanes of the clients come first.
    pub nodes: Vec<u16>,
    /// The requests of the clients.
    pub bars: Vec<Bar>,
    /// The messages between nodes.
    pub arrows: Vec<Arrow>,
    /// The faults.
    pub bands: Vec<Band>,
    /// The current time.
    pub now: u64,
}

/// A request, from when it was sent until its answer.
#[derive(Serialize, Tsify)]
pub struct Bar {
    /// The index of the client.
    pub client: usize,
    /// The node that the client asked.
    pub node: u16,
    /// When the client asked, and for what.
    pub request: (u64, Word),
    /// When the client was answered, and how; `None` while it waits.
    pub answer: Option<(u64, Word)>,
}

/// A message.
#[derive(Serialize, Tsify)]
pub struct Arrow {
    /// The sender, and when it sent the message.
    pub from: (u16, u64),
    /// The receiver, and when the message arrives or would have.
    pub to: (u16, u64),
    /// What the message says.
    pub word: Word,
    /// Whether the message is lost.
    pub lost: bool,
}

/// A time during which a node was stopped, or the link between two was cut.
#[derive(Serialize, Tsify)]
pub struct Band {
    /// The two ends of the link, or the same node twice.
    pub nodes: (u16, u16),
    /// When the fault began.
    pub from: u64,
    /// When the fault ended; `None` if it has not.
    pub until: Option<u64>,
    /// What the fault was.
    pub label: &'static str,
}

/// Builds the diagram.
pub(super) fn space_time(run: &RunState<'_>) -> SpaceTime {
    let RunState { cluster, story, .. } = *run;
    let mut messages: Vec<&ShownMessage> = run
        .messages
        .past()
        .iter()
        .chain(run.messages.under_way())
        .filter(|message| message.info.sent >= story.began())
        .collect();

    // The run keeps only the latest messages. Once it has dropped some, the diagram begins with the oldest one left,
    // because earlier requests would look as if they had needed no messages.
    let mut since = match messages.iter().map(|message| message.info.sent).min() {
        Some(oldest) if run.messages.is_forgetting() => oldest,
        _ => story.began(),
    };

    // A whole cluster keeps the other messages of its Raft group apart. Of the routine ones, only the latest show.
    if cluster.shown_group_id().is_some() {
        let traffic = &run.messages.raft_traffic;
        since = since.max(traffic.known_since().unwrap_or(since));
        messages.extend(traffic.messages());
        messages.retain(|message| message.info.sent >= since);
    }

    // A write to `eventual` first reads its key. The run keeps the messages of those reads in a list of their own.
    messages
        .extend(run.messages.first_reads.messages().filter(|message| message.info.sent >= since));
    messages.sort_by_key(|message| message.info.sent);

    let bars = bars(run, since);

    // A node gets a lane if a request or a message touches it. The owners of the shown key get one even if they are
    // idle, unless there are more than `SMALL_CLUSTER_MAX` of them.
    let owners = cluster.shown_key_owners();
    let is_involved = |&node: &u16| {
        (owners.contains(&node) && owners.len() <= SMALL_CLUSTER_MAX.into())
            || bars.iter().any(|bar| bar.node == node)
            || messages.iter().any(|message| message.info.from == node || message.info.to == node)
    };
    let nodes: Vec<u16> = cluster.nodes().filter(is_involved).collect();

    // Cut the faults off where the diagram begins.
    let mut bands = bands(cluster, &nodes);
    bands.retain(|band| band.until.is_none_or(|until| until > since.0));
    for band in &mut bands {
        band.from = band.from.max(since.0);
    }

    let arrows = messages.into_iter().map(arrow).collect();
    SpaceTime { nodes, bars, arrows, bands, now: run.world.now().0 }
}

fn arrow(message: &ShownMessage) -> Arrow {
    let ShownMessage { info, word } = message;
    Arrow {
        from: (info.from, info.sent.0),
        to: (info.to, info.arrives.0),
        word: word.clone(),
        lost: info.lost,
    }
}

/// The latest requests of each client that were sent at `since` or later, and the one that it waits for.
fn bars(run: &RunState<'_>, since: Mono) -> Vec<Bar> {
    let mut bars = Vec::new();
    for (index, client) in run.clients.iter().enumerate() {
        let bar = |record: &OperationRecord, answer| Bar {
            client: index,
            node: record.node,
            request: (record.called.0, request_word(&record.operation)),
            answer,
        };

        let skipped = client.answers.len().saturating_sub(REQUESTS_MAX);
        // `has_answer` leaves out the answers that belong to earlier steps of the script.
        for answer in client.answers.iter().skip(skipped) {
            if run.story.has_answer(answer) && answer.record.called >= since {
                bars.push(bar(&answer.record, Some((answer.ended.0, answer.word.clone()))));
            }
        }
        if let Some(record) = client.awaited(run.world) {
            bars.push(bar(record, None));
        }
    }
    bars
}

/// The faults of these nodes and of the links between them, since the run began.
fn bands(cluster: &Cluster, nodes: &[u16]) -> Vec<Band> {
    let mut faults =
        FaultBands { nodes, cuts: BTreeSet::new(), groups: Vec::new(), bands: Vec::new() };
    for timed in cluster.world.actions() {
        faults.apply(&timed.action, timed.at);
    }
    faults.bands
}

/// Collects bands from the actions of a run, in the order of their times.
struct FaultBands<'a> {
    /// The nodes that have a lane, ascending.
    nodes: &'a [u16],
    /// The directions of links that are cut, as sender and receiver.
    cuts: BTreeSet<(u16, u16)>,
    /// The group of each node in the current partition. Empty if there is none.
    groups: Vec<u8>,
    bands: Vec<Band>,
}

impl FaultBands<'_> {
    /// Begins or ends the bands that an action affects.
    fn apply(&mut self, action: &Action, at: Mono) {
        match *action {
            Action::Crash { node } | Action::Wipe { node } => {
                // A band of one node has that node at both ends. If the node is frozen, that band ends here.
                self.end(at, (node, node));
                self.begin(at, (node, node), "off");
            }
            Action::Pause { node } => self.begin(at, (node, node), "frozen"),
            Action::Restart { node } | Action::Resume { node } => {
                self.end(at, (node, node));
            }
            Action::Cut { from, to } => {
                self.cuts.insert((from, to));
                self.update_links(at);
            }
            Action::Reconnect { from, to } => {
                self.cuts.remove(&(from, to));
                self.update_links(at);
            }
            Action::Partition { ref groups } => {
                self.groups.clone_from(groups);
                self.update_links(at);
            }
            Action::Heal => {
                self.cuts.clear();
                self.groups.clear();
                self.update_links(at);
            }
            _ => {}
        }
    }

    /// Gives each link that is now cut a band, and ends the band of each other link.
    fn update_links(&mut self, at: Mono) {
        for &low in self.nodes {
            // A band has no direction, so it names the lower node first.
            for &high in self.nodes.iter().filter(|&&high| low < high) {
                if self.is_cut(low, high) {
                    self.begin(at, (low, high), "cut");
                } else {
                    self.end(at, (low, high));
                }
            }
        }
    }

    /// Whether a partition separates two nodes, or either direction of their link is cut.
    fn is_cut(&self, one: u16, other: u16) -> bool {
        let group = |node: u16| self.groups.get(usize::from(node));
        let is_partitioned = group(one) != group(other);

        is_partitioned || self.cuts.contains(&(one, other)) || self.cuts.contains(&(other, one))
    }

    /// Begins a band between the lanes of two nodes. Does nothing if either node has no lane, or if a band between
    /// them has not ended yet.
    fn begin(&mut self, at: Mono, (low, high): (u16, u16), label: &'static str) {
        let has_lanes = self.nodes.contains(&low) && self.nodes.contains(&high);
        let is_open =
            self.bands.iter().any(|band| band.nodes == (low, high) && band.until.is_none());
        if has_lanes && !is_open {
            self.bands.push(Band { nodes: (low, high), from: at.0, until: None, label });
        }
    }

    /// Ends the open band between these lanes, if there is one.
    fn end(&mut self, at: Mono, nodes: (u16, u16)) {
        for band in &mut self.bands {
            if band.until.is_none() && band.nodes == nodes {
                band.until = Some(at.0);
            }
        }
    }
}
