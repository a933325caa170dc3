//! Values whose lifetime ends while another value of their key stays.

use kv_core::model::error::{Conflict, RequestError};
use kv_core::model::message::Message;
use kv_core::model::request::eventual::{Basis, EventualReply};
use kv_core::model::request::{Reply, Request};
use kv_core::model::settings::Setting;
use kv_core::model::time::Micros;
use kv_core::model::version::Context;

use super::calls::{get, put, put_with, set, values, with};
use super::net::{Net, id};

/// Long enough for a value to expire, and for its owners to remove it.
const SWEEP_MS: u64 = 30_000;

const HOUR: Micros = Micros::from_millis(3_600_000);

/// A put that replaces nothing.
fn beside(value: &str) -> Request {
    put_with("k", value.into(), Basis::Context(Context::default()))
}

fn for_millis(millis: u64, put: Request) -> Request {
    with(put, |options| options.ttl = Some(Micros::from_millis(millis)))
}

/// The values that a node stores, expired or not, in alphabetical order.
fn stored(net: &Net, node: usize) -> Vec<String> {
    let object = net.object(node, b"k").unwrap_or_default();
    let mut values: Vec<String> = object
        .siblings()
        .filter_map(|(_, sibling)| sibling.value.as_ref())
        .map(|value| String::from_utf8_lossy(value).into_owned())
        .collect();
    values.sort();
    values
}

#[test]
fn each_expired_sibling_is_removed_at_its_own_time_and_leaves_no_delete() {
    let mut net = Net::cluster(3);
    net.write(0, beside("lasting"));
    net.write(1, for_millis(1_000, beside("short")));
    net.write(2, for_millis(50_000, beside("long")));

    for expected in [&["lasting", "long"][..], &["lasting"]] {
        net.run(SWEEP_MS + 10_000);
        for node in 0..3 {
            assert_eq!(stored(&net, node), expected);
        }
    }

    let answer = net.ask(0, get("k"));
    let Ok(Reply::Eventual(EventualReply::Read { has_concurrent_delete, receipt, .. })) = answer
    else {
        panic!("{answer:?}");
    };
    assert!(!has_concurrent_delete);
    assert_eq!(receipt.repaired, []);
}

#[test]
fn an_owner_that_was_down_brings_back_neither_an_expired_sibling_nor_what_it_replaced() {
    for misses_the_sibling in [false, true] {
        let mut net = Net::cluster(3);
        net.write(0, put("k", "replaced"));
        if misses_the_sibling {
            net.crash(2);
        }
        net.write(1, for_millis(1_000, put("k", "short")));
        net.write(0, beside("lasting"));
        net.crash(2);
        net.run(SWEEP_MS);
        assert_eq!(stored(&net, 0), ["lasting"]);

        // The others forget their hints.
        net.restart(0);
        net.restart(1);
        net.start_linked(2);
        net.run(SWEEP_MS);
        for node in 0..3 {
            assert_eq!(stored(&net, node), ["lasting"]);
        }
    }
}

#[test]
fn an_expired_sibling_is_removed_from_full_disks() {
    let mut net = Net::cluster(1);
    net.write(0, beside("lasting"));
    net.write(0, for_millis(1_000, beside("short")));
    net.disk(0).limit(Some(0));
    while net.ask(0, put("filler", &"v".repeat(100))).is_ok() {}

    net.run(SWEEP_MS);
    assert_eq!(stored(&net, 0), ["lasting"]);
}

#[test]
fn expired_siblings_do_not_count_against_the_number_of_siblings() {
    let mut net = Net::cluster(3);
    net.change(0, set(&[(Setting::SiblingsMax, 3)]));
    net.write(0, beside("lasting"));
    net.write(0, for_millis(1_000, beside("first")));
    net.write(0, for_millis(1_000, beside("second")));
    let too_many = Conflict::TooManySiblings { siblings: 4 };
    assert_eq!(net.ask(0, beside("new")), Err(RequestError::Conflict(too_many)));

    net.run(1_000);
    let answer = net.ask(0, beside("new"));
    assert!(
        matches!(answer, Ok(Reply::Eventual(EventualReply::Written { siblings: 2, .. }))),
        "{answer:?}"
    );
    assert_eq!(stored(&net, 2), ["lasting", "new"]);
}

#[test]
fn an_expired_sibling_does_not_count_against_the_bytes_of_a_key() {
    let mut net = Net::cluster(1);
    net.write(0, beside("lasting"));
    net.write(0, for_millis(1_000, beside(&"a".repeat(7 << 20))));
    net.run(1_000);

    net.write(0, beside(&"b".repeat(2 << 20)));
}

#[test]
fn a_wrong_clock_that_has_not_been_compared_yet_removes_no_value() {
    let mut net = Net::cluster(3);
    net.write(0, for_millis(600_000, beside("long")));
    net.hold(|envelope| envelope.to == id(0) && matches!(envelope.message, Message::Gossip(_)));
    net.restart(0);
    net.run(500);

    // Only the coordinator uses the time during this write.
    net.now.wall.0 += HOUR.0;
    net.write(0, beside("lasting"));
    net.now.wall.0 -= HOUR.0;

    net.release();
    assert_eq!(stored(&net, 0), ["lasting", "long"]);
    assert_eq!(values(&net.ask(1, get("k"))).len(), 2);
}
