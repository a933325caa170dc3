//! Which node founds the cluster of a list, in any order of the list, and while nodes are down or restart.

use std::collections::BTreeSet;

use kv_core::io::Founding;
use kv_core::model::error::RequestError;
use kv_core::model::id::ClusterId;
use kv_core::primitives::rng::{Ratio, Rng};

use super::calls::{get, put, values};
use super::net::{Net, id, name};

fn listed(order: &[usize]) -> Founding {
    Founding::Listed { nodes: order.iter().copied().map(name).collect() }
}

/// Three nodes with the same list, and no links yet.
fn three_listed() -> Net {
    let mut net = Net::new();
    for _ in 0..3 {
        net.add(listed(&[0, 1, 2]));
    }
    net
}

/// The clusters of all running nodes.
fn clusters(net: &Net) -> BTreeSet<ClusterId> {
    net.running().filter_map(|index| net.layout(index)).map(|layout| layout.cluster).collect()
}

/// Links all nodes. After `millis`, they must be members of one cluster.
fn assert_united(net: &mut Net, millis: u64) {
    net.link_all();
    net.run(millis);
    assert_eq!(clusters(net).len(), 1);
    for index in 0..net.len() {
        let members = net.layout(index).map(|layout| layout.members.len());
        assert_eq!(members, Some(net.len()), "members as seen by n{}", index + 1);
    }
}

/// The message with which a node that is in no cluster refuses a request.
fn refusal(net: &mut Net, index: usize) -> String {
    match net.ask(index, get("k")) {
        Err(RequestError::Unavailable(cause)) => cause.to_string(),
        other => panic!("expected a refusal, got {other:?}"),
    }
}

#[test]
fn an_isolated_node_waits_and_names_the_missing_nodes() {
    let mut net = Net::new();
    let n1 = net.add(listed(&[0, 1, 2]));
    net.run(60_000);
    assert_eq!(net.layout(n1), None);
    let message = refusal(&mut net, n1);
    assert!(message.contains("it is waiting for n2, n3"), "{message}");
}

#[test]
fn a_wiped_founder_waits_for_the_others_and_rejoins() {
    let mut net = three_listed();
    assert_united(&mut net, 3_000);
    let cluster = clusters(&net);
    net.write(0, put("k", "v"));
    (0..3).for_each(|index| net.crash(index));
    net.wipe(0);
    net.start(0);
    net.run(30_000);
    assert_eq!(net.layout(0), None);
    (1..3).for_each(|index| net.start(index));
    assert_united(&mut net, 10_000);
    assert_eq!(clusters(&net), cluster);
    assert_eq!(values(&net.ask(0, get("k"))), ["v"]);
}

/// Three members with one key, whose first node has lost its disk and is down. It has no list, and nobody to join.
fn emptied_first_node() -> Net {
    let mut net = Net::cluster(3);
    net.write(0, put("k", "v"));
    net.wipe(0);
    net.boot(0).founding = Founding::First;
    net
}

#[test]
fn a_first_node_founds_its_cluster_within_a_second_if_nobody_calls() {
    let mut net = Net::new();
    let n1 = net.add(Founding::First);
    let n2 = net.join(500);
    assert_eq!(clusters(&net).len(), 0);
    net.run(400);
    assert_eq!(net.layout(n2).map(|layout| layout.founder), Some(id(n1)));
}

#[test]
fn a_first_node_does_not_join_a_cluster_that_merely_has_its_address() {
    let mut net = Net::cluster(2);
    let newcomer = net.add(Founding::First);
    net.link_all();
    net.run(10_000);
    assert_eq!(clusters(&net).len(), 2);
    net.write(newcomer, put("k", "v"));
}

#[test]
fn an_emptied_first_node_rejoins_the_members_that_call_it() {
    let mut net = emptied_first_node();
    net.start_linked(0);
    for _ in 0..50 {
        assert_eq!(clusters(&net).len(), 1);
        net.run(100);
    }
    assert_eq!(values(&net.ask(0, get("k"))), ["v"]);
}

#[test]
fn a_second_cluster_of_one_empty_node_rejoins_when_the_members_return() {
    let mut net = emptied_first_node();
    net.start(0);
    net.run(60_000);
    assert_eq!(clusters(&net).len(), 2);
    assert_united(&mut net, 5_000);
    assert_eq!(values(&net.ask(0, get("k"))), ["v"]);
}

#[test]
fn a_second_cluster_with_keys_keeps_them_and_serves_none() {
    let mut net = emptied_first_node();
    net.start(0);
    net.run(1_000);
    net.write(0, put("k", "other"));
    net.link_all();
    net.run(60_000);
    assert!(refusal(&mut net, 0).contains("second cluster"));
    assert!(net.object(0, b"k").is_some());
    assert_eq!(values(&net.ask(1, get("k"))), ["v"]);
}

#[test]
fn a_wiped_majority_founds_no_cluster_beside_a_member_that_is_silent_after_its_hello() {
    let mut net = three_listed();
    assert_united(&mut net, 3_000);
    net.hold(|envelope| envelope.from == id(2));
    (0..2).for_each(|index| net.wipe(index));
    (0..2).for_each(|index| net.start_linked(index));
    net.run(30_000);
    assert_eq!([net.layout(0), net.layout(1)], [None, None]);

    // A silent link goes down, which proves nothing either.
    (0..2).for_each(|index| net.unlink(index, 2));
    net.run(30_000);
    let message = refusal(&mut net, 0);
    assert!(message.contains("it is waiting for n3's cluster"), "{message}");

    net.wipe(2);
    net.lose_held();
    net.hold(|_| false);
    net.start(2);
    assert_united(&mut net, 10_000);
}

#[test]
fn the_order_of_the_list_does_not_matter() {
    for orders in [[[0, 1, 2], [1, 2, 0], [2, 0, 1]], [[2, 1, 0], [0, 2, 1], [1, 0, 2]]] {
        let mut net = Net::new();
        for order in &orders {
            net.add(listed(order));
        }
        assert_united(&mut net, 3_000);
    }
}

#[test]
fn a_majority_founds_the_cluster_led_by_the_first_available_node() {
    let founder = |net: &Net| net.layout(1).expect("the node is a member").founder;
    let mut net = three_listed();
    net.link(0, 1);
    net.run(500);
    assert_eq!(founder(&net), id(0));

    let mut net = three_listed();
    net.link(1, 2);
    net.run(2_000);
    assert_eq!(founder(&net), id(1));
    assert_eq!(net.layout(0), None);
    assert_united(&mut net, 3_000);
}

#[test]
fn leadership_moves_once_to_the_first_node_of_the_list() {
    let leads = |net: &Net, index: usize| {
        let groups = net.view(index).groups;
        assert_eq!(groups.len(), 2, "the metadata group and one shard");
        groups.iter().all(|group| group.role == kv_core::raft::RaftRole::Leader)
    };
    let mut net = three_listed();
    net.link(1, 2);
    net.run(60_000);
    assert!(leads(&net, 1));
    assert_united(&mut net, 5_000);
    assert!(leads(&net, 0));
    net.crash(0);
    net.run(10_000);
    net.start_linked(0);
    net.run(10_000);
    assert!(!leads(&net, 0), "the leader elected since then stays");
}

#[test]
fn nodes_wait_for_the_founder_they_promised_to() {
    for loses_disk in [false, true] {
        let mut net = three_listed();
        // As far as the others know, n1 may have founded the cluster before it crashed.
        net.hold(|envelope| envelope.message.name() == "promised");
        net.link_all();
        net.run(100);
        net.crash(0);
        net.lose_held();
        net.crash(2);
        net.start(2);
        net.link(1, 2);
        net.run(30_000);
        assert_eq!(clusters(&net).len(), 0);
        let message = refusal(&mut net, 2);
        assert!(message.contains("it is waiting for n1"), "{message}");
        if loses_disk {
            net.wipe(0);
        }
        net.start(0);
        assert_united(&mut net, 3_000);
    }
}

#[test]
fn different_lists_prevent_founding() {
    let mut net = Net::new();
    net.add(listed(&[0, 1]));
    net.add(listed(&[0, 1, 2]));
    net.link_all();
    net.run(10_000);
    assert_eq!(clusters(&net).len(), 0);
    let message = refusal(&mut net, 0);
    assert!(message.contains("same --cluster list"), "{message}");
}

#[test]
fn two_nodes_that_wait_for_each_other_report_it() {
    let mut net = Net::new();
    net.add(Founding::Join);
    net.add(Founding::Join);
    net.link_all();
    net.run(3_000);
    let message = refusal(&mut net, 0);
    assert!(
        message.contains("it is waiting for a cluster to join, but n2 cannot offer one"),
        "{message}"
    );
}

/// Nodes found their cluster while they crash and restart, links and messages are lost, and their lists have
/// different orders.
#[test]
#[ignore = "slow"]
fn random_faults_never_lead_to_two_clusters() {
    for seed in 0..300 {
        let mut rng = Rng::new(seed);
        let nodes = rng.between(2, 5) as usize;
        let mut net = Net::new();
        for _ in 0..nodes {
            let mut order: Vec<usize> = (0..nodes).collect();
            (1..nodes).for_each(|at| order.swap(at, rng.below(at as u64 + 1) as usize));
            net.add_with(listed(&order), seed);
        }
        let loss = Ratio::per_mille([0, 100, 400][(seed % 3) as usize]);
        let losses = std::cell::RefCell::new(Rng::stream(seed, 1));
        net.hold(move |_| losses.borrow_mut().chance(loss));
        let mut founded = BTreeSet::new();
        for _ in 0..60 {
            let [a, b] = [(); 2].map(|()| rng.below(nodes as u64) as usize);
            match rng.below(8) {
                0 if net.is_up(a) => net.crash(a),
                0..=2 if !net.is_up(a) => net.start(a),
                3..=6 if a != b && net.is_up(a) && net.is_up(b) => net.link(a, b),
                7 if a != b && net.is_up(a) && net.is_up(b) => net.unlink(a, b),
                _ => {}
            }
            net.run(rng.below(700));
            founded.extend(clusters(&net));
            assert!(founded.len() <= 1, "seed {seed}: {founded:?}");
        }
        net.hold(|_| false);
        for index in 0..nodes {
            if !net.is_up(index) {
                net.start(index);
            }
        }
        assert_united(&mut net, 10_000);
        founded.extend(clusters(&net));
        assert_eq!(founded.len(), 1, "seed {seed}");
    }
}
