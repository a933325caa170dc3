//! Faults of the machine below a node: its disk hangs, is slow or fails, or its wall clock is wrong. `machine.c` causes them.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use kv_tests::{Cluster, Execute, NodeProcess};

/// Starts three nodes whose machines can have these faults.
pub(super) fn cluster() -> Cluster {
    start(Cluster::listed(3, str::to_owned))
}

/// Like [`cluster`], for any nodes with their own arguments.
pub(crate) fn start(mut cluster: Cluster) -> Cluster {
    let library = cluster.folder.path().join("machine.so");
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/incidents/machine.c");
    let mut compile = Command::new("cc");
    compile.args(["-shared", "-fPIC", source, "-ldl", "-o"]).arg(&library);
    compile.run().ok();
    for node in &mut cluster.nodes {
        fs::create_dir(faults(node)).unwrap();
        node.set("LD_PRELOAD", library.to_str().unwrap());
        node.set("FAULTS", faults(node).to_str().unwrap());
        node.start();
    }
    cluster.wait_settled(cluster.nodes.len());
    cluster.nodes.iter().for_each(NodeProcess::wait_ready);
    cluster
}

/// Switches on a fault that `machine.c` names.
pub(crate) fn begin(node: &NodeProcess, fault: &str) {
    fs::write(faults(node).join(fault), "").unwrap();
}

pub(crate) fn end(node: &NodeProcess, fault: &str) {
    fs::remove_file(faults(node).join(fault)).unwrap();
}

fn faults(node: &NodeProcess) -> PathBuf {
    node.data.with_extension("faults")
}
