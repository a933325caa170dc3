//! Changed settings take effect in every API, or are refused.

use kv_tests::{Cluster, Execute, NodeProcess, TIMEOUT, call_within, eventually, wait_until};
use serde_json::{Value, json};

/// The name of an API, and a function that writes this number of bytes through it. It returns whether the
/// write succeeded, and the message.
type Api = (&'static str, fn(&NodeProcess, usize) -> (bool, String));

const APIS: [Api; 7] = [
    ("/v1/eventual", |node, bytes| put(node, "/v1/eventual/keys/k", "x".repeat(bytes))),
    ("/v1/strong", |node, bytes| put(node, "/v1/strong/keys/k", "x".repeat(bytes))),
    ("/v1/strong/batch", |node, bytes| {
        let put = json!({ "action": "put", "key": "k", "value_base64": base64(bytes) });
        post(node, "/v1/strong/batch", &json!({ "operations": [put] }))
    }),
    // The quotation marks are part of the stored value.
    ("/items", |node, bytes| {
        put(node, "/items/k", json!({ "value": "x".repeat(bytes - 2) }).to_string())
    }),
    ("/v0/kv", |node, bytes| {
        post(node, "/v0/kv", &json!({ "key": "aw==", "value": base64(bytes) }))
    }),
    ("kv put", |node, bytes| kv_put(node, "eventual", bytes)),
    ("kv put --keyspace strong", |node, bytes| kv_put(node, "strong", bytes)),
];

/// This number of bytes `x`, in base64.
fn base64(bytes: usize) -> String {
    "eHh4".repeat(bytes / 3) + ["", "eA==", "eHg="][bytes % 3]
}

fn put(node: &NodeProcess, path: &str, body: String) -> (bool, String) {
    let answer = call_within(TIMEOUT, "PUT", &node.url(path), &[], Some(body.as_bytes()));
    (answer.status == 200, answer.text())
}

fn post(node: &NodeProcess, path: &str, body: &Value) -> (bool, String) {
    let answer =
        call_within(TIMEOUT, "POST", &node.url(path), &[], Some(body.to_string().as_bytes()));
    (answer.status == 200, answer.text())
}

fn kv_put(node: &NodeProcess, keyspace: &str, bytes: usize) -> (bool, String) {
    let ran = node.command(&["put", "--keyspace", keyspace, "k", "-"]).run_with(&"x".repeat(bytes));
    (ran.code == Some(0), ran.err)
}

fn set(node: &NodeProcess, changes: &Value) -> (bool, String) {
    let answer = node.call("PATCH", "/v1/settings", &[], changes.to_string().as_bytes());
    (answer.status == 200, answer.text())
}

fn rows(node: &NodeProcess) -> Vec<Value> {
    node.get("/v1/settings").expect(200).json()["settings"].as_array().unwrap().clone()
}

#[test]
#[ignore = "slow"]
fn every_api_uses_the_setting_for_the_size_of_values() {
    let node = &NodeProcess::single(&[]);
    for limit in [10_usize, 64 << 20] {
        node.configure(&json!({ "value_bytes_max": limit, "request_timeout_ms": 60_000 }));
        let fits = limit.min(20 << 20);
        for (api, write) in APIS {
            let (done, message) = write(node, fits);
            assert!(done, "{api} refuses {fits} of {limit} bytes: {message}");
            if limit == 10 {
                let (done, message) = write(node, 11);
                assert!(!done && message.contains("value_bytes_max"), "{api}: {message}");
            }
        }
    }
    for keyspace in ["eventual", "strong"] {
        let (done, message) = kv_put(node, keyspace, 64 << 20);
        assert!(done, "{keyspace} refuses the largest value: {message}");
    }
}

/// Sets each setting to each end of its range. The node must either refuse the value and change nothing, or
/// use it and keep working.
#[test]
#[ignore = "slow"]
fn a_node_works_with_the_limits_of_every_setting() {
    let node = &NodeProcess::single(&[]);
    for row in rows(node) {
        let name = row["name"].as_str().unwrap();
        let ends = if row["value"].is_boolean() {
            [json!(false), json!(true)]
        } else {
            [row["min"].clone(), row["max"].clone()]
        };
        for end in ends {
            let (accepted, message) = set(node, &json!({ name: end }));
            let now = rows(node).into_iter().find(|other| other["name"] == *name).unwrap();
            if accepted {
                assert_eq!(now["value"], end, "{name}");
            } else {
                assert!(message.contains("nothing was changed"), "{name}: {message}");
                assert_eq!(now["value"], row["value"], "{name}");
            }
            // A time limit of 10 ms can be too short on a busy machine.
            if accepted && name != "request_timeout_ms" {
                for path in ["/v1/eventual/keys/k", "/v1/strong/keys/k"] {
                    node.put(path, b"v")
                        .is(200)
                        .unwrap_or_else(|message| panic!("{name} = {end}: {message}"));
                    assert_eq!(node.get(path).text(), "v", "{name} = {end}");
                }
            }
            node.configure(&json!({ name: row["value"] }));
        }
    }
}

#[test]
fn the_reference_lists_all_settings() {
    let mut page = "# Settings\n\n\
        Settings apply to the whole cluster, and can change while it runs: with `kv settings NAME VALUE`, with \
        `PUT /config`, or in [the console](../console.md). The options of one node are those of \
        [`kv node`](commands.md#kv-node).\n"
        .to_owned();
    for row in rows(&NodeProcess::single(&[])) {
        let [name, meaning, trade_off, unit] =
            ["name", "meaning", "trade_off", "unit"].map(|field| row[field].as_str().unwrap());
        let default = &row["default"];
        let range = if default.is_boolean() {
            String::new()
        } else {
            format!(". Range: {} to {} {unit}", row["min"], row["max"])
        };
        let range = range.trim_end();
        page += &format!("\n## `{name}`\n\n{meaning} {trade_off}\n\nDefault: {default}{range}.\n");
    }
    kv_tests::check_reference("settings", &page);
}

#[test]
fn a_put_needs_only_w_replicas() {
    let mut cluster = Cluster::start(3);
    cluster.configure(&json!({ "read_quorum": 3, "write_quorum": 1 }));
    cluster.nodes[1..].iter_mut().for_each(NodeProcess::kill);
    let node = &cluster.nodes[0];
    kv_tests::wait_for_text("all reads fail in eventual", || node.get("/v1/cluster").text());
    node.put("/items/foo", br#"{"value":"v"}"#).expect(200);
    node.put("/v1/eventual/keys/k", b"v").expect(200);
    kv_tests::assert_contains(
        &node.delete("/v1/eventual/keys/k").expect(503).text(),
        "without a context",
    );
}

#[test]
fn lowering_a_limit_strands_nothing() {
    let [node, other] = [(); 2].map(|()| NodeProcess::single(&[]));
    let long = format!("/v1/strong/keys/{}", "k".repeat(2_000));
    let cart = "/v1/eventual/keys/cart";
    node.configure(&json!({ "key_bytes_max": 2_000 }));
    node.store(&long, b"v");
    node.configure(&json!({ "key_bytes_max": 1_024 }));
    node.get(&long).expect(200);
    let [own, foreign] =
        ["own", "foreign"].map(|name| node.folder().join(name).display().to_string());
    other.kv(&["backup", &foreign]).ok();
    node.kv(&["restore", "--yes", &foreign]).ok();

    let put = |context: &str, value: &str| {
        node.call("PUT", cart, &[("KV-Context", context)], value.as_bytes())
    };
    let nothing = node.get(cart);
    let written = ["a", "b", "c"].map(|value| put(nothing.header("kv-context"), value).expect(200));
    node.configure(&json!({ "siblings_max": 2, "transaction_keys_max": 0 }));
    node.delete(&long).expect(200);
    put(written[0].header("kv-context"), "d").expect(200);
    node.kv(&["backup", &own]).ok();
    node.kv(&["restore", &own]).says(2, "kv settings siblings_max 3");
    assert_eq!(node.get(cart).header("kv-siblings"), "3");
}

#[test]
#[ignore = "slow"]
fn quorums_follow_the_number_of_replicas_until_they_are_set() {
    let mut cluster = Cluster::start(5);
    let quorums = |node: &NodeProcess| {
        let settings = node.get("/config").expect(200).json();
        json!([settings["read_quorum"], settings["write_quorum"]])
    };
    for (replicas, majority) in [("1", 1), ("4", 3), ("5", 3)] {
        cluster.nodes[0].kv(&["settings", "replicas", replicas]).ok();
        assert_eq!(quorums(&cluster.nodes[0]), json!([majority, majority]));
    }
    cluster.wait_settled(5);

    // Two nodes that have missed a write must not answer by themselves.
    cluster.nodes[0].put("/v1/eventual/keys/cart?w=5", b"milk").expect(200);
    cluster.nodes[3..].iter_mut().for_each(NodeProcess::kill);
    cluster.nodes[0].store("/v1/eventual/keys/cart", b"eggs");
    cluster.kill_all();
    for node in &mut cluster.nodes[3..] {
        node.start();
    }
    let read = || cluster.nodes[3].get("/v1/eventual/keys/cart");
    wait_until("the node answers", read, |answer| answer.status != 0).expect(503);
    cluster.nodes[0].start();
    let answer = eventually("a read", || cluster.nodes[3].get("/v1/eventual/keys/cart").is(200));
    assert_eq!(answer.text(), "eggs");

    cluster.nodes[1].start();
    cluster.nodes[2].start();
    cluster.wait_settled(5);
    cluster.nodes[0].kv(&["settings", "read_quorum", "3"]).ok();
    cluster.nodes[0].kv(&["settings", "replicas", "3"]).ok();
    assert_eq!(quorums(&cluster.nodes[0]), json!([3, 2]));

    let lowered = cluster.nodes[0].kv(&["settings", "read_quorum", "1"]);
    assert!(lowered.err.contains("may miss the latest write"), "{}", lowered.err);
}
