//! Checks the state of all nodes after the faults of a run have ended: membership, queues, shards and replicas.
//!
//! There are two sorts of functions here. Those that return a `Result` are conditions that a trial waits for. Their
//! error says what is still missing and on which node, and becomes a violation only when the time is up. Those that
//! return a [`Violation`] check something that must hold as soon as they are called.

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
pub(crate) fn healthy(testbed: &Testbed) -> Result<(), String> {
    // Every node must run. Reports count nodes from 1.
    for index in 0..testbed.nodes() {
        let name = format!("n{}", index + 1);
        let Some(node) = testbed.node(index) else {
            let reason = testbed.failure(index).unwrap_or("it did not start");
            return Err(format!("{name} is down: {reason}"));
        };
        if let Some(reason) = node.halted() {
            return Err(format!("{name} has halted: {reason}"));
        }
    }

    // Every node is compared with the first one.
    let mut first: Option<NodeView> = None;
    for index in 0..testbed.nodes() {
        let name = format!("n{}", index + 1);
        let Some(view) = testbed.view(index) else { continue };
        let Some(layout) = &view.layout else {
            return Err(format!("{name} is not a member of a cluster"));
        };

        let has_all_members = layout.members.len() == usize::from(testbed.nodes());
        let is_moving = layout.moving.is_some();
        if !has_all_members || is_moving {
            let members = format!("{} of {} members", layout.members.len(), testbed.nodes());
            let moving = if is_moving { "partitions are" } else { "no partition is" };
            return Err(format!("the layout of {name} is not final: {members}, {moving} moving"));
        }

        if let Some(first) = &first
            && (first.layout != view.layout || first.settings != view.settings)
        {
            // `at` is the index of the log entry that has made a layout.
            let at = layout.at.0;
            let first_at = first.layout.as_ref().map_or(0, |layout| layout.at.0);
            return Err(format!(
                "{name} and n1 have different layouts (of entries {at} and {first_at}) or settings"
            ));
        }

        if let Some(peer) = view.peers.iter().find(|peer| !peer.alive || !peer.linked) {
            let other = testbed.index_of(peer.node).map_or(0, |other| other + 1);
            return Err(format!("{name} does not hear from n{other}"));
        }

        check_shards_in_place(&view).map_err(|problem| format!("{name} {problem}"))?;
        if first.is_none() {
            first = Some(view);
        }
    }
    Ok(())
}

/// Checks that no node has open requests, or outputs that wait for its disk.
pub(crate) fn idle(testbed: &Testbed) -> Result<(), String> {
    for index in 0..testbed.nodes() {
        let Some(view) = testbed.view(index) else { continue };
        let requests = view.requests_open;
        let outputs = view.outputs_held;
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
    let problem = check_queues(run.testbed, |queue| queue.length <= queue.limit).err()?;
    run.violation(Guarantee::BoundedQueues, problem)
}

/// Checks that all queues are empty, except those that may keep entries while no client is active.
pub(crate) fn drained(testbed: &Testbed) -> Result<(), String> {
    check_queues(testbed, |queue| {
        let may_keep_entries = !queue.drains;
        queue.length == 0 || may_keep_entries
    })
}

fn check_queues(testbed: &Testbed, is_valid: impl Fn(&Queue) -> bool) -> Result<(), String> {
    for index in 0..testbed.nodes() {
        let Some(node) = testbed.node(index) else { continue };
        let invalid = node.inspect().queues().into_iter().find(|queue| !is_valid(queue));
        if let Some(Queue { name, length, .. }) = invalid {
            return Err(format!("n{} has {length} {name}", index + 1));
        }
    }
    Ok(())
}

/// Checks that a node has exactly the shards of `strong` that the layout assigns to it. Each must have a leader, and
/// its voters must be those in the layout.
fn check_shards_in_place(view: &NodeView) -> Result<(), String> {
    // A node that is not a member has no shards.
    let Some(layout) = &view.layout else { return Ok(()) };
    for shard in (0..layout.shards.len() as u32).map(ShardId) {
        let group = view.groups.iter().find(|group| group.group == shard.group());
        let is_assigned = layout.holders(shard).any(|node| node == view.node);
        let number = shard.0;
        match group {
            None if is_assigned => return Err(format!("does not hold shard {number}")),
            Some(_) if !is_assigned => return Err(format!("still holds shard {number}")),
            Some(group) if group.leader.is_none() => {
                return Err(format!("knows no leader for shard {number}"));
            }
            Some(group) => {
                let membership = &group.membership;
                // A joint membership is in the middle of a change.
                if membership.is_joint() || membership.voters != layout.replicas_of(shard) {
                    return Err(format!("has other voters for shard {number} than the layout"));
                }
            }
            None => {}
        }
    }
    Ok(())
}

/// The state that a node has of a shard.
struct ShardState {
    node: u16,
    digest: u64,
}

/// Checks that replicas of a shard that have applied the same entries have the same state.
pub(super) fn equal_shards(run: &Evidence<'_>) -> Option<Violation> {
    let mut known: BTreeMap<(ShardId, Index), ShardState> = BTreeMap::new();
    for node in 0..run.testbed.nodes() {
        for (shard, applied, digest) in run.testbed.shards(node) {
            let first = known.entry((shard, applied)).or_insert(ShardState { node, digest });
            if digest != first.digest {
                let nodes = format!("n{} and n{}", first.node + 1, node + 1);
                let states = format!("states of shard {} after entry {}", shard.0, applied.0);
                let problem = format!("{nodes} have different {states}");
                return run.violation(Guarantee::Convergence, problem);
            }
        }
    }
    None
}

/// Checks that exactly one record names each large value of `strong`, and that each named value exists.
pub(super) fn large_values_are_named(run: &Evidence<'_>) -> Option<Violation> {
    (0..run.testbed.nodes()).find_map(|node| {
        let (shard, mismatch) = run.testbed.value_mismatch(node)?;
        let problem = format!("in shard {} of n{}, {mismatch}", shard.0, node + 1);
        run.violation(Guarantee::Convergence, problem)
    })
}

/// Like `intact_shards`, but damage that is still unrepaired is a violation at once.
pub(super) fn repaired(run: &Evidence<'_>) -> Option<Violation> {
    let problem = intact_shards(run.testbed).err()?;
    run.violation(Guarantee::Convergence, problem)
}

/// Checks that no node knows of damage in a shard.
pub(crate) fn intact_shards(testbed: &Testbed) -> Result<(), String> {
    for index in 0..testbed.nodes() {
        if let Some(node) = testbed.node(index)
            && let Some(shard) = node.inspect().damaged_shards().first()
        {
            return Err(format!("n{} has not repaired shard {}", index + 1, shard.0));
        }
    }
    Ok(())
}

/// Whether the tables of any node were damaged.
pub(crate) fn is_damaged(testbed: &Testbed) -> bool {
    testbed.actions().iter().any(|timed| timed.action.damages_table())
}

/// Checks that no node has wrongly taken its data folder for outdated.
///
/// A node that finds acknowledged data missing *renews* its folder: it sets the files aside, and rejoins with a new
/// identity. That may only happen if a fault has really taken data away.
pub(super) fn renewals_are_needed(run: &Evidence<'_>) -> Option<Violation> {
    let is_needless = |&node: &u16| {
        let has_set_folder_aside = run.testbed.outdated_files(node).is_some();
        has_set_folder_aside && !has_lost_data(run.testbed, node)
    };
    let node = (0..run.testbed.nodes()).find(is_needless)?;
    let problem = format!("n{} takes its intact folder for outdated", node + 1);
    run.violation(Guarantee::Recovery, problem)
}

/// Whether a fault has rolled a node's disk back, flipped a bit on it, or spoiled one of its sectors.
fn has_lost_data(testbed: &Testbed, node: u16) -> bool {
    testbed.actions().iter().map(|timed| &timed.action).any(|action| {
        let damages = matches!(action, Action::Flip { .. } | Action::Spoil { .. });
        (action.rolls_back() || damages) && action.node() == Some(node)
    })
}

/// Checks that all owners of each key of `eventual` store the same writes. That includes a delete which was concurrent
/// with a value. A key that is fully deleted may have a tombstone on some owners, and nothing on others.
pub(crate) fn equal(testbed: &Testbed, keys: &[Bytes]) -> Result<(), String> {
    // Without a layout, no key has owners.
    let Some(layout) = testbed.view(0).and_then(|view| view.layout) else {
        return Ok(());
    };

    for key in keys {
        // An owner whose disk has lost the key to damage is left out. It may still answer from memory, and restores the
        // data otherwise.
        let owners = layout.owners(layout.ring.partition_of(key));
        let mut intact_owners = (0..testbed.nodes()).filter(|node| {
            owners.contains(&testbed.node_id(*node)) && !testbed.is_lost(*node, key)
        });
        let Some(first) = intact_owners.next() else { continue };

        let expected = compared_dots(testbed.object(first, key));
        let differing =
            intact_owners.find(|node| compared_dots(testbed.object(*node, key)) != expected);
        if let Some(other) = differing {
            let nodes = format!("n{} and n{}", first + 1, other + 1);
            return Err(format!("{nodes} store different siblings of {}", key.escape_ascii()));
        }
    }
    Ok(())
}

/// The writes in a copy on which the owners must agree, each named by its *dot*. An absent or deleted key has none.
fn compared_dots(object: Option<Object>) -> Vec<Dot> {
    let Some(object) = object.filter(Object::is_live) else { return Vec::new() };
    object.siblings().map(|(dot, _)| dot).collect()
}
