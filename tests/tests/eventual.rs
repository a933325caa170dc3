//! The native HTTP API of the keyspace `eventual`, and the client commands that use it.

use kv_tests::{Answer, Cluster, Events, Execute, NodeProcess, call};
use serde_json::json;

fn put(node: &NodeProcess, path: &str, context: &str, value: &[u8]) -> Answer {
    let headers = [("kv-context", context)];
    let headers = if context.is_empty() { &headers[..0] } else { &headers[..] };
    node.call("PUT", path, headers, value)
}

#[test]
fn concurrent_writes_become_siblings() {
    let cluster = Cluster::start(3);
    let [first, second, third] = &cluster.nodes[..] else { unreachable!() };
    let path = "/v1/eventual/keys/cart";
    let empty = third.get(path).expect(404).header("kv-context").to_owned();
    put(first, path, &empty, b"milk").expect(200);
    let second_write = put(second, path, &empty, b"\x00bread\xff").expect(200);
    assert_eq!(
        (second_write.header("kv-siblings"), second_write.json()["siblings"].clone()),
        ("2", json!(2))
    );

    let read = third.get(path).expect(300);
    assert_eq!(read.header("kv-siblings"), "2");
    let siblings = read.json()["siblings"].clone();
    let values: Vec<&str> = siblings
        .as_array()
        .unwrap()
        .iter()
        .map(|one| one["value_base64"].as_str().unwrap())
        .collect();
    // Newest first.
    assert_eq!(values, ["AGJyZWFk/w==", "bWlsaw=="]);
    assert!(siblings[0]["dot"].is_string() && siblings[0]["stamp_ms"].is_u64());
    let newest = third.get("/items/cart").expect(200);
    assert_eq!(newest.header("kv-siblings"), "2");
    let all = json!({
        "value": "AGJyZWFk/w==",
        "encoding": "base64",
        "siblings": ["AGJyZWFk/w==", "milk"],
        "sibling_encodings": ["base64", null],
    });
    assert_eq!(newest.json(), all);

    put(third, path, read.header("kv-context"), b"both").expect(200);
    let settled = first.get(path).expect(200);
    assert_eq!((settled.text(), settled.header("kv-siblings")), ("both".into(), ""));

    let context = settled.header("kv-context").to_owned();
    let gone = second.call("DELETE", path, &[("kv-context", &context)], b"");
    gone.expect(200);
    let absent = third.get(path).expect(404);
    assert!(!absent.header("kv-context").is_empty());
    // The context of this write does not cover the delete, so the delete does not remove the new value.
    put(first, path, &context, b"again").expect(200);
    assert_eq!(second.get(path).expect(200).text(), "again");
}

#[test]
fn a_write_without_a_context_replaces_the_current_value() {
    let cluster = Cluster::start(3);
    let [first, second, third] = &cluster.nodes[..] else { unreachable!() };
    let path = "/v1/eventual/keys/plain";
    put(first, path, "", b"old").expect(200);
    put(second, path, "", b"new").expect(200);
    assert_eq!(third.get(path).expect(200).text(), "new");
    first.put("/items/plain", br#"{"value": 7}"#).expect(200);
    assert_eq!(second.get(path).expect(200).text(), "7");
    third.kv(&["put", "plain", "cli"]).ok();
    assert_eq!(first.get(path).expect(200).text(), "cli");
    second.delete(path).expect(200);
    first.get(path).expect(404);
    third.delete(path).expect(200);
}

/// Two clients send the context of their own last write with each write, so each of them leaves only one
/// value.
#[test]
#[ignore = "slow"]
fn the_context_of_a_write_covers_that_write() {
    let cluster = Cluster::start_separately(1);
    let node = &cluster.nodes[0];
    let path = "/v1/eventual/keys/shared";
    let empty = node.get(path).expect(404).header("kv-context").to_owned();
    let mut seen = [empty.clone(), empty];
    for number in 0..120 {
        for (client, seen) in seen.iter_mut().enumerate() {
            let value = format!("{client}.{number}");
            let answer = put(node, path, seen, value.as_bytes()).expect(200);
            answer.header("kv-context").clone_into(seen);
        }
    }
    assert_eq!(node.get(path).expect(300).header("kv-siblings"), "2");
}

#[test]
fn options_take_effect_or_are_refused() {
    let mut cluster = Cluster::start(3);
    let node = &cluster.nodes[0];
    let put = |query: &str| put(node, &format!("/v1/eventual/keys/k?{query}"), "", b"v");
    let receipt = put("w=3&receipt=1").expect(200).header("kv-receipt").to_owned();
    let receipt: serde_json::Value = serde_json::from_str(&receipt).unwrap();
    assert_eq!(receipt["acknowledged"].as_array().map(Vec::len), Some(3), "{receipt}");
    assert_eq!(receipt["fsynced"], receipt["acknowledged"]);
    assert!(receipt["ring_epoch"].as_u64() > Some(0) && receipt["dots"][0].is_string());
    let read = node.get("/v1/eventual/keys/k?r=1&timeout_ms=9000&receipt=1").expect(200);
    assert!(read.header("kv-receipt").contains("\"coordinator\""));
    assert_eq!(node.get("/v1/eventual/keys/k").header("kv-receipt"), "");

    put("n=2&w=2&dw=2&pw=1").expect(200);
    node.get("/v1/eventual/keys/k?n=2&pr=2").expect(200);
    for mode in ["strict", "sloppy"] {
        put(&format!("w=3&mode={mode}")).expect(200);
        node.get(&format!("/v1/eventual/keys/k?mode={mode}")).expect(200);
    }

    for query in ["n=4", "pw=4", "dw=x", "mode=loose", "w=0", "w=x", "timeout_ms=-1"] {
        let error = put(query).expect(400).json()["error"].to_string();
        assert!(error.contains("nothing was changed"), "{query}: {error}");
    }
    for query in ["w=1", "read=linearizable"] {
        node.get(&format!("/v1/eventual/keys/k?{query}")).expect(400);
    }
    for header in ["if-match", "if-none-match", "kv-session"] {
        let url = node.url("/v1/eventual/keys/k");
        call("PUT", &url, &[(header, "x")], Some(b"v")).says(400, "KV-Context");
    }
    let url = node.url("/v1/eventual/keys/k");
    call("PUT", &url, &[("kv-context", "nonsense")], Some(b"v")).expect(400);

    cluster.nodes[1].kill();
    cluster.nodes[2].kill();
    let node = &cluster.nodes[0];
    let path = "/v1/eventual/keys/k?w=2&timeout_ms=300";
    let answer = node.call("PUT", path, &[], b"alone");
    match answer.status {
        503 => assert_eq!(answer.json()["outcome"], "unchanged"),
        504 => assert_eq!(answer.json()["outcome"], "unknown"),
        other => panic!("status {other}: {}", answer.text()),
    }
    // A read that needs only one replica still works.
    assert_eq!(node.get("/v1/eventual/keys/k?r=1").expect(200).status, 200);
}

#[test]
#[ignore = "slow"]
fn a_node_lists_the_keys_that_it_stores() {
    let node = &NodeProcess::single(&[]);
    // More keys than the node sends to a client at once.
    let count = 1_200;
    std::thread::scope(|scope| {
        for first in 0..16 {
            scope.spawn(move || {
                for number in (first..count).step_by(16) {
                    let path = format!("/v1/eventual/keys/user%2F{number:04}");
                    put(node, &path, "", b"v").expect(200);
                }
            });
        }
    });
    put(node, "/v1/eventual/keys/other", "", b"v").expect(200);
    let all: Vec<String> = (0..count).map(|number| format!("user%2F{number:04}")).collect();
    for query in ["prefix=user%2F&limit=500", "prefix=user%2F&local=true"] {
        assert_eq!(scan(node, query), all, "{query}");
    }
    assert_eq!(scan(node, "values=false").len(), count + 1);
    let page = node.get("/v1/eventual/keys?prefix=other").expect(200).json();
    assert_eq!(page, json!({"records": [{"key": "other", "value_base64": "dg=="}], "next": null}));
    node.get("/v1/eventual/keys?limit=0").says(400, "limit must be a positive integer");
    node.get("/v1/eventual/keys?read=linearizable").expect(400);
}

/// The keys on all pages of a scan, sorted.
fn scan(node: &NodeProcess, query: &str) -> Vec<String> {
    let mut keys = Vec::new();
    let mut after = String::new();
    loop {
        let page = node.get(&format!("/v1/eventual/keys?{query}{after}")).expect(200).json();
        let records = page["records"].as_array().unwrap().iter();
        keys.extend(records.map(|record| record["key"].as_str().unwrap().to_owned()));
        match page["next"].as_str() {
            Some(next) => after = format!("&after={next}"),
            None => break,
        }
    }
    keys.sort_unstable();
    keys
}

#[test]
#[ignore = "slow"]
fn status_members_ring_and_metrics_are_consistent() {
    let cluster = Cluster::start(3);
    let node = &cluster.nodes[1];
    let status = node.get("/v1/status").expect(200).json();
    assert_eq!(status["node"]["name"], "n2");
    assert_eq!(status["cluster"]["members"], 3);
    assert_eq!(status["repairs"]["missed_writes"], 0);
    let members = node.get("/v1/members").expect(200).json();
    let names: Vec<&str> = members["members"]
        .as_array()
        .unwrap()
        .iter()
        .filter_map(|one| one["name"].as_str())
        .collect();
    assert_eq!(names.len(), 3);
    let ring = node.get("/v1/ring").expect(200).json();
    let partitions = ring["partitions"].as_array().unwrap().clone();
    assert_eq!(json!(partitions.len()), status["cluster"]["partitions"]);
    assert!(partitions.iter().all(|one| one["owners"].as_array().map(Vec::len) == Some(3)));
    let metrics = node.get("/metrics").expect(200).text();
    for line in ["kv_members 3", "kv_repair_missed_writes 0"] {
        assert!(metrics.lines().any(|found| found == line), "{line} is not in {metrics}");
    }
    assert!(metrics.contains("kv_events_total{kind=\"opened\"} 1"), "{metrics}");
}

#[test]
#[ignore = "slow"]
fn a_command_that_finds_nothing_says_so() {
    let node = &NodeProcess::single(&[]);
    let message = |arguments: &[&str]| node.kv(arguments).exits(0).err;
    node.kv(&["put", "token/ann", "secret", "--keyspace", "strong"]).ok();

    let forgotten_keyspace = message(&["delete", "token/ann"]);
    assert!(forgotten_keyspace.contains("the eventual keyspace had no value"));
    assert!(message(&["delete", "token/"]).contains("--prefix"));

    for command in [&["delete"][..], &["delete", "--prefix"], &["scan"]] {
        let arguments = [command, &["token/*", "--keyspace", "strong"]].concat();
        assert!(message(&arguments).contains("* is not a wildcard"), "{command:?}");
    }

    node.kv(&["delete", "token/ann", "--keyspace", "strong"]).quiet();
}

#[test]
fn the_client_commands_work() {
    let node = &NodeProcess::single(&[]);
    let done = |arguments: &[&str]| node.kv(arguments).ok();
    let failed = |code, arguments: &[&str]| node.kv(arguments).message(code);
    assert_eq!(done(&["put", "a key/1", "one"]), "");
    assert_eq!(done(&["put", "a key/1", "two"]), "");
    assert_eq!(done(&["get", "a key/1"]), "two");
    // An empty variable in a shell's loop must not store the rest of the loop's input.
    assert!(failed(2, &["put", "piped"]).contains("<VALUE>"));
    node.command(&["put", "piped", "-"]).run_with("from a pipe\n").ok();
    assert!(node.command(&["put", "piped", "-"]).run_with("").message(2).contains("is empty"));
    assert_eq!(done(&["get", "piped"]), "from a pipe\n");
    done(&["delete", "piped"]);
    assert!(failed(4, &["get", "piped"]).contains("no value under the key \"piped\""));

    let empty = node.get("/v1/eventual/keys/twice").expect(404);
    let empty = empty.header("kv-context");
    put(node, "/v1/eventual/keys/twice", empty, b"x").expect(200);
    put(node, "/v1/eventual/keys/twice", empty, b"y").expect(200);
    assert_eq!(node.kv(&["get", "twice"]).exits(6).out, "y\nx\n");
    done(&["put", "twice", "z"]);
    assert_eq!(done(&["get", "twice"]), "z");

    done(&["settings", "request_timeout_ms", "25000"]);
    let settings = done(&["settings"]);
    let row = settings.lines().find(|line| line.starts_with("request_timeout_ms ")).unwrap();
    assert!(
        row.contains(" 25000 ms ") && row.contains(" 2000 ") && row.contains(" 10 to 60000 "),
        "{row}"
    );
    assert!(done(&["settings", "read_quorum", "1"]).starts_with("read_quorum = 1 node"));
    assert!(done(&["settings", "blocking_read_repair", "false"]).contains("= false"));
    assert!(failed(2, &["settings", "read_quorum", "99"]).contains("from 1 to 9"));
    assert!(failed(2, &["settings", "nonsense"]).contains("no setting"));
    assert!(failed(2, &["settings", "read_quorum", "4"]).contains("in the same change"));
    assert!(failed(2, &["settings", "read_quorum", "4", "replicas"]).contains("one value"));
    assert!(failed(2, &["settings", "replicas", "4", "replicas", "5"]).contains("one value"));
    assert_eq!(done(&["settings", "read_quorum", "4", "replicas", "4"]).lines().count(), 3);
    assert!(done(&["settings", "read_quorum"]).starts_with("read_quorum = 4 nodes"));
    assert!(done(&["status"]).contains("this node"));
    assert!(failed(2, &["get", "--keyspace", "nowhere", "k"]).contains("eventual, causal, strong"));
    assert!(failed(8, &["get", "--addr", "127.0.0.1:1", "k"]).contains("--addr"));
    node.kv(&["get"]).exits(2);
    node.kv(&["nonsense"]).exits(2);
}

#[test]
fn a_batch_changes_several_keys_with_the_same_tag() {
    let cluster = Cluster::start(3);
    let [first, second, _] = &cluster.nodes[..] else { unreachable!() };
    let written = put(first, "/v1/eventual/keys/%7Bcart%7Dcoupon", "", b"10").expect(200);
    // This value travels in several parts.
    let large = "milk".repeat(100_000);
    let send = |key: &str, context: &str| {
        let put = json!({ "action": "put", "key": key, "value": large });
        let delete = json!({ "action": "delete", "key": "{cart}coupon", "context": context });
        first.post_json("/v1/eventual/batch?w=3", &json!({ "operations": [put, delete] }))
    };
    let context = written.header("kv-context");
    send("items", context).says(400, "different partitions");
    send("{cart}items", "?").says(400, "operation 1");
    send("{cart}items", context).expect(200);
    assert!(second.get("/v1/eventual/keys/%7Bcart%7Ditems").text() == large);
    second.get("/v1/eventual/keys/%7Bcart%7Dcoupon").expect(404);
}

#[test]
#[ignore = "slow"]
fn a_watch_continues_on_another_node_until_all_owners_have_restarted() {
    let mut cluster = Cluster::start(3);
    let path = "/v1/eventual/watch?prefix=cart";
    let mut events = Events::open(&cluster.nodes[0], path, &[]);
    for key in ["other", "cart"] {
        put(&cluster.nodes[1], &format!("/v1/eventual/keys/{key}"), "", b"milk").expect(200);
    }
    let event = events.find(|event| event.data["value_base64"].is_string()).unwrap();
    assert_eq!(event.data, json!({ "key": "cart", "value_base64": "bWlsaw==" }));

    cluster.nodes[0].kill();
    cluster.nodes[1].delete("/v1/eventual/keys/cart").expect(200);
    let after = [("Last-Event-ID", event.id.as_str())];
    let mut events = Events::open(&cluster.nodes[2], path, &after);
    assert_eq!(events.next_data().data, json!({ "key": "cart", "deleted": true }));

    cluster.nodes[1..].iter_mut().for_each(NodeProcess::kill);
    cluster.start_all();
    cluster.wait_settled(3);
    cluster.wait_linked(0, &[1, 2]);
    assert_eq!(Events::open(&cluster.nodes[0], path, &after).status, 410);
    assert_eq!(Events::open(&cluster.nodes[0], path, &[("Last-Event-ID", "?")]).status, 400);
}

#[test]
#[ignore = "slow"]
fn plain_puts_to_one_key_are_never_refused_for_their_siblings() {
    let cluster = Cluster::start(3);
    cluster.configure(&json!({ "siblings_max": 2, "request_timeout_ms": 20_000 }));
    let element = |data: &str| json!({ "encoding": "string", "data": data });

    let overwrite = |client: usize| {
        let node = &cluster.nodes[client % 3];
        for round in 0..10 {
            let value = format!("{client}.{round}");
            let answer = match client % 4 {
                0 => node.put("/v1/eventual/keys/hot", value.as_bytes()),
                1 => node.put("/items/hot", json!({ "value": value }).to_string().as_bytes()),
                2 => {
                    let put = json!({ "action": "put", "key": "hot", "value": value });
                    node.post_json("/v1/eventual/batch", &json!({ "operations": [put] }))
                }
                _ => {
                    let pairs = json!([{ "key": element("hot"), "value": element(&value) }]);
                    node.put("/set", pairs.to_string().as_bytes())
                }
            };
            answer.expect(200);
        }
    };
    std::thread::scope(|scope| {
        for client in 0..48 {
            scope.spawn(move || overwrite(client));
        }
    });

    let read = cluster.nodes[0].get("/v1/eventual/keys/hot");
    assert!(["", "2", "3"].contains(&read.header("kv-siblings")), "{}", read.text());
}

#[test]
#[ignore = "slow"]
fn each_way_in_refuses_a_lifetime_beyond_that_of_strong() {
    let node = NodeProcess::single(&[]);
    let longest = 100 * 365 * 24 * 3_600 * 1_000_u64;
    let refusal = "the time to live must be from 1 ms to a hundred years";

    for keyspace in ["strong", "eventual"] {
        let path = |ttl_ms| format!("/v1/{keyspace}/keys/k?ttl_ms={ttl_ms}");
        for ttl_ms in [longest + 1, u64::MAX] {
            node.put(&path(ttl_ms), b"v").says(400, refusal);
            let put =
                json!({ "action": "put", "key": "k", "value_base64": "dg==", "ttl_ms": ttl_ms });
            let body = json!({ "operations": [put] });
            node.post_json(&format!("/v1/{keyspace}/batch"), &body).says(400, refusal);
            let imported = node.post_json(&format!("/v1/{keyspace}/import"), &body);
            kv_tests::assert_contains(&imported.text(), refusal);
        }
        node.get(&format!("/v1/{keyspace}/keys/k")).expect(404);
        node.put(&path(longest), b"v").expect(200);
    }
}
