//! Each limit that the manual states for a request is exactly the one that a node enforces.

use kv_tests::{Answer, NodeProcess, TIMEOUT, call_within};
use serde_json::{Value, json};

use super::{cluster, refused};

const TRANSACTION: &str = "/v1/strong/transaction";

fn post(node: &NodeProcess, path: &str, body: &Value) -> Answer {
    let url = node
        .url(&format!("{path}{}", if path.ends_with("import") { "" } else { "?timeout_ms=30000" }));
    call_within(TIMEOUT, "POST", &url, &[], Some(body.to_string().as_bytes()))
}

#[test]
#[ignore = "slow"]
fn a_transaction_has_4096_steps_and_tests_in_40_levels() {
    let node = &cluster(1, &[]).nodes[0];
    let get = json!({ "get": { "key": "k" } });
    let test = json!({ "key": "k", "version": 0 });
    let empty = json!({ "transaction": { "if": [], "then": [], "else": [] } });
    for (tests, step) in [(0, &get), (96, &get), (0, &empty)] {
        let body =
            |all: usize| json!({ "if": vec![&test; tests], "then": vec![step; all - tests] });
        post(node, TRANSACTION, &body(4_096)).expect(200);
        refused(post(node, TRANSACTION, &body(4_097)), 400, "4096");
    }

    let nested = |levels| {
        let innermost = json!({ "then": [get] });
        (0..levels).fold(innermost, |inner, _| json!({ "then": [{ "transaction": inner }] }))
    };
    post(node, TRANSACTION, &nested(40)).expect(200);
    for levels in [41, 60] {
        refused(post(node, TRANSACTION, &nested(levels)), 400, "40 levels");
    }
}

#[test]
#[ignore = "slow"]
fn batches_and_imports_have_their_stated_lengths() {
    let node = &cluster(1, &[]).nodes[0];
    let body = |length: usize| {
        let put = |n| json!({ "action": "put", "key": format!("{{t}}{n}"), "value_base64": "" });
        json!({ "operations": Vec::from_iter((0..length).map(put)) })
    };
    for (path, max) in [
        ("/v1/eventual/batch", 128),
        ("/v1/strong/batch", 1_024),
        ("/v1/eventual/import", 1_024),
        ("/v1/causal/import", 1_024),
        ("/v1/strong/import", 1_024),
    ] {
        post(node, path, &body(max)).expect(200);
        refused(post(node, path, &body(max + 1)), 400, &format!("{max} operations"));
    }
}

#[test]
#[ignore = "slow"]
fn batches_and_transactions_have_their_stated_sizes() {
    let cluster = cluster(1, &[]);
    let node = &cluster.nodes[0];
    let value_max = 100_000;
    cluster.configure(&json!({ "value_bytes_max": value_max }));

    let batch = |bytes: usize| {
        let put = |key, bytes| json!({ "action": "put", "key": key, "value": "x".repeat(bytes) });
        json!({ "operations": [put("{t}a", 1), put("{t}b", bytes - 1)] })
    };
    for path in ["/v1/eventual/batch", "/v1/strong/batch"] {
        post(node, path, &batch(value_max)).expect(200);
        refused(post(node, path, &batch(value_max + 1)), 413, "value_bytes_max");
    }

    // The two keys have a byte each.
    let transaction = |bytes: usize| {
        let put = |key, bytes| json!({ "put": { "key": key, "value": "x".repeat(bytes) } });
        json!({ "then": [put("a", value_max), put("b", bytes - value_max - 2)] })
    };
    let total_max = value_max + (64 << 10);
    post(node, TRANSACTION, &transaction(total_max)).expect(200);
    refused(post(node, TRANSACTION, &transaction(total_max + 1)), 400, &total_max.to_string());
}
