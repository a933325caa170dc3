//! A node without work spares its disk.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::thread;
use std::time::{Duration, SystemTime};

use kv_tests::Cluster;

/// When a file of the store was last changed. Each change costs a commit of the file system's journal.
fn last_change(folder: &Path) -> SystemTime {
    let paths = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    paths
        .filter(|path| !path.ends_with("recorder.jsonl"))
        .map(|path| fs::metadata(path).unwrap().modified().unwrap())
        .max()
        .unwrap()
}

/// How often the files of a store change in nine seconds, which is the time of six probes.
fn changes(folder: &Path) -> usize {
    let mut times = BTreeSet::new();
    for _ in 0..90 {
        times.insert(last_change(folder));
        thread::sleep(Duration::from_millis(100));
    }
    times.len() - 1
}

#[test]
#[ignore = "watches an idle node for nine seconds or more"]
fn an_idle_node_seldom_writes() {
    let cluster = Cluster::start(3);
    let node = &cluster.nodes[0];
    // The members still write for a few seconds after the founding.
    let is_quiet = (0..4).any(|_| changes(&node.data) <= 1);
    assert!(is_quiet, "the node keeps changing its files");
}
