//! The drill in which nodes start on *stray* copies of their data folders: copies that have run in another cluster.
//!
//! A [`Ledger`] records the writes that must survive. Nodes are given by their index, so node 0 is n1 in messages.

use kv_core::node::{Halt, Node};

use super::cluster::Cluster;
use super::ledger::Ledger;
use super::repair::let_members_save_progress;
use super::{Verdict, require};
use kv_sim::action::Action;

/// A second cluster runs on copies of all folders, as an operator might make them for a test. Then some of these copies
/// take the places of their originals. They must halt, and must not be mistaken for outdated folders.
pub(super) fn in_place_of_original(cluster: &mut Cluster) -> Verdict {
    let nodes = cluster.running();
    let mut ledger = Ledger::default();
    restart_all_and_write(cluster, &mut ledger)?;
    let mut test_cluster = Cluster {
        world: cluster.world.clone(),
        setup: cluster.setup.clone(),
        rng: cluster.rng.clone(),
    };

    // The two clusters get different random numbers, so that their histories diverge.
    for &node in &nodes {
        cluster.machine(node).reseed();
    }
    // `test_cluster` began with a clone of the drill's generator. One extra draw puts the two out of step.
    let _skipped_draw = test_cluster.rng.any();
    restart_all_and_write(&mut test_cluster, &mut ledger.clone())?;
    restart_all_and_write(cluster, &mut ledger)?;

    // A minority of the nodes starts on the folders of the test cluster. They must halt, and disturb nobody.
    let stray_count = cluster.rng.between(1, (nodes.len() as u64 - 1) / 2) as usize;
    let strays = &nodes[..stray_count];
    test_cluster.crash_each(strays)?;
    swap_folders(cluster, &mut test_cluster, strays)?;
    let_members_notice(cluster);
    for &node in &nodes {
        let halt = cluster.world.node(node).and_then(Node::halt_cause);
        let expected = if strays.contains(&node) { Some(Halt::Stray) } else { None };
        require!(halt == expected, "n{} ends with {halt:?}", node + 1);
        // To *renew* a folder is to set its files aside and rejoin. A node does so only if it takes them for outdated.
        require!(!cluster.has_renewed_folder(node), "n{} renews its folder", node + 1);
    }

    // A stray copy may halt before the other members have heard of it, so the status need not report it. But a
    // status that has reported it must keep doing so after the copy has stopped.
    let observer = nodes[stray_count];
    let was_reported = reports_strays(cluster, observer);
    cluster.crash_each(strays)?;
    let_members_notice(cluster);
    require!(
        was_reported == reports_strays(cluster, observer),
        "the status forgets a copy that has stopped"
    );

    // The original folders return.
    swap_folders(cluster, &mut test_cluster, strays)?;
    cluster.wait_until_settled()?;
    ledger.require_all(cluster)
}

fn let_members_notice(cluster: &mut Cluster) {
    cluster.run_for(cluster.millis(5_000).plus_latencies(20));
}

fn restart_all_and_write(cluster: &mut Cluster, ledger: &mut Ledger) -> Verdict {
    for node in 0..cluster.setup.nodes {
        cluster.crash_and_restart(node)?;
    }
    cluster.wait_until_settled()?;
    ledger.write_more(cluster)?;
    let_members_save_progress(cluster);
    Ok(())
}

/// Exchanges the folders of these nodes between two clusters, and starts the nodes in the first.
fn swap_folders(cluster: &mut Cluster, other: &mut Cluster, nodes: &[u16]) -> Verdict {
    for &node in nodes {
        if cluster.world.is_up(node) {
            cluster.act(Action::Crash { node })?;
        }
        std::mem::swap(&mut cluster.machine(node).disk, &mut other.machine(node).disk);
    }
    cluster.start_each(nodes)
}

fn reports_strays(cluster: &Cluster, node: u16) -> bool {
    let report =
        cluster.world.node(node).and_then(|node| node.inspect().report(cluster.world.now()));
    report.is_some_and(|report| !report.strays.is_empty())
}
