//! The boundary of the core: what a shell may rely on.
//!
//! Nothing leaves a node before the disk covers it. A failed sync halts the node, but a full disk does not.
//! In these tests, each input is passed by hand, and the test decides when a sync ends.

mod shell;

use kv_core::io::{Input, Output};
use kv_core::model::error::RequestError;
use kv_core::model::event::EventKind;
use kv_core::model::request::Reply;
use kv_core::model::request::eventual::EventualReply;
use kv_core::storage::disk::DiskError;
use shell::{Shell, get, page_of, put, scan, value_of};

#[test]
fn a_write_is_acknowledged_only_after_its_sync() {
    let mut shell = Shell::single_node();
    let put = shell.request(put("k", "v"));
    assert!(shell.replies(put).is_empty(), "the write is not durable yet");
    shell.sync(Ok(()));
    assert!(matches!(shell.replies(put)[..], [Ok(Reply::Eventual(EventualReply::Written { .. }))]));
}

#[test]
fn a_read_waits_until_its_value_is_durable() {
    let mut shell = Shell::single_node();
    shell.request(put("k", "v"));
    let read = shell.request(get("k"));
    let other = shell.request(get("absent"));
    assert!(shell.replies(read).is_empty());
    assert_eq!(shell.replies(other).len(), 1, "a read of another key does not wait");
    shell.sync(Ok(()));
    assert_eq!(value_of(&shell.replies(read)), "v");
}

#[test]
fn the_next_sync_covers_all_writes_that_came_during_the_last() {
    let mut shell = Shell::single_node();
    let first = shell.request(put("a", "1"));
    assert!(shell.syncing.is_some());
    let later = [shell.request(put("b", "2")), shell.request(put("c", "3"))];
    shell.sync(Ok(()));
    assert_eq!(shell.replies(first).len(), 1);
    assert!(later.iter().all(|id| shell.replies(*id).is_empty()));
    assert!(shell.syncing.is_some(), "the next sync is requested at once");
    shell.sync(Ok(()));
    assert!(later.iter().all(|id| shell.replies(*id).len() == 1));
    assert!(shell.syncing.is_none());
}

#[test]
fn a_failed_sync_halts_the_node() {
    let mut shell = Shell::single_node();
    let write = shell.request(put("k", "v"));
    shell.sync(Err(DiskError::Io("input/output error".into())));
    assert!(shell.replies(write).is_empty());
    assert!(shell.node.halted().is_some());
    assert!(shell.events.iter().any(|kind| matches!(kind, EventKind::Halted { .. })));
    let read = shell.request(get("k"));
    let Err(RequestError::Unavailable(cause)) = &shell.replies(read)[0] else {
        panic!("a halted node serves no requests");
    };
    let message = cause.to_string();
    assert!(message.contains("halted") && message.contains("input/output error"), "{message}");
    assert_eq!(shell.node.next_deadline(), None);
}

#[test]
fn a_full_disk_refuses_writes_until_there_is_room() {
    let mut shell = Shell::single_node();
    let write = shell.request(put("k", "old"));
    shell.sync(Ok(()));
    assert!(shell.replies(write)[0].is_ok());
    shell.disk.limit(Some(shell.disk.used() + 10));
    let refused = shell.request(put("k", "new"));
    assert_eq!(shell.replies(refused), [Err(RequestError::Full)]);
    let read = shell.request(get("k"));
    assert_eq!(value_of(&shell.replies(read)), "old");
    assert_eq!(shell.node.halted(), None);
    shell.disk.limit(None);
    let accepted = shell.request(put("k", "new"));
    shell.sync(Ok(()));
    assert!(shell.replies(accepted)[0].is_ok());
    let names: Vec<&str> = shell.events.iter().map(EventKind::name).collect();
    let full = names.iter().position(|name| *name == "disk_full");
    let freed = names.iter().position(|name| *name == "disk_freed");
    assert!(full.is_some() && full < freed, "{names:?}");
}

#[test]
fn a_broken_disk_halts_the_node() {
    let mut shell = Shell::single_node();
    shell.disk.fail_power_after(0);
    let write = shell.request(put("k", "v"));
    assert!(shell.replies(write).iter().all(Result::is_err));
    assert!(shell.node.halted().is_some());
}

#[test]
fn a_scan_returns_pages_and_can_be_cancelled() {
    let mut shell = Shell::single_node();
    for key in ["a1", "a2", "a3", "b1"] {
        shell.request(put(key, "v"));
    }
    shell.settle();
    let first = shell.request(scan("a", None, 2));
    shell.advance(0);
    let (mut keys, has_more) = page_of(&shell.replies(first));
    assert_eq!((keys.len(), has_more), (2, true));
    let second = shell.request(scan("a", keys.last().cloned(), 2));
    shell.advance(0);
    let (rest, has_more) = page_of(&shell.replies(second));
    assert!(!has_more);
    keys.extend(rest);
    keys.sort();
    assert_eq!(keys, ["a1", "a2", "a3"]);

    let cancelled = shell.request(scan("", None, 9));
    shell.handle(Input::Cancel { id: cancelled });
    shell.advance(0);
    assert_eq!(shell.replies(cancelled), []);
}

#[test]
fn a_deleted_key_is_neither_read_nor_listed() {
    let mut shell = Shell::single_node();
    shell.request(put("k", "v"));
    shell.settle();
    shell.request(shell::delete("k"));
    shell.settle();
    let read = shell.request(get("k"));
    assert!(
        matches!(&shell.replies(read)[..], [Ok(Reply::Eventual(EventualReply::Read { values, .. }))] if values.is_empty())
    );
    let scan = shell.request(scan("", None, 9));
    shell.advance(0);
    assert_eq!(page_of(&shell.replies(scan)), (vec![], false));
}

#[test]
fn dots_are_unique_even_after_crashes() {
    let mut shell = Shell::single_node();
    let mut dots = Vec::new();
    for round in 0..5 {
        for _ in 0..3 {
            let id = shell.request(put("k", "v"));
            shell.settle();
            dots.extend(shell::dot_of(&shell.replies(id)));
        }
        shell.request(put("k", "lost"));
        shell.crash(round);
    }
    let different: std::collections::BTreeSet<_> = dots.iter().collect();
    assert_eq!((dots.len(), different.len()), (15, 15));
}

#[test]
fn an_idle_node_marks_its_log_as_durable_once() {
    let mut shell = Shell::single_node();
    shell.request(put("k", "v"));
    shell.settle();
    let before = shell.node.view(shell.now.mono).storage.end;
    shell.advance(2_000);
    shell.settle();
    let marked_end = shell.node.view(shell.now.mono).storage.end;
    assert!(marked_end > before);
    shell.advance(5_000);
    assert_eq!(shell.node.view(shell.now.mono).storage.end, marked_end, "one mark is enough");
}

#[test]
fn invalid_requests_are_refused_with_an_explanation() {
    let mut shell = Shell::single_node();
    let long = "k".repeat(1_025);
    let cases = [
        (put("", "v"), "1 to 1024 bytes"),
        (put(&long, "v"), "not 1025"),
        (put("k", &"v".repeat(9 << 20)), "raise value_bytes_max"),
        (shell::with_write_quorum(put("k", "v"), 9), "write_quorum must be from 1 to"),
    ];
    for (request, expected) in cases {
        let id = shell.request(request);
        let Err(RequestError::Invalid(cause)) = &shell.replies(id)[0] else {
            panic!("expected an error that contains {expected}");
        };
        assert!(cause.to_string().contains(expected), "{cause}");
    }
    assert!(shell.outputs.iter().all(|output| !matches!(output, Output::Sync { .. })));
}
