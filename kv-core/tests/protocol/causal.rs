//! The replicas of `causal`: when a write has a second disk, and how fast a replica gets a write that it lacks.

use kv_core::ClusterVersion;
use kv_core::model::causality::{CausalContext, partition_of};
use kv_core::model::message::causal::CausalMessage;
use kv_core::model::message::{Envelope, Message};
use kv_core::model::request::causal::{Access, CausalReply, CausalRequest, KeyReply};
use kv_core::model::request::{Reply, Request};
use kv_core::model::settings::Setting;
use kv_core::model::time::Micros;

use super::calls::{causal, set};
use super::net::{Answer, Net, id};

fn put(key: &str) -> Request {
    causal(key, Access::Put("v".into()), CausalContext::default())
}

fn reply_of(answer: Answer) -> KeyReply {
    match answer {
        Ok(Reply::Causal(CausalReply::Key(reply))) => *reply,
        other => panic!("{other:?}"),
    }
}

/// Starts the keyspace, and waits until all nodes serve it.
fn in_use(mut net: Net) -> Net {
    reply_of(net.ask(0, put("first")));
    net.run(3_000);
    net
}

/// Sends a request. Returns its reply, and how many milliseconds it took, rounded up to tens.
fn timed(net: &mut Net, node: usize, request: Request) -> (KeyReply, u64) {
    let start = net.now.mono;
    let id = net.request(node, request);
    net.run(0);
    let reply = reply_of(net.await_answer(node, id));
    (reply, (net.now.mono - start).as_millis())
}

fn is_broadcast(envelope: &Envelope) -> bool {
    matches!(envelope.message, Message::Causal(CausalMessage::Updates(_) | CausalMessage::Behind))
}

#[test]
fn a_write_is_answered_only_once_a_second_disk_has_synced_it() {
    for access in [Access::Put("v".into()), Access::Delete] {
        let mut net = in_use(Net::cluster(3));
        net.stuck_disks = true;
        let write = net.request(0, causal("first", access, CausalContext::default()));
        net.sync(0);
        net.run(500);
        assert_eq!(net.answer(0, write), None);

        net.sync(2);
        net.run(0);
        assert_eq!(reply_of(net.answer(0, write).unwrap().clone()).copies(), 2);
    }
}

#[test]
fn one_confirmation_answers_all_writes_of_a_turn() {
    let mut net = in_use(Net::cluster(2));
    net.hold(|envelope| matches!(envelope.message, Message::Causal(CausalMessage::Stored(_))));
    let writes: Vec<_> = (0..50).map(|key| net.request(0, put(&key.to_string()))).collect();
    net.run(0);
    assert_eq!(net.held.len(), 1);

    net.release();
    for write in writes {
        assert_eq!(reply_of(net.answer(0, write).unwrap().clone()).copies(), 2);
    }
}

#[test]
fn a_write_goes_on_alone_after_a_second_or_at_its_timeout() {
    let mut net = in_use(Net::cluster(3));
    net.hold(is_broadcast);
    let (reply, millis) = timed(&mut net, 0, put("k"));
    assert_eq!((reply.copies(), millis), (1, 1_000));

    let Request::Causal { request, .. } = put("k") else { unreachable!() };
    let hurried = Request::Causal { request, timeout: Some(Micros::from_millis(300)) };
    let (reply, millis) = timed(&mut net, 0, hurried);
    assert_eq!((reply.copies(), millis), (1, 300));
}

#[test]
fn a_write_does_not_wait_without_a_replica_in_reach() {
    let mut net = in_use(Net::cluster(3));
    net.hold(is_broadcast);
    let waiting = net.request(0, put("k"));
    net.crash(1);
    net.run(100);
    assert_eq!(net.answer(0, waiting), None, "n3 is still linked");

    net.crash(2);
    assert_eq!(reply_of(net.answer(0, waiting).unwrap().clone()).copies(), 1);
    let (reply, millis) = timed(&mut net, 0, put("k"));
    assert_eq!((reply.copies(), millis), (1, 0));
}

#[test]
fn a_forwarded_write_reports_its_copies() {
    let mut net = in_use(Net::cluster(4));
    net.change(0, Request::Causal { request: CausalRequest::Reshard(2), timeout: None });
    net.run(3_000);
    let sharding = net.layout(0).unwrap().causal;
    let is_replica = |node| sharding.replicas(partition_of(b"k")).any(|other| other == id(node));
    let outsider = (0..4).find(|node| !is_replica(*node)).unwrap();

    let (reply, millis) = timed(&mut net, outsider, put("k"));
    assert_ne!(reply.replica, id(outsider));
    assert_eq!((reply.copies(), millis), (2, 0));

    net.hold(is_broadcast);
    let (reply, millis) = timed(&mut net, outsider, put("k"));
    assert_eq!((reply.copies(), millis), (1, 1_000));
}

#[test]
fn a_write_is_confirmed_even_if_a_copy_brings_it_in_the_next_generation() {
    let mut net = in_use(Net::cluster(2));
    let generation = net.layout(0).unwrap().causal.generation;
    net.hold(is_broadcast);
    let write = net.request(0, put("k"));
    net.join(900);
    assert_ne!(net.layout(0).unwrap().causal.generation, generation);
    assert_eq!(reply_of(net.answer(0, write).unwrap().clone()).copies(), 2);
}

#[test]
fn the_setting_ends_the_wait_but_needs_its_cluster_version() {
    let switch_off = || set(&[(Setting::CausalSecondDisk, 0)]);
    let mut net = in_use(Net::cluster(3));
    net.change(0, switch_off());
    let mut old = in_use(Net::cluster_with_version(3, ClusterVersion::BASELINE));
    let refusal = old.ask(0, switch_off()).unwrap_err().to_string();
    assert!(refusal.contains("needs cluster version 6"), "{refusal}");

    for mut net in [net, old] {
        net.hold(|envelope| matches!(envelope.message, Message::Causal(CausalMessage::Stored(_))));
        let (reply, millis) = timed(&mut net, 0, put("k"));
        assert_eq!((reply.copies(), millis), (1, 0));
        assert_eq!(net.held.len(), 0);
    }
}

/// Writes at the first node, and loses the broadcast to all nodes but those `reached`.
fn write_with_lost_broadcast(net: &mut Net, reached: &'static [usize]) -> CausalContext {
    net.hold(|envelope| {
        is_broadcast(envelope) && reached.iter().all(|node| id(*node) != envelope.to)
    });
    net.request(0, put("k"));
    net.run(0);
    net.lose_held();
    reply_of(net.ask(0, causal("k", Access::Get, CausalContext::default()))).context
}

const MANY: usize = 12;

#[test]
#[ignore = "slow"]
fn a_waiting_read_gets_its_write_from_the_author_in_the_next_tick() {
    let mut net = in_use(Net::cluster(MANY));
    for reader in 1..MANY {
        let context = write_with_lost_broadcast(&mut net, &[]);
        let (_, millis) = timed(&mut net, reader, causal("k", Access::Get, context));
        assert!(millis <= 100, "n{} took {millis} ms", reader + 1);
    }
}

#[test]
#[ignore = "slow"]
fn a_waiting_read_finds_the_only_other_replica_with_its_write_within_four_ticks() {
    let mut net = in_use(Net::cluster(MANY));
    for reader in 2..MANY {
        let context = write_with_lost_broadcast(&mut net, &[1]);
        net.crash(0);
        let (_, millis) = timed(&mut net, reader, causal("k", Access::Get, context));
        assert!(millis <= 400, "n{} took {millis} ms", reader + 1);
        net.start_linked(0);
        net.run(5_000);
    }
}

/// Each report of an idle replica passes the write on in both directions. One replica after the other would take
/// 5.5 seconds.
#[test]
#[ignore = "slow"]
fn a_write_that_nobody_waits_for_spreads_from_replica_to_replica() {
    let mut net = in_use(Net::cluster(MANY));
    for _ in 0..5 {
        let context = write_with_lost_broadcast(&mut net, &[]);
        net.run(3_000);
        for reader in 1..MANY {
            let read = net.request(reader, causal("k", Access::Get, context.clone()));
            assert!(net.answer(reader, read).is_some(), "n{} lacks the write", reader + 1);
        }
    }
}
