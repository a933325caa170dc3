//! Namesakes: a machine with the name of a member takes its place only after an operator has removed that member.

use core::mem;

use kv_core::model::request::admin::AdminRequest;
use kv_core::storage::disk::memory::MemoryDisk;

use super::cluster::Cluster;
use super::{Verdict, require};
use crate::testbed::action::Action;

/// While a member is down, a node with its name starts at another address. The member returns, and is later lost.
pub(super) fn during_restart(cluster: &mut Cluster) -> Verdict {
    let node = cluster.any_node();
    let id = cluster.world.node_id(node);
    let member = |cluster: &Cluster| {
        cluster
            .layout()
            .map(|layout| layout.members.get(&id).map(|it| (it.incarnation, it.address.clone())))
    };
    let before = member(cluster)?;
    // The two machines take turns in the place of one.
    let mut other = (MemoryDisk::default(), "elsewhere:7000".into());
    let mut swap = |cluster: &mut Cluster| {
        let machine = cluster.machine(node);
        mem::swap(&mut machine.disk, &mut other.0);
        mem::swap(&mut machine.address, &mut other.1);
    };

    cluster.act(Action::Crash { node })?;
    let silence = cluster.rng.below(10_000);
    cluster.run_for(cluster.span(silence, 0));
    swap(cluster);
    cluster.act(Action::Restart { node })?;
    cluster.wait(cluster.span(30_000, 100), "the namesake is refused", |it| {
        it.world.node(node).is_some_and(|it| it.inspect().is_namesake())
    })?;
    cluster.act(Action::Crash { node })?;
    swap(cluster);
    cluster.act(Action::Restart { node })?;
    cluster.settle()?;
    require!(member(cluster)? == before, "the member has lost its place");
    let names_conflict = |other: u16| {
        let now = cluster.world.clocks(other)?.at(cluster.world.now()).mono;
        cluster.world.node(other)?.inspect().report(now).map(|report| !report.namesakes.is_empty())
    };
    require!(
        cluster.running().into_iter().filter_map(names_conflict).any(|it| it),
        "no member reports the conflict"
    );

    cluster.act(Action::Crash { node })?;
    cluster.insist(&AdminRequest::RemoveMember { node: id, force: true }.into())?;
    cluster.settle()?;
    swap(cluster);
    cluster.join_one_by_one(&[node])?;
    let after = member(cluster)?;
    require!(after.is_some() && after != before, "the new machine has not replaced the lost one");
    Ok(())
}
