//! A node frees the space of the data that it has handed over to others.

use kv_core::model::Keyspace;
use kv_core::model::causality::CausalContext;
use kv_core::model::request::Request;
use kv_core::model::request::admin::AdminRequest;
use kv_core::model::request::causal::{Access, CausalRequest};
use kv_core::model::request::eventual::Basis;
use kv_core::model::request::strong::{Action, WriteOperation};
use kv_core::model::settings::Setting;
use kv_core::primitives::rng::Rng;
use kv_core::storage::StoreOptions;

use super::calls::{causal, put_with, set};
use super::net::Net;
use super::strong;

/// Long enough for a move, the removal of the former copies, and the sweeps.
const CLEANUP_MS: u64 = 40_000;

/// A cluster whose tables are so large that each has keys of all partitions and keyspaces.
fn cluster(nodes: usize) -> Net {
    let mut net = Net::cluster(nodes);
    for node in 0..nodes {
        let bytes = 256 << 10;
        net.boot(node).storage =
            StoreOptions { memtable_bytes: bytes, level_0_tables: 16, ..StoreOptions::SIMULATED };
        net.restart(node);
        net.run(2_000);
    }
    net.change(0, set(&[(Setting::CompactionTables, 16)]));
    net
}

/// Writes values that cannot be compressed.
fn fill(net: &mut Net, keyspace: Keyspace, keys: u64) {
    let mut rng = Rng::new(keys);
    for key in (0..keys).map(|number| format!("k{number}")) {
        // `strong` would keep a larger value in a table of its own.
        let bytes = if keyspace == Keyspace::Strong { 250 } else { 4_000 };
        let value: Vec<u8> = (0..bytes).map(|_| rng.any() as u8).collect();
        let put = match keyspace {
            Keyspace::Eventual => put_with(&key, value, Basis::ReadFirst),
            Keyspace::Causal => causal(&key, Access::Put(value.into()), CausalContext::default()),
            Keyspace::Strong => {
                let action = Action::Put { value: value.into(), ttl: None };
                strong::write(vec![WriteOperation { action, ..strong::put_operation(&key, "") }])
            }
        };
        net.ask(0, put).unwrap();
    }
}

/// Removes all dead data, and returns the size of each node's tables.
fn compact(net: &mut Net) -> Vec<u64> {
    for node in 0..net.len() {
        net.change(node, AdminRequest::Compact.into());
    }
    table_bytes(net)
}

fn table_bytes(net: &Net) -> Vec<u64> {
    (0..net.len()).map(|node| net.view(node).storage.table_bytes()).collect()
}

/// Requires that some node has lost a seventh of the data that it had `before`, and that no node has kept much of it.
#[track_caller]
fn assert_freed(net: &mut Net, before: &[u64]) {
    net.run(CLEANUP_MS);
    let kept = table_bytes(net);
    let live = compact(net);
    let sizes = format!("before {before:?}, kept {kept:?}, live {live:?}");

    assert!(before.iter().zip(&live).any(|(before, live)| *live < before * 6 / 7), "{sizes}");
    for node in 0..before.len() {
        assert!(kept[node] <= live[node] + before[node] / 12, "{sizes}");
    }
}

#[test]
fn eventual_frees_what_each_new_member_has_taken() {
    let mut net = cluster(3);
    fill(&mut net, Keyspace::Eventual, 200);
    let before = compact(&mut net);

    for _ in 0..2 {
        net.join(CLEANUP_MS);
    }
    assert_freed(&mut net, &before);
}

#[test]
fn eventual_frees_the_copies_beyond_a_lowered_number_of_replicas() {
    let mut net = cluster(3);
    fill(&mut net, Keyspace::Eventual, 200);
    let before = compact(&mut net);

    net.change(0, set(&[(Setting::Replicas, 2)]));
    assert_freed(&mut net, &before);
}

#[test]
fn causal_frees_the_partitions_of_other_shards() {
    let mut net = cluster(4);
    fill(&mut net, Keyspace::Eventual, 150);
    fill(&mut net, Keyspace::Causal, 100);
    let before = compact(&mut net);

    net.ask(0, Request::Causal { request: CausalRequest::Reshard(2), timeout: None }).unwrap();
    assert_freed(&mut net, &before);
}

#[test]
fn strong_frees_a_shard_that_has_left() {
    let mut net = cluster(4);
    for round in 0..4 {
        fill(&mut net, Keyspace::Causal, 30 + round);
        fill(&mut net, Keyspace::Strong, 100 + round);
    }
    let before = compact(&mut net);

    net.change(0, set(&[(Setting::ReadQuorum, 1), (Setting::WriteQuorum, 1)]));
    net.change(0, set(&[(Setting::Replicas, 1)]));
    assert_freed(&mut net, &before);
}
