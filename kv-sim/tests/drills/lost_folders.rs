//! The drill in which random data folders are lost, after which an operator repairs the cluster.
//!
//! A folder is either wiped, or reverts to its *image*, which is a copy from an earlier moment. A [`Ledger`] records
//! the writes that must survive: those that some folder still holds.

use kv_core::model::request::admin::AdminRequest;
use kv_core::model::settings::Setting;

use super::cluster::{Cluster, FIRST_NODE};
use super::ledger::Ledger;
use super::recovery::require_service;
use super::repair::{Until, let_members_save_progress, repair};
use super::{Verdict, require};
use kv_sim::action::Action;
use kv_sim::clients::mixed::one_of;

/// After how many batches of writes an image may be taken.
const BATCHES_WITH_IMAGES: u64 = 3;

/// Random folders are reverted to images or wiped, in up to three rounds, with a random number of replicas.
/// After each round, the operator repairs the cluster.
pub(super) fn any_folders(cluster: &mut Cluster) -> Verdict {
    let replicas = found_with_random_replicas(cluster)?;
    let (mut ledger, mut images) = write_and_take_images(cluster)?;

    let nodes = cluster.running();
    let mut faults = Vec::new();
    for rounds_left in (0..=cluster.rng.below(3)).rev() {
        let new_faults = lose_folders(cluster, &nodes, &mut ledger, &mut images)?;
        faults.extend(new_faults.into_iter().map(|fault| (rounds_left, fault)));

        // In half of the cases, the next round begins as soon as all nodes are members again.
        let settles = rounds_left == 0 || cluster.rng.below(2) == 0;
        let until = if settles { Until::Settled } else { Until::AllAreMembers };
        let operator_commands = repair(cluster, &ledger, until)
            .map_err(|why| format!("N = {replicas}, {faults:?}: {why}"))?;
        // With three or more replicas, the cluster must repair a single lost folder by itself.
        let may_need_operator = faults.len() > 1 || replicas < 3;
        require!(operator_commands == 0 || may_need_operator, "one lost folder needs an operator");
    }

    cluster.run_for(cluster.millis(8_000).plus_latencies(40));
    ledger.require_all(cluster).map_err(|why| format!("N = {replicas}, {faults:?}: {why}"))?;
    require_service(cluster)
}

/// Founds a small, fast cluster with majority quorums. Returns its number of replicas.
fn found_with_random_replicas(cluster: &mut Cluster) -> Verdict<u64> {
    let setup = if cluster.setup.nodes > 7 {
        cluster.setup.with_three_nodes()
    } else {
        cluster.setup.clone()
    };
    cluster.start_over_with(setup.with_max_latency_ms(5))?;

    let replicas = one_of(&[1, 2, 3, 3, 3, 5], &mut cluster.rng);
    let majority = replicas / 2 + 1;
    let changes = [
        (Setting::Replicas, replicas),
        (Setting::ReadQuorum, majority),
        (Setting::WriteQuorum, majority),
    ];
    cluster.call_until_done(FIRST_NODE, &AdminRequest::Set { changes: changes.into() }.into())?;
    cluster.change_setting(Setting::AntiEntropyIntervalMs, 1_000)?;
    cluster.wait_until_settled()?;
    Ok(replicas)
}

/// Reverts or wipes the folders of random nodes, and starts them again. What no folder holds any more is removed from
/// the ledger. `images` says for each node what its image holds of the ledger. Returns the faults.
fn lose_folders(
    cluster: &mut Cluster,
    nodes: &[u16],
    ledger: &mut Ledger,
    images: &mut [Option<Ledger>],
) -> Verdict<Vec<Action>> {
    // What each folder holds of the ledger. The loop below replaces the entries of the victims.
    let mut folders = Vec::from_iter(nodes.iter().map(|node| ledger.held_by(cluster, *node)));

    // About one, two or three thirds of the nodes are hit. One folder is never wiped, so that something is left.
    let thirds_hit = cluster.rng.between(1, 3);
    let never_wiped = cluster.any_node();
    let mut victims = nodes.to_vec();
    victims.retain(|_| cluster.rng.below(3) < thirds_hit);

    let mut faults = Vec::new();
    for &node in &victims {
        let index = usize::from(node);
        // A victim with an image returns to it in three of four cases. An image serves only once.
        let image = images[index].take();
        let fault = if let Some(image) = image
            && cluster.world.has_image(node)
            && cluster.rng.below(4) > 0
        {
            folders[index] = image;
            Action::Revert { node, file: None }
        } else if node == never_wiped {
            continue;
        } else {
            folders[index] = Ledger::default();
            Action::Wipe { node }
        };
        faults.push(fault.clone());
        cluster.act(fault)?;
    }
    ledger.keep_what_is_on(&folders);

    // Both faults leave their node down.
    victims.retain(|node| !cluster.world.is_up(*node));
    cluster.start_each(&victims)?;
    Ok(faults)
}

/// Writes in several batches, and takes images in between. Returns all writes, and what the image of each node holds of
/// them. In a third of the runs, a member joins meanwhile.
fn write_and_take_images(cluster: &mut Cluster) -> Verdict<(Ledger, Vec<Option<Ledger>>)> {
    let mut ledger = Ledger::default();
    let mut images = vec![None; cluster.world.nodes().into()];
    let batch_of_join = cluster.rng.below(3 * BATCHES_WITH_IMAGES);

    for batch in 0..BATCHES_WITH_IMAGES {
        ledger.write_more(cluster)?;
        let_members_save_progress(cluster);

        // A new image replaces the node's earlier one. The chances are 1, 1/2 and 1/3, so each batch is equally likely
        // to leave the final image.
        for node in cluster.running() {
            if cluster.rng.below(batch + 1) == 0 {
                cluster.act(Action::TakeImage { node })?;
                images[usize::from(node)] = Some(ledger.held_by(cluster, node));
            }
        }
        if batch == batch_of_join {
            cluster.start_spare(FIRST_NODE)?;
            cluster.wait_until_settled()?;
        }
    }

    // Every image lacks these writes.
    ledger.write_more(cluster)?;
    let_members_save_progress(cluster);
    Ok((ledger, images))
}
