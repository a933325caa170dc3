//! A full disk that needs free space even to overwrite a file, as btrfs and ZFS do.

use kv_core::model::error::RequestError;
use kv_core::model::id::{FileId, FileKind};
use kv_core::storage::disk::Disk;

use super::calls::{delete, get, put, values};
use super::net::Net;
use super::strong;

/// A node with some keys, whose disk another program has filled.
fn full_node() -> Net {
    let mut net = Net::cluster(1);
    net.write(0, put("kept", "v"));
    net.write(0, put("deleted", "v"));
    strong::written(&mut net, 0, strong::put("kept", "v"));

    let disk = net.disk(0);
    disk.copy_on_write();
    disk.limit(Some(disk.used()));
    net
}

/// Requires that reads and deletes work, and that puts do once the disk has room.
#[track_caller]
fn assert_serves(net: &mut Net) {
    net.write(0, delete("deleted"));
    net.run(5_000);
    assert_eq!(values(&net.ask(0, get("kept"))), ["v"]);
    net.ask(0, strong::get("kept")).unwrap();

    net.disk(0).limit(None);
    net.run(2_000);
    net.write(0, put("new", "v"));
    assert!(net.disk(0).len(FileId::RESERVE).is_ok());

    net.restart(0);
    net.run(2_000);
    assert!(values(&net.ask(0, get("deleted"))).is_empty());
    assert_eq!(values(&net.ask(0, get("new"))), ["v"]);
}

#[test]
fn a_sync_gets_the_space_of_the_reserve() {
    let mut net = full_node();
    net.write(0, put("accepted", "v"));
    assert!(net.disk(0).len(FileId::RESERVE).is_err());

    let disk = net.disk(0);
    disk.limit(disk.capacity().map(|capacity| capacity - 1_000));
    assert_eq!(net.ask(0, put("refused", "v")), Err(RequestError::Full));
    assert_serves(&mut net);
    assert_eq!(values(&net.ask(0, get("accepted"))), ["v"]);
}

#[test]
fn a_start_gets_the_space_of_the_reserve() {
    for has_torn_end in [false, true] {
        let mut net = full_node();
        net.crash(0);
        if has_torn_end {
            let disk = net.disk(0);
            let files = disk.list().unwrap();
            let log = *files.iter().rfind(|file| file.kind() == Some(FileKind::Log)).unwrap();
            let bytes = disk.read_at(log, 0, disk.len(log).unwrap()).unwrap();
            let end = bytes.iter().rposition(|byte| *byte != 0).unwrap();
            disk.flip(log, end as u64 + 20, 0).unwrap();
        }

        net.start(0);
        net.run(2_000);
        assert_serves(&mut net);
    }
}

#[test]
fn without_any_room_a_write_is_not_acknowledged_and_the_node_waits() {
    let mut net = full_node();
    net.disk(0).limit(Some(0));
    let answer = net.ask(0, put("unknown", "v"));
    assert!(matches!(answer, Err(RequestError::Unknown(_))), "{answer:?}");
    net.run(10_000);

    net.disk(0).limit(None);
    net.run(2_000);
    assert_serves(&mut net);
}
