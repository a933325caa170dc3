//! Drills of a move that cannot end, because members are down. The diagnosis must say what requests get, and a newcomer
//! that has stopped halfway must cost no availability.

use kv_core::model::Keyspace;
use kv_core::model::settings::Setting;

use super::cluster::{Cluster, FIRST_NODE, LONGEST_WAIT};
use super::keyspace::ValueBytes;
use super::safe_to_stop::working_parts;
use super::{Verdict, require};
use kv_sim::action::Action;
use kv_sim::clients::mixed::one_of;

/// The position of `eventual` in the services of a diagnosis.
const EVENTUAL: usize = 0;

/// A newcomer stops before it has its keys, and then another member does. All partitions must go on working.
pub(super) fn failed_join(cluster: &mut Cluster) -> Verdict {
    cluster.put_keys(Keyspace::Eventual, 0..200, ValueBytes(4_000))?;
    cluster.change_setting(Setting::MoveBytesPerSecond, 1 << 10)?;
    let newcomer = admit_spare(cluster)?;
    cluster.act(Action::Crash { node: newcomer })?;
    let member = cluster.any_node();
    cluster.act(Action::Crash { node: member })?;

    let failing = require_true_status(cluster)?;
    require!(failing == 0, "{failing} partitions fail without the newcomer and n{}", member + 1);
    Ok(())
}

/// A member is down while another one joins or refills, so only some partitions arrive. Then up to two more stop.
pub(super) fn with_members_down(cluster: &mut Cluster) -> Verdict {
    cluster.put_keys(Keyspace::Eventual, 0..100, ValueBytes(20))?;
    for setting in [Setting::ReadQuorum, Setting::WriteQuorum] {
        let quorum = one_of(&[1, 2, 2, 2, 3], &mut cluster.rng);
        cluster.change_setting(setting, quorum)?;
    }

    let down = cluster.any_node();
    cluster.act(Action::Crash { node: down })?;
    // The metadata group must keep its majority without two members, or it could not admit the refilling one.
    let may_refill = cluster.setup.nodes >= 5;
    if may_refill && cluster.rng.below(2) == 0 {
        let node = cluster.any_node();
        cluster.act(Action::Wipe { node })?;
        cluster.act(Action::Restart { node })?;
    } else {
        admit_spare(cluster)?;
    }
    cluster.run_for(cluster.millis(20_000).plus_latencies(200));
    require_true_status(cluster)?;

    for _ in 0..2 {
        let node = cluster.any_node();
        cluster.act(Action::Crash { node })?;
        require_true_status(cluster)?;
    }
    Ok(())
}

/// Starts the spare machine, and waits until all running nodes know it as a member. Returns its index.
fn admit_spare(cluster: &mut Cluster) -> Verdict<u16> {
    let spare = cluster.start_spare(FIRST_NODE)?;
    let id = cluster.world.node_id(spare);
    cluster.wait_until(LONGEST_WAIT, "the newcomer is a member", |cluster| {
        cluster
            .live_nodes()
            .all(|node| node.layout().is_some_and(|layout| layout.members.contains_key(&id)))
    })?;
    Ok(spare)
}

/// Requires that the diagnosis counts exactly those partitions as unreadable and unwritable in which requests fail.
/// Returns the greater of the two numbers.
fn require_true_status(cluster: &mut Cluster) -> Verdict<u64> {
    let working = working_parts(cluster)?;
    let observer = cluster.any_node();
    let diagnosis = cluster.world.diagnosis(observer).ok_or("a member gives no diagnosis")?;
    let service = &diagnosis.services[EVENTUAL];

    for (is_write, said_to_fail) in [(false, service.unreadable), (true, service.unwritable)] {
        let parts =
            working.iter().filter(|part| part.service == EVENTUAL && part.is_write == is_write);
        let failing = service.parts - parts.count() as u64;
        let requests = if is_write { "writes" } else { "reads" };
        require!(
            failing == said_to_fail,
            "{requests} fail in {failing} partitions, but: {service:?}"
        );
    }
    Ok(service.unreadable.max(service.unwritable))
}
