//! What the writes of clients cost the store, and when replicas do that work.

use kv_core::model::limit::Scale;
use kv_core::storage::StoreOptions;

use super::net::Net;
use super::strong::{get, leader, put, value, written};

const VALUE_BYTES: usize = 1_000;

/// Three nodes whose Raft logs are as large as their memtables, as on real nodes.
fn cluster() -> Net {
    let mut net = Net::cluster(3);
    for node in 0..3 {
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
    let mut net = cluster();
    let newest_table = |net: &Net| net.node(0).store().view().levels[0].tables.first().cloned();
    let (mut count, mut tables) = (0, Vec::new());
    while tables.len() < 2 {
        let before = newest_table(&net);
        write(&mut net, count);
        count += 1;
        tables.extend(newest_table(&net).filter(|it| Some(it) != before.as_ref()).zip(Some(count)));
    }
    let (flushed, puts) = (tables[1].0.raw_bytes as usize, tables[1].1 - tables[0].1);
    assert!(flushed < puts * VALUE_BYTES * 4 / 3, "{flushed} bytes for {puts} puts");

    // The log was trimmed since the last flush, and the crash undoes that.
    let count = count + puts / 2;
    (tables[1].1..count).for_each(|number| write(&mut net, number));
    (0..3).for_each(|node| net.crash(node));
    (0..3).for_each(|node| net.start_linked(node));
    net.run(5_000);
    assert!((0..count).all(|number| value(&mut net, 0, get(&number.to_string())).is_some()));
}

#[test]
fn replicas_flush_at_different_moments() {
    let mut net = cluster();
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
