//! A drill of users and rights: a node that has missed a change of the users must not vouch for its old ones.
//!
//! Each node checks rights with its own copy of the users. The drill asks a node how sure it is of that copy. The copy
//! is *current* if no member that the node can reach has a later one. It is *confirmed* if it has every change that was
//! acknowledged, which only a node that reaches a majority can know.

use kv_core::model::auth::{AuthChange, Hidden};
use kv_core::model::request::admin::{AdminRequest, Certainty};

use super::cluster::Cluster;
use super::{Verdict, require};
use kv_sim::action::Action;

/// A node is stopped, cut off and paused in turn, and each time misses a new user.
pub(super) fn missed_users(cluster: &mut Cluster) -> Verdict {
    let node = cluster.any_node();
    let isolation = cluster.isolation_of(node);
    miss_user(cluster, node, "user-0", &Action::Crash { node }, Action::Restart { node })?;
    miss_user(cluster, node, "user-1", &isolation, Action::Heal)?;
    miss_user(cluster, node, "user-2", &Action::Pause { node }, Action::Resume { node })
}

/// Creates a user while a node has a fault. After the repair, the node may call its users current only if it has the
/// new one.
fn miss_user(
    cluster: &mut Cluster,
    node: u16,
    name: &str,
    fault: &Action,
    repair: Action,
) -> Verdict {
    cluster.act(fault.clone())?;
    cluster.run_for(cluster.millis(10_000).plus_latencies(30));

    // Nobody logs in here, so any bytes will do to sign the user's tokens.
    let token_key = Hidden([7; 32]);
    let user = AuthChange::User {
        name: name.into(),
        password: None,
        key: token_key,
        roles: None,
        is_new: true,
    };
    let other = (node + 1) % cluster.setup.nodes;
    cluster.call_until_done(other, &AdminRequest::ChangeAuth(user).into())?;

    let is_cut_off = matches!(repair, Action::Heal);
    if is_cut_off {
        // A node that reaches nobody knows of no later users, so it goes on serving. But it cannot confirm them.
        require!(vouches(cluster, node, Certainty::Current)?, "a lone node serves nobody");
        require!(!vouches(cluster, node, Certainty::Confirmed)?, "a lone node confirms users");
    }

    cluster.act(repair)?;
    if is_cut_off {
        // Run event by event until the node reaches a member besides itself, so that the check below comes at once.
        let limit = cluster.world.now() + cluster.millis(30_000).plus_latencies(100);
        while cluster.world.view(node).is_some_and(|view| view.reachable().len() == 1) {
            let time_after_step = cluster.world.step();
            require!(time_after_step < limit, "n{} stays alone", node + 1);
        }
    }

    require!(vouches(cluster, node, Certainty::Current)?, "no current users after {fault:?}");
    let layout = cluster.world.view(node).and_then(|view| view.layout);
    let has_user = layout.is_some_and(|layout| layout.auth.users.contains_key(name));
    require!(has_user, "n{} calls old users current after {fault:?}", node + 1);

    cluster.wait_until_settled()?;
    require!(vouches(cluster, node, Certainty::Confirmed)?, "no confirmed users after {fault:?}");
    Ok(())
}

/// Whether a node vouches for its users with this certainty.
fn vouches(cluster: &mut Cluster, node: u16, certainty: Certainty) -> Verdict<bool> {
    Ok(cluster.call(node, AdminRequest::CheckUsers(certainty).into())?.is_ok())
}
