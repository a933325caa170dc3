//! Nodes that join, leave and merge, and fail in the meantime.

use kv_core::io::Founding;
use kv_core::model::auth::{AuthChange, Hidden, ROOT};
use kv_core::model::error::Unknown;
use kv_core::model::id::PartitionId;
use kv_core::model::message::Message;
use kv_core::model::message::cluster::{ClusterCommand, ClusterMessage};
use kv_core::model::request::admin::AdminRequest;
use kv_core::model::request::{Reply, Request};
use kv_core::model::settings::Setting;
use kv_core::node::NotReady;

use super::calls::{add_peer, get, is_fetch, is_hand_off, put, remove, set, values, write_keys};
use super::net::{Net, id, name};

/// Two linked clusters of one node each. The node `joiner` will join the other one.
fn two_clusters(joiner: usize) -> Net {
    for entropy in 0..64 {
        let mut net = Net::new();
        net.add_with(Founding::Alone, entropy);
        net.add_with(Founding::Alone, entropy);
        net.run(1_000);
        let cluster = |index| net.layout(index).expect("the node has founded a cluster").cluster;
        if (cluster(1) > cluster(0)) == (joiner == 1) {
            net.link_all();
            return net;
        }
    }
    panic!("no seed gives the joiner the greater cluster id");
}

#[test]
fn a_removed_member_fails_its_open_requests() {
    let mut net = Net::cluster(3);
    net.hold(is_fetch);
    let open = [net.request(2, get("a")), net.request(2, put("b", "1"))];
    assert!(open.iter().all(|request| net.answer(2, *request).is_none()));
    let removed = net.request(0, remove(2));
    net.run(1_500);
    assert_eq!(net.answer(0, removed), Some(&Ok(Reply::Done)));
    assert!(net.layout(2).is_some_and(|layout| !layout.members.contains_key(&id(2))));
    assert!(open.iter().all(|request| matches!(net.answer(2, *request), Some(Err(_)))));
    net.release();
    net.run(10_000);
    assert!(net.ask(2, get("a")).is_err());

    net.change(0, add_peer(2));
    net.run(5_000);
    net.write(2, put("a", "2"));
}

#[test]
fn a_member_that_returns_learns_of_it_even_if_the_first_layout_is_lost() {
    let mut net = Net::cluster(3);
    net.change(0, remove(2));
    net.run(5_000);
    net.hold(|envelope| envelope.message.name() == "adopt");
    net.request(0, add_peer(2));
    net.hold(|_| false);
    net.run(5_000);
    let layout = net.layout(0).expect("the node is a member");
    assert_eq!((layout.members.len(), &layout.moving), (3, &None));
    assert_eq!(net.layout(2), Some(layout));
}

#[test]
fn a_removed_member_can_join_another_cluster() {
    let mut net = Net::cluster(3);
    net.write(2, put("k", "v"));
    net.change(0, remove(2));
    net.run(5_000);
    let n4 = net.add(Founding::Alone);
    net.run(1_000);
    net.link(n4, 2);
    net.change(n4, add_peer(2));
    net.run(2_000);
    assert_eq!(net.layout(2), net.layout(n4));
    net.write(2, put("l", "w"));
    assert_eq!(values(&net.ask(n4, get("l"))), ["w"]);
    // It had handed over everything before it left.
    assert_eq!(values(&net.ask(0, get("k"))), ["v"]);
}

#[test]
fn a_wiped_node_does_not_found_a_second_cluster() {
    let mut net = Net::new();
    let nodes = vec![name(0), name(1), name(2)];
    let n1 = net.add(Founding::Join);
    net.wipe(n1);
    let n2 = net.add(Founding::Alone);
    let n3 = net.join(5_000);
    net.crash(n2);
    net.boot(n1).founding = Founding::Listed { nodes };
    net.start(n1);
    net.link(n1, n3);
    net.run(10_000);
    assert_eq!(net.layout(n1), None, "the founder is only down");
    net.start_linked(n2);
    net.run(5_000);
    let cluster = net.layout(n3).expect("the node is a member").cluster;
    assert_eq!(net.layout(n1).map(|layout| layout.cluster), Some(cluster));
}

#[test]
fn two_clusters_merge_although_the_joining_node_restarts() {
    for asked in [0, 1] {
        let mut net = two_clusters(1);
        net.write(1, put("k", "v"));
        net.hold(|envelope| envelope.message.name() == "adopt");
        net.request(asked, add_peer(1 - asked));
        net.run(1_000);
        assert_eq!(net.layout(0).expect("the node is a member").members.len(), 2);
        assert_eq!(net.layout(1).expect("the node is a member").members.len(), 1);
        net.crash(1);
        net.hold(|_| false);
        net.start_linked(1);
        net.run(5_000);
        for index in [0, 1] {
            let layout = net.layout(index).expect("the node is a member");
            assert_eq!((layout.members.len(), layout.moving), (2, None));
            assert_eq!(values(&net.ask(index, get("k"))), ["v"]);
        }
    }
}

fn in_other_clusters(net: &Net, index: usize) -> Vec<String> {
    net.node(index).inspect().report(net.now.mono).expect("the node is a member").in_other_clusters
}

#[test]
fn a_merge_is_reported_as_two_clusters_only_if_it_gets_stuck() {
    let mut net = two_clusters(1);
    net.hold(|envelope| envelope.message.name() == "adopt");
    net.request(0, add_peer(1));
    net.run_until(1_000, |net| net.layout(0).is_some_and(|layout| layout.members.len() == 2));
    assert_eq!(in_other_clusters(&net, 0), [""; 0]);
    net.run(5_000);
    assert_eq!(in_other_clusters(&net, 0), [name(1)]);
    net.release();
    net.run(2_000);
    // Their link is still the one from before the merge when the new member falls silent.
    for _ in 0..2 {
        assert_eq!([0, 1].map(|index| in_other_clusters(&net, index)), [[""; 0]; 2]);
        net.hold(|_| true);
        net.run(5_000);
    }
}

#[test]
fn merged_clusters_keep_the_values_of_both() {
    for (joiner, asked) in [(0, 0), (0, 1), (1, 0), (1, 1)] {
        let mut net = two_clusters(joiner);
        for index in [0, 1] {
            net.write(index, put(&format!("k{index}"), "v"));
        }
        net.change(asked, add_peer(1 - asked));
        for key in ["k0", "k1"] {
            assert_eq!(values(&net.ask(0, get(key))), ["v"]);
            assert_eq!(values(&net.ask(1, get(key))), ["v"]);
        }
    }
}

#[test]
fn progress_reports_of_a_former_cluster_are_ignored() {
    let mut net = two_clusters(1);
    // The last report of n2 was for epoch 3 of its own cluster. The first move with n1 has the same epoch.
    net.change(1, set(&[(Setting::Replicas, 2), (Setting::ReadQuorum, 2)]));
    net.crash(0);
    net.boot(0).address = "elsewhere:1".into();
    net.start(0);
    net.run(1_000);
    assert_eq!(net.node(0).epoch().0, 2);
    let check = written(&mut net, 1, 20);
    net.link_all();
    net.hold(is_hand_off);
    net.request(0, add_peer(1));
    net.run(3_000);
    let layout = net.layout(0).expect("the node is a member");
    let moving = layout.moving.as_ref().expect("the partitions are still moving");
    assert_eq!(moving.since.0, 3);
    assert!(moving.partitions().any(|(partition, _)| layout.senders(partition).count() > 0));
    net.release();
    net.run(5_000);
    check(&mut net, 0);
}

#[test]
fn a_new_member_has_the_settings_of_its_cluster_at_once() {
    let mut net = Net::cluster(1);
    net.change(0, set(&[(Setting::ReadQuorum, 1), (Setting::WriteQuorum, 3)]));
    let n2 = net.join(0);
    while net.layout(n2).is_none() {
        net.run(1);
    }
    assert_eq!(net.node(n2).settings(), net.node(0).settings());
}

#[test]
fn a_new_node_is_silent_until_its_identity_is_durable() {
    let mut net = Net::cluster(1);
    net.stuck_disks = true;
    let n2 = net.join(2_000);
    net.stuck_disks = false;
    // The idle member has tried its disk meanwhile.
    net.sync(0);
    assert_eq!(net.layout(0).expect("the node is a member").members.len(), 1);
    net.restart(n2);
    net.run(2_000);
    let layout = net.layout(0).expect("the node is a member");
    assert!(layout.is_member(id(n2), net.node(n2).hello().incarnation));
}

#[test]
fn a_repeated_proposal_does_not_undo_later_changes() {
    let mut net = Net::cluster(4);
    let replicas = |net: &Net| net.layout(0).expect("the node is a member").replicas;
    let choose = |value| set(&[(Setting::Replicas, value)]);
    let epoch = net.node(1).epoch();
    net.change(1, choose(4));
    net.run(2_000);
    net.change(1, choose(3));
    net.run(2_000);
    // The first proposal arrives again.
    let repeated = Message::Cluster(ClusterMessage::Propose {
        epoch,
        command: ClusterCommand::SetReplicas(4),
    });
    net.inject(1, 0, repeated);
    net.run(2_000);
    assert_eq!(replicas(&net), 3);
    assert_eq!(net.ask(1, choose(4)), Ok(Reply::Done), "a new request is accepted");
    assert_eq!(replicas(&net), 4);
}

/// Writes this many keys. Returns a check that reads all of them through a node.
fn written(net: &mut Net, node: usize, count: u32) -> impl Fn(&mut Net, usize) + use<> {
    let keys = write_keys(net, node, count, "v");
    move |net, index| {
        for key in &keys {
            assert_eq!(values(&net.ask(index, get(key))), ["v"], "{key}");
        }
    }
}

fn one_replica() -> Request {
    set(&[(Setting::Replicas, 1), (Setting::ReadQuorum, 1), (Setting::WriteQuorum, 1)])
}

#[test]
fn a_member_turns_load_balancers_away_before_its_removal_ends() {
    let mut net = Net::cluster(4);
    net.run(3_000);
    assert_eq!(net.node(3).readiness(), Ok(()));
    // The removal cannot end while another member is down.
    net.crash(2);
    net.run(5_000);
    net.request(0, remove(3));
    net.run(500);
    assert_eq!(net.node(3).readiness(), Err(NotReady::Leaving));
    assert_eq!(net.node(0).readiness(), Ok(()));
}

#[test]
#[ignore = "slow"]
fn no_key_is_lost_when_all_members_are_replaced() {
    let mut net = Net::cluster(3);
    let check = written(&mut net, 0, 200);
    for leaving in 0..3 {
        let new_node = net.join(0);
        net.run_until(5_000, |net| net.layout(new_node).is_some());
        net.change(new_node, remove(leaving));
        net.crash(leaving);
        check(&mut net, new_node);
    }
    let layout = net.layout(3).expect("the node is a member");
    assert_eq!(layout.members.keys().copied().collect::<Vec<_>>().len(), 3);
}

#[test]
fn a_member_hands_over_single_copies_before_it_leaves() {
    let mut net = Net::cluster(3);
    net.change(0, one_replica());
    let check = written(&mut net, 0, 100);
    // Both are removed at once, and one of them receives the request itself.
    let requests = [(0, net.request(0, remove(1))), (2, net.request(2, remove(2)))];
    for (asked, request) in requests {
        assert_eq!(net.await_answer(asked, request), Ok(Reply::Done));
    }
    net.crash(1);
    net.crash(2);
    check(&mut net, 0);
}

#[test]
fn a_removal_waits_until_all_keys_have_moved() {
    let mut net = Net::cluster(4);
    let check = written(&mut net, 0, 50);
    net.hold(is_hand_off);
    let removal = net.request(0, remove(2));
    net.run(11_000);
    assert_eq!(
        net.answer(0, removal),
        Some(&Ok(Reply::InProgress)),
        "the removal is reported as in progress"
    );
    assert!(net.layout(0).is_some_and(|layout| layout.members.contains_key(&id(2))));
    net.crash(2);
    net.run(5_000);
    assert_eq!(
        net.ask(0, remove(2)),
        Ok(Reply::InProgress),
        "the removal of a member that is down continues"
    );
    net.start_linked(2);
    let again = net.request(0, remove(2));
    net.release();
    assert_eq!(net.await_answer(0, again), Ok(Reply::Done));
    net.crash(2);
    check(&mut net, 0);
}

#[test]
fn fewer_replicas_are_confirmed_once_they_have_all_keys() {
    let mut net = Net::cluster(5);
    let check = written(&mut net, 0, 50);
    net.hold(is_hand_off);
    let fewer = net.request(0, one_replica());
    net.run(3_000);
    assert_eq!(net.answer(0, fewer), None, "keys are still moving to their only owner");
    net.release();
    assert_eq!(net.await_answer(0, fewer), Ok(Reply::Done));
    check(&mut net, 0);
}

#[test]
fn two_changes_of_the_replica_count_do_not_undo_each_other_for_ever() {
    let mut net = Net::cluster(5);
    write_keys(&mut net, 0, 50, "v");
    net.hold(is_hand_off);
    let [first, second] = [4, 2].map(|count| net.request(0, set(&[(Setting::Replicas, count)])));
    net.run(1_000);
    net.release();
    assert_eq!(net.await_answer(0, first), Err(Unknown::Superseded.into()));
    assert_eq!(net.await_answer(0, second), Ok(Reply::Done));
}

#[test]
fn users_and_roles_reach_all_members_and_survive_a_restart() {
    let mut net = Net::cluster(3);
    let user = administrator();
    let enable = || Request::Admin(AdminRequest::ChangeAuth(AuthChange::Enabled(true)));
    net.assert_conflict(1, enable()); // Without users, nobody could log in.
    for change in [user.clone(), user, AuthChange::Enabled(true)] {
        net.change(1, Request::Admin(AdminRequest::ChangeAuth(change)));
    }
    net.run(1_000);
    net.crash(2);
    net.start(2);
    net.run(2_000);
    for node in 0..3 {
        let auth = &net.layout(node).expect("the node is a member").auth;
        assert!(auth.enabled && auth.rights_of("ann").administers(), "node {node}");
    }
}

#[test]
fn a_cluster_with_users_merges_only_at_its_own_request() {
    for joiner in [0, 1] {
        let mut net = two_clusters(joiner);
        for change in [administrator(), AuthChange::Enabled(true)] {
            net.change(0, Request::Admin(AdminRequest::ChangeAuth(change)));
        }
        // The operator of the other node asks that node.
        net.assert_conflict(1, add_peer(0));
        assert_eq!(net.layout(0).map(|layout| layout.members.len()), Some(1));
        // An administrator asks the node with users.
        net.change(0, add_peer(1));
        net.run(2_000);
        let layout = net.layout(1).expect("the node is a member");
        assert_eq!((layout.members.len(), layout.auth.enabled), (2, true), "joiner {joiner}");
    }
}

#[test]
fn a_removed_member_does_not_give_protected_keys_to_other_clusters() {
    let mut net = Net::cluster(3);
    net.write(2, put("k", "v"));
    net.change(0, Request::Admin(AdminRequest::ChangeAuth(administrator())));
    net.change(0, remove(2));
    net.run(5_000);
    let n4 = net.add(Founding::Alone);
    net.run(1_000);
    net.link(n4, 2);
    net.assert_conflict(n4, add_peer(2));
    assert_eq!(net.ask(0, add_peer(2)), Ok(Reply::Done), "its own cluster may take it back");
}

#[test]
fn a_member_that_restarts_with_another_weight_gets_another_share() {
    let mut net = Net::cluster(2);
    let check = written(&mut net, 0, 50);
    let claimed_by_n2 = |net: &Net| {
        let ring = net.layout(0).expect("the node is a member").ring;
        (0..8).filter(|partition| ring.claimant(PartitionId(*partition)) == Some(id(1))).count()
    };
    assert_eq!(claimed_by_n2(&net), 4);
    net.boot(1).placement.weight = 3;
    net.restart(1);
    net.run(5_000);
    assert_eq!(claimed_by_n2(&net), 6);
    assert_eq!(net.layout(0).expect("the node is a member").moving, None);
    check(&mut net, 1);
}

/// The change that creates an administrator.
fn administrator() -> AuthChange {
    AuthChange::User {
        name: "ann".into(),
        password: Some(Hidden("hash".into())),
        key: Hidden([1; 32]),
        roles: Some([ROOT.to_owned()].into_iter().collect()),
        is_new: true,
    }
}
