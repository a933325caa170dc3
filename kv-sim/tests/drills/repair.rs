//! Drills of repairs. Their faults go beyond what a cluster survives by itself, so an operator has to act, and the
//! repair must not lose more than the fault did.
//!
//! An *image* is an earlier state of a data folder, to which the folder can revert. A folder that has thereby lost
//! acknowledged writes is *outdated*. A [`Ledger`] records the writes that must survive: those that some folder still
//! holds. The simulated operator follows the advice in the nodes' status. Most often that is to run `kv recover`, which
//! rebuilds the Raft groups from one node, the *survivor*.
//!
//! A wait such as `cluster.millis(400).plus_latencies(10)` lasts 400 ms, plus ten times the longest latency of a
//! message in this run.

use bytes::Bytes;
use kv_core::model::Keyspace;
use kv_core::model::id::ShardId;
use kv_core::model::time::Micros;
use kv_core::node::Node;

use super::cluster::Cluster;
use super::keyspace::{KEYSPACES, get, key, put, value_in};
use super::ledger::Ledger;
use super::recovery::{recover, require_service};
use super::rollback::{require_values, write_keys_through};
use super::{Verdict, advice, require};
use kv_sim::action::Action;

const N1: u16 = 0;
const N2: u16 = 1;
const N3: u16 = 2;

/// The time that a cluster with a fast network gets to react to a step of a drill.
const REACTION_TIME: Micros = Micros::from_millis(2_000);

/// How many times the operator asks a node for advice before giving up.
const TURNS_MAX: usize = 40;

/// How long the operator goes on with a repair.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Until {
    /// All nodes are members again. Data may still be moving.
    AllAreMembers,
    /// All nodes are ready members, and no data moves.
    Settled,
}

/// Two of three nodes go back in time, and take writes until the third returns. The operator chooses either history.
pub(super) fn two_histories(cluster: &mut Cluster) -> Verdict {
    cluster.start_over_with(cluster.setup.with_three_nodes())?;
    let mut kept = write_keys_through(cluster, N1, &KEYSPACES, 0..8)?;
    let_writes_spread(cluster);
    take_images_of_n1_and_n2(cluster)?;

    // Only n3 will keep this history.
    let old_history = write_keys_through(cluster, N1, &KEYSPACES, 8..16)?;
    let_members_save_progress(cluster);
    cluster.act(Action::Crash { node: N3 })?;

    // The other two nodes write a new history, which lacks the old one.
    restart_n1_and_n2_from_images(cluster)?;
    let new_history = Vec::from_iter(
        (16..32).flat_map(|number| KEYSPACES.map(|keyspace| (keyspace, key(number)))),
    );
    for (keyspace, key) in &new_history {
        cluster.call_with_retries(&put(*keyspace, key.clone(), key.clone()))?;
    }

    cluster.act(Action::Restart { node: N3 })?;
    cluster.wait_until(
        cluster.millis(10_000).plus_latencies(40),
        "the status names the recovery",
        |cluster| advice::given_by(cluster, N3).contains("stop n3, run kv recover"),
    )?;

    // The node that the operator recovers decides which history is chosen.
    let (node, chosen, other) = if cluster.rng.below(2) == 0 {
        (N3, old_history, new_history)
    } else {
        (N1, new_history, old_history)
    };
    advice::recover_at(cluster, node)?;
    cluster.wait_until_settled()?;

    // `strong` can keep only the chosen history. The other two keyspaces must keep the writes of both.
    kept.extend(chosen);
    kept.extend(other.into_iter().filter(|(keyspace, _)| *keyspace != Keyspace::Strong));
    require_values(cluster, &kept)?;
    require_service(cluster)
}

/// The operator recovers two nodes separately. The first recovery keeps no other member, while the second keeps the
/// first node. The two must end up in the same era, that is, follow the same recovery, or the status must name the
/// conflict.
pub(super) fn two_recoveries(cluster: &mut Cluster) -> Verdict {
    start_over_with_three_fast_nodes(cluster)?;
    cluster.crash_each(&[N1, N2, N3])?;
    let no_other_member = [].into();
    recover(cluster, N1, &no_other_member)?;
    let only_n1 = [cluster.world.node_id(N1)].into();
    recover(cluster, N2, &only_n1)?;
    cluster.wait_until(
        Micros::from_millis(10_000),
        "the two agree, or the status says why not",
        |cluster| {
            let era =
                |node| cluster.world.node(node).and_then(Node::layout).map(|layout| layout.era());
            era(N1) == era(N2) || advice::given_by(cluster, N2).contains("Stray copy")
        },
    )
}

/// Two or three nodes found a second cluster on empty folders. Then the `keeper` node returns on its folder of the
/// first cluster. The second cluster must stop serving, and the repair must keep the data of the first.
pub(super) fn second_cluster(cluster: &mut Cluster) -> Verdict {
    cluster.start_over_with(cluster.setup.with_three_nodes().with_max_latency_ms(40))?;
    let mut ledger = Ledger::default();
    let keeper = cluster.any_node();
    ledger.write_more(cluster)?;
    let_writes_spread(cluster);
    // Only the folder of `keeper` will survive, so only the writes that it holds are required.
    ledger.keep_what_is_on(&[ledger.held_by(cluster, keeper)]);
    cluster.act(Action::Crash { node: keeper })?;

    // The other two nodes lose their folders, and found the second cluster. In half of the runs, `keeper` joins it on
    // an empty folder, before it gets its original folder back.
    let emptied = cluster.running();
    let original_folder = cluster.machine(keeper).disk.clone();
    let joins_second_cluster = cluster.rng.below(2) == 0;
    cluster.wipe_each(&emptied)?;
    cluster.start_each(&emptied)?;
    if joins_second_cluster {
        cluster.act(Action::Wipe { node: keeper })?;
        cluster.join_one_by_one(&[keeper])?;
        cluster.act(Action::Crash { node: keeper })?;
        cluster.machine(keeper).disk = original_folder;
    } else {
        cluster.wait_until_settled()?;
    }

    cluster.crash_and_restart(emptied[0])?;
    cluster.act(Action::Restart { node: keeper })?;
    cluster.run_for(cluster.millis(2_000).plus_latencies(20));
    require!(!emptied.iter().any(|node| cluster.is_ready(*node)), "the second cluster is ready");
    repair(cluster, &ledger, Until::Settled)?;
    ledger.require_all(cluster)
}

/// The only intact member, the *witness*, has missed writes, which only an outdated folder still holds.
pub(super) fn lagging_witness(cluster: &mut Cluster) -> Verdict {
    start_over_with_three_fast_nodes(cluster)?;
    let mut ledger = Ledger::default();
    ledger.write_more(cluster)?;

    // n3 misses the next writes.
    cluster.act(Action::Crash { node: N3 })?;
    cluster.run_for(Micros::from_millis(10_000));
    ledger.write_more(cluster)?;
    cluster.run_for(REACTION_TIME);

    // The lost writes go to a copy of the ledger, so they are not required later.
    leave_only_n3_intact(cluster, |cluster| ledger.clone().write_more(cluster))?;

    repair(cluster, &ledger, Until::Settled)?;
    ledger.require_all(cluster)
}

/// The only intact member has missed a write of `causal`, and gets it long after the other keyspaces are repaired.
pub(super) fn slow_causal_copy(cluster: &mut Cluster) -> Verdict {
    start_over_with_three_fast_nodes(cluster)?;

    // n3 misses a large value.
    cluster.act(Action::Crash { node: N3 })?;
    let value = Bytes::from(vec![7; 900_000]);
    cluster.call_expecting_ok(N1, put(Keyspace::Causal, key(0), value.clone()))?;

    let lost_write = put(Keyspace::Strong, key(0), key(0));
    leave_only_n3_intact(cluster, |cluster| cluster.call_with_retries(&lost_write).map(drop))?;
    cluster.run_for(REACTION_TIME);
    advice::recover_at(cluster, N3)?;

    // n3 has no room for the value. A read there may fail, but must not find the key absent.
    cluster.act(Action::Fill { node: N3, free: 500_000 })?;
    cluster.run_for(Micros::from_millis(5_000));
    let read = cluster.call(N3, get(Keyspace::Causal, key(0)))?;
    let is_absent = read.is_ok_and(|reply| value_in(&reply).is_none());
    require!(!is_absent, "n3 says that a key of n1 is absent");

    cluster.act(Action::Free { node: N3 })?;
    cluster.wait_until_settled()?;
    cluster.require_value(Keyspace::Causal, &key(0), Some(&value))
}

/// After a recovery, the survivor loses its folder too, while the others are getting its shards.
pub(super) fn survivor_lost(cluster: &mut Cluster) -> Verdict {
    start_over_with_three_fast_nodes(cluster)?;
    let mut ledger = Ledger::default();
    ledger.write_more(cluster)?;

    // In half of the runs, large values make a snapshot take several chunks.
    let large_values = if cluster.rng.below(2) == 0 { 0 } else { 6 };
    for number in 0..large_values {
        // The tag `{large}` puts all these keys into one shard.
        let key = format!("{{large}}{number}").into();
        cluster.call_with_retries(&put(Keyspace::Strong, key, vec![7; 150_000].into()))?;
    }
    cluster.run_for(REACTION_TIME);

    // The folders of n1 and n2 become outdated, so n3 is the survivor.
    take_images_of_n1_and_n2(cluster)?;
    write_keys_through(cluster, N3, &KEYSPACES, 100..104)?;
    restart_n1_and_n2_from_images(cluster)?;
    cluster.run_for(REACTION_TIME);
    advice::recover_at(cluster, N3)?;

    // Each recovery begins a new era of the shard. Before the first one, the era is 0.
    let knows_recovery =
        |node: &Node| node.layout().is_some_and(|layout| layout.era_of(ShardId(0)).0 > 0);
    cluster.wait_until(Micros::from_millis(20_000), "the shards are recovered", |cluster| {
        cluster.live_nodes().all(knows_recovery)
    })?;

    // The survivor's folder is lost at a random point of the transfer.
    let moment = Micros(cluster.rng.below(cluster.millis(30).plus_latencies(20).0));
    cluster.run_for(moment);
    cluster.act(Action::Wipe { node: N3 })?;
    cluster.crash_and_restart(N1)?;
    cluster.crash_and_restart(N2)?;
    cluster.act(Action::Restart { node: N3 })?;
    repair(cluster, &ledger, Until::Settled)?;
    ledger.require_all(cluster)
}

/// Follows the advice of the status. Meanwhile, no node may answer that a key of the ledger is absent. Returns how many
/// commands the operator has run.
pub(super) fn repair(cluster: &mut Cluster, ledger: &Ledger, until: Until) -> Verdict<u32> {
    // The members need a moment to compare their folders, and to notice which are outdated.
    cluster.run_for(cluster.millis(400).plus_latencies(10));

    // The operator asks the nodes in turn, beginning with a random one.
    let nodes = cluster.running();
    let first = usize::from(cluster.any_node());
    let mut commands = 0;
    for node in nodes.into_iter().cycle().skip(first).take(TURNS_MAX) {
        ledger.require_none_absent(cluster, node)?;
        let start_failure = (0..cluster.world.nodes()).find_map(|node| cluster.world.failure(node));
        require!(start_failure.is_none(), "a node does not start: {start_failure:?}");

        let is_settled = || cluster.views().all(|view| cluster.is_settled(&view));
        let is_repaired = match until {
            Until::AllAreMembers => are_all_members(cluster),
            Until::Settled => are_all_members(cluster) && is_settled(),
        };
        if is_repaired {
            return Ok(commands);
        }

        let ran_command = advice::follow(cluster, node)?;
        if ran_command {
            commands += 1;
        }
    }

    let status_of =
        |node| (cluster.world.node(node).map(Node::readiness), advice::given_by(cluster, node));
    let statuses = Vec::from_iter(cluster.running().into_iter().map(status_of));
    Err(format!("{commands} commands do not help: {statuses:?}"))
}

/// Whether each running node has a layout, and is a member in the newest one with its current incarnation.
fn are_all_members(cluster: &Cluster) -> bool {
    let newest = cluster.layout().ok();
    cluster.live_nodes().all(|node| {
        let hello = node.hello();
        node.layout().is_some()
            && newest.as_ref().is_some_and(|layout| layout.is_member(hello.node, hello.incarnation))
    })
}

/// Waits until tombstones are removed, and members have saved how far the other folders have got.
pub(super) fn let_members_save_progress(cluster: &mut Cluster) {
    cluster.run_for(cluster.millis(7_000).plus_latencies(20));
}

fn let_writes_spread(cluster: &mut Cluster) {
    cluster.run_for(cluster.millis(2_000).plus_latencies(20));
}

fn start_over_with_three_fast_nodes(cluster: &mut Cluster) -> Verdict {
    cluster.start_over_with(cluster.setup.with_three_nodes().with_max_latency_ms(5))
}

/// Makes the folder of n1 outdated, by taking back what `write` writes. Then the folder of n2 is lost, and n3, which
/// must be down, returns as the only intact member.
fn leave_only_n3_intact(
    cluster: &mut Cluster,
    write: impl FnOnce(&mut Cluster) -> Verdict,
) -> Verdict {
    cluster.act(Action::TakeImage { node: N1 })?;
    write(cluster)?;
    cluster.act(Action::Revert { node: N1, file: None })?;
    cluster.act(Action::Restart { node: N1 })?;
    cluster.run_for(REACTION_TIME);

    cluster.act(Action::Wipe { node: N2 })?;
    cluster.start_each(&[N2, N3])
}

fn take_images_of_n1_and_n2(cluster: &mut Cluster) -> Verdict {
    cluster.act(Action::TakeImage { node: N1 })?;
    cluster.act(Action::TakeImage { node: N2 })
}

fn restart_n1_and_n2_from_images(cluster: &mut Cluster) -> Verdict {
    cluster.act(Action::Revert { node: N1, file: None })?;
    cluster.act(Action::Revert { node: N2, file: None })?;
    cluster.start_each(&[N1, N2])
}
