//! Shards whose state is damaged on one replica, and is repaired from the others.

use bytes::Bytes;
use kv_core::model::error::RequestError;
use kv_core::model::id::{Index, ShardId};
use kv_core::model::message::raft::RaftBody;
use kv_core::model::request::strong::{Freshness, StrongReply};
use kv_core::model::request::{Reply, Request};
use kv_core::node::Node;
use kv_core::primitives::hash;
use kv_core::storage::disk::memory::MemoryDisk;

use super::calls::has_raft;
use super::damaged_tables::tables;
use super::net::Net;
use super::strong::{self, leader};

const SHARD: ShardId = ShardId(0);

pub(super) fn key(number: usize) -> Bytes {
    Bytes::from(format!("k{number}"))
}

fn put(number: usize, value: &str) -> Request {
    strong::put(&format!("k{number}"), value)
}

pub(super) fn read_as(number: usize, freshness: Freshness) -> Request {
    strong::get_as(&format!("k{number}"), freshness)
}

/// Performs a write, and repeats it if its outcome is unknown. That happens if its leader can no longer apply
/// it.
pub(super) fn written(net: &mut Net, node: usize, number: usize, value: &str) {
    let mut answer = net.ask(node, put(number, value));
    if matches!(answer, Err(RequestError::Unknown(_))) {
        answer = net.ask(node, put(number, value));
    }
    assert!(matches!(answer, Ok(Reply::Strong(StrongReply::Written { .. }))), "{answer:?}");
}

pub(super) fn read(net: &mut Net, node: usize, number: usize) -> Option<Bytes> {
    strong::value(net, node, read_as(number, Freshness::Linearizable)).map(Bytes::from)
}

/// A cluster with 40 keys of 2 kB each, enough that most are in tables.
fn filled(nodes: usize) -> Net {
    let mut net = Net::cluster(nodes);
    for number in 0..40 {
        written(&mut net, number % nodes, number, &"v".repeat(2_000));
    }
    net.run(1_000);
    net
}

/// Flips bits in tables, so that a node can no longer read all of the shard, but can still start.
fn damage_tables(net: &mut Net, node: usize) {
    for (file, length) in tables(net.disk(node)) {
        for offset in (0..length).step_by(4_001) {
            let mut disk = net.disk(node).clone();
            disk.flip(file, offset, 3).expect("the file is long enough");
            if net.opens(node, &disk) {
                *net.disk(node) = disk;
            }
        }
    }
    assert_eq!(state(net, node), None, "part of the shard is unreadable");
}

/// The last applied entry of the shard on a node and a digest of its state, if the node can read all of it.
fn state(net: &Net, node: usize) -> Option<(Index, u64)> {
    let (_, applied, digest) = net.shards(node).into_iter().find(|(shard, ..)| *shard == SHARD)?;
    Some((applied, digest))
}

/// After a while, all replicas can read the whole shard, and are equal.
pub(super) fn assert_repaired(net: &mut Net) {
    net.run(5_000);
    let states: Vec<_> = (0..3).map(|node| state(net, node)).collect();
    assert!(states[0].is_some() && states.iter().all(|state| *state == states[0]), "{states:?}");
}

#[test]
fn a_read_on_a_damaged_follower_repairs_it() {
    let mut net = filled(3);
    let follower = (0..3).find(|node| *node != leader(&net)).expect("there are two followers");
    damage_tables(&mut net, follower);
    // Clients that read there do not notice the damage.
    for number in 0..40 {
        assert_eq!(read(&mut net, follower, number).map(|value| value.len()), Some(2_000));
    }
    assert_repaired(&mut net);
    // The repair survives a restart and compactions.
    net.crash(follower);
    written(&mut net, (follower + 1) % 3, 7, "meanwhile");
    net.start_linked(follower);
    assert_eq!(read(&mut net, follower, 7), Some("meanwhile".into()));
    assert_repaired(&mut net);
}

#[test]
fn a_leader_that_cannot_read_a_large_value_hands_over_and_is_repaired() {
    let mut net = filled(3);
    let first = leader(&net);
    damage_tables(&mut net, first);
    for number in 0..40 {
        assert_eq!(read(&mut net, first, number).map(|value| value.len()), Some(2_000));
    }
    assert_repaired(&mut net);
    assert_ne!(leader(&net), first);
}

#[test]
fn a_leader_that_cannot_apply_a_write_hands_over_and_is_repaired() {
    // An overwrite reads only a small value, so only that can be in its way.
    let mut net = Net::cluster(3);
    for number in 0..200 {
        written(&mut net, number % 3, number, &"v".repeat(250));
    }
    net.run(1_000);
    let first = leader(&net);
    damage_tables(&mut net, first);
    for number in 0..200 {
        written(&mut net, first, number, &format!("new {number}"));
        assert_eq!(read(&mut net, first, number), Some(format!("new {number}").into()));
    }
    assert_repaired(&mut net);
    assert_ne!(leader(&net), first);
}

#[test]
#[ignore = "slow"]
fn two_damaged_replicas_are_repaired_from_the_third() {
    for intact in 0..3 {
        let mut net = filled(3);
        (0..3).filter(|node| *node != intact).for_each(|node| damage_tables(&mut net, node));
        for (node, number) in (0..3).flat_map(|node| (0..40).map(move |number| (node, number))) {
            assert_eq!(read(&mut net, node, number).map(|value| value.len()), Some(2_000));
        }
        assert_repaired(&mut net);
    }
}

#[test]
fn a_shard_without_an_intact_replica_gives_no_wrong_answer_and_holds_few_elections() {
    let mut net = filled(3);
    (0..3).for_each(|node| damage_tables(&mut net, node));
    let reads = Vec::from_iter((0..120).map(|number| {
        (number % 3, net.request(number % 3, read_as(number / 3, Freshness::Linearizable)))
    }));
    net.run(10_000);
    for (node, read) in reads {
        let answer = net.answer(node, read).expect("every read ends");
        assert!(!matches!(answer, Ok(Reply::Strong(StrongReply::Value { record: None, .. }))));
    }
    let term = net.node(0).inspect().raft_group(SHARD.group()).expect("it has a replica").term();
    assert!(term.0 < 40, "{term:?}");
}

#[test]
fn a_read_that_fails_once_is_no_damage() {
    let mut net = filled(3);
    let follower = (leader(&net) + 1) % 3;
    net.restart(follower);
    net.run(2_000);
    for number in 0..40 {
        net.disk(follower).fail_next_read();
        assert_eq!(read(&mut net, follower, number).map(|value| value.len()), Some(2_000));
        assert!(net.node(follower).inspect().damaged_shards().is_empty(), "after k{number}");
    }
}

#[test]
#[ignore = "slow"]
fn unread_damage_is_found_and_repaired() {
    let mut net = filled(3);
    let follower = (0..3).find(|node| *node != leader(&net)).expect("there are two followers");
    damage_tables(&mut net, follower);
    // Scrubbing reads one table every ten seconds.
    net.run(400_000);
    assert_repaired(&mut net);
}

#[test]
#[ignore = "slow"]
fn a_repair_continues_after_a_crash() {
    for pause in [1, 5, 20, 60, 110, 150, 200, 300] {
        let mut net = filled(3);
        let follower = (0..3).find(|node| *node != leader(&net)).expect("there are two followers");
        damage_tables(&mut net, follower);
        for number in 0..40 {
            net.request(follower, read_as(number, Freshness::Stale));
        }
        net.run(pause);
        net.restart(follower);
        for number in 0..40 {
            assert_eq!(read(&mut net, follower, number).map(|value| value.len()), Some(2_000));
        }
        assert_repaired(&mut net);
    }
}

#[test]
#[ignore = "slow"]
fn a_snapshot_that_turns_out_to_be_damaged_is_replaced_as_a_whole() {
    let mut net = Net::cluster(3);
    // These values make a snapshot of five chunks, and cannot be compressed.
    let value: String =
        (0..6_250_u64).map(|number| format!("{:016x}", hash::of(&number.to_le_bytes()))).collect();
    for number in 0..14 {
        written(&mut net, 0, number, &value);
    }
    let leader = leader(&net);
    let follower = (leader + 1) % 3;
    net.hold(|envelope| {
        has_raft(envelope, |raft| matches!(raft.body, RaftBody::Chunk { number: 4, .. }))
    });
    damage_tables(&mut net, follower);
    for number in 0..14 {
        read(&mut net, follower, number);
    }
    net.run(1_000);
    // The fourth chunk is at the end of the latest large table.
    let disk = net.disk(follower);
    let sized = tables(disk).into_iter();
    let (file, length) =
        sized.filter(|(_, length)| *length > 300_000).max().expect("the chunks are in tables");
    disk.flip(file, length - 50_000, 3).expect("the file is long enough");
    written(&mut net, leader, 0, "only in the next snapshot");
    net.release();
    assert_repaired(&mut net);
}

/// A node without others must not wait for a snapshot.
#[test]
#[ignore = "slow"]
fn a_single_damaged_node_starts_only_with_the_data_it_needs() {
    let mut opened = 0;
    let mut refused = 0;
    for (file, length) in tables(filled(1).disk(0)) {
        for offset in (0..length).step_by(1_999).chain([length - 1]) {
            let mut net = filled(1);
            net.crash(0);
            net.disk(0).flip(file, offset, 3).expect("the file is long enough");
            let disk = net.disk(0).clone();
            if !net.opens(0, &disk) {
                assert_refusal_changes_nothing(&mut net, disk);
                refused += 1;
                continue;
            }
            opened += 1;
            net.start(0);
            net.run(3_000);
            for number in [0, 20, 39] {
                let answer = net.ask(0, read_as(number, Freshness::Linearizable));
                let message = answer.as_ref().err().map(ToString::to_string).unwrap_or_default();
                assert!(
                    answer.is_ok() || message.contains("no other node has the data"),
                    "{message}"
                );
            }
        }
    }
    assert!(opened > 0 && refused > 0, "{opened} opened, {refused} refused");
}

fn assert_refusal_changes_nothing(net: &mut Net, mut disk: MemoryDisk) {
    let writes_before = disk.operations();
    let refusal = Node::open(net.boot(0).clone(), net.now, &mut disk).err();
    assert_eq!(disk.operations(), writes_before, "{refusal:?}");
}

#[test]
fn a_single_damaged_node_serves_what_it_can_read() {
    let mut net = filled(1);
    damage_tables(&mut net, 0);
    let mut read = 0;
    let mut refused = 0;
    for number in 0..40 {
        match net.ask(0, read_as(number, Freshness::Linearizable)) {
            Ok(_) => read += 1,
            Err(error) => {
                assert!(error.to_string().contains("no other node has the data"), "{error}");
                refused += 1;
            }
        }
    }
    assert!(read > 0 && refused > 0, "{read} read, {refused} refused");
}
