//! Quorums must overlap, even while layouts change and replicas fail.

use kv_core::ClusterVersion;
use kv_core::io::Founding;
use kv_core::model::id::RequestId;
use kv_core::model::message::Message;
use kv_core::model::message::eventual::EventualMessage;
use kv_core::model::request::Request;
use kv_core::model::ring::moves::Stage;
use kv_core::model::settings::Setting;
use kv_core::model::time::Micros;

use super::calls::{
    delete, get, is_fetch, is_hand_off, is_store, is_written, put, set, values, with, with_quorums,
};
use super::net::{Net, id};

#[test]
fn a_read_finds_the_last_write_while_replicas_are_removed() {
    let mut net = Net::cluster(3);
    net.hold(|envelope| envelope.to == id(2) && is_store(envelope));
    net.write(0, put("k", "v"));
    net.hold(is_hand_off);
    net.request(
        0,
        set(&[(Setting::Replicas, 1), (Setting::ReadQuorum, 1), (Setting::WriteQuorum, 1)]),
    );
    net.run(1_000);
    for index in 0..3 {
        let layout = net.layout(index).expect("the node is a member");
        assert!(layout.replicas == 1 && layout.moving.is_some());
    }
    assert_eq!(values(&net.ask(2, get("k"))), ["v"]);
}

#[test]
fn a_put_does_without_silent_readers_and_keeps_what_it_has_not_seen() {
    let mut net = Net::cluster(3);
    net.change(0, set(&[(Setting::ReadQuorum, 3), (Setting::WriteQuorum, 1)]));
    net.run(1_000);
    net.hold(is_store);
    net.write(2, put("k", "unseen"));
    net.hold(|envelope| is_store(envelope) || is_fetch(envelope));
    net.write(0, put("k", "new"));
    let error = net.ask(0, delete("k")).unwrap_err().to_string();
    assert!(error.contains("a delete without a context must first read 3"), "{error}");
    net.release();
    assert_eq!(values(&net.ask(1, get("k"))), ["new", "unseen"]);
}

#[test]
fn requests_are_repeated_when_a_lost_link_returns() {
    let mut net = Net::cluster(3);
    net.write(0, put("k", "v"));
    for request in [get("k"), put("k", "w")] {
        net.hold(|envelope| envelope.from == id(0) && (is_fetch(envelope) || is_store(envelope)));
        let asked = net.request(0, with_quorums(request, Some(2), Some(2)));
        assert!(net.answer(0, asked).is_none());
        net.lose_held();
        net.unlink(0, 1);
        net.link(0, 1);
        net.run(1);
        let answer = net.answer(0, asked).expect("the request is repeated over the new link");
        assert!(answer.is_ok(), "{answer:?}");
    }
}

#[test]
fn a_read_during_a_move_stores_its_value_on_a_quorum_of_new_owners() {
    let mut net = Net::cluster_with_version(3, ClusterVersion::OLDEST);
    for number in 0..50 {
        net.write(0, put(&format!("moved {number}"), "v"));
    }
    net.hold(is_hand_off);
    net.join(3_000);
    let layout = net.layout(0).expect("the node is a member");
    let moving = layout.moving.as_ref().expect("a new member causes partitions to move");
    assert_eq!(moving.stage, Stage::Copy);
    // Find a key with an owner that will no longer be one. That node writes the key, and reaches no other.
    let moved = (0..100).map(|number| format!("k{number}")).find_map(|key| {
        let partition = layout.ring.partition_of(key.as_bytes());
        let old = layout.old_owners(partition)?;
        let new = layout.owners(partition);
        let leaves = *old.iter().find(|node| !new.contains(node))?;
        let stays = *old.iter().find(|node| new.contains(node))?;
        Some((key, leaves, stays, new))
    });
    let (key, leaves, stays, new) = moved.expect("at least one partition moves");
    let index = |node| (0..4).find(|index| id(*index) == node).expect("the node is one of four");
    net.hold(|envelope| is_hand_off(envelope) || is_store(envelope));
    // It would forward the write if it could reach a new owner, so a member that is behind forwards the write to it.
    let correlation = 1;
    let epoch = layout.epoch;
    let timeout = Micros::from_millis(1_000);
    let Request::Eventual(request) = put(&key, "v") else {
        unreachable!("this is a write to eventual")
    };
    let forward =
        EventualMessage::Forward { correlation, epoch, request: Box::new(request), timeout };
    net.inject(index(stays), index(leaves), Message::Eventual(forward));
    net.run(100);
    net.hold(move |envelope| is_hand_off(envelope) || is_fetch(envelope) && envelope.to == stays);
    assert_eq!(values(&net.ask(index(leaves), get(&key))), ["v"]);
    let holds = |node: &&_| net.object(index(**node), key.as_bytes()).is_some();
    assert!(
        new.iter().filter(holds).count() >= 2,
        "a read from the new owners could miss the value"
    );
}

/// The second node does not answer the read, and the third does not get the value that it lacks.
fn read_that_waits_for_a_repair() -> (Net, RequestId) {
    let mut net = Net::cluster(3);
    net.hold(|envelope| envelope.to == id(2) && is_store(envelope));
    net.write(0, put("k", "v"));
    net.hold(|envelope| {
        envelope.to == id(1) && is_fetch(envelope) || envelope.to == id(2) && is_store(envelope)
    });
    let read = net.request(0, get("k"));
    net.run(100);
    assert!(net.answer(0, read).is_none());
    (net, read)
}

#[test]
fn a_read_that_repairs_a_replica_survives_a_new_layout() {
    let (mut net, read) = read_that_waits_for_a_repair();
    net.hold(|_| false);
    let n4 = net.add(Founding::Join);
    net.link(n4, 0);
    net.run(1_000);
    assert_eq!(values(net.answer(0, read).expect("a new layout does not end the read")), ["v"]);
}

#[test]
fn a_read_counts_replicas_that_need_no_repair() {
    let (mut net, read) = read_that_waits_for_a_repair();
    net.crash(2);
    net.release();
    assert_eq!(values(net.answer(0, read).expect("two of three replicas have the value")), ["v"]);
}

#[test]
fn a_wiped_replica_does_not_count_for_a_write() {
    let mut net = Net::cluster(3);
    net.hold(|envelope| envelope.to == id(1) && is_store(envelope));
    let request =
        with(put("k", "v"), |options| options.timeout = Some(Micros::from_millis(60_000)));
    let write = net.request(0, with_quorums(request, None, Some(3)));
    net.run(100);
    assert!(net.object(2, b"k").is_some() && net.answer(0, write).is_none());
    net.wipe(2);
    net.hold(|envelope| is_hand_off(envelope) || is_store(envelope) && envelope.to == id(2));
    net.start_linked(2);
    net.run(2_000);
    assert!(net.object(2, b"k").is_none());
    assert!(net.answer(0, write).is_none(), "the write is on two disks, but must be on three");
    net.release();
    assert!(is_written(Some(&net.await_answer(0, write))));
    assert!(net.object(2, b"k").is_some());
}
