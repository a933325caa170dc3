//! What a node has accepted can be read and watched with the smallest budget.

use kv_tests::{
    Answer, Cluster, Events, NodeProcess, TIMEOUT, call_within, eventually, wait_until,
};
use serde_json::{Value, json};

use super::attacker::Attack;
use super::memory::{BUDGET, peak_mib};
use super::{LARGE, MIB, metric, refusals, unfinished};
use crate::proxy::string;

const SIBLINGS: &str = "/v1/eventual/keys/siblings";

/// Writes siblings until the key has no room for more.
fn fill_with_siblings(node: &NodeProcess, [first, second]: [u8; 2]) {
    let absent = node.get(&format!("{SIBLINGS}?r=1")).expect(404);
    let url = node.url(&format!("{SIBLINGS}?w=1&timeout_ms=20000"));
    let headers = [("kv-context", absent.header("kv-context"))];
    let put = |value: &[u8]| call_within(TIMEOUT, "PUT", &url, &headers, Some(value)).status;
    assert_eq!(
        [put(&vec![first; LARGE / 2]), put(&vec![second; LARGE / 2]), put(b"x")],
        [200, 200, 409]
    );
}

fn get(node: &NodeProcess, path: &str) -> Answer {
    call_within(TIMEOUT, "GET", &node.url(path), &[], None)
}

#[test]
#[ignore = "depends on real time limits"]
fn the_largest_siblings_from_both_sides_of_a_partition_can_be_read_listed_and_watched() {
    let mut cluster = Cluster::start_with(2, &[BUDGET]);
    cluster.nodes[1].kill();
    fill_with_siblings(&cluster.nodes[0], *b"ab");
    cluster.nodes[0].kill();
    cluster.nodes[1].start().wait_healthy();
    fill_with_siblings(&cluster.nodes[1], *b"cd");
    // A watch reads with the default timeout, which is too short for these values on a busy machine.
    cluster.nodes[1].put("/config", br#"{"request_timeout_ms": 20000}"#).expect(200);
    // This watch begins before the node learns of the other values.
    let mut watch = Events::open(&cluster.nodes[1], "/v1/eventual/watch", &[]);
    cluster.nodes[0].start().wait_healthy();
    assert_eq!(watch.status, 200);
    let event = watch.next_data();
    assert_eq!(event.data["siblings"].as_array().map(Vec::len), Some(4), "{}", event.data["error"]);
    drop(watch);

    let read = |path: &str, status| {
        eventually("the key is read", || {
            get(&cluster.nodes[1], &format!("{path}?timeout_ms=20000")).is(status)
        })
    };
    assert_eq!(read(SIBLINGS, 300).header("kv-siblings"), "4");
    assert!(read("/v1/eventual/keys", 200).body.len() > 2 * LARGE);
    let peaks: Vec<u64> = cluster.nodes.iter().map(peak_mib).collect();
    assert!(peaks.iter().all(|peak| *peak <= 320), "{peaks:?} MiB");
}

#[test]
#[ignore = "depends on real time limits"]
fn the_watches_of_a_client_leave_room_for_its_largest_values() {
    let node = NodeProcess::single(&[BUDGET]);
    let open = |path| Events::open(&node, path, &[]);
    let _idle: Vec<_> = (0..60).map(|_| open("/v1/eventual/watch?prefix=idle")).collect();
    for keyspace in ["eventual", "strong"] {
        let mut watch = Events::open(&node, &format!("/v1/{keyspace}/watch"), &[]);
        let path = format!("/v1/{keyspace}/keys/large");
        eventually("the value is stored", || node.put_large(&path, &vec![b'7'; LARGE]).is(200));
        let event = watch.next_data();
        assert!(event.name.is_empty(), "{}", event.data);
        drop(watch);
        eventually("the value is read", || node.get(&path).is(200));
    }
}

#[test]
#[ignore = "depends on real time limits"]
fn a_watch_without_memory_ends_and_can_resume() {
    let node = NodeProcess::single(&[BUDGET]);
    let paths = ["eventual", "strong"].map(|keyspace| {
        let start = Events::open(&node, &format!("/v1/{keyspace}/watch"), &[]).next().unwrap().id;
        let path = format!("/v1/{keyspace}/keys/large");
        eventually("the value is stored", || node.put_large(&path, &vec![b'7'; 7 * MIB]).is(200));
        (format!("/v1/{keyspace}/watch"), start)
    });
    let set_timeout = |ms: u32| node.configure(&json!({ "request_timeout_ms": ms }));
    set_timeout(200);
    // Two clients announce uploads, which leaves less memory than the value needs.
    let upload = Attack { length: LARGE, ..Attack::complete("PUT", "/v1/strong/keys/k", b"7") };
    let uploads = (upload.over_http_1(&node, 1), unfinished(&node, "k", LARGE / 2));
    let used = || metric(&node, "kv_body_bytes");
    wait_until("the uploads have their memory", used, |&bytes| bytes >= 3 * (LARGE + LARGE / 2));
    let ends = paths.map(|(path, id)| {
        let end = Events::open(&node, &path, &[("Last-Event-ID", &id)]).next_data();
        assert!(end.name == "end" && end.data["code"] == "busy" && !end.id.is_empty(), "{path}");
        (path, end.id)
    });
    drop(uploads);
    set_timeout(10_000);
    for (path, id) in ends {
        let event = Events::open(&node, &path, &[("Last-Event-ID", &id)]).next_data();
        assert!(event.name.is_empty(), "{}", event.data);
    }
}

#[test]
#[ignore = "depends on real time limits"]
fn a_list_of_keys_is_read_although_its_values_do_not_fit_together() {
    let node = NodeProcess::single(&[BUDGET]);
    let value = |number: usize| format!("v{number:02}{}", "x".repeat(256 << 10));
    let keys: Vec<Value> = (0..60).map(|number| string(&format!("k{number}"))).collect();
    for number in 0..keys.len() {
        node.put(&format!("/v1/eventual/keys/k{number}"), value(number).as_bytes()).expect(200);
    }
    let post = |to: &NodeProcess, path: &str, keys: &[Value]| {
        call_within(TIMEOUT, "POST", &to.url(path), &[], Some(json!(keys).to_string().as_bytes()))
    };
    let rows = |value: &dyn Fn(usize) -> Value| -> Value {
        keys.iter().enumerate().map(|(at, key)| json!({ "key": key, "value": value(at) })).collect()
    };
    assert_eq!(post(&node, "/query", &keys).expect(200).json(), rows(&|_| json!(true)));
    let fetched = post(&node, "/fetch", &keys);
    assert_eq!(fetched.status, 200, "{}", fetched.header("kv-error"));
    assert!(fetched.json() == rows(&|at| string(&value(at))));
    assert_eq!(refusals(&node, "memory"), 0);
}
