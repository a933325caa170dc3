//! Collects the status of the cluster that the page draws, and builds the frame.
//!
//! Counts beyond 32 bits are capped. The inspector shows them exactly.

use kv_core::collections;
use kv_core::model::id::{LogPosition, Term};
use kv_core::model::message::Lane;
use kv_core::model::settings::Setting;
use kv_core::model::time::Micros;
use kv_core::node::NodeView;
use kv_core::raft::{GroupView, RaftRole};
use kv_sim::clock::Clocks;
use kv_sim::{ClientOperation, OperationRecord, StrongOperation, World};

use crate::frame::{
    self, Frame, HintColumn, MessageColumn, NodeColumn, OperationColumn, RaftColumn,
};
use crate::inspect;
use crate::lines::{Names, is_done};

/// How long a finished operation stays in the frame.
const FINISHED_SHOWN: Micros = Micros::from_millis(1_000);
/// The most operations in a frame. The latest ones are kept.
const OPERATIONS_MAX: usize = 256;

/// Gives each kind of message a number, in the order of first appearance.
#[derive(Default)]
pub(crate) struct Kinds(Vec<&'static str>);

impl Kinds {
    /// The names of the kinds, indexed by their numbers.
    #[must_use]
    pub(crate) fn names(&self) -> &[&'static str] {
        &self.0
    }

    fn number(&mut self, kind: &'static str) -> u8 {
        let known = self.0.iter().position(|known| *known == kind);
        known.unwrap_or_else(|| {
            self.0.push(kind);
            self.0.len() - 1
        }) as u8
    }
}

/// The number of live keys on each node, with the end of the node's log when they were counted. Counting
/// reads every object, so each frame updates only one node in turn, and nodes that were never counted.
#[derive(Default)]
pub(crate) struct KeyCounts {
    counted: Vec<(LogPosition, u32)>,
    frames: usize,
}

impl KeyCounts {
    fn of(&mut self, world: &World, views: &[Option<NodeView>]) -> &[(LogPosition, u32)] {
        self.counted.resize(views.len(), (LogPosition::START, 0));
        self.frames = self.frames.wrapping_add(1);
        let turn = self.frames % views.len().max(1);
        for ((index, view), counted) in (0..).zip(views).zip(&mut self.counted) {
            let end = view.as_ref().map_or(LogPosition::START, |view| view.storage.end);
            let is_due = usize::from(index) == turn || counted.0 == LogPosition::START;
            if view.is_some() && is_due && counted.0 != end {
                let is_live =
                    |key: &Vec<u8>| world.object(index, key).is_some_and(|object| object.is_live());
                let keys = inspect::known_keys(world).iter().filter(|key| is_live(key)).count();
                *counted = (end, cap(keys as u64));
            }
        }
        &self.counted
    }
}

/// Builds the frame of the current moment.
pub(crate) fn frame(
    world: &World,
    names: &Names,
    kinds: &mut Kinds,
    key_counts: &mut KeyCounts,
) -> Frame {
    let views: Vec<Option<NodeView>> = (0..world.nodes()).map(|index| world.view(index)).collect();
    let layout = views
        .iter()
        .flatten()
        .filter_map(|view| view.layout.as_ref())
        .max_by_key(|layout| layout.epoch);
    let settings = views.iter().flatten().max_by_key(|view| view.choices.latest());
    Frame {
        now: world.now().0,
        steps: world.steps(),
        hash: world.hash(),
        replicas: layout.map_or(0, |layout| cap(layout.replicas)),
        epoch: layout.map_or(0, |layout| cap(layout.epoch.0)),
        election_timeout: settings
            .map_or(0, |view| cap(view.settings.get(Setting::ElectionTimeoutMs))),
        trace: cap(world.trace_len()),
        nodes: nodes(world, &views, names, key_counts.of(world, &views)),
        messages: messages(world, kinds),
        operations: operations(world),
        owners: layout.map_or_else(Vec::new, |layout| {
            let claimant = |index| layout.ring.claimant(kv_core::model::id::PartitionId(index));
            (0..layout.ring.partitions())
                .map(|index| claimant(index).and_then(|node| names.index(node)).unwrap_or(u16::MAX))
                .collect()
        }),
        hints: hints(&views, names),
        cuts: pairs(world.nodes()).filter(|&(from, to)| world.is_cut(from, to)).collect(),
        own: pairs(world.nodes())
            .filter(|&(from, to)| world.link_config(from, to).is_some())
            .collect(),
    }
}

fn nodes(
    world: &World,
    views: &[Option<NodeView>],
    names: &Names,
    key_counts: &[(LogPosition, u32)],
) -> Vec<NodeColumn> {
    let latest = views.iter().flatten().map(|view| view.choices.latest()).max();
    let highest_led = views.iter().flatten().filter_map(led_term).max();
    let mut columns: Vec<NodeColumn> = Vec::with_capacity(views.len());
    for ((index, view), (_, keys)) in (0..world.nodes()).zip(views).zip(key_counts) {
        let mut column = NodeColumn::default();
        if let Some(view) = view {
            let flags = [
                (frame::UP, world.is_up(index)),
                (frame::HALTED, view.halted.is_some()),
                (frame::LEADER, highest_led.is_some() && led_term(view) == highest_led),
                (frame::BEHIND, Some(view.choices.latest()) < latest),
                (frame::FULL, view.storage.full),
                (frame::PAUSED, world.is_paused(index)),
            ];
            column = NodeColumn {
                deadline: world.deadline(index).map(|at| at.0),
                epoch: view.layout.as_ref().map_or(0, |layout| cap(layout.epoch.0)),
                keys: *keys,
                requests: cap(view.requests_open),
                held: cap(view.outputs_held),
                unsynced: cap(view.storage.unsynced_bytes),
                suspected_by: 0,
                flags: flags.iter().filter(|(_, on)| *on).map(|(flag, _)| flag).sum(),
                raft: inspect::metadata(view)
                    .map_or_else(RaftColumn::default, |group| replica(group, world.clocks(index))),
            };
        } else if world.failure(index).is_some() {
            column.flags = frame::DAMAGED;
        }
        columns.push(column);
    }
    for peer in views.iter().flatten().flat_map(|view| &view.peers) {
        if let Some(index) = names.index(peer.node).filter(|_| !peer.alive) {
            columns[usize::from(index)].suspected_by += 1;
        }
    }
    columns
}

/// The term in which a node leads the metadata group, if it does.
fn led_term(view: &NodeView) -> Option<Term> {
    let group = inspect::metadata(view).filter(|group| group.role == RaftRole::Leader);
    group.map(|group| group.term)
}

fn replica(group: &GroupView, clocks: Option<&Clocks>) -> RaftColumn {
    RaftColumn {
        role: match group.role {
            RaftRole::Follower => 1,
            RaftRole::Learner => 2,
            RaftRole::PreCandidate => 3,
            RaftRole::Candidate => 4,
            RaftRole::Leader => 5,
        },
        term: cap(group.term.0),
        base: cap(group.base.index.0),
        last: cap(group.last.index.0),
        durable: cap(group.durable.0),
        commit: cap(group.commit.0),
        election: group.deadline.zip(clocks).map(|(at, clocks)| clocks.truth(at).0),
    }
}

fn messages(world: &World, kinds: &mut Kinds) -> Vec<MessageColumn> {
    world
        .in_flight()
        .map(|message| {
            let lost = if message.lost { frame::LOST } else { 0 };
            let urgent = if message.lane == Lane::Urgent { frame::URGENT } else { 0 };
            MessageColumn {
                number: message.number,
                sent: message.sent.0,
                arrives: message.arrives.0,
                from: message.from,
                to: message.to,
                kind: kinds.number(message.kind),
                flags: lost | urgent,
            }
        })
        .collect()
}

/// The hints for owners that have missed writes, in the order of the nodes that keep them.
fn hints(views: &[Option<NodeView>], names: &Names) -> Vec<HintColumn> {
    let mut hints: Vec<HintColumn> = Vec::new();
    for (keeper, view) in (0..).zip(views) {
        let missed = view.iter().flat_map(|view| &view.repairs.missed);
        hints.extend(missed.filter_map(|(owner, writes)| {
            Some(HintColumn { keeper, owner: names.index(*owner)?, writes: cap(*writes) })
        }));
    }
    collections::sort_by_key(&mut hints, |hint| (hint.keeper, hint.owner));
    hints
}

fn operations(world: &World) -> Vec<OperationColumn> {
    let recent = |record: &&OperationRecord| match &record.outcome {
        None => true,
        Some((at, _)) => world.now() - *at <= FINISHED_SHOWN,
    };
    let mut recent: Vec<&OperationRecord> = world.operations().filter(recent).collect();
    let surplus = recent.len().saturating_sub(OPERATIONS_MAX);
    recent.drain(..surplus);
    recent
        .into_iter()
        .map(|record| OperationColumn {
            number: record.number,
            called: record.called.0,
            answered: record.outcome.as_ref().map(|(at, _)| at.0),
            node: record.node,
            operation: match &record.operation {
                operation if operation.value().is_some() => 1,
                ClientOperation::Delete { .. }
                | ClientOperation::Strong(StrongOperation::Delete { .. }) => 2,
                _ => 0,
            },
            outcome: match &record.outcome {
                None => 0,
                Some((_, Ok(reply))) if is_done(reply) => 1,
                Some(_) => 2,
            },
        })
        .collect()
}

fn pairs(nodes: u16) -> impl Iterator<Item = (u16, u16)> {
    (0..nodes).flat_map(move |from| (0..nodes).map(move |to| (from, to)))
}

fn cap(count: u64) -> u32 {
    u32::try_from(count).unwrap_or(u32::MAX)
}
