//! What the writes of clients cost the store, and when replicas do that work.

use kv_core::model::limit::Scale;
use kv_core::model::request::Reply;
use kv_core::model::request::admin::AdminRequest;
use kv_core::storage::StoreOptions;

use super::net::{Net, id};
use super::strong::{get, leader, put, value, written};

const VALUE_BYTES: usize = 1_000;

/// Nodes whose Raft logs are as large as their memtables, as on real nodes.
fn cluster(nodes: usize) -> Net {
    let mut net = Net::cluster(nodes);
    for node in 0..nodes {
        net.boot(node).scale = Scale::Budget(16);
        net.boot(node).storage =
            StoreOptions { memtable_bytes: 256 << 10, ..StoreOptions::SIMULATED };
        net.restart(node);
    }
    net.run(5_000);
    net
}

fn write(net: &mut Net, number: usize) {
    written(net, leader(net), put(&number.to_string(), &"v".repeat(VALUE_BYTES)));
}

#[test]
fn a_value_is_flushed_without_its_raft_entry_and_survives_a_crash() {
    let mut net = cluster(3);
    let newest_table = |net: &Net| net.node(0).store().view().levels[0].tables.first().cloned();
    let mut count = 0;
    let mut tables = Vec::new();
    while tables.len() < 2 {
        let before = newest_table(&net);
        write(&mut net, count);
        count += 1;
        tables.extend(
            newest_table(&net).filter(|table| Some(table) != before.as_ref()).zip(Some(count)),
        );
    }
    let flushed = tables[1].0.raw_bytes as usize;
    let puts = tables[1].1 - tables[0].1;
    assert!(flushed < puts * VALUE_BYTES * 4 / 3, "{flushed} bytes for {puts} puts");

    // The log was trimmed since the last flush, and the crash undoes that.
    let count = count + puts / 2;
    (tables[1].1..count).for_each(|number| write(&mut net, number));
    (0..3).for_each(|node| net.crash(node));
    (0..3).for_each(|node| net.start_linked(node));
    net.run(5_000);
    assert!((0..count).all(|number| value(&mut net, 0, get(&number.to_string())).is_some()));
}

/// The log in memory then reaches far before the last flush, and the one in the store begins after it.
#[test]
fn a_forced_recovery_logs_only_what_is_in_no_table_and_survives_a_crash() {
    let mut net = cluster(5);
    let replicas = net.layout(0).unwrap().shards[0].replicas.clone();
    let replicas = Vec::from_iter((0..5).filter(|node| replicas.contains(&id(*node))));
    let survivor = replicas[0];
    let written = |net: &Net| net.node(survivor).store().view().written;
    let mut count = 0;
    while written(&net).table_bytes == 0 {
        write(&mut net, count);
        count += 1;
    }
    let unflushed = 40;
    (count..count + unflushed).for_each(|number| write(&mut net, number));
    replicas[1..].iter().for_each(|node| net.crash(*node));
    net.run(30_000);

    let before = written(&net).log_bytes;
    let found = net.ask(survivor, AdminRequest::FindLostShards.into());
    let Ok(Reply::LostShards(lost)) = found else { panic!("{found:?}") };
    let sources = lost.iter().map(|loss| (loss.shard, loss.source())).collect();
    net.ask(survivor, AdminRequest::RecoverShards(sources).into()).unwrap();
    net.run(1);
    let logged = (written(&net).log_bytes - before) as usize;
    assert!(logged < unflushed * VALUE_BYTES * 3 / 2, "{logged} bytes");

    net.restart(survivor);
    net.run(5_000);
    let mut numbers = 0..count + unflushed;
    assert!(numbers.all(|number| value(&mut net, survivor, get(&number.to_string())).is_some()));
}

#[test]
fn replicas_flush_at_different_moments() {
    let mut net = cluster(3);
    let flushed =
        |net: &Net| [0, 1, 2].map(|node| net.node(node).store().view().written.table_bytes);
    let mut moments = Vec::new();
    for number in 0..400 {
        let before = flushed(&net);
        write(&mut net, number);
        let after = flushed(&net);
        moments.extend((0..3).filter(|node| before[*node] < after[*node]).map(|_| number));
    }
    assert!(moments.len() >= 6 && moments.is_sorted_by(|a, b| a + 10 < *b), "{moments:?}");
}

#[test]
#[ignore = "slow"]
fn a_replica_with_a_backlog_flushes_no_tiny_tables() {
    const KEYS: usize = 600;
    let mut net = cluster(3);
    let follower = (leader(&net) + 1) % 3;
    // An overwrite reads no large value, so it takes long keys to give each record a block of its own.
    let write = |net: &mut Net, number: usize| {
        written(net, leader(net), put(&format!("{number:.<1000}"), "v"));
    };
    (0..KEYS).for_each(|number| write(&mut net, number));
    net.change(follower, AdminRequest::Compact.into());
    net.run(1_000);
    // Each overwrite now waits for its block, until the log is twice its usual size.
    net.disk(follower).set_slow_reads(true);
    (0..KEYS).for_each(|number| write(&mut net, number * 7 % KEYS));

    let flushed = |net: &Net| net.node(follower).store().view().written.table_bytes;
    let mut totals = vec![flushed(&net)];
    while net.end_prefetches(follower) > 0 {
        net.run(0);
        totals.push(flushed(&net));
    }
    totals.dedup();
    assert!(totals.len() > 2 && totals.is_sorted_by(|a, b| a + (64 << 10) < *b), "{totals:?}");
}
