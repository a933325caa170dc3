//! `kv members add` and `remove` with `--dry-run` refuse what they refuse without it.

use kv_tests::{Cluster, NodeProcess, eventually, new_secret};

use super::{NOBODY, kv};

/// Requires that the preview of a command is refused in the same way as the command.
#[track_caller]
fn assert_both_refuse(node: &NodeProcess, line: &str) {
    let preview = kv(&node.address, &format!("{line} --dry-run"));
    let real = kv(&node.address, line);
    assert_ne!(real.code, Some(0), "{real:?}");

    let code = real.messages.last().unwrap()["code"].as_str().unwrap();
    preview.failed(real.code.unwrap(), code, "unchanged");
    assert!(preview.results.is_empty(), "{preview:?}");
}

#[test]
#[ignore = "slow"]
fn a_preview_refuses_the_nodes_that_cannot_be_added() {
    let cluster = Cluster::start(2);
    let node = &cluster.nodes[0];
    let folder = tempfile::tempdir().unwrap();
    let start = |name: &str, options: &[&str], line: &str| {
        let mut other = NodeProcess::new(folder.path(), name, options);
        other.start().wait_healthy();
        kv(&other.address, line).done();
        other
    };

    let secret = new_secret(folder.path(), "secret");
    for other in [
        start("strong", &[], "put k v --keyspace strong"),
        start("causal", &[], "put k v --keyspace causal"),
        start("users", &[], "auth user ann"),
        start("partitions", &["--partitions", "128"], "status"),
        start("private", &["--secret-file", &secret], "status"),
        start("n2", &[], "status"),
    ] {
        assert_both_refuse(node, &format!("members add {}", other.address));
    }

    let pair = [start("left", &[], "status"), start("right", &[], "status")];
    kv(&pair[0].address, &format!("members add {}", pair[1].address)).done();
    let alias = cluster.nodes[1].address.replace("127.0.0.1", "localhost");
    for address in [&pair[0].address, &node.address, &alias, NOBODY] {
        assert_both_refuse(node, &format!("members add {address}"));
    }

    kv(&node.address, &format!("members add {NOBODY} --dry-run --weight 1")).done();
    let welcome = start("welcome", &[], "put k v");
    kv(&node.address, &format!("members add {} --dry-run", welcome.address)).done();
    assert_eq!(node.status().cluster.unwrap().members, 2);
    kv(&node.address, &format!("members add {}", welcome.address)).done();
}

#[test]
#[ignore = "slow"]
fn a_preview_refuses_the_members_that_cannot_be_removed() {
    let mut cluster = Cluster::start(3);
    cluster.nodes[2].kill();
    let node = &cluster.nodes[0];
    eventually("n3 is missed", || {
        let members = kv(&node.address, "members").done();
        if members["members"].to_string().contains(r#""alive":false"#) {
            Ok(())
        } else {
            Err(members.to_string())
        }
    });

    for name in ["n3", "n2", "nobody"] {
        assert_both_refuse(node, &format!("members remove {name}"));
    }
}
