//! Full and damaged disks.

use std::fs;
use std::os::unix::fs::FileExt;

use kv_core::storage::inspect::inspect;
use kv_native::server::disk::FileDisk;
use kv_tests::{Cluster, NodeProcess, assert_contains, eventually, noise};

use super::rollback::wait_until_renewed;
use super::{Section, fill, has_keys, start_empty};

#[cfg(target_os = "linux")]
#[test]
#[ignore = "slow"]
fn the_deleted_folder_of_a_running_node_is_saved() {
    let mut section = Section::of("Deleted files");
    let mut node = NodeProcess::single(&[]);
    for path in super::paths() {
        node.store(&path, path.as_bytes());
    }
    node.kv(&["compact"]).ok();
    eventually("the folder is gone", || {
        fs::remove_dir_all(&node.data).map_err(|error| error.to_string())
    });
    assert!(node.put("/v1/eventual/keys/late", b"v").is(200).is_err());
    node.wait_for_log(&format!("still open in process {}", node.id()));
    let commands = section.blocks.pop_front().unwrap();
    section.shell(&format!("PID={}\n{commands}", node.id()), &node).ok();
    node.kill();
    fs::rename(node.data.with_extension("saved"), &node.data).unwrap();
    has_keys(node.start());
    section.end(
        &mut [node],
        &[
            "was deleted, moved or replaced",
            "recorder.jsonl cannot be written",
            "not ready: the disk",
        ],
    );
}

/// Mounts a small disk for one process.
#[cfg(target_os = "linux")]
const UNSHARE: [&str; 4] = ["--map-root-user", "--mount", "sh", "-c"];

#[test]
#[cfg(target_os = "linux")]
#[ignore = "needs namespaces"]
fn a_full_disk_is_freed_and_a_backup_onto_one_leaves_nothing() {
    let folder = tempfile::tempdir().unwrap();
    let mut section = Section::of("Full disk");
    let mut node = NodeProcess::new(folder.path(), "n1", &[]);
    fs::create_dir(&node.data).unwrap();
    let mount =
        format!("mount -t tmpfs -o size=150m none {} && exec \"$0\" \"$@\"", node.data.display());
    node.start_through("unshare", &[&UNSHARE[..], &[&mount]].concat());
    node.start().wait_healthy();
    let value = noise(1 << 19);
    let put = |number: usize| node.put(&format!("/v1/strong/keys/big/{number}"), &value);
    let count = (1..1_000).find(|number| put(*number).status == 507).expect("the disk fills up");

    for number in 2..count {
        eventually("a delete succeeds", || {
            node.delete(&format!("/v1/strong/keys/big/{number}")).is(200)
        });
    }
    section.run(&node);
    for number in 1..=3 {
        eventually("a write succeeds", || put(number).is(200));
    }

    let inner =
        "mount -t tmpfs -o size=1m none \"$BACKUP\"; kv backup \"$BACKUP\" || ls -A \"$BACKUP\"";
    let printed = section
        .shell(&format!("mkdir \"$BACKUP\"; unshare {} '{inner}'", UNSHARE.join(" ")), &node)
        .out;
    assert!(printed.ends_with("choose another disk; nothing was saved\n"), "{printed}");
    section.end(&mut [node], &["the disk is full", "No space left"]);
}

/// A hole in a file needs free space to be written, just as each block of a copy-on-write file system does.
#[test]
#[cfg(target_os = "linux")]
#[ignore = "needs namespaces"]
fn a_log_that_needs_space_for_an_overwrite_gets_the_reserve() {
    let folder = tempfile::tempdir().unwrap();
    let mut node = NodeProcess::new(folder.path(), "n1", &[]);
    fs::create_dir(&node.data).unwrap();
    let mount =
        format!("mount -t tmpfs -o size=150m none {} && exec \"$0\" \"$@\"", node.data.display());
    node.start_through("unshare", &[&UNSHARE[..], &[&mount]].concat());
    node.start().wait_ready();
    node.store("/v1/eventual/keys/kept", b"v");

    let data = format!("/proc/{}/root{}", node.id(), node.data.display());
    let log = format!("{data}/0000000000000001.log");
    let dig = ["--punch-hole", "--offset", "512KiB", "--length", "15MiB", &log];
    assert!(std::process::Command::new("fallocate").args(dig).status().unwrap().success());
    let filler = format!("{data}/filler");
    fs::write(&filler, vec![1; 150 << 20]).unwrap_err();

    let value = noise(1 << 20);
    node.put("/v1/eventual/keys/accepted", &value).expect(200);
    node.put("/v1/eventual/keys/refused", b"v").expect(507);
    assert!(node.get("/v1/eventual/keys/accepted").expect(200).body == value);
    node.delete("/v1/eventual/keys/kept").expect(200);

    fs::remove_file(filler).unwrap();
    eventually("a write succeeds", || node.put("/v1/eventual/keys/later", b"v").is(200));
}

#[test]
#[ignore = "slow"]
fn one_of_three_damaged_logs_is_saved() {
    let mut cluster = Cluster::start(3);
    let mut section = Section::of("Damaged disk");
    fill(&cluster);
    let mut ends = Vec::new();
    for node in &mut cluster.nodes {
        node.stop();
        ends.push(inspect(&FileDisk::open_to_read(&node.data).unwrap()).unwrap().log.unwrap().end);
    }
    cluster.start_all();
    eventually("the cluster works", || cluster.nodes[0].put("/v1/strong/keys/later", b"v").is(200));
    for (node, end) in cluster.nodes.iter_mut().zip(ends) {
        node.stop();
        let log = fs::File::options().write(true).open(node.data.join(end.segment.name())).unwrap();
        log.write_all_at(&[0x55; 40], end.offset).unwrap();
    }

    section.try_run(&cluster.nodes[1]).exits(11);
    let node = &mut cluster.nodes[1];
    wait_until_renewed(node.start());
    kv_tests::wait_for_text("stop n2, run kv recover", || node.get("/ready").text());
    node.stop();
    assert_contains(&section.run(node), "its files are outdated");
    section.shell("kv storage verify \"$DATA/outdated-1\"", node).exits(11);
    has_keys(node.start());
    node.get("/v1/strong/keys/later").expect(404);
    let second = cluster.nodes[0].data.display().to_string();
    cluster.nodes[1]
        .kv(&["recover", &second, "--keep", "n2", "--yes"])
        .says(5, "would split the cluster");
    for name in ["n1", "n3"] {
        start_empty(&mut cluster, name, 1);
    }
    cluster.wait_settled(3);
    has_keys(&cluster.nodes[4]);
    section.end(
        &mut cluster.nodes,
        &[
            "has lost data that it had acknowledged",
            "--cluster has no effect",
            "outdated_folder",
            "without its majority",
            "its data folder was outdated",
        ],
    );
}
