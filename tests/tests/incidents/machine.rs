//! Faults of the machine below a node: its disk hangs or is slow, or its wall clock is an hour ahead. `machine.c` causes them.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use kv_tests::cluster::Cluster;
use kv_tests::process::{NodeProcess, eventually};

/// Starts three nodes whose machines can have these faults.
pub(super) fn cluster() -> Cluster {
    let mut cluster = Cluster::start(&[0, 1, 2]);
    let library = cluster.folder.path().join("machine.so");
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/incidents/machine.c");
    let mut compile = Command::new("cc");
    compile.args(["-shared", "-fPIC", source, "-ldl", "-o"]).arg(&library);
    assert!(compile.status().unwrap().success());
    for node in &mut cluster.nodes {
        assert!(node.stop("TERM").success());
        fs::create_dir(faults(node)).unwrap();
        node.set("LD_PRELOAD", library.to_str().unwrap());
        node.set("FAULTS", faults(node).to_str().unwrap());
        node.start();
    }
    for node in &cluster.nodes {
        eventually("the node is ready", || node.get("/ready").is(200));
    }
    cluster
}

/// Switches `hung-disk`, `slow-disk` or `clock-ahead` on.
pub(super) fn begin(node: &NodeProcess, fault: &str) {
    fs::write(faults(node).join(fault), "").unwrap();
}

pub(super) fn end(node: &NodeProcess, fault: &str) {
    fs::remove_file(faults(node).join(fault)).unwrap();
}

fn faults(node: &NodeProcess) -> PathBuf {
    node.data.with_extension("faults")
}
