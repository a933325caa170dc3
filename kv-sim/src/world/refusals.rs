//! Decides whether an action is possible, and says why not.
//!
//! The world calls [`check`] before it carries out any action, such as a crash or a cut link. A refused action changes
//! nothing, and does not become part of the run. The reason is for a person who asked for the action. The *nemesis*,
//! which injects random faults, ignores the reason and goes on.

use alloc::format;
use alloc::string::ToString;

use kv_core::model::id::FileId;
use kv_core::storage::disk::Disk;

use crate::testbed::action::{ACTIONS_MAX, Action};
use crate::testbed::clock::Clocks;
use crate::testbed::config::{
    ActionRefused, SimConfig, check_delay, check_disk_delay, check_ratio, refuse,
};
use crate::testbed::{Testbed, machine::Machine};

/// Checks the conditions of an action, if it has any.
pub(super) fn check(testbed: &Testbed, action: &Action) -> Result<(), ActionRefused> {
    if testbed.actions().len() as u64 >= ACTIONS_MAX {
        return refuse(format!(
            "a run can have at most {ACTIONS_MAX} requests and faults; start a new one"
        ));
    }

    let now = testbed.now();
    let nodes = testbed.nodes();
    match action {
        Action::Cut { from, to }
        | Action::Silence { from, to }
        | Action::Reconnect { from, to }
        | Action::Link { from, to, .. } => check_link(testbed, *from, *to, action),
        Action::RefuseDial { node, other } => {
            check_link(testbed, *node, *other, action)?;
            check_node(testbed, *node, action)
        }
        Action::Partition { groups } if groups.len() != usize::from(nodes) => refuse(format!(
            "a partition must name a group for each of the {nodes} nodes, not for {}",
            groups.len()
        )),
        // The cluster must still have a valid size with one more node. The defaults pass all other parts of the check.
        Action::Add => SimConfig { nodes: nodes + 1, ..SimConfig::default() }.check(),
        Action::Bugs(_) if !kv_core::primitives::injected_bugs::IS_SUPPORTED => refuse(
            "this run switches off a rule or alters a constant of the core, which only the page can do; open the link there",
        ),
        Action::Network(network) => network.check(),
        // A message can be lost or delayed only while it is in flight. `find` refuses any other message.
        Action::Lose { message } => testbed.links().find(now, *message).map(drop),
        Action::Delay { message, by } | Action::Reschedule { message, after: by } => {
            testbed.links().find(now, *message)?;
            check_delay(*by)
        }
        Action::Workload(workload) => workload.check(),
        Action::Mix(mix) => check_ratio("share", mix.hot_share),
        Action::CausalShare(share) => check_ratio("causal", *share),
        _ => match action.node() {
            Some(node) => check_node(testbed, node, action),
            None => Ok(()),
        },
    }
}

/// Checks an action that affects one node.
fn check_node(testbed: &Testbed, node: u16, action: &Action) -> Result<(), ActionRefused> {
    let target = machine(testbed, node)?;
    let name = target.name();
    let is_up = testbed.is_up(node);
    let is_paused = testbed.is_paused(node);
    let is_running = is_up && !is_paused;
    let jumps_too_far = |by| {
        let ahead_after_jump = target.clocks.ahead().saturating_add(by);
        ahead_after_jump.saturating_abs() > Clocks::AHEAD_MAX
    };

    // An arm gives the reason for a refusal, or returns the result of a further check.
    let reason = match *action {
        Action::Crash { .. } | Action::Kill { .. } | Action::Stop { .. } if !is_up => {
            format!("{name} is already down")
        }
        Action::Stop { .. } if is_paused => format!("{name} is suspended; resume it first"),
        Action::Restart { .. } if is_up => format!("{name} is running; crash it first"),
        Action::Pause { .. } if is_paused => format!("{name} is already suspended"),
        Action::Pause { .. } if !is_up => {
            format!("{name} is down; only running nodes can be suspended")
        }
        Action::Resume { .. } if !is_paused => format!("{name} is not suspended"),
        Action::Wipe { .. } if target.disk.list().is_ok_and(|files| files.is_empty()) => {
            format!("the disk of {name} is already empty")
        }
        Action::Revert { .. } if !testbed.has_image(node) => {
            format!("there is no image of the disk of {name}")
        }
        Action::FailSync { .. } if !is_up => format!("{name} is down, so no sync can fail"),
        Action::FailWrite { .. } if !is_up => format!("{name} is down, so no write can fail"),
        Action::Misread { .. } if !target.disk.has_tables() => {
            format!("{name} has no tables yet; write more data first")
        }
        Action::Drift { ppm, .. } if ppm.saturating_abs() > Clocks::DRIFT_MAX => {
            format!("a clock can drift by at most {} parts per million", Clocks::DRIFT_MAX)
        }
        Action::TimeOut { .. } if !is_running => {
            format!("{name} is not running, so no timer can run out")
        }
        Action::RefuseDial { .. } if !is_running => {
            format!("{name} is not running, so it dials nobody")
        }
        Action::Jump { by, .. } if jumps_too_far(by) => {
            format!("the clock of {name} can be at most a day off")
        }
        // These actions are requests, and `by` is the node that gets the request.
        Action::Reshard { node: by, .. }
        | Action::Remove { by, .. }
        | Action::AddReplica { by, .. }
            if !testbed.is_up(by) =>
        {
            format!("{} is down; ask a running node", machine(testbed, by)?.name())
        }
        // The node must be up, and its settings must be valid with the changes.
        Action::Set { ref changes, .. } => {
            match target.node().map(|running| running.settings().with(changes)) {
                None => format!("{name} is down; change settings on a running node"),
                Some(Err(error)) => error.to_string(),
                Some(Ok(_)) => return Ok(()),
            }
        }
        Action::Slow { wait, .. } => return check_disk_delay(wait),
        Action::Flip { file, offset, bit, .. } => return check_bit(target, file, offset, bit),
        Action::Shorten { file, offset, .. } | Action::Spoil { file, offset, .. } => {
            // The byte exists if its first bit does.
            return check_bit(target, file, offset, 0);
        }
        _ => return Ok(()),
    };
    refuse(reason)
}

/// Checks an action that affects the link from one node to another.
fn check_link(testbed: &Testbed, from: u16, to: u16, action: &Action) -> Result<(), ActionRefused> {
    let source = machine(testbed, from)?.name();
    let target = machine(testbed, to)?.name();
    let link = format!("the link from {source} to {target}");

    let reason = match action {
        _ if from == to => format!("{source} has no link to itself"),
        Action::Cut { .. } | Action::Silence { .. } if testbed.is_cut(from, to) => {
            format!("{link} is already cut")
        }
        Action::Reconnect { .. } if !testbed.is_cut(from, to) => format!("{link} is not cut"),
        Action::Reconnect { .. } if testbed.links().is_partitioned(from, to) => {
            format!("a partition separates {source} and {target}; heal the network instead")
        }
        // `own` has the settings of this one link. `None` removes them.
        Action::Link { own: None, .. } if testbed.link_config(from, to).is_none() => {
            format!("{link} already uses the settings of the network")
        }
        Action::Link { own: Some(own), .. } => return own.check(),
        _ => return Ok(()),
    };
    refuse(reason)
}

/// Checks that a file on the machine's disk has this bit.
fn check_bit(machine: &Machine, file: FileId, offset: u64, bit: u8) -> Result<(), ActionRefused> {
    let name = machine.name();
    match machine.disk.len(file) {
        Ok(length) if offset < length && bit < 8 => Ok(()),
        Ok(length) => refuse(format!(
            "{file} of {name} has no bit {bit} in byte {offset}: it has {length} bytes of 8 bits, both counted from 0"
        )),
        Err(_) => refuse(format!("{name} has no such file: {file}")),
    }
}

/// The machine of a node, if the run has such a node.
fn machine(testbed: &Testbed, node: u16) -> Result<&Machine, ActionRefused> {
    testbed.machines().get(usize::from(node)).ok_or_else(|| {
        // Names count from 1, and indices from 0.
        let missing = u32::from(node) + 1;
        ActionRefused(format!("there is no node n{missing}; the last one is n{}", testbed.nodes()))
    })
}
