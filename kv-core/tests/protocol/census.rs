//! A census frees the tombstones that name a lost actor, and never covers a write that a member has yet to deliver.

use std::cell::Cell;
use std::rc::Rc;

use bytes::Bytes;
use kv_core::model::id::Incarnation;
use kv_core::model::message::eventual::EventualMessage;
use kv_core::model::message::eventual::anti_entropy::AntiEntropy;
use kv_core::model::message::{Envelope, Message};
use kv_core::model::request::Request;
use kv_core::model::request::eventual::{Basis, EventualRequest, QuorumOptions};
use kv_core::model::settings::Setting;
use kv_core::model::time::Stamp;
use kv_core::model::version::{Clock, Context, Dot, Object, Sibling};

use super::calls::{delete, get, put, set, values, write_keys};
use super::net::{Net, id};

/// An actor that no member is.
const LOST: Incarnation = Incarnation(0x1234_5678_9abc);

/// Long enough for several censuses, in milliseconds.
const SEVERAL_CENSUSES: u64 = 12_000;

fn cluster(nodes: usize) -> Net {
    let mut net = Net::cluster(nodes);
    net.change(0, set(&[(Setting::AntiEntropyIntervalMs, 500)]));
    // The interval that has begun still has its default length.
    net.run(10_000);
    net
}

/// Another key in the partition of `key`.
fn neighbour(net: &Net, key: &str) -> String {
    let ring = net.layout(0).unwrap().ring;
    let partition = ring.partition_of(key.as_bytes());
    let mut keys = (0..).map(|number| format!("neighbour {number}"));
    keys.find(|other| ring.partition_of(other.as_bytes()) == partition).unwrap()
}

fn owners(net: &Net, key: &str) -> Vec<usize> {
    let layout = net.layout(0).unwrap();
    let owners = layout.owners(layout.ring.partition_of(key.as_bytes()));
    (0..net.len()).filter(|index| owners.contains(&id(*index))).collect()
}

/// Gives a node a write of the lost actor. A value of `None` is a delete.
fn give(net: &mut Net, node: usize, key: &str, counter: u64, value: Option<&'static str>) {
    let sibling = Sibling { stamp: Stamp(counter), value: value.map(Bytes::from), expires: None };
    let mut object = Object::default();
    object.write(&Context::default(), Dot { actor: LOST, counter }, sibling);

    let objects = vec![(Bytes::from(key.to_owned()), object)];
    let message = EventualMessage::AntiEntropy(AntiEntropy::Objects(objects));
    net.inject((node + 1) % net.len(), node, Message::Eventual(message));
}

fn tombstones(net: &Net) -> u64 {
    net.running().map(|node| net.view(node).repairs.tombstones).sum()
}

/// Counts the questions of censuses from now on, and holds back the messages that match.
fn count_censuses(net: &mut Net, is_held: fn(&Envelope) -> bool) -> Rc<Cell<u32>> {
    let count = Rc::new(Cell::new(0));
    let shared = Rc::clone(&count);
    net.hold(move |envelope| {
        shared.set(shared.get() + u32::from(envelope.message.name() == "census"));
        is_held(envelope)
    });
    count
}

/// Only `holder` has the first write of the lost actor, and cannot deliver it. All owners have its second one, a delete.
fn check_that_an_undelivered_write_survives(mut net: Net, holder: usize) {
    let deleted = neighbour(&net, "k");
    let censuses = count_censuses(&mut net, |envelope| envelope.message.name() == "objects");
    give(&mut net, holder, "k", 1, Some("kept"));
    for owner in owners(&net, "k") {
        give(&mut net, owner, &deleted, 2, None);
    }

    net.run(SEVERAL_CENSUSES);
    assert!(censuses.get() > 0);
    assert_eq!(tombstones(&net), 3);

    net.lose_held();
    net.run_until(3 * SEVERAL_CENSUSES, |net| tombstones(net) == 0);
    for owner in owners(&net, "k") {
        assert!(net.object(owner, b"k").is_some_and(|copy| copy.is_live()));
    }
    assert_eq!(values(&net.ask(0, get("k"))), ["kept"]);
}

#[test]
fn a_census_waits_for_a_write_that_only_one_owner_has() {
    check_that_an_undelivered_write_survives(cluster(3), 1);
}

#[test]
fn a_census_waits_for_a_write_that_only_a_stand_in_has() {
    let net = cluster(4);
    let owners = owners(&net, "k");
    let stand_in = (0..4).find(|node| !owners.contains(node)).unwrap();
    check_that_an_undelivered_write_survives(net, stand_in);
}

#[test]
fn a_late_copy_of_a_value_is_refused_after_a_census() {
    let mut net = cluster(3);
    (0..3).for_each(|node| give(&mut net, node, "k", 1, Some("old")));
    net.write(0, delete("k"));
    net.run_until(SEVERAL_CENSUSES, |net| tombstones(net) == 0);

    (0..3).for_each(|node| give(&mut net, node, "k", 1, Some("old")));
    assert!(values(&net.ask(0, get("k"))).is_empty());
}

#[test]
fn a_false_context_makes_no_clock_cover_future_writes() {
    let mut net = cluster(3);
    let mut clock = Clock::default();
    clock.advance(Dot { actor: net.node(1).hello().incarnation, counter: 500 }, Stamp(1));
    let basis = Basis::Context(Context::of(b"k", clock));
    let options = QuorumOptions::default();
    net.write(0, Request::Eventual(EventualRequest::Delete { key: "k".into(), basis, options }));

    let censuses = count_censuses(&mut net, |_| false);
    net.run(SEVERAL_CENSUSES);
    assert!(censuses.get() > 0);

    let key = neighbour(&net, "k");
    net.write(1, put(&key, "new"));
    net.run(SEVERAL_CENSUSES);
    for node in 0..3 {
        assert!(net.object(node, key.as_bytes()).is_some_and(|copy| copy.is_live()));
    }
}

#[test]
fn ordinary_deletes_need_no_census() {
    let mut net = cluster(5);
    let censuses = count_censuses(&mut net, |_| false);

    for node in 0..5 {
        for key in write_keys(&mut net, node, 10, "v") {
            net.write((node + 1) % 5, delete(&key));
        }
        net.run(700);
    }

    net.run(SEVERAL_CENSUSES);
    assert_eq!(tombstones(&net), 0);
    assert_eq!(censuses.get(), 0);
}
