//! The lifetimes of values: their limit, and wall clocks that jump.

use kv_core::backup::StoppedNode;
use kv_core::model::error::Invalid;
use kv_core::model::id::LeaseId;
use kv_core::model::request::eventual::{Basis, EventualRequest, KeyWrite, QuorumOptions};
use kv_core::model::request::strong::{
    Action, LeaseAction, Scope, StrongReply, StrongRequest, TTL_MAX, WriteOperation,
};
use kv_core::model::request::{Reply, Request};
use kv_core::model::time::Micros;
use kv_core::storage::StoreOptions;

use super::calls::{get, put, values, with};
use super::net::Net;
use super::sessions::{open_session, put_in_session};
use super::strong;
use super::watch::watch_request;

const MINUTE: Micros = Micros::from_millis(60_000);
const DAY_MICROS: i64 = 24 * 3_600 * 1_000_000;

/// Long enough for the owners to remove an expired value.
const REMOVAL_MS: u64 = 25_000;

/// Sets the wall clocks of all nodes ahead.
fn jump(net: &mut Net, micros: i64) {
    net.now.wall.0 = net.now.wall.0.strict_add_signed(micros);
}

fn exists(net: &mut Net, key: &str) -> bool {
    !values(&net.ask(net.len() - 1, get(key))).is_empty()
}

fn is_stored(net: &Net, key: &str) -> bool {
    net.object(0, key.as_bytes()).is_some_and(|object| object.is_live())
}

fn put_for(key: &str, ttl: Micros) -> Request {
    with(put(key, "v"), |options| options.ttl = Some(ttl))
}

#[test]
fn a_put_or_a_batch_beyond_the_longest_lifetime_changes_nothing() {
    let mut net = Net::cluster(1);
    let batch = |ttl| {
        let write = |key: &'static str, ttl| KeyWrite {
            key: key.into(),
            value: Some("v".into()),
            basis: Basis::ReadFirst,
            ttl,
        };
        let writes = vec![write("{t}a", None), write("{t}b", Some(ttl))];
        Request::from(EventualRequest::Batch { writes, options: QuorumOptions::default() })
    };

    for ttl in [Micros(0), Micros(TTL_MAX.0 + 1), Micros(u64::MAX)] {
        assert_eq!(net.ask(0, put_for("{t}a", ttl)), Err(Invalid::Ttl.into()));
        assert_eq!(net.ask(0, batch(ttl)), Err(Invalid::Ttl.into()));
    }
    assert!(values(&net.ask(0, get("{t}a"))).is_empty());

    net.write(0, put_for("{t}a", TTL_MAX));
    net.write(0, batch(TTL_MAX));
}

#[test]
fn a_clock_that_is_set_ahead_for_good_changes_no_lifetime() {
    for (nodes, restarts) in [(1, false), (1, true), (2, false), (2, true)] {
        let mut net = Net::cluster(nodes);
        net.write(0, put_for("old", MINUTE));
        jump(&mut net, DAY_MICROS);
        net.run(12_000);
        net.write(0, put_for("new", Micros::from_millis(5_000)));
        for node in (0..nodes).filter(|_| restarts) {
            net.restart(node);
        }

        net.run(6_000);
        assert!(exists(&mut net, "old") && !exists(&mut net, "new"), "{nodes} {restarts}");
        net.run(39_000);
        assert!(exists(&mut net, "old") && !is_stored(&net, "new"), "{nodes} {restarts}");
        net.run(4_000);
        assert!(!exists(&mut net, "old"), "{nodes} {restarts}");
        net.run(REMOVAL_MS);
        assert!(!is_stored(&net, "old"), "{nodes} {restarts}");
    }
}

#[test]
fn a_clock_that_jumps_away_and_back_changes_no_older_lifetime_and_shortens_none() {
    for away in [DAY_MICROS, -DAY_MICROS] {
        let mut net = Net::cluster(1);
        net.write(0, put_for("before", MINUTE));
        jump(&mut net, away);
        net.write(0, put_for("between", MINUTE));
        net.run(REMOVAL_MS);
        jump(&mut net, -away);

        net.run(33_000);
        assert!(exists(&mut net, "before") && exists(&mut net, "between"), "{away}");
        net.run(3_000);
        assert!(!exists(&mut net, "before"), "{away}");
    }
}

#[test]
fn the_time_in_which_a_node_is_stopped_or_suspended_counts() {
    for is_stopped in [true, false] {
        let mut net = Net::cluster(1);
        net.write(0, put_for("k", MINUTE));
        if is_stopped {
            net.crash(0);
        }
        net.now.mono = net.now.mono + MINUTE;
        jump(&mut net, MINUTE.0.cast_signed());
        if is_stopped {
            net.start(0);
        }
        assert!(!exists(&mut net, "k"));
    }
}

#[test]
fn a_jump_that_is_undone_while_the_node_is_stopped_does_not_keep_values_for_its_length() {
    let mut net = Net::cluster(1);
    net.write(0, put_for("k", MINUTE));
    jump(&mut net, DAY_MICROS);
    net.run(1_000);
    net.crash(0);
    jump(&mut net, -DAY_MICROS);
    net.start(0);

    net.run(58_000);
    assert!(exists(&mut net, "k"));
    net.restart(0);
    net.run(4_000);
    assert!(!exists(&mut net, "k"));
}

#[test]
fn the_backup_of_a_stopped_node_has_the_values_from_before_a_jump() {
    let mut net = Net::cluster(1);
    net.write(0, put_for("written before", MINUTE));
    jump(&mut net, DAY_MICROS);
    net.run(1_000);
    net.crash(0);

    let now = net.now.wall;
    let disk = &*net.disk(0);
    let mut node = StoppedNode::open(StoreOptions::SIMULATED, now, disk).unwrap();
    let mut saved = Vec::new();
    while let Some(page) = node.next_page(disk).unwrap() {
        saved.extend_from_slice(&page);
    }
    assert!(String::from_utf8_lossy(&saved).contains("written before"));
}

#[test]
fn a_jump_ends_no_lifetime_lease_session_or_history_of_strong() {
    let mut net = Net::cluster(1);
    let lease =
        |action| strong::strong(StrongRequest::Lease { id: LeaseId(7), action, scope: Scope::ALL });
    let action = Action::Put { value: "v".into(), ttl: Some(MINUTE) };
    let expiring = WriteOperation { action, ..strong::put_operation("k", "") };
    let first = strong::written(&mut net, 0, strong::put("k", "replaced"));
    strong::written(&mut net, 0, strong::write(vec![expiring]));
    net.ask(0, lease(LeaseAction::Grant(MINUTE))).unwrap();
    let session = open_session(&mut net, 0);

    for restarts in [false, true] {
        jump(&mut net, 365 * DAY_MICROS);
        if restarts {
            net.restart(0);
        }
        net.run(20_000);

        let read = net.ask(0, strong::get("k"));
        assert!(matches!(read, Ok(Reply::Strong(StrongReply::Value { record: Some(_), .. }))));
        net.ask(0, lease(LeaseAction::Inspect { keys: false })).unwrap();
        net.ask(0, strong::strong(watch_request("k", first - 1))).unwrap();
        net.ask(0, put_in_session("other", "v", &session, 1)).unwrap();
    }
}
