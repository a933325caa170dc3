//! The drill of a *namesake*: a second machine that starts with the name of a member, at another address and with an
//! empty disk. It must be refused, and may take the member's place only after an operator has removed that member.

use std::mem;

use kv_core::model::request::admin::AdminRequest;
use kv_core::model::time::Micros;
use kv_core::storage::disk::memory::MemoryDisk;

use super::cluster::Cluster;
use super::{Verdict, require};
use kv_sim::action::Action;

/// While a member is down, a node with its name starts at another address. The member returns, and is later lost.
pub(super) fn during_restart(cluster: &mut Cluster) -> Verdict {
    let node = cluster.any_node();
    let id = cluster.world.node_id(node);

    // The layout tells the two apart by their addresses, and by the ids of their data folders (*incarnations*).
    let identity_in_layout = |cluster: &Cluster| -> Verdict<_> {
        let layout = cluster.layout()?;
        Ok(layout.members.get(&id).map(|member| (member.incarnation, member.address.clone())))
    };
    let before = identity_in_layout(cluster)?;

    // One simulated machine plays both the member and its namesake, by swapping its disk and its address.
    let mut other_disk = MemoryDisk::default();
    let mut other_address = "elsewhere:7000".into();
    let mut swap_machines = |cluster: &mut Cluster| {
        let machine = cluster.machine(node);
        mem::swap(&mut machine.disk, &mut other_disk);
        mem::swap(&mut machine.address, &mut other_address);
    };

    // The namesake starts while the member is down.
    cluster.act(Action::Crash { node })?;
    let downtime = Micros::from_millis(cluster.rng.below(10_000));
    cluster.run_for(downtime);
    swap_machines(cluster);
    cluster.act(Action::Restart { node })?;
    cluster.wait_until(
        cluster.millis(30_000).plus_latencies(100),
        "the namesake is refused",
        |cluster| cluster.world.node(node).is_some_and(|node| node.inspect().is_namesake()),
    )?;

    // The member returns.
    cluster.act(Action::Crash { node })?;
    swap_machines(cluster);
    cluster.act(Action::Restart { node })?;
    cluster.wait_until_settled()?;
    require!(identity_in_layout(cluster)? == before, "the member has lost its place");
    let is_reported = cluster.running().into_iter().any(|other| reports_namesake(cluster, other));
    require!(is_reported, "no member reports the conflict");

    // The member is lost and removed, so the namesake may take its place.
    cluster.act(Action::Crash { node })?;
    cluster.call_with_retries(&AdminRequest::RemoveMember { node: id, force: true }.into())?;
    cluster.wait_until_settled()?;
    swap_machines(cluster);
    cluster.join_one_by_one(&[node])?;
    let after = identity_in_layout(cluster)?;
    require!(after.is_some() && after != before, "the new machine has not replaced the lost one");
    Ok(())
}

fn reports_namesake(cluster: &Cluster, node: u16) -> bool {
    let Some(clocks) = cluster.world.clocks(node) else { return false };
    let now = clocks.at(cluster.world.now()).mono;
    let report = cluster.world.node(node).and_then(|node| node.inspect().report(now));
    report.is_some_and(|report| !report.namesakes.is_empty())
}
