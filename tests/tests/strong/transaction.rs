//! Transactions, which test keys of one shard and then carry out one of two branches.

use kv_tests::{Answer, NodeProcess};
use serde_json::{Value, json};

use super::{at, cluster, put, refused, revision, shard_of};

const TRANSACTION: &str = "/v1/strong/transaction";

fn transact(node: &NodeProcess, body: &Value) -> Answer {
    node.post_json(TRANSACTION, body)
}

#[test]
fn a_transaction_takes_one_branch_and_makes_one_revision() {
    let cluster = cluster(3, &[]);
    let [first, second, third] = &cluster.nodes[..] else { unreachable!() };
    assert_eq!(
        [put(first, "a", "one"), put(first, "old1", "v"), put(first, "old2", "v")],
        [2, 3, 4]
    );
    let body = json!({
        "if": [{ "key": "a", "revision": 2 }, { "key": "a", "is": "less", "value": "two" }],
        "then": [
            { "put": { "key": "a", "value": "two", "previous": true } },
            { "transaction": {
                "if": [{ "key": "b", "is": "greater", "version": 0 }],
                "then": [{ "put": { "key": "c", "value": "v" } }],
                "else": [{ "delete": { "prefix": "old" } }],
            } },
            { "get": { "start": "a", "end": "z" } },
        ],
        "else": [{ "get": { "key": "a", "limit": 0 } }],
    });
    let record = |revision: u64, version: u64, value: &str| json!({ "key": "a", "revision": revision, "created": 2, "version": version, "value_base64": value });
    let results = json!([
        { "count": 1, "records": [record(2, 1, "b25l")] },
        { "succeeded": false, "results": [{ "count": 2, "records": [] }] },
        { "count": 1, "records": [record(5, 2, "dHdv")] },
    ]);
    let done = transact(second, &body).expect(200).json();
    assert_eq!(done, json!({ "revision": 5, "succeeded": true, "results": results }));
    let again = transact(third, &body).expect(200).json();
    let results = json!([{ "count": 1, "records": [] }]);
    assert_eq!(again, json!({ "revision": 5, "succeeded": false, "results": results }));
    third.get(&at("old1")).expect(404);
    assert_eq!(revision(&third.delete(&at("old1"))), 5, "a write that changes nothing");
}

#[test]
fn a_transaction_in_a_session_is_carried_out_once() {
    let node = &cluster(1, &[]).nodes[0];
    let session = node.post("/v1/strong/sessions", b"").expect(200).json();
    let headers = [("kv-session", session["session"].as_str().unwrap()), ("kv-seq", "1")];
    let body = json!({ "then": [{ "put": { "key": "k", "value": "v" } }] }).to_string();
    let send = || node.call("POST", TRANSACTION, &headers, body.as_bytes()).expect(200);
    assert_eq!(send().json(), send().json());
    assert_eq!(node.get(&at("k")).header("kv-version"), "1");
}

#[test]
fn a_transaction_across_shards_is_refused() {
    let node = &cluster(1, &["--shards", "4"]).nodes[0];
    let mut keys = (0..40).map(|number| format!("key{number}"));
    let apart = keys.find(|key| shard_of(node, key) != shard_of(node, "k")).expect("keys spread");
    let store = |key: &str| json!({ "put": { "key": key, "value": "v" } });
    for body in [
        json!({ "then": [store("k")], "else": [store(&apart)] }),
        json!({ "if": [{ "key": apart, "version": 0 }], "then": [store("k")] }),
        json!({ "then": [store("k"), { "delete": { "prefix": "key" } }] }),
    ] {
        refused(transact(node, &body), 400, "different shards");
    }
    node.get(&at("k")).expect(404);
    let body = json!({ "then": [store("{a}1"), store("{a}2"), { "get": { "prefix": "{a}" } }] });
    assert_eq!(transact(node, &body).expect(200).json()["results"][2]["count"], 2);
}

#[test]
#[ignore = "slow"]
fn invalid_transactions_are_refused() {
    let node = &cluster(1, &[]).nodes[0];
    let store = json!({ "put": { "key": "k", "value": "v" } });
    for (step, status, expected) in [
        (json!({}), 400, "exactly one"),
        (json!({ "get": { "key": "a", "prefix": "a" } }), 400, "a key, a prefix"),
        (json!({ "delete": { "start": "b", "end": "a" } }), 400, "before its start"),
        (json!({ "delete": { "prefix": "" } }), 400, "also puts"),
        (json!({ "put": { "key": "a", "value": "v", "lease": "7" } }), 404, "no lease 7"),
        (json!({ "get": { "key": "a", "revision": 99 } }), 409, "only reached"),
        (json!({ "transaction": { "if": [{ "key": "a" }] } }), 400, "a compare needs"),
    ] {
        refused(transact(node, &json!({ "then": [store, step] })), status, expected);
    }
    for steps in [5_000, 50_000] {
        let many = vec![json!({ "get": { "key": "k" } }); steps];
        refused(transact(node, &json!({ "then": many })), 400, "4096");
    }
    let deep = r#"{"then":[{"transaction":"#.repeat(1_000) + "{}" + &"}]}".repeat(1_000);
    refused(node.post(TRANSACTION, deep.as_bytes()), 400, "nothing was changed");
    let stale = format!("{TRANSACTION}?read=stale");
    refused(node.post_json(&stale, &json!({ "then": [store] })), 400, "cannot be stale");
    node.get(&at("k")).expect(404);
}
