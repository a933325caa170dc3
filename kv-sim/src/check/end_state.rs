//! Checks the state of all nodes after an attack. Every error names the problem and the node.
//!
//! A condition that a trial waits for only says what is missing: that is no [`Violation`] until the time is up.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;
use kv_core::model::id::{Index, ShardId};
use kv_core::model::version::{Dot, Object};
use kv_core::node::{NodeView, Queue};

use crate::check::Evidence;
use crate::check::consistency::{Guarantee, Violation};
use crate::testbed::Testbed;
use crate::testbed::action::Action;

/// Checks that every node runs, is a member, and agrees with the others.
pub(crate) fn healthy(world: &Testbed) -> Result<(), String> {
    for index in 0..world.nodes() {
        let name = format!("n{}", index + 1);
        let Some(node) = world.node(index) else {
            let reason = world.failure(index).unwrap_or("it did not start");
            return Err(format!("{name} is down: {reason}"));
        };
        if let Some(reason) = node.halted() {
            return Err(format!("{name} has halted: {reason}"));
        }
    }
    let mut first: Option<NodeView> = None;
    for index in 0..world.nodes() {
        let name = format!("n{}", index + 1);
        let Some(view) = world.view(index) else { continue };
        let Some(layout) = &view.layout else {
            return Err(format!("{name} is not a member of a cluster"));
        };
        if layout.members.len() != usize::from(world.nodes()) || layout.moving.is_some() {
            let members = format!("{} of {} members", layout.members.len(), world.nodes());
            let moving = if layout.moving.is_some() { "partitions are" } else { "no partition is" };
            return Err(format!("the layout of {name} is not final: {members}, {moving} moving"));
        }
        if let Some(first) = &first
            && (first.layout != view.layout || first.settings != view.settings)
        {
            let (at, first_at) = (layout.at.0, first.layout.as_ref().map_or(0, |it| it.at.0));
            return Err(format!(
                "{name} and n1 have different layouts (of entries {at} and {first_at}) or settings"
            ));
        }
        if let Some(peer) = view.peers.iter().find(|peer| !peer.alive || !peer.linked) {
            let other = world.index_of(peer.node).map_or(0, |other| other + 1);
            return Err(format!("{name} does not hear from n{other}"));
        }
        settled(&view).map_err(|problem| format!("{name} {problem}"))?;
        first.get_or_insert(view);
    }
    Ok(())
}

/// Checks that no node has open requests, or outputs that wait for its disk.
pub(crate) fn idle(world: &Testbed) -> Result<(), String> {
    for index in 0..world.nodes() {
        let Some(view) = world.view(index) else { continue };
        let (requests, outputs) = (view.requests_open, view.outputs_held);
        if requests > 0 || outputs > 0 {
            let node = index + 1;
            return Err(format!(
                "n{node} still has {requests} open requests and {outputs} held outputs"
            ));
        }
    }
    Ok(())
}

/// Checks that every queue of every node is within its limit.
pub(super) fn bounded(run: &Evidence<'_>) -> Option<Violation> {
    run.violation(Guarantee::BoundedQueues, queues(run.world, |it| it.length <= it.limit).err()?)
}

/// Checks that every queue is empty that should drain when no client is active.
pub(crate) fn drained(world: &Testbed) -> Result<(), String> {
    queues(world, |queue| queue.length == 0 || !queue.drains)
}

fn queues(world: &Testbed, is_valid: impl Fn(&Queue) -> bool) -> Result<(), String> {
    for index in 0..world.nodes() {
        let Some(node) = world.node(index) else { continue };
        if let Some(Queue { name, length, .. }) =
            node.inspect().queues().into_iter().find(|it| !is_valid(it))
        {
            return Err(format!("n{} has {length} {name}", index + 1));
        }
    }
    Ok(())
}

/// Checks that a node has exactly the shards that the layout assigns to it, each with a leader and with the
/// voters of the layout.
fn settled(view: &NodeView) -> Result<(), String> {
    let Some(layout) = &view.layout else { return Ok(()) };
    for shard in (0..layout.shards.len() as u32).map(ShardId) {
        let group = view.groups.iter().find(|group| group.group == shard.group());
        let placed = layout.holders(shard).any(|node| node == view.node);
        let number = shard.0;
        match group {
            None if placed => return Err(format!("does not hold shard {number}")),
            Some(_) if !placed => return Err(format!("still holds shard {number}")),
            Some(group) if group.leader.is_none() => {
                return Err(format!("knows no leader for shard {number}"));
            }
            Some(group) => {
                let membership = &group.membership;
                if membership.is_joint() || membership.voters != layout.replicas_of(shard) {
                    return Err(format!("has other voters for shard {number} than the layout"));
                }
            }
            None => {}
        }
    }
    Ok(())
}

/// Checks that replicas of a shard that have applied the same entries have the same state.
pub(super) fn equal_shards(run: &Evidence<'_>) -> Option<Violation> {
    let mut known: BTreeMap<(ShardId, Index), (u16, u64)> = BTreeMap::new();
    for node in 0..run.world.nodes() {
        for (shard, applied, digest) in run.world.shards(node) {
            let (first, expected) = *known.entry((shard, applied)).or_insert((node, digest));
            if digest != expected {
                let nodes = format!("n{} and n{}", first + 1, node + 1);
                let states = format!("states of shard {} after entry {}", shard.0, applied.0);
                return run
                    .violation(Guarantee::Convergence, format!("{nodes} have different {states}"));
            }
        }
    }
    None
}

/// Checks that every shard that was found damaged has been repaired.
pub(super) fn repaired(run: &Evidence<'_>) -> Option<Violation> {
    run.violation(Guarantee::Convergence, intact_shards(run.world).err()?)
}

/// Checks that no node knows of damage in a shard.
pub(crate) fn intact_shards(world: &Testbed) -> Result<(), String> {
    let damaged = |node| Some((node + 1, *world.node(node)?.inspect().damaged_shards().first()?));
    match (0..world.nodes()).find_map(damaged) {
        Some((node, shard)) => Err(format!("n{node} has not repaired shard {}", shard.0)),
        None => Ok(()),
    }
}

/// Whether the tables of any node were damaged.
pub(crate) fn is_damaged(world: &Testbed) -> bool {
    world.actions().iter().any(|timed| timed.action.damages_table())
}

/// Checks that no node has set its files aside although its disk has lost nothing.
pub(super) fn renewals_are_needed(run: &Evidence<'_>) -> Option<Violation> {
    let has_lost = |node| {
        run.world.actions().iter().map(|timed| &timed.action).any(|action| {
            (action.rolls_back() || matches!(action, Action::Flip { .. } | Action::Spoil { .. }))
                && action.node() == Some(node)
        })
    };
    let is_needless = |node: &u16| run.world.outdated_files(*node).is_some() && !has_lost(*node);
    let node = (0..run.world.nodes()).find(is_needless)? + 1;
    run.violation(Guarantee::Recovery, format!("n{node} takes its intact folder for outdated"))
}

/// Checks that all owners of each key store the same values, and the same deletes beside them. A deleted key may
/// still have a tombstone.
pub(crate) fn equal(world: &Testbed, keys: &[Bytes]) -> Result<(), String> {
    let Some(layout) = world.view(0).and_then(|view| view.layout) else {
        return Ok(());
    };
    for key in keys {
        let owners = layout.owners(layout.ring.partition_of(key));
        // Damaged data is not compared. The node may still answer from memory, and restores the data
        // otherwise.
        let mut held = (0..world.nodes())
            .filter(|node| owners.contains(&world.node_id(*node)) && !world.is_lost(*node, key))
            .map(|node| (node, compared(world.object(node, key))));
        let Some((one, values)) = held.next() else { continue };
        if let Some((other, _)) = held.find(|(_, other)| *other != values) {
            let (one, other) = (one + 1, other + 1);
            return Err(format!(
                "n{one} and n{other} store different siblings of {}",
                key.escape_ascii()
            ));
        }
    }
    Ok(())
}

/// The writes in a copy on which the owners must agree.
fn compared(object: Option<Object>) -> Vec<Dot> {
    let Some(object) = object.filter(Object::is_live) else { return Vec::new() };
    object.siblings().map(|(dot, _)| dot).collect()
}
