//! Scans list every live key of the whole keyspace once, whichever node is asked.

use std::cell::Cell;
use std::rc::Rc;

use bytes::Bytes;
use kv_core::model::auth::AuthChange;
use kv_core::model::error::{RequestError, Unavailable};
use kv_core::model::message::Message;
use kv_core::model::message::eventual::EventualMessage;
use kv_core::model::message::eventual::scan::Scanning;
use kv_core::model::request::admin::AdminRequest;
use kv_core::model::request::eventual::{Basis, EventualReply, EventualRequest, ScanRequest};
use kv_core::model::request::{Coverage, Reply, ReplyLimit, Request};
use kv_core::model::time::Micros;

use super::calls::{count_bytes, delete, is_store, put, put_with, write_keys};
use super::damaged_tables::{filled, tables};
use super::net::{Net, id, name};

/// Reads all pages from the request's position on, and returns the keys with their values, sorted.
fn scan_all(net: &mut Net, index: usize, request: &ScanRequest) -> Vec<(String, Vec<String>)> {
    let text = |bytes: &Bytes| String::from_utf8_lossy(bytes).into_owned();
    let mut found = Vec::new();
    let mut after = request.after.clone();
    loop {
        let page =
            Request::Eventual(EventualRequest::Scan(ScanRequest { after, ..request.clone() }));
        let answer = net.ask(index, page);
        let Ok(Reply::Eventual(EventualReply::Page { records, next })) = answer else {
            panic!("no page: {answer:?}")
        };
        assert!(records.len() <= request.limit as usize);
        for record in &records {
            let values = record.values.iter().map(|value| text(&value.value));
            found.push((text(&record.key), values.collect()));
        }
        after = next;
        if after.is_none() {
            found.sort();
            return found;
        }
    }
}

fn keys(records: Vec<(String, Vec<String>)>) -> Vec<String> {
    records.into_iter().map(|(key, _)| key).collect()
}

fn all_of(limit: u32) -> ScanRequest {
    ScanRequest { limit, values: true, ..ScanRequest::default() }
}

#[test]
fn a_scan_lists_each_live_key_once() {
    let mut net = Net::cluster(5);
    let names: Vec<String> = (10..60).map(|number| format!("user/{number}")).collect();
    for name in &names {
        net.write(0, put(name, "v"));
    }
    net.write(0, put("other", "w"));
    // One node misses the delete, and one is down.
    net.hold(|envelope| envelope.to == id(1) && is_store(envelope));
    net.write(0, delete("user/10"));
    net.held.clear();
    net.crash(4);
    for (asked, limit) in [(0, 1), (1, 7), (2, 1_000)] {
        let prefix = Bytes::from("user/");
        let found = scan_all(&mut net, asked, &ScanRequest { prefix, ..all_of(limit) });
        assert_eq!(keys(found), names[1..], "pages of {limit} from n{}", asked + 1);
    }
    assert_eq!(scan_all(&mut net, 0, &all_of(1_000)).len(), names.len());
}

#[test]
fn a_scan_shows_all_values_that_concurrent_writes_left() {
    let mut net = Net::cluster(3);
    for value in ["old", "new"] {
        let basis = Basis::Context(kv_core::model::version::Context::default());
        net.write(0, put_with("k", value.into(), basis));
    }
    let found = scan_all(&mut net, 1, &all_of(10));
    assert_eq!(found, [("k".to_owned(), vec!["new".to_owned(), "old".to_owned()])]);
    let found = scan_all(&mut net, 1, &ScanRequest { values: false, ..all_of(10) });
    assert_eq!(found, [("k".to_owned(), vec![String::new()])]);
}

#[test]
#[ignore = "slow"]
fn a_page_of_one_record_moves_little_between_nodes() {
    for (members, asked) in [(3, 0), (9, 0), (9, 1), (9, 2)] {
        let mut net = Net::cluster(members);
        write_keys(&mut net, 0, 400, &"v".repeat(1_000));
        let sent = count_bytes(&mut net);
        let answer = net.ask(asked, Request::Eventual(EventualRequest::Scan(all_of(1))));
        assert!(matches!(answer, Ok(Reply::Eventual(EventualReply::Page { .. }))), "{answer:?}");
        assert!(sent.get() < 4_000, "{} bytes between {members} members", sent.get());
    }
}

#[test]
fn a_scan_gets_the_values_that_the_asked_owner_lacks() {
    let mut net = Net::cluster(3);
    let names = write_keys(&mut net, 0, 20, "old");
    net.hold(|envelope| envelope.to == id(2) && is_store(envelope));
    net.write(0, put(&names[7], "new"));
    net.write(0, put("missed", "new"));

    for limit in [1, 5, 100] {
        let found = scan_all(&mut net, 2, &all_of(limit));
        assert_eq!(found.len(), 21);
        for (key, values) in found {
            let is_new = key == names[7] || key == "missed";
            assert_eq!(values, [if is_new { "new" } else { "old" }], "{key}");
        }
    }
}

#[test]
fn a_scan_does_without_any_one_silent_owner() {
    let mut net = Net::cluster(5);
    write_keys(&mut net, 0, 40, "v");
    for silent in 1..5 {
        net.hold(move |envelope| envelope.to == id(silent) && envelope.message.name() == "scan");
        let found = scan_all(&mut net, 0, &all_of(3));
        assert_eq!(found.len(), 40);
        assert!(found.iter().all(|(_, values)| values == &["v"]), "{found:?}");
    }
}

#[test]
fn a_node_can_list_what_it_stores_itself() {
    let mut net = Net::cluster(5);
    write_keys(&mut net, 0, 40, "v");
    net.run(1_000);
    let local = ScanRequest { local: true, ..all_of(9) };
    let found = |net: &mut Net, index| scan_all(net, index, &local).len();
    let counts: Vec<usize> = (0..5).map(|index| found(&mut net, index)).collect();
    assert_eq!(counts.iter().sum::<usize>(), 3 * 40, "each key has three replicas");
    assert!(counts.iter().all(|count| *count < 40), "no node holds everything: {counts:?}");
}

#[test]
fn a_scan_without_a_quorum_fails() {
    let mut net = Net::cluster(3);
    net.write(0, put("k", "v"));
    net.crash(1);
    net.crash(2);
    let answer = net.ask(0, Request::Eventual(EventualRequest::Scan(all_of(10))));
    assert_eq!(
        answer,
        Err(Unavailable::ScanQuorum { reachable: 1, replicas: 3, needed: 2 }.into())
    );
    let one = ScanRequest { read_quorum: Some(1), ..all_of(10) };
    assert_eq!(keys(scan_all(&mut net, 0, &one)), ["k"]);
    for limit in [0, 10_001] {
        let answer = net.ask(0, Request::Eventual(EventualRequest::Scan(all_of(limit))));
        assert!(matches!(answer, Err(RequestError::Invalid(_))), "{answer:?}");
    }
}

#[test]
fn a_complete_scan_names_the_damaged_member_rather_than_one_that_is_late() {
    for (damaged, late) in [(1, 2), (2, 1)] {
        let mut net = filled();
        for (file, _) in tables(net.disk(damaged)) {
            net.disk(damaged).flip(file, 0, 3).unwrap();
        }
        net.hold(move |envelope| match &envelope.message {
            Message::Eventual(EventualMessage::Scanning(Scanning::Scanned { part, .. })) => {
                envelope.from == id(late)
                    && part.as_ref().is_ok_and(|part| !part.objects.is_empty())
            }
            _ => false,
        });
        let scan = ScanRequest { coverage: Coverage::Complete, ..all_of(100) };
        let error = Unavailable::ReplicaMissing { member: name(damaged).as_str().into() };
        assert_eq!(net.ask(0, Request::Eventual(EventualRequest::Scan(scan))), Err(error.into()));
    }
}

#[test]
fn a_scan_that_finds_nothing_at_first_asks_for_all_the_rest() {
    let mut net = Net::cluster(3);
    net.hold(|envelope| matches!(envelope.message, Message::Eventual(EventualMessage::Scanning(Scanning::Scan { ref range, .. })) if range.start.partition.0 > 4));
    assert_eq!(scan_all(&mut net, 0, &all_of(10)), []);
    assert!(net.held.is_empty(), "no third round began");
}

#[test]
fn a_complete_scan_blames_only_a_member_that_has_never_answered() {
    let missing = Unavailable::ReplicaMissing { member: name(1).as_str().into() };
    for (held_from, error) in [(0, missing), (1, Unavailable::ScanTimeout)] {
        let mut net = Net::cluster(3);
        net.hold(move |envelope| match &envelope.message {
            Message::Eventual(EventualMessage::Scanning(Scanning::Scan { range, .. })) => {
                envelope.to == id(1) && range.start.partition.0 >= held_from
            }
            _ => false,
        });
        let scan = ScanRequest { coverage: Coverage::Complete, ..all_of(100) };
        assert_eq!(net.ask(0, Request::Eventual(EventualRequest::Scan(scan))), Err(error.into()));
    }
}

/// A key that the first round of a scan does not find.
const LATE_KEY: &str = "z";

fn of_late_key() -> ScanRequest {
    ScanRequest { prefix: LATE_KEY.into(), timeout: Some(Micros::from_millis(500)), ..all_of(10) }
}

/// Scans for [`LATE_KEY`] with a reply limit that it exceeds. The round that finds it takes this long.
fn exceed_reply_limit_after(net: &mut Net, millis: u64) -> Result<Reply, RequestError> {
    net.write(0, put(LATE_KEY, "v"));
    let layout = net.layout(0).unwrap();
    let partition = layout.ring.partition_of(LATE_KEY.as_bytes());
    assert!(partition.0 >= 4, "the first round covers {partition:?}");

    // An owner of the key would find at once that its own part is too large.
    let owners = layout.owners(partition);
    let asked = net.running().find(|index| !owners.contains(&id(*index))).unwrap();

    net.hold(|envelope| match &envelope.message {
        Message::Eventual(EventualMessage::Scanning(Scanning::Scan { range, .. })) => {
            range.start.partition.0 > 0
        }
        _ => false,
    });
    let scan = Request::Eventual(EventualRequest::Scan(of_late_key()));
    let request = net.request_within(asked, scan, ReplyLimit(2));
    net.run(millis);
    net.release();
    net.await_answer(asked, request)
}

#[test]
fn a_scan_that_is_too_large_is_refused_while_there_is_time_to_repeat_it() {
    let answer = exceed_reply_limit_after(&mut Net::cluster(4), 50);
    assert!(matches!(answer, Err(RequestError::Unavailable(Unavailable::ReplyTooLarge { .. }))));
}

#[test]
fn a_scan_without_time_to_be_repeated_keeps_the_progress_of_its_empty_rounds() {
    let mut net = Net::cluster(4);
    let answer = exceed_reply_limit_after(&mut net, 240);
    let Ok(Reply::Eventual(EventualReply::Page { records, next: Some(next) })) = answer else {
        panic!("no page that can be continued: {answer:?}")
    };
    assert_eq!(records, []);
    assert!(net.layout(0).unwrap().ring.partition_of(&next).0 > 0);
    assert!(next.starts_with(LATE_KEY.as_bytes()), "{next:?} lacks the prefix");

    let rest = ScanRequest { after: Some(next), ..of_late_key() };
    assert_eq!(keys(scan_all(&mut net, 0, &rest)), [LATE_KEY]);
}

#[test]
fn a_scan_after_the_empty_key_begins_at_the_first_partition() {
    let mut net = Net::cluster(3);
    write_keys(&mut net, 0, 40, "v");
    let scan = ScanRequest { after: Some(Bytes::new()), ..all_of(100) };
    assert_eq!(scan_all(&mut net, 0, &scan).len(), 40);
}

#[test]
fn a_scan_of_a_tag_asks_only_for_its_partition() {
    let mut net = Net::cluster(3);
    let ring = net.layout(0).unwrap().ring;
    for prefix in ["{a}", "{b}", "{c}/"] {
        let names = [prefix.to_owned(), format!("{prefix}1"), format!("{prefix}2")];
        for name in &names {
            net.write(0, put(name, "v"));
        }

        let partition = ring.partition_of(prefix.as_bytes());
        net.hold(move |envelope| match &envelope.message {
            Message::Eventual(EventualMessage::Scanning(Scanning::Scan { range, .. })) => {
                range.start.partition != partition || range.end != partition.0 + 1
            }
            _ => false,
        });
        let scan = ScanRequest { prefix: prefix.into(), ..all_of(2) };
        assert_eq!(keys(scan_all(&mut net, 0, &scan)), names);
        assert!(net.held.is_empty(), "no other partition was asked for");
    }
}

/// On a slow disk, a member may need longer for its part than the time between two such changes.
#[test]
fn a_change_of_users_does_not_void_the_parts_that_a_scan_waits_for() {
    let mut net = Net::cluster(3);
    write_keys(&mut net, 0, 5, "v");
    let epoch = net.layout(0).unwrap().epoch;

    net.hold(|envelope| envelope.message.name() == "scan");
    let request = ScanRequest { limit: 1, ..ScanRequest::default() };
    let scan = net.request(0, Request::Eventual(EventualRequest::Scan(request)));
    let role = AuthChange::Role { name: "new".into(), grants: Some(Vec::new()) };
    net.change(0, AdminRequest::ChangeAuth(role).into());
    net.run_until(500, |net| net.running().all(|node| epoch < net.layout(node).unwrap().epoch));

    let refusals = Rc::new(Cell::new(0));
    let counter = Rc::clone(&refusals);
    net.hold(move |envelope| {
        if let Message::Eventual(EventualMessage::Scanning(Scanning::Scanned { part, .. })) =
            &envelope.message
        {
            counter.set(counter.get() + u32::from(part.is_err()));
        }
        false
    });
    net.release_together(1);
    net.run(10);

    assert!(net.await_answer(0, scan).is_ok());
    assert_eq!(refusals.get(), 0);
}
