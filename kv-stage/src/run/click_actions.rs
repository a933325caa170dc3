//! What a click on a node or on a cable does.

use kv_sim::config::refuse;
use kv_sim::{Action, ActionRefused};

use super::cluster::Cluster;
use crate::claim::Claim;
use crate::scene::State;

/// The actions that stop a node that runs, or start any other.
pub(crate) fn power(cluster: &Cluster, node: u16) -> Vec<Action> {
    let (crash, restart) = (Action::Crash { node }, Action::Restart { node });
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
    match cluster.group(node).filter(|it| cluster.is_awake(node) && it.deadline.is_some()) {
        Some(view) => Ok(Action::TimeOut { node, group: view.group }),
        None => {
            refuse("only a running follower or candidate of a strong key has an election timer")
        }
    }
}

/// Cuts a link in both directions, or reconnects it. All other links stay as they are.
pub(crate) fn toggle(cluster: &mut Cluster, a: u16, b: u16) -> Result<Claim, ActionRefused> {
    let (own, others): (Vec<_>, Vec<_>) =
        cluster.cuts().into_iter().partition(|cut| [(a, b), (b, a)].contains(cut));
    let was_cut = !own.is_empty();
    let mut since_healed =
        cluster.world.actions().iter().rev().take_while(|it| it.action != Action::Heal);
    let cut = |(from, to)| Action::Cut { from, to };
    let actions: Vec<Action> = if !was_cut {
        [(a, b), (b, a)].map(cut).into()
    } else if since_healed.any(|it| matches!(it.action, Action::Partition { .. })) {
        if others.len() > 100 {
            return refuse("this cable is part of a large partition; repair all cables instead");
        }
        // A partition can only be healed as a whole.
        [Action::Heal].into_iter().chain(others.into_iter().map(cut)).collect()
    } else {
        own.into_iter().map(|(from, to)| Action::Reconnect { from, to }).collect()
    };
    for action in actions {
        cluster.world.act(action)?;
    }
    Ok(Claim::Cable { ends: (a, b), is_cut: !was_cut, is_one_way: false })
}
