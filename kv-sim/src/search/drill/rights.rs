//! Current rights: a node that has missed a change of the users does not vouch for its old ones.

use alloc::format;

use kv_core::model::auth::{AuthChange, Hidden};
use kv_core::model::request::admin::{AdminRequest, Certainty};

use super::cluster::Cluster;
use super::{Verdict, require};
use crate::testbed::action::Action;

/// A node is stopped, cut off and paused in turn, and each time misses a new user.
pub(super) fn missed_users(cluster: &mut Cluster) -> Verdict {
    let node = cluster.any_node();
    let groups = (0..cluster.world.nodes()).map(|other| u8::from(other == node)).collect();
    for (round, (fault, repair)) in [
        (Action::Crash { node }, Action::Restart { node }),
        (Action::Partition { groups }, Action::Heal),
        (Action::Pause { node }, Action::Resume { node }),
    ]
    .into_iter()
    .enumerate()
    {
        let (name, is_cut_off) = (format!("user-{round}"), matches!(repair, Action::Heal));
        cluster.act(fault.clone())?;
        cluster.run_for(cluster.span(10_000, 30));
        let key = Hidden([7; 32]);
        let user =
            AuthChange::User { name: name.clone(), password: None, key, roles: None, is_new: true };
        let other = (node + 1) % cluster.setup.nodes;
        cluster.call_until_done(other, &AdminRequest::ChangeAuth(user).into())?;
        if is_cut_off {
            require!(passes(cluster, node, Certainty::Current)?, "a lone node serves nobody");
            require!(!passes(cluster, node, Certainty::Confirmed)?, "a lone node confirms users");
        }
        cluster.act(repair)?;
        let limit = cluster.world.now() + cluster.span(30_000, 100);
        while is_cut_off && cluster.world.view(node).is_some_and(|it| it.reachable().len() == 1) {
            require!(cluster.world.step() < limit, "n{} stays alone", node + 1);
        }
        require!(passes(cluster, node, Certainty::Current)?, "no current users after {fault:?}");
        let layout = cluster.world.view(node).and_then(|view| view.layout);
        require!(
            layout.is_some_and(|layout| layout.auth.users.contains_key(&name)),
            "n{} calls old users current after {fault:?}",
            node + 1
        );
        cluster.settle()?;
        require!(
            passes(cluster, node, Certainty::Confirmed)?,
            "no confirmed users after {fault:?}"
        );
    }
    Ok(())
}

fn passes(cluster: &mut Cluster, node: u16, certainty: Certainty) -> Verdict<bool> {
    Ok(cluster.call(node, AdminRequest::CheckUsers(certainty).into())?.is_ok())
}
