//! Turns a click on the web page into actions of the simulator: a click on a node switches it off or on, and a click on
//! a *cable*, the link between two nodes, cuts or repairs it. The reader can also make an election timer run out.

use kv_sim::config::refuse;
use kv_sim::{Action, ActionRefused};

use super::cluster::Cluster;
use crate::claim::Claim;
use crate::scene::State;

/// The most other cuts that are made again when one cable of a partition is repaired.
const RENEWED_CUTS_MAX: usize = 100;

/// The actions that stop a node that runs, or start any other.
pub(crate) fn toggle_power(cluster: &Cluster, node: u16) -> Vec<Action> {
    let crash = Action::Crash { node };
    let restart = Action::Restart { node };

    match cluster.state(node) {
        State::Up => vec![crash],
        State::Frozen => vec![Action::Resume { node }],
        State::Removed => vec![Action::Wipe { node }, restart],
        State::Halted if cluster.world.is_up(node) => vec![crash, restart],
        State::Halted | State::Down | State::Silent => vec![restart],
    }
}

/// The action that lets the election timer of a node run out now.
pub(crate) fn time_out(cluster: &Cluster, node: u16) -> Result<Action, ActionRefused> {
    match cluster.group_view(node) {
        Some(view) if cluster.is_awake(node) && view.deadline.is_some() => {
            Ok(Action::TimeOut { node, group: view.group })
        }
        _ => refuse("only a running follower or candidate of a strong key has an election timer"),
    }
}

/// Cuts a link in both directions, or reconnects it. All other links stay as they are.
pub(crate) fn toggle_cable(cluster: &mut Cluster, a: u16, b: u16) -> Result<Claim, ActionRefused> {
    let (clicked, others): (Vec<_>, Vec<_>) =
        cluster.cuts().into_iter().partition(|cut| [(a, b), (b, a)].contains(cut));
    let was_cut = !clicked.is_empty();

    let cut = |(from, to)| Action::Cut { from, to };
    let actions: Vec<Action> = if !was_cut {
        [(a, b), (b, a)].map(cut).into()
    } else if is_partitioned(cluster) {
        if others.len() > RENEWED_CUTS_MAX {
            return refuse("this cable is part of a large partition; repair all cables instead");
        }
        // A partition can only be healed as a whole, so the other links are then cut again.
        [Action::Heal].into_iter().chain(others.into_iter().map(cut)).collect()
    } else {
        clicked.into_iter().map(|(from, to)| Action::Reconnect { from, to }).collect()
    };

    for action in actions {
        cluster.world.act(action)?;
    }
    Ok(Claim::Cable { ends: (a, b), is_cut: !was_cut, is_one_way: false })
}

/// Whether the network has been partitioned since it was last healed.
fn is_partitioned(cluster: &Cluster) -> bool {
    let actions = cluster.world.actions().iter().map(|timed| &timed.action);
    actions
        .rev()
        .take_while(|action| **action != Action::Heal)
        .any(|action| matches!(action, Action::Partition { .. }))
}
