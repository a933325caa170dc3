//! Drills of succession: a leader whose process has ended is replaced before any election timeout, and one that still
//! runs is not.
//!
//! When a process ends, the next attempt to connect to it (a *dial*) is refused. Followers take that as a hint to elect
//! a successor at once. The hint can be false, so it must not depose a leader that the others still hear.

use bytes::Bytes;
use kv_core::model::Keyspace;
use kv_core::model::id::{GroupId, ShardId, Term};
use kv_core::model::time::Micros;

use super::cluster::Cluster;
use super::keyspace::{key, put};
use super::{Verdict, require};
use kv_sim::action::Action;
use kv_sim::clients::mixed::one_of;

/// A leader's process ends, with or without writes under way. A successor must lead within 150 ms and a few round
/// trips.
pub(super) fn killed_leader(cluster: &mut Cluster) -> Verdict {
    let (group, old_leader) = await_steady_leader(cluster)?;
    let writes = one_of(&[0, 20], &mut cluster.rng);
    for number in 0..writes {
        cluster.send(old_leader, put(Keyspace::Strong, key(number), Bytes::new()));
        cluster.run_for(Micros(cluster.latencies(1).0 / 10));
    }

    if cluster.rng.below(2) == 0 {
        // The process is killed, and all others learn of that at once.
        cluster.act(Action::Kill { node: old_leader })?;
    } else {
        // The machine loses power, and the others have their dials refused one after the other.
        cluster.act(Action::Crash { node: old_leader })?;
        cluster.run_for(cluster.latencies(1));
        for node in cluster.running() {
            let pause = Micros(cluster.rng.below(20_000));
            cluster.run_for(pause);
            cluster.act(Action::RefuseDial { node, other: old_leader })?;
        }
    }

    cluster.wait_until(cluster.millis(150).plus_latencies(8), "a successor leads", |cluster| {
        cluster.leader(group).is_ok()
    })
}

/// The link between a leader and one follower breaks again and again, and each time a dial is refused. No election may
/// follow, so the leader's term must stay the same.
pub(super) fn false_hints(cluster: &mut Cluster) -> Verdict {
    let (group, leader) = await_steady_leader(cluster)?;
    let term_before = term(cluster, leader, group);
    let layout = cluster.layout()?;
    let follower = layout
        .holders(ShardId(0))
        .map(|id| cluster.index_of(id))
        .find(|node| *node != leader)
        .ok_or("the leader is alone")?;

    for _ in 0..12 {
        cluster.act(Action::RefuseDial { node: follower, other: leader })?;
        let pause = Micros(cluster.rng.below(cluster.millis(600).plus_latencies(4).0));
        cluster.run_for(pause);
    }

    cluster.run_for(cluster.millis(3_000).plus_latencies(10));
    require!(
        term(cluster, leader, group) == term_before,
        "n{} has deposed its leader",
        follower + 1
    );
    Ok(())
}

/// The group of the first shard and its leader. Waits until the leaders are spread over the members, so that no
/// handover for balance disturbs the drill.
fn await_steady_leader(cluster: &mut Cluster) -> Verdict<(GroupId, u16)> {
    cluster.run_for(cluster.millis(12_000).plus_latencies(20));
    let group = ShardId(0).group();
    Ok((group, cluster.leader(group)?))
}

fn term(cluster: &Cluster, node: u16, group: GroupId) -> Option<Term> {
    let view = cluster.world.view(node)?;
    let state = view.groups.iter().find(|state| state.group == group)?;
    Some(state.term)
}
