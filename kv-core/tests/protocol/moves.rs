//! What a move of partitions costs, and what the cluster tolerates meanwhile.

use kv_core::ClusterVersion;
use kv_core::cluster::health::{Topology, diagnose};
use kv_core::model::causality::{self, CausalContext};
use kv_core::model::id::{NodeId, PartitionId};
use kv_core::model::message::eventual::EventualMessage;
use kv_core::model::message::{Envelope, Message};
use kv_core::model::request::Request;
use kv_core::model::request::admin::AdminRequest;
use kv_core::model::request::causal::{Access, CausalRequest};
use kv_core::model::ring::layout::Layout;
use kv_core::model::settings::Setting;

use super::calls::{
    causal, count_bytes, delete, get, is_hand_off, is_store, put, remove, set, values,
    with_quorums, write_keys,
};
use super::net::{Net, id};

const VALUE_BYTES: usize = 1_000;

#[test]
fn all_requests_work_while_a_newcomer_and_a_member_are_down() {
    let mut net = Net::cluster(3);
    let keys = write_keys(&mut net, 0, 40, &"v".repeat(10_000));
    net.change(0, set(&[(Setting::MoveBytesPerSecond, 5_000)]));
    let newcomer = net.join(2_000);
    let copied = keys.iter().filter(|key| net.object(newcomer, key.as_bytes()).is_some()).count();
    assert!(copied > 0 && layout(&net).moving.is_some(), "the newcomer has a part of its keys");

    net.crash(newcomer);
    net.crash(2);
    net.run(5_000);
    require_that_all_keys_work(&mut net, &keys);

    // Only the copies of the old member are missing.
    net.start_linked(2);
    net.run(5_000);
    let reports: Vec<_> =
        net.running().filter_map(|node| net.node(node).inspect().report(net.now.mono)).collect();
    let diagnosis = diagnose(&Topology::of(&layout(&net), net.node(0).settings()), &reports);
    assert_eq!(diagnosis.under_replicated_partitions, 0, "{diagnosis:?}");
}

#[test]
fn the_old_owners_go_on_alone_if_the_new_one_fails_at_the_end_of_a_move() {
    let mut net = Net::cluster(3);
    let keys = write_keys(&mut net, 0, 40, "v");
    // The senders can make their first copy, which is named after the epoch of the admission.
    let admitted_in = layout(&net).epoch.0 + 1;
    net.hold(move |envelope| {
        matches!(&envelope.message, Message::Eventual(EventualMessage::Compare { phase, .. })
            if admitted_in < phase.since.0)
    });
    let newcomer = net.join(3_000);
    let needs_both = |partition| !layout(&net).counted_owners(partition).others.is_empty();
    assert!(partitions().any(needs_both));

    net.crash(newcomer);
    net.crash(2);
    net.run(5_000);
    require_that_all_keys_work(&mut net, &keys);
}

#[test]
fn a_member_that_is_down_holds_up_only_the_partitions_that_it_must_send() {
    let mut net = Net::cluster(3);
    let keys = write_keys(&mut net, 0, 100, "v");
    let before = layout(&net);
    net.crash(2);
    let newcomer = net.join(10_000);

    let after = layout(&net);
    let mut arrived = 0;
    for partition in partitions().filter(|at| after.owners(*at).contains(&id(newcomer))) {
        let departs =
            before.owners(partition).contains(&id(2)) && !after.owners(partition).contains(&id(2));
        assert_eq!(after.readers(partition).contains(&id(newcomer)), !departs, "{partition:?}");
        arrived += u32::from(!departs);
    }
    assert!(arrived > 0);
    require_that_all_keys_work(&mut net, &keys);

    net.start_linked(2);
    run_until_settled(&mut net);
}

#[test]
fn a_refilled_partition_counts_although_another_member_is_down() {
    let mut net = Net::cluster(6);
    write_keys(&mut net, 0, 100, "v");
    let before = layout(&net);
    let is_shared_with = |other, partition| before.owners(partition).contains(&id(other));
    let own = || partitions().filter(|partition| before.owners(*partition).contains(&id(5)));
    let down = (1..5).find(|other| own().any(|partition| !is_shared_with(*other, partition)));
    let down = down.expect("some member lacks a partition of n6");

    net.crash(down);
    net.wipe(5);
    net.start_linked(5);
    net.run(15_000);
    for partition in own() {
        let counts = layout(&net).readers(partition).contains(&id(5));
        assert_eq!(counts, !is_shared_with(down, partition), "{partition:?}");
    }
    assert_eq!(net.node(5).readiness(), Ok(()));
}

#[test]
#[ignore = "slow"]
fn a_join_a_removal_and_a_refill_send_little_more_than_what_gets_a_new_owner() {
    let mut net = Net::cluster(4);
    let keys = write_keys(&mut net, 0, 400, &"v".repeat(VALUE_BYTES));
    let sent = count_bytes(&mut net);
    let bytes_of = |net: &Net, node: usize| {
        let owned = keys.iter().filter(|key| net.node(node).inspect().owns(key.as_bytes()));
        owned.count() * VALUE_BYTES
    };
    let check = |change: &str, moved: usize| {
        let sent = sent.take();
        assert!(moved <= sent && 2 * sent <= 3 * moved, "{change}: {sent} bytes for {moved}");
    };

    let newcomer = net.join(1_000);
    run_until_settled(&mut net);
    check("join", bytes_of(&net, newcomer));

    net.wipe(1);
    net.start_linked(1);
    net.run(1_000);
    run_until_settled(&mut net);
    check("refill", bytes_of(&net, 1));

    let moved = bytes_of(&net, 2);
    net.change(0, remove(2));
    check("removal", moved);
}

#[test]
#[ignore = "slow"]
fn a_join_and_a_resharding_of_causal_send_little_more_than_what_gets_a_new_replica() {
    let mut net = Net::cluster(5);
    let keys: Vec<String> = (0..400).map(|number| format!("k{number}")).collect();
    for key in &keys {
        let put = Access::Put(vec![7; VALUE_BYTES].into());
        assert!(net.ask(0, causal(key, put, CausalContext::default())).is_ok());
    }
    net.run(5_000);

    let sent = count_bytes(&mut net);
    let check = |net: &mut Net, change: &str, before: &Layout| {
        net.run(100);
        net.run_until(60_000, |net| layout(net).is_settled());
        let after = layout(net);
        let gained = |key: &String| {
            let partition = causality::partition_of(key.as_bytes());
            let is_new = |node: &NodeId| before.causal.replicas(partition).all(|old| old != *node);
            after.causal.replicas(partition).filter(is_new).count()
        };

        let moved = keys.iter().map(gained).sum::<usize>() * VALUE_BYTES;
        let sent = sent.take();
        assert!(moved <= sent && 2 * sent <= 3 * moved, "{change}: {sent} bytes for {moved}");
    };

    let before = layout(&net);
    net.join(1_000);
    check(&mut net, "join", &before);

    let reshard =
        |shards| Request::Causal { request: CausalRequest::Reshard(shards), timeout: None };
    net.change(0, reshard(3));
    net.run(5_000);
    let before = layout(&net);
    sent.set(0);
    net.change(0, reshard(2));
    check(&mut net, "resharding", &before);
}

#[test]
fn giving_up_a_move_copies_nothing() {
    let mut net = Net::cluster(3);
    let keys = write_keys(&mut net, 0, 200, &"v".repeat(VALUE_BYTES));
    let before = layout(&net);
    // While n3 is down, some partitions reach the newcomer, and the others wait.
    net.crash(2);
    let newcomer = net.join(10_000);
    assert!(partitions().any(|partition| layout(&net).readers(partition).contains(&id(newcomer))));
    assert!(layout(&net).moving.is_some());

    let sent = count_bytes(&mut net);
    net.crash(newcomer);
    net.change(0, Request::Admin(AdminRequest::RemoveMember { node: id(newcomer), force: true }));
    net.start_linked(2);
    run_until_settled(&mut net);
    assert_eq!(layout(&net).ring, before.ring);
    assert!(sent.get() < 20 * VALUE_BYTES, "{} bytes", sent.get());
    require_that_all_keys_work(&mut net, &keys);
}

#[test]
fn a_write_that_only_the_departing_owner_has_reaches_the_new_one() {
    let (mut net, change) = cluster_before_join();
    let departing = index_of(change.departing);
    net.hold(is_store);
    net.write(departing, with_quorums(put(&change.key, "v"), None, Some(1)));
    forget_hints(&mut net);

    net.join(1_000);
    run_until_settled(&mut net);
    net.crash(departing);
    assert_eq!(values(&net.ask(3, with_quorums(get(&change.key), Some(3), None))), ["v"]);
}

#[test]
fn a_write_that_the_learner_has_missed_reaches_it_before_it_counts() {
    let (mut net, change) = cluster_before_join();
    let stale = index_of(change.staying[0]);
    net.change(0, set(&[(Setting::HintedHandoff, 0)]));
    // The departing owner has sent the empty partition, but the newcomer waits for others.
    write_keys(&mut net, 0, 40, "v");
    let partition = layout(&net).ring.partition_of(change.key.as_bytes());
    let is_of_other_partition = move |envelope: &Envelope| {
        matches!(&envelope.message, Message::Eventual(EventualMessage::Compare { phase, .. })
            if phase.partition != partition)
    };
    net.hold(is_of_other_partition);
    let newcomer = net.join(2_000);
    assert!(layout(&net).partition_move(partition).is_some());
    assert_eq!(layout(&net).senders(partition).count(), 0);

    net.hold(move |envelope| {
        is_hand_off(envelope)
            || is_store(envelope) && [id(newcomer), id(stale)].contains(&envelope.to)
    });
    net.write(index_of(change.departing), put(&change.key, "late"));
    net.lose_held();
    run_until_settled(&mut net);

    net.crash(index_of(change.staying[1]));
    assert_eq!(values(&net.ask(stale, get(&change.key))), ["late"]);
}

#[test]
fn a_move_revives_no_key_that_an_owner_has_not_seen_deleted() {
    for is_tombstone_removed in [false, true] {
        let (mut net, change) = cluster_before_join();
        let [stale, informed] = change.staying.map(index_of);
        let departing = index_of(change.departing);
        net.write(departing, put(&change.key, "v"));
        net.crash(stale);
        net.write(departing, delete(&change.key));
        if is_tombstone_removed {
            net.change(departing, set(&[(Setting::AntiEntropyIntervalMs, 100)]));
            net.run_until(20_000, |net| net.object(departing, change.key.as_bytes()).is_none());
            net.change(departing, set(&[(Setting::AntiEntropyIntervalMs, 3_600_000)]));
        }

        let newcomer = net.join(0);
        let partition = layout(&net).ring.partition_of(change.key.as_bytes());
        net.run_until(20_000, |net| layout(net).readers(partition).contains(&id(newcomer)));

        // The stale owner returns, and nothing repairs it.
        net.hold(|envelope| {
            let is_repair =
                matches!(envelope.message, Message::Eventual(EventualMessage::AntiEntropy(_)));
            is_repair || is_hand_off(envelope)
        });
        net.start_linked(stale);
        net.run(3_000);
        assert!(net.object(stale, change.key.as_bytes()).is_some_and(|object| object.is_live()));

        net.crash(informed);
        assert_eq!(values(&net.ask(3, get(&change.key))), [""; 0], "{is_tombstone_removed}");
    }
}

#[test]
fn a_move_in_stages_moves_all_keys_and_deletes() {
    let mut net = Net::cluster_with_version(3, ClusterVersion::OLDEST);
    let keys = write_keys(&mut net, 0, 100, "v");
    net.write(0, delete(&keys[0]));
    let newcomer = net.join(1_000);
    run_until_settled(&mut net);

    for key in keys.iter().filter(|key| net.node(newcomer).inspect().owns(key.as_bytes())) {
        let is_live = net.object(newcomer, key.as_bytes()).is_some_and(|object| object.is_live());
        assert_eq!(is_live, *key != keys[0], "{key}");
    }
}

/// How the owners of a key change when n4 joins three members.
struct OwnerChange {
    key: String,
    departing: NodeId,
    staying: [NodeId; 2],
}

/// Three members without anti-entropy, and a key that a fourth one will get.
fn cluster_before_join() -> (Net, OwnerChange) {
    let mut trial = Net::cluster(3);
    trial.join(5_000);
    let after = layout(&trial);
    let owners_of = |key: &String| after.owners(after.ring.partition_of(key.as_bytes()));
    let mut keys = (0..100).map(|number| format!("moved {number}"));
    let key = keys.find(|key| owners_of(key).contains(&id(3))).expect("the newcomer gets a key");

    let (staying, departing): (Vec<NodeId>, Vec<NodeId>) =
        (0..3).map(id).partition(|node| owners_of(&key).contains(node));
    let mut net = Net::cluster(3);
    net.change(0, set(&[(Setting::AntiEntropyIntervalMs, 3_600_000)]));
    net.run(5_000);
    (net, OwnerChange { key, departing: departing[0], staying: [staying[0], staying[1]] })
}

/// Drops the held messages, and keeps coordinators from delivering them as hints.
fn forget_hints(net: &mut Net) {
    net.change(0, set(&[(Setting::HintedHandoff, 0)]));
    net.run(5_000);
    net.lose_held();
}

fn require_that_all_keys_work(net: &mut Net, keys: &[String]) {
    for key in keys {
        assert_eq!(values(&net.ask(0, get(key))).len(), 1, "{key}");
        net.write(1, put(key, "changed"));
        net.write(0, put(&format!("new {key}"), "v"));
    }
}

/// Runs until nothing moves, and the former owners have had time to remove their copies.
fn run_until_settled(net: &mut Net) {
    net.run_until(60_000, |net| layout(net).moving.is_none());
    net.run(500);
}

/// The newest layout of any running node.
fn layout(net: &Net) -> Layout {
    let layouts = net.running().filter_map(|index| net.layout(index));
    layouts.max_by_key(|layout| layout.at).expect("a node is a member")
}

fn partitions() -> impl Iterator<Item = PartitionId> {
    (0..8).map(PartitionId)
}

fn index_of(node: NodeId) -> usize {
    (0..4).find(|index| id(*index) == node).expect("the node is one of four")
}
