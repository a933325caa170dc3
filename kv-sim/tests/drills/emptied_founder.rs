//! The drills in which the first node of a cluster loses its folder, and is started as it was the first time: without a
//! list of founders, and without a member to join.
//!
//! A [`Ledger`] records the writes of the real cluster. No node may call one of their keys absent.

use kv_core::model::request::admin::AdminRequest;
use kv_core::model::time::Micros;

use super::cluster::{Cluster, FIRST_NODE, LONGEST_WAIT};
use super::keyspace::{KEYSPACES, get, key, put};
use super::ledger::Ledger;
use super::repair::let_members_save_progress;
use super::{Verdict, require};
use kv_sim::action::Action;
use kv_sim::clients::mixed::one_of;

/// The other members are running, so the founder must rejoin, and never have a cluster of its own.
pub(super) fn among_members(cluster: &mut Cluster) -> Verdict {
    let ledger = write_and_empty_founder(cluster)?;
    let real = cluster.layout()?.cluster;
    let downtime = Micros::from_millis(cluster.rng.below(10_000));
    cluster.run_for(downtime);

    cluster.act(Action::Restart { node: FIRST_NODE })?;
    let cluster_of_founder = |cluster: &Cluster| cluster.world.node(FIRST_NODE)?.hello().cluster;
    cluster.wait_until(LONGEST_WAIT, "the founder has a cluster", |cluster| {
        cluster_of_founder(cluster).is_some()
    })?;
    require!(cluster_of_founder(cluster) == Some(real), "the founder has a second cluster");

    ledger.require_none_absent(cluster, FIRST_NODE)?;
    cluster.wait_until_settled()?;
    ledger.require_all(cluster)
}

/// The other members are down, so the founder cannot know of them. When they return, it must rejoin if it is still
/// empty, and otherwise serve no keys.
pub(super) fn before_members(cluster: &mut Cluster) -> Verdict {
    let ledger = write_and_empty_founder(cluster)?;
    let others = cluster.running();
    cluster.crash_each(&others)?;
    cluster.act(Action::Restart { node: FIRST_NODE })?;
    cluster
        .wait_until(LONGEST_WAIT, "the founder serves", |cluster| cluster.is_ready(FIRST_NODE))?;

    let takes_write = cluster.rng.below(2) == 0;
    if takes_write {
        let keyspace = one_of(&KEYSPACES, &mut cluster.rng);
        cluster.call_with_retries_at(FIRST_NODE, &put(keyspace, key(0), key(0)))?;
    }

    cluster.start_each(&others)?;
    if takes_write {
        require_refusals_until_removal(cluster, &others)?;
        cluster.act(Action::Wipe { node: FIRST_NODE })?;
        cluster.machine(FIRST_NODE).starts_as_first = false;
        cluster.act(Action::Restart { node: FIRST_NODE })?;
    }
    cluster.wait_until_settled()?;
    ledger.require_all(cluster)
}

/// A founder with keys of its own serves nothing, even after a restart, until the real cluster has dropped its name.
fn require_refusals_until_removal(cluster: &mut Cluster, others: &[u16]) -> Verdict {
    cluster.wait_until(
        cluster.millis(1_000).plus_latencies(10),
        "the founder stops",
        |cluster| !cluster.is_ready(FIRST_NODE),
    )?;
    require_refusals(cluster)?;
    cluster.crash_and_restart(FIRST_NODE)?;
    require_refusals(cluster)?;

    let node = cluster.world.node_id(FIRST_NODE);
    cluster.call_until_done(others[0], &AdminRequest::RemoveMember { node, force: true }.into())?;
    cluster.wait_until(LONGEST_WAIT, "the founder serves its own cluster", |cluster| {
        cluster.is_ready(FIRST_NODE)
    })
}

fn require_refusals(cluster: &mut Cluster) -> Verdict {
    for keyspace in KEYSPACES {
        let outcome = cluster.call(FIRST_NODE, get(keyspace, key(0)))?;
        require!(outcome.is_err(), "the second cluster serves {keyspace:?}");
    }
    Ok(())
}

/// Writes keys, and then wipes the founder. Returns the writes that the other folders hold.
fn write_and_empty_founder(cluster: &mut Cluster) -> Verdict<Ledger> {
    // Members must reach the founder while it listens.
    cluster.start_over_with(cluster.setup.with_max_latency_ms(40))?;
    let mut ledger = Ledger::default();
    ledger.write_more(cluster)?;
    let_members_save_progress(cluster);

    cluster.machine(FIRST_NODE).starts_as_first = true;
    cluster.act(Action::Wipe { node: FIRST_NODE })?;
    let folders: Vec<Ledger> =
        cluster.running().into_iter().map(|node| ledger.held_by(cluster, node)).collect();
    ledger.keep_what_is_on(&folders);
    Ok(ledger)
}
