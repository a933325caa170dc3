//! A repair never loses more than the fault did. These faults go beyond what a cluster survives by itself.

use alloc::vec::Vec;
use alloc::{format, vec};

use bytes::Bytes;
use kv_core::model::Keyspace;
use kv_core::model::id::ShardId;
use kv_core::model::release::ClusterVersion;
use kv_core::model::request::admin::AdminRequest;
use kv_core::model::settings::Setting;
use kv_core::model::time::Micros;
use kv_core::node::{Halt, Node};

use super::cluster::Cluster;
use super::keyspace::{KEYSPACES, get, key, put, value_in};
use super::ledger::Ledger;
use super::recovery::{recover, require_service};
use super::rollback::{require_values, write};
use super::{Verdict, advice, require};
use crate::testbed::action::Action;

/// Any sets of folders return to snapshots or become empty, in up to three rounds, with any number of replicas.
pub(super) fn any_folders(cluster: &mut Cluster) -> Verdict {
    let setup =
        if cluster.setup.nodes > 7 { cluster.setup.of_three() } else { cluster.setup.clone() };
    *cluster = Cluster::found(setup.within(5), ClusterVersion::NEWEST)?;
    let replicas = [1, 2, 3, 3, 3, 5][cluster.rng.below(6) as usize];
    let quorum = replicas.min(replicas / 2 + 1);
    let changes = [
        (Setting::Replicas, replicas),
        (Setting::ReadQuorum, quorum),
        (Setting::WriteQuorum, quorum),
    ];
    cluster.call_until_done(0, &AdminRequest::Set { changes: changes.into() }.into())?;
    cluster.set(Setting::AntiEntropyIntervalMs, 1_000)?;
    cluster.settle()?;
    let (mut ledger, mut images) = write_and_take_images(cluster)?;
    let (nodes, mut faults) = (cluster.running(), Vec::new());
    for round in (0..=cluster.rng.below(3)).rev() {
        let mut folders = Vec::from_iter(nodes.iter().map(|node| ledger.on(cluster, *node)));
        let (share, spared) = (cluster.rng.between(1, 3), cluster.any_node());
        let mut victims = nodes.clone();
        victims.retain(|_| cluster.rng.below(3) < share);
        for &node in &victims {
            let image = images[usize::from(node)]
                .take()
                .filter(|_| cluster.world.has_image(node) && cluster.rng.below(4) > 0);
            let (fault, left) = match image {
                Some(image) => (Action::Revert { node, file: None }, image),
                None if node == spared => continue,
                None => (Action::Wipe { node }, Ledger::default()),
            };
            folders[usize::from(node)] = left;
            faults.push((round, fault.clone()));
            cluster.act(fault)?;
        }
        ledger.keep_what_is_on(&folders);
        victims.retain(|node| !cluster.world.is_up(*node));
        victims.iter().try_for_each(|&node| cluster.act(Action::Restart { node }))?;
        let waits = round == 0 || cluster.rng.below(2) == 0;
        let commands = repair(cluster, &ledger, waits)
            .map_err(|why| format!("N = {replicas}, {faults:?}: {why}"))?;
        require!(
            commands == 0 || faults.len() > 1 || replicas < 3,
            "one lost folder needs an operator"
        );
    }
    cluster.run_for(cluster.span(8_000, 40));
    ledger.require_all(cluster).map_err(|why| format!("N = {replicas}, {faults:?}: {why}"))?;
    require_service(cluster)
}

/// Returns all writes, and what the image of each node holds of them. In some runs, a member joins meanwhile.
fn write_and_take_images(cluster: &mut Cluster) -> Verdict<(Ledger, Vec<Option<Ledger>>)> {
    let (mut ledger, mut images) = (Ledger::default(), vec![None; cluster.world.nodes().into()]);
    let grows_at = cluster.rng.below(9);
    for step in 0..4 {
        ledger.write_more(cluster)?;
        // Tombstones go, and members save their marks.
        cluster.run_for(cluster.span(7_000, 20));
        for node in cluster.running() {
            if step < 3 && cluster.rng.below(step + 1) == 0 {
                cluster.act(Action::TakeImage { node })?;
                images[usize::from(node)] = Some(ledger.on(cluster, node));
            }
        }
        if step == grows_at && step < 3 {
            cluster.start_spare(0)?;
            cluster.settle()?;
        }
    }
    Ok((ledger, images))
}

/// Follows the advice of the status until all nodes are members, or, if it `waits`, until the cluster has settled. No key
/// may be absent meanwhile. Returns the number of commands.
fn repair(cluster: &mut Cluster, ledger: &Ledger, waits: bool) -> Verdict<u32> {
    // The members compare their folders.
    cluster.run_for(cluster.span(400, 10));
    let mut commands = 0;
    for node in cluster.running().into_iter().cycle().skip(cluster.any_node().into()).take(40) {
        ledger.require_none_absent(cluster, node)?;
        let failure = (0..cluster.world.nodes()).find_map(|it| cluster.world.failure(it));
        require!(failure.is_none(), "a node does not start: {failure:?}");
        let layout = cluster.layout().ok();
        let is_member = |node: &Node| {
            node.layout().is_some()
                && layout
                    .as_ref()
                    .is_some_and(|it| it.is_member(node.hello().node, node.hello().incarnation))
        };
        if cluster.nodes().all(is_member)
            && (!waits || cluster.views().all(|it| cluster.is_settled(&it)))
        {
            return Ok(commands);
        }
        commands += u32::from(advice::follow(cluster, node)?);
    }
    let says = |node| (cluster.world.node(node).map(Node::readiness), advice::at(cluster, node));
    Err(format!(
        "{commands} commands do not help: {:?}",
        Vec::from_iter(cluster.running().into_iter().map(says))
    ))
}

/// A test cluster runs on copies of all folders. Then some of its nodes take the places of their originals.
pub(super) fn stray_copy(cluster: &mut Cluster) -> Verdict {
    let (nodes, mut ledger) = (cluster.running(), Ledger::default());
    let restart_all = |cluster: &mut Cluster, ledger: &mut Ledger| {
        nodes.iter().try_for_each(|node| cluster.restart(*node))?;
        cluster.settle()?;
        ledger.write_more(cluster)?;
        cluster.run_for(cluster.span(7_000, 20));
        Verdict::Ok(())
    };
    restart_all(cluster, &mut ledger)?;
    let mut test = Cluster {
        world: cluster.world.clone(),
        setup: cluster.setup.clone(),
        rng: cluster.rng.clone(),
    };

    nodes.iter().for_each(|node| cluster.machine(*node).reseed());
    test.rng.any();
    restart_all(&mut test, &mut ledger.clone())?;
    restart_all(cluster, &mut ledger)?;

    let strays = &nodes[..cluster.rng.between(1, (nodes.len() as u64 - 1) / 2) as usize];
    strays.iter().try_for_each(|&node| test.act(Action::Crash { node }))?;
    let mut swap = |cluster: &mut Cluster| {
        for &node in strays {
            if cluster.world.is_up(node) {
                cluster.act(Action::Crash { node })?;
            }
            core::mem::swap(&mut cluster.machine(node).disk, &mut test.machine(node).disk);
        }
        strays.iter().try_for_each(|&node| cluster.act(Action::Restart { node }))
    };
    swap(cluster)?;
    cluster.run_for(cluster.span(5_000, 20));
    for &node in &nodes {
        let halt = cluster.world.node(node).and_then(Node::halt_cause);
        require!(
            halt == strays.contains(&node).then_some(Halt::Stray),
            "n{} ends with {halt:?}",
            node + 1
        );
        require!(cluster.world.outdated_files(node).is_none(), "n{} renews its folder", node + 1);
    }
    // A copy that stops while it starts may not have sent its check.
    let is_named = |cluster: &Cluster| {
        let report = cluster
            .world
            .node(nodes[strays.len()])
            .and_then(|it| it.inspect().report(cluster.world.now()));
        report.is_some_and(|it| !it.strays.is_empty())
    };
    let was_named = is_named(cluster);
    strays.iter().try_for_each(|&node| cluster.act(Action::Crash { node }))?;
    cluster.run_for(cluster.span(5_000, 20));
    require!(was_named == is_named(cluster), "the status forgets a copy that has stopped");
    swap(cluster)?;
    cluster.settle()?;
    ledger.require_all(cluster)
}

/// Two of three nodes go back in time, and take writes until the third returns. The operator chooses either history.
pub(super) fn two_histories(cluster: &mut Cluster) -> Verdict {
    *cluster = Cluster::found(cluster.setup.of_three(), ClusterVersion::NEWEST)?;
    let mut kept = write(cluster, 0, &KEYSPACES, 0..8)?;
    cluster.run_for(cluster.span(2_000, 20));
    (0..2).try_for_each(|node| cluster.act(Action::TakeImage { node }))?;
    let first = write(cluster, 0, &KEYSPACES, 8..16)?;
    cluster.run_for(cluster.span(7_000, 20));
    cluster.act(Action::Crash { node: 2 })?;
    (0..2).try_for_each(|node| cluster.act(Action::Revert { node, file: None }))?;
    (0..2).try_for_each(|node| cluster.act(Action::Restart { node }))?;
    let second = Vec::from_iter((16..32).flat_map(|number| KEYSPACES.map(|it| (it, key(number)))));
    for (keyspace, key) in &second {
        cluster.insist(&put(*keyspace, key.clone(), key.clone()))?;
    }
    cluster.act(Action::Restart { node: 2 })?;
    cluster.wait(cluster.span(10_000, 40), "the status names the recovery", |it| {
        advice::at(it, 2).contains("stop n3, run kv recover")
    })?;

    let (node, chosen, other) =
        if cluster.rng.below(2) == 0 { (2, first, second) } else { (0, second, first) };
    advice::recover_at(cluster, node)?;
    cluster.settle()?;
    kept.extend(
        chosen.into_iter().chain(other.into_iter().filter(|(it, _)| *it != Keyspace::Strong)),
    );
    require_values(cluster, &kept)?;
    require_service(cluster)
}

/// The operator recovers two nodes, and only one keeps the other. They must unite, or the status must name the conflict.
pub(super) fn two_recoveries(cluster: &mut Cluster) -> Verdict {
    *cluster = Cluster::found(cluster.setup.of_three().within(5), ClusterVersion::NEWEST)?;
    (0..3).try_for_each(|node| cluster.act(Action::Crash { node }))?;
    recover(cluster, 0, &[].into())?;
    recover(cluster, 1, &[cluster.world.node_id(0)].into())?;
    cluster.wait(cluster.span(10_000, 0), "the two agree, or the status says why not", |it| {
        let era = |node| it.world.node(node).and_then(Node::layout).map(|it| it.era());
        era(0) == era(1) || advice::at(it, 1).contains("Stray copy")
    })
}

/// Two or three nodes found a cluster on empty folders. Then the third returns on its own folder.
pub(super) fn second_cluster(cluster: &mut Cluster) -> Verdict {
    *cluster = Cluster::found(cluster.setup.of_three().within(40), ClusterVersion::NEWEST)?;
    let (mut ledger, last) = (Ledger::default(), cluster.any_node());
    ledger.write_more(cluster)?;
    cluster.run_for(cluster.span(2_000, 20));
    ledger.keep_what_is_on(&[ledger.on(cluster, last)]);
    cluster.act(Action::Crash { node: last })?;
    let emptied = cluster.running();
    let (folder, founds_too) = (cluster.machine(last).disk.clone(), cluster.rng.below(2) == 0);
    emptied.iter().try_for_each(|&node| cluster.act(Action::Wipe { node }))?;
    emptied.iter().try_for_each(|&node| cluster.act(Action::Restart { node }))?;
    if founds_too {
        cluster.act(Action::Wipe { node: last })?;
        cluster.join_one_by_one(&[last])?;
        cluster.act(Action::Crash { node: last })?;
        cluster.machine(last).disk = folder;
    } else {
        cluster.settle()?;
    }
    cluster.restart(emptied[0])?;
    cluster.act(Action::Restart { node: last })?;
    cluster.run_for(cluster.span(2_000, 20));
    require!(!emptied.iter().any(|node| cluster.is_ready(*node)), "the second cluster is ready");
    repair(cluster, &ledger, true)?;
    ledger.require_all(cluster)
}

/// The only intact member has missed writes, which only an outdated folder still holds.
pub(super) fn lagging_witness(cluster: &mut Cluster) -> Verdict {
    *cluster = Cluster::found(cluster.setup.of_three().within(5), ClusterVersion::NEWEST)?;
    let mut ledger = Ledger::default();
    ledger.write_more(cluster)?;
    cluster.act(Action::Crash { node: 2 })?;
    cluster.run_for(cluster.span(10_000, 0));
    ledger.write_more(cluster)?;
    cluster.run_for(cluster.span(2_000, 0));
    cluster.act(Action::TakeImage { node: 0 })?;
    ledger.clone().write_more(cluster)?;
    cluster.act(Action::Revert { node: 0, file: None })?;
    cluster.act(Action::Restart { node: 0 })?;
    cluster.run_for(cluster.span(2_000, 0));
    cluster.act(Action::Wipe { node: 1 })?;
    (1..3).try_for_each(|node| cluster.act(Action::Restart { node }))?;
    repair(cluster, &ledger, true)?;
    ledger.require_all(cluster)
}

/// The only intact member has missed a write of `causal`, and gets it long after the other keyspaces are repaired.
pub(super) fn slow_causal_copy(cluster: &mut Cluster) -> Verdict {
    *cluster = Cluster::found(cluster.setup.of_three().within(5), ClusterVersion::NEWEST)?;
    cluster.act(Action::Crash { node: 2 })?;
    let value = Bytes::from(vec![7; 900_000]);
    cluster.demand(0, put(Keyspace::Causal, key(0), value.clone()))?;
    cluster.act(Action::TakeImage { node: 0 })?;
    cluster.insist(&put(Keyspace::Strong, key(0), key(0)))?;
    cluster.act(Action::Revert { node: 0, file: None })?;
    cluster.act(Action::Restart { node: 0 })?;
    cluster.run_for(cluster.span(2_000, 0));
    cluster.act(Action::Wipe { node: 1 })?;
    (1..3).try_for_each(|node| cluster.act(Action::Restart { node }))?;
    cluster.run_for(cluster.span(2_000, 0));
    advice::recover_at(cluster, 2)?;

    cluster.act(Action::Fill { node: 2, free: 500_000 })?;
    cluster.run_for(cluster.span(5_000, 0));
    let read = cluster.call(2, get(Keyspace::Causal, key(0)))?;
    require!(
        !read.is_ok_and(|reply| value_in(&reply).is_none()),
        "n3 says that a key of n1 is absent"
    );
    cluster.act(Action::Free { node: 2 })?;
    cluster.settle()?;
    cluster.require_value(Keyspace::Causal, &key(0), Some(&value))
}

/// After a recovery, the survivor loses its folder too, while the others are getting its shards.
pub(super) fn survivor_lost(cluster: &mut Cluster) -> Verdict {
    *cluster = Cluster::found(cluster.setup.of_three().within(5), ClusterVersion::NEWEST)?;
    let mut ledger = Ledger::default();
    ledger.write_more(cluster)?;
    // With these, a snapshot has several chunks.
    for number in 0..cluster.rng.below(2) * 6 {
        cluster.insist(&put(
            Keyspace::Strong,
            format!("{{large}}{number}").into(),
            vec![7; 150_000].into(),
        ))?;
    }
    cluster.run_for(cluster.span(2_000, 0));
    (0..2).try_for_each(|node| cluster.act(Action::TakeImage { node }))?;
    write(cluster, 2, &KEYSPACES, 100..104)?;
    (0..2).try_for_each(|node| cluster.act(Action::Revert { node, file: None }))?;
    (0..2).try_for_each(|node| cluster.act(Action::Restart { node }))?;
    cluster.run_for(cluster.span(2_000, 0));
    advice::recover_at(cluster, 2)?;

    let is_joining = |node: &Node| node.layout().is_some_and(|it| it.era_of(ShardId(0)).0 > 0);
    cluster.wait(cluster.span(20_000, 0), "the shards are recovered", |it| {
        it.nodes().all(is_joining)
    })?;
    let moment = Micros(cluster.rng.below(cluster.span(30, 20).0));
    cluster.run_for(moment);
    cluster.act(Action::Wipe { node: 2 })?;
    (0..2).try_for_each(|node| cluster.restart(node))?;
    cluster.act(Action::Restart { node: 2 })?;
    repair(cluster, &ledger, true)?;
    ledger.require_all(cluster)
}
