//! What a replica has missed reaches it without anybody reading the keys, and what is no longer needed goes.

use std::cell::Cell;
use std::rc::Rc;

use kv_core::model::message::Message;
use kv_core::model::message::eventual::EventualMessage;
use kv_core::model::message::eventual::anti_entropy::AntiEntropy;
use kv_core::model::request::Reply;
use kv_core::model::request::eventual::{Basis, EventualReply};
use kv_core::model::settings::Setting;
use kv_core::model::version::Object;

use super::calls::{
    delete, get, is_store, put, put_with, set, values, with, with_quorums, write_keys,
};
use super::net::{Net, id};

fn configure(net: &mut Net, changes: &[(Setting, u64)]) {
    net.change(0, set(changes));
    net.run(1_500);
}

/// Whether a node holds a value under a key.
fn holds(net: &Net, index: usize, key: &str) -> bool {
    net.object(index, key.as_bytes()).is_some_and(|object| object.is_live())
}

#[test]
fn an_owner_that_was_down_gets_the_writes_it_missed() {
    let mut net = Net::cluster(3);
    net.crash(2);
    let keys = write_keys(&mut net, 0, 20, "v");
    assert_eq!(net.view(0).repairs.missed, [(id(2), 20)]);
    // Without comparisons, only the nodes that remember the writes can deliver them.
    net.hold(|envelope| envelope.message.name() == "roots");
    net.start_linked(2);
    net.run(2_000);
    keys.iter().for_each(|key| assert!(holds(&net, 2, key), "{key}"));
    assert!(net.view(0).repairs.missed.is_empty());
}

/// For example because its disk is full.
#[test]
fn an_owner_that_stores_nothing_is_not_asked_all_the_time() {
    let mut net = Net::cluster(3);
    net.crash(2);
    net.write(0, put("k", "v"));
    let requests = Rc::new(Cell::new(0));
    let counter = Rc::clone(&requests);
    net.hold(move |envelope| {
        if let Message::Eventual(EventualMessage::AntiEntropy(AntiEntropy::Versions(versions))) =
            &envelope.message
        {
            counter.set(counter.get() + u32::from(versions.covers.is_none()));
        }
        envelope.message.name() == "objects"
    });
    net.start_linked(2);
    net.run(10_000);
    assert!((2..=30).contains(&requests.get()), "{} requests", requests.get());
}

#[test]
fn owners_repair_differences_that_nobody_reads() {
    let mut net = Net::cluster(3);
    configure(&mut net, &[(Setting::HintedHandoff, 0), (Setting::AntiEntropyIntervalMs, 1_000)]);
    net.hold(|envelope| envelope.to == id(2) && is_store(envelope));
    let keys = write_keys(&mut net, 0, 20, "v");
    net.lose_held();
    assert!(!holds(&net, 2, "k0"));
    net.run(5_000);
    keys.iter().for_each(|key| assert!(holds(&net, 2, key), "{key}"));
    net.run(3_000);
    let repairs = net.view(0).repairs;
    assert_eq!((repairs.differences, repairs.oldest_difference), (0, None));
}

#[test]
fn a_node_shows_in_which_bucket_the_copy_of_another_owner_differs() {
    let mut net = Net::cluster(3);
    configure(&mut net, &[(Setting::HintedHandoff, 0), (Setting::AntiEntropyIntervalMs, 1_000)]);
    // n3 gets neither the write nor a list of versions, so the difference stays.
    net.hold(|envelope| {
        envelope.message.name() == "versions" || envelope.to == id(2) && is_store(envelope)
    });
    net.write(0, put("k", "v"));
    let mut confirmed = Vec::new();
    for _ in 0..400 {
        net.run(10);
        for comparison in net.view(0).repairs.comparisons {
            assert_eq!((comparison.peer, comparison.different.len()), (id(2), 1));
            assert!(comparison.contains(b"k", 8) && !comparison.contains(b"another", 8));
            confirmed.push(comparison.confirmed);
        }
    }
    confirmed.dedup();
    assert!(confirmed.starts_with(&[false, true]), "{confirmed:?}");
}

#[test]
fn a_deleted_key_leaves_nothing_behind_and_does_not_return() {
    let mut net = Net::cluster(3);
    configure(&mut net, &[(Setting::AntiEntropyIntervalMs, 1_000)]);
    net.write(0, put("k", "v"));
    net.crash(2);
    net.write(1, delete("k"));
    assert_eq!(net.view(0).repairs.tombstones, 1);
    net.run(10_000);
    let nothing: Option<Object> = None;
    assert_eq!([net.object(0, b"k"), net.object(1, b"k")], [nothing.clone(), nothing.clone()]);
    // The third owner still has the value.
    net.start(2);
    assert!(holds(&net, 2, "k"));
    net.link_all();
    assert_eq!(values(&net.ask(2, get("k"))), [""; 0]);
    net.run(10_000);
    assert_eq!([0, 1, 2].map(|index| net.object(index, b"k")), [const { None }; 3]);
    // The key can be used again.
    net.write(2, put("k", "w"));
    assert_eq!(values(&net.ask(1, get("k"))), ["w"]);
}

/// A cluster without hints in which `k` has a value, and the basis of a client that has read it.
fn read_by_a_client() -> (Net, Basis) {
    let mut net = Net::cluster(3);
    configure(&mut net, &[(Setting::HintedHandoff, 0), (Setting::AntiEntropyIntervalMs, 1_000)]);
    net.write(0, put("k", "v"));
    let Ok(Reply::Eventual(EventualReply::Read { context, .. })) = net.ask(0, get("k")) else {
        panic!("the key cannot be read");
    };
    (net, Basis::Context(context))
}

/// How many siblings of `k` each node holds, deletes included.
fn siblings(net: &Net) -> [usize; 3] {
    [0, 1, 2].map(|index| net.object(index, b"k").map_or(0, |object| object.siblings().count()))
}

#[test]
fn an_owner_that_missed_a_concurrent_delete_gets_it() {
    let (mut net, basis) = read_by_a_client();
    net.hold(|envelope| envelope.to == id(2) && is_store(envelope));
    net.write(0, delete("k"));
    net.lose_held();
    net.write(2, put_with("k", "concurrent".into(), basis));
    assert_eq!(siblings(&net), [2, 2, 1]);
    net.run(10_000);
    assert_eq!(siblings(&net), [2, 2, 2]);
    assert!((0..3).all(|index| net.view(index).repairs.differences == 0));
}

#[test]
fn all_owners_drop_a_concurrent_delete_whose_tombstone_one_has_removed() {
    let (mut net, basis) = read_by_a_client();
    net.write(0, delete("k"));
    net.run(10);
    net.crash(2);
    net.run(10_000);
    net.hold(|envelope| envelope.message.name() == "roots");
    net.start_linked(2);
    net.run(100);
    net.write(2, put_with("k", "concurrent".into(), basis));
    assert_eq!(siblings(&net), [1, 1, 2]);
    net.lose_held();
    net.run(10_000);
    assert_eq!(siblings(&net), [1, 1, 1]);
    assert!(
        (0..3).all(|index| holds(&net, index, "k") && net.view(index).repairs.differences == 0)
    );
}

#[test]
fn other_nodes_stand_in_for_owners_that_are_down() {
    let mut net = Net::cluster(5);
    let (owned, others): (Vec<_>, Vec<_>) =
        (0..5).partition(|node| net.node(*node).inspect().owns(b"k"));
    net.crash(owned[1]);
    net.crash(owned[2]);
    assert!(net.ask(owned[0], put("k", "v")).is_err(), "two of three owners are down");
    let sloppy = |request| with(request, |options| options.sloppy = Some(true));
    net.write(owned[0], sloppy(put("k", "v")));
    assert_eq!(values(&net.ask(owned[0], sloppy(get("k")))), ["v"]);
    assert!(others.iter().all(|index| holds(&net, *index, "k")), "each stands in for an owner");
    net.start(owned[1]);
    net.start_linked(owned[2]);
    net.run(25_000);
    assert!(owned.iter().all(|index| holds(&net, *index, "k")));
    assert!(others.iter().all(|index| net.object(*index, b"k").is_none()), "handed over");
}

#[test]
fn a_stand_in_drops_a_key_that_is_written_all_the_time() {
    let mut net = Net::cluster(5);
    let (owned, others): (Vec<_>, Vec<_>) =
        (0..5).partition(|index| net.node(*index).inspect().owns(b"k"));
    net.crash(owned[1]);
    net.crash(owned[2]);
    net.write(owned[0], with(put("k", "first"), |options| options.sloppy = Some(true)));
    net.start(owned[1]);
    net.start_linked(owned[2]);

    for round in 0..500 {
        // At first, the coordinator has not heard of the other owners again.
        let request = with(put("k", &round.to_string()), |options| options.sloppy = Some(true));
        net.write(owned[0], request);
        net.run(50);
    }

    assert!(others.iter().all(|index| net.object(*index, b"k").is_none()));
}

#[test]
fn a_stand_in_keeps_its_copy_until_every_owner_has_it() {
    let mut net = Net::cluster(5);
    let (owned, others): (Vec<_>, Vec<_>) =
        (0..5).partition(|node| net.node(*node).inspect().owns(b"k"));
    let layout = net.layout(0).expect("the node is a member");
    let first = layout.owners(layout.ring.partition_of(b"k"))[0];
    let first = (0..5).find(|node| id(*node) == first).unwrap();
    net.crash(first);
    net.run(5_000);
    let coordinator = *owned.iter().find(|node| **node != first).unwrap();
    net.write(
        coordinator,
        with(put("k", &"v".repeat(200_000)), |options| options.sloppy = Some(true)),
    );
    let disk = net.disk(first);
    disk.limit(Some(disk.used() + 100_000));
    net.start_linked(first);
    net.run(15_000);
    assert!(!holds(&net, first, "k"), "it has no room");
    assert!(others.iter().any(|index| holds(&net, *index, "k")));
}

#[test]
fn a_node_removes_what_it_no_longer_owns() {
    let mut net = Net::cluster(3);
    let keys = write_keys(&mut net, 0, 60, "v");
    net.join(40_000);
    let layout = net.layout(0).expect("the node is a member");
    assert!(layout.moving.is_none());
    for key in &keys {
        let owners = layout.owners(layout.ring.partition_of(key.as_bytes()));
        for index in 0..4 {
            let is_owner = owners.contains(&id(index));
            assert_eq!(net.object(index, key.as_bytes()).is_some(), is_owner, "{key} on {index}");
        }
        assert_eq!(values(&net.ask(3, get(key))), ["v"]);
    }
}

#[test]
fn the_number_of_buckets_can_change_at_any_time() {
    let mut net = Net::cluster(3);
    configure(&mut net, &[(Setting::HintedHandoff, 0), (Setting::AntiEntropyIntervalMs, 1_000)]);
    for buckets in [1, 1_024, 16, 64] {
        net.hold(|envelope| envelope.to == id(2) && is_store(envelope));
        let key = format!("k{buckets}");
        net.write(0, put(&key, "v"));
        net.held.clear();
        // The other nodes learn of the change only later, while they already compare.
        net.hold(|envelope| envelope.message.name() == "settings_are");
        net.request(0, set(&[(Setting::MerkleBuckets, buckets)]));
        net.run(2_000);
        net.release();
        net.run(4_000);
        assert!(holds(&net, 2, &key), "{buckets} buckets");
    }
    let error = net.ask(0, set(&[(Setting::MerkleBuckets, 100)])).unwrap_err().to_string();
    assert!(error.contains("a power of two from 1 to 1024"), "{error}");
}

#[test]
fn new_owners_do_not_get_deleted_values_from_a_stale_owner() {
    let mut net = Net::cluster(3);
    configure(&mut net, &[(Setting::AntiEntropyIntervalMs, 1_000)]);
    let keys = write_keys(&mut net, 0, 40, "v");
    net.crash(2);
    let (deleted, kept) = keys.split_at(20);
    deleted.iter().for_each(|key| net.write(1, delete(key)));
    net.run(10_000);
    assert_eq!([0, 1].map(|index| net.view(index).repairs.tombstones), [0, 0]);
    // The stale owner returns, and partitions move before anybody has repaired it.
    net.hold(|envelope| {
        let is_between_old_members = ![envelope.from, envelope.to].contains(&id(3));
        let is_repair =
            matches!(envelope.message, Message::Eventual(EventualMessage::AntiEntropy(_)));
        envelope.message.name() == "roots" || is_repair && is_between_old_members
    });
    net.start(2);
    let new = net.join(10_000);
    assert!(net.layout(new).is_some_and(|layout| layout.moving.is_none()));
    deleted.iter().for_each(|key| assert!(!holds(&net, new, key), "{key} is back"));
    net.release();
    net.run(10_000);
    deleted.iter().for_each(|key| assert_eq!(values(&net.ask(new, get(key))), [""; 0]));
    kept.iter().for_each(|key| assert_eq!(values(&net.ask(new, get(key))), ["v"]));
}

#[test]
fn stand_ins_accept_writes_while_all_owners_are_down() {
    let mut net = Net::cluster(7);
    configure(&mut net, &[(Setting::SloppyQuorum, 1)]);
    let (owners, others): (Vec<usize>, Vec<usize>) =
        (0..7).partition(|index| net.node(*index).inspect().owns(b"k"));
    owners.iter().for_each(|index| net.crash(*index));
    assert!(net.ask(others[0], get("k")).is_err(), "stand-ins cannot tell that a key is absent");
    assert!(net.ask(others[0], delete("k")).is_err(), "nor what a delete must remove");
    for index in &others {
        let Ok(Reply::Eventual(EventualReply::Written { receipt, .. })) =
            net.ask(*index, put("k", "v"))
        else {
            panic!("no write through {index}")
        };
        assert!(receipt.acknowledged.iter().all(|node| receipt.stand_ins.contains(node)));
    }
    owners.iter().for_each(|index| net.start(*index));
    net.link_all();
    net.run(25_000);
    assert_eq!(values(&net.ask(owners[0], get("k"))), ["v"]);
    assert!(others.iter().all(|index| net.object(*index, b"k").is_none()), "handed over");
}

#[test]
fn repairs_keep_to_their_rate_and_cover_what_hints_have_dropped() {
    let mut net = Net::cluster(3);
    configure(&mut net, &[(Setting::HintsMax, 50), (Setting::RepairBytesPerSecond, 1_024)]);
    net.crash(2);
    write_keys(&mut net, 0, 100, &"v".repeat(1_000));
    let repairs = net.view(0).repairs;
    assert_eq!((repairs.missed_writes(), repairs.under_replicated_keys), (50, 100));
    net.start_linked(2);
    net.run(5_000);
    assert!((1..50).contains(&net.view(2).repairs.owned_keys), "{:?}", net.view(2).repairs);
    configure(&mut net, &[(Setting::RepairBytesPerSecond, 1 << 20)]);
    net.run(5_000);
    let repairs = net.view(2).repairs;
    assert_eq!((repairs.owned_keys, repairs.under_replicated_keys), (100, 0));
    assert!(repairs.traffic_bytes > 100_000);
}

#[test]
fn partitions_move_at_the_rate_that_is_set() {
    let mut net = Net::cluster(1);
    configure(&mut net, &[(Setting::MoveBytesPerSecond, 1_024)]);
    write_keys(&mut net, 0, 30, &"v".repeat(20_000));
    net.join(10_000);
    assert!((1..30).contains(&net.view(1).repairs.owned_keys));
    configure(&mut net, &[(Setting::MoveBytesPerSecond, 1 << 30)]);
    assert_eq!(net.view(1).repairs.owned_keys, 30);
}

/// After a crash, such a counter would name another write, which the context would then claim to have seen.
#[test]
fn a_context_does_not_reveal_a_counter_whose_reservation_is_not_durable() {
    let mut net = Net::cluster(1);
    // Once this tombstone is removed, contexts contain the partition clock.
    net.write(0, delete("{t}a"));
    net.run(25_000);
    // The first write after a restart needs a new reservation.
    net.restart(0);
    net.stuck_disks = true;
    net.request(0, put("{t}b", "v"));
    let read = net.request(0, get("{t}c"));
    assert_eq!(net.answer(0, read), None);
}

/// Owners remove a tombstone one after the other. In a large cluster, many seconds lie in between.
#[test]
fn a_read_repairs_no_tombstone_that_only_another_owner_has_removed() {
    let mut net = Net::cluster(3);
    net.write(0, put("k", "v"));
    net.write(0, delete("k"));
    net.hold(|envelope| {
        let compares =
            matches!(envelope.message, Message::Eventual(EventualMessage::AntiEntropy(_)));
        compares && envelope.to == id(2)
    });
    net.run_until(60_000, |net| net.object(0, b"k").is_none());
    assert!(net.object(2, b"k").is_some());

    let answer = net.ask(1, with_quorums(get("k"), Some(3), None));
    let Ok(Reply::Eventual(EventualReply::Read { values, receipt, .. })) = answer else {
        panic!("{answer:?}");
    };
    assert_eq!(values, []);
    assert_eq!(receipt.repaired, []);
}
