//! Watches, which stream every change once, in the order of its shard, from any position on.

use kv_tests::{Event, Events, NodeProcess, assert_contains, eventually, wait_for, wait_until};
use serde_json::json;

use super::{at, cluster, put, refused};

const WATCH: &str = "/v1/strong/watch";

/// Opens a watch that begins with the next change. Returns the stream and the id of its beginning.
fn watch(node: &NodeProcess, query: &str) -> (Events, String) {
    let mut events = Events::open(node, &format!("{WATCH}{query}"), &[]);
    assert_eq!(events.status, 200);
    let begin = events.next().expect("the stream begins with an id");
    (events, begin.id)
}

/// The keys in an event, with their values in base64; `None` for a deleted key.
fn changes(event: &Event) -> Vec<(String, Option<String>)> {
    let changes = event.data["changes"].as_array().expect("changes");
    let text = |value: &serde_json::Value| value.as_str().map(str::to_owned);
    changes
        .iter()
        .map(|one| {
            assert_ne!(one["value_base64"].is_string(), one["deleted"] == true, "{one}");
            (text(&one["key"]).unwrap(), text(&one["value_base64"]))
        })
        .collect()
}

/// Checks that a stream ends with an error that contains `why`.
fn ends(events: &mut Events, why: &str) {
    let end = events.next_data();
    let error = end.data["error"].as_str().unwrap_or_default();
    assert!(end.name == "end" && error.contains(why), "{end:?}");
    assert!(error.contains("another node"), "{error}");
    assert!(end.data["code"].is_string(), "{end:?}");
    assert!(events.next().is_none());
}

fn one(key: &str, value: Option<&str>) -> Vec<(String, Option<String>)> {
    vec![(key.to_owned(), value.map(str::to_owned))]
}

#[test]
#[ignore = "depends on real time limits"]
fn a_watch_streams_changes_as_they_happen() {
    let cluster = cluster(3, &[]);
    let [first, second, third] = &cluster.nodes[..] else { unreachable!() };
    put(first, "user%2F0", "before");
    // After this read, a watch through the same node begins after the write.
    second.get(&at("user%2F0")).expect(200);
    let (mut events, _) = watch(second, "?prefix=user%2F");
    let revision = put(first, "user%2F1", "one");
    put(third, "other", "unseen");
    first.delete(&at("user%2F1")).expect(200);
    let batch = json!({ "operations": [
        { "action": "put", "key": "user/2", "value": "two" },
        { "action": "delete", "key": "user/0" },
        { "action": "put", "key": "elsewhere", "value": "unseen" },
    ] });
    third.post("/v1/strong/batch", batch.to_string().as_bytes()).expect(200);
    second.put(&format!("{}?ttl_ms=50", at("user%2F3")), b"three").expect(200);

    let event = events.next_data();
    assert_eq!(changes(&event), one("user%2F1", Some("b25l")));
    assert_eq!((&event.data["revision"], &event.data["shard"]), (&json!(revision), &json!(0)));
    assert_eq!(changes(&events.next_data()), one("user%2F1", None));
    let mut whole = changes(&events.next_data());
    whole.sort();
    assert_eq!(whole, [one("user%2F0", None), one("user%2F2", Some("dHdv"))].concat());
    let event = events.next_data();
    assert_eq!(changes(&event), one("user%2F3", Some("dGhyZWU=")));
    assert!(event.data["changes"][0]["ttl_ms"].is_u64());
    assert_eq!(changes(&events.next_data()), one("user%2F3", None));
}

#[test]
fn a_resumed_watch_misses_and_repeats_nothing() {
    let cluster = cluster(3, &["--shards", "4"]);
    let key = |number: u64| format!("key{number:02}");
    let (mut events, begin) = watch(&cluster.nodes[0], "");
    for number in 0..20 {
        put(&cluster.nodes[0], &key(number), "v");
    }
    let mut seen = Vec::new();
    let mut last = String::new();
    for _ in 0..10 {
        let event = events.next_data();
        seen.extend(changes(&event));
        last = event.id;
    }
    drop(events);
    for number in 20..30 {
        put(&cluster.nodes[1], &key(number), "v");
    }
    // Resume through another node. Last-Event-ID takes precedence over `after` in the URL.
    let path = format!("{WATCH}?after={begin}");
    let mut events = Events::open(&cluster.nodes[2], &path, &[("Last-Event-ID", &last)]);
    assert_eq!(events.status, 200);
    while seen.len() < 30 {
        seen.extend(changes(&events.next_data()));
    }
    seen.sort();
    let expected: Vec<_> = (0..30).flat_map(|number| one(&key(number), Some("dg=="))).collect();
    assert_eq!(seen, expected);

    let mut events = Events::open(&cluster.nodes[1], &path, &[]);
    let mut all: Vec<_> = (0..30).flat_map(|_| changes(&events.next_data())).collect();
    all.sort();
    assert_eq!(all, expected);
}

#[test]
#[ignore = "slow"]
fn a_watch_continues_after_leaders_fail() {
    let mut cluster = cluster(3, &["--shards", "2"]);
    let (mut events, _) = watch(&cluster.nodes[0], "");
    for (number, dead) in [(0, 1), (1, 2)] {
        cluster.nodes[dead].kill();
        let node = &cluster.nodes[0];
        let path = at(&format!("key{number}"));
        // Because of the condition, repeated requests store the value only once.
        eventually("a majority accepts writes", || {
            match node.call("PUT", &path, &[("if-none-match", "*")], b"v") {
                answer if answer.status == 412 => Ok(()),
                answer => answer.is(200).map(drop),
            }
        });
        assert_eq!(changes(&events.next_data()), one(&format!("key{number}"), Some("dg==")));
        cluster.nodes[dead].start().wait_healthy();
        super::serves(&cluster);
    }
}

#[test]
#[ignore = "slow"]
fn a_watch_ends_if_its_node_is_removed() {
    let cluster = cluster(3, &["--shards", "2"]);
    let [first, second, _] = &cluster.nodes[..] else { unreachable!() };
    let (mut events, begin) = watch(second, "");
    first.delete("/v1/members/n2").expect(200);
    ends(&mut events, "removed");
    put(first, "k", "v");
    let mut events = Events::open(first, WATCH, &[("Last-Event-ID", &begin)]);
    assert_eq!(changes(&events.next_data()), one("k", Some("dg==")));
    refused(second.get(WATCH), 503, "removed");
}

#[test]
#[ignore = "depends on real time limits"]
fn a_watch_ends_if_its_node_halts() {
    let node = &cluster(1, &[]).nodes[0];
    let (mut events, _) = watch(node, "?prefix=idle");
    // The node cannot create the next log segment, because its name is taken.
    for number in 2..10 {
        std::fs::create_dir(node.data.join(format!("{number:016}.log"))).unwrap();
    }
    let large = vec![b'x'; 7 << 20];
    while node.put(&at("k"), &large).status == 200 {}
    ends(&mut events, "stop");
}

#[test]
#[ignore = "slow"]
fn many_watches_do_not_block_reads_and_writes() {
    let node = &cluster(1, &["--shards", "128"]).nodes[0];
    let mut streams: Vec<_> =
        (0..200).map(|number| watch(node, &format!("?prefix=idle{number:03}")).0).collect();
    wait_until("all watches are open", || node.status().requests_open, |&open| 200 * 128 <= open);
    for number in 0..100 {
        put(node, &format!("key{number}"), "v");
    }
    put(node, "idle007", "v");
    assert_eq!(changes(&streams[7].next_data()), one("idle007", Some("dg==")));
}

#[test]
fn invalid_watches_are_refused() {
    let node = &cluster(1, &["--shards", "2"]).nodes[0];
    for after in ["1", "x.y", "1.2.3", "01.2", ""] {
        refused(node.get(&format!("{WATCH}?after={after}")), 400, "");
    }
    for query in ["read=stale", "limit=5", "local=true"] {
        refused(node.get(&format!("{WATCH}?{query}")), 400, "not supported");
    }
}

#[test]
fn closed_watches_are_cleaned_up_and_a_stop_ends_open_ones() {
    let mut cluster = cluster(1, &["--shards", "4"]);
    let node = &cluster.nodes[0];
    let open = |node: &NodeProcess| node.get("/v1/status").json()["requests_open"].as_u64();
    let streams: Vec<_> = (0..5).map(|_| watch(node, "")).collect();
    wait_for("each watch has a request for each shard", Some(20), || open(node));
    drop(streams);
    wait_for("the requests are canceled", Some(0), || open(node));
    let (mut events, _) = watch(node, "");
    assert!(cluster.nodes[0].stop().success());
    ends(&mut events, "stopping");
    assert_contains(&cluster.nodes[0].log(), "every acknowledged write is on disk");
}

#[test]
#[ignore = "slow"]
fn a_client_that_reads_too_slowly_gets_an_error() {
    let node = &cluster(1, &[]).nodes[0];
    let (mut events, begin) = watch(node, "");
    // More changes than the node keeps in memory, and more than fit into the buffers of the connection.
    let large = "x".repeat(1 << 20);
    for _ in 0..80 {
        put(node, "k", &large);
    }
    let compact = json!({ "revision": put(node, "k", "last") });
    node.post_json("/v1/strong/history/compact", &compact).expect(200);
    let mut last = begin.clone();
    let end = loop {
        let event = events.next().expect("the stream ends with an error");
        if event.name == "end" {
            break event;
        }
        last = event.id;
    };
    assert!(end.data["error"].as_str().unwrap().contains("compacted"), "{}", end.data);
    assert!(end.data["code"] == "compacted" && end.data["oldest"].is_u64(), "{}", end.data);
    assert!(events.next().is_none());
    for after in [begin, last] {
        let header = [("last-event-id", &*after)];
        refused(node.call("GET", WATCH, &header, b""), 410, "compacted");
        refused(node.get(&format!("{WATCH}?after={after}")), 410, "compacted");
    }
    let (mut events, _) = watch(node, "");
    put(node, "k", "v");
    assert_eq!(changes(&events.next_data()), one("k", Some("dg==")));
}
