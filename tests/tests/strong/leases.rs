//! Leases, whose keys end together.

use kv_tests::{NodeProcess, eventually};
use serde_json::{Value, json};

use super::{at, cluster, refused, revision, shard_of};

const LEASES: &str = "/v1/strong/leases";

/// Grants a lease, and returns its id.
fn grant(node: &NodeProcess, body: &Value) -> String {
    node.post_json(LEASES, body).expect(200).json()["id"].as_str().unwrap().to_owned()
}

fn leased(key: &str, id: &str) -> String {
    format!("{}?lease={id}", at(key))
}

#[test]
fn revoking_a_lease_deletes_its_keys_in_one_revision() {
    let cluster = cluster(3, &[]);
    let [first, second, third] = &cluster.nodes[..] else { unreachable!() };
    let id = grant(first, &json!({ "ttl_ms": 600_000 }));
    let path = format!("{LEASES}/{id}");
    let create = |key: &str| second.call("PUT", &leased(key, &id), &[("if-none-match", "*")], b"v");
    create("a").expect(200);
    let last = revision(&create("b"));
    assert_eq!(refused(create("b"), 412, "nothing was changed")["found"], last);
    assert_eq!(third.get(&at("a")).header("kv-lease"), id);
    assert_eq!(third.get("/v1/strong/keys").json()["records"][1]["lease"], id);
    assert_eq!(third.get(LEASES).json()["leases"], json!([id]));
    assert_eq!(third.get(&format!("{path}?keys=1")).json()["keys"], json!(["a", "b"]));
    let renewed = second.post(&format!("{path}/renew"), b"").expect(200);
    assert_eq!((&renewed.json()["ttl_ms"], revision(&renewed)), (&json!(600_000), last));

    assert_eq!(revision(&first.delete(&path)), last + 1);
    assert_eq!(third.get("/v1/strong/keys").json()["records"], json!([]));
    for answer in [third.get(&path), first.delete(&path), create("a")] {
        assert_eq!(refused(answer, 404, &id)["code"], "lease_not_found");
    }
}

#[test]
fn the_keys_of_a_lease_expire_with_it() {
    let node = &cluster(1, &[]).nodes[0];
    let id = eventually("a key gets a lease before that expires", || {
        let id = grant(node, &json!({ "ttl_ms": 1_000 }));
        node.put(&leased("k", &id), b"v").is(200).map(|_| id)
    });
    eventually("the key is gone", || node.get(&at("k")).is(404));
    eventually("the lease is gone", || node.get(&format!("{LEASES}/{id}")).is(404));
    refused(node.post_json(LEASES, &json!({ "ttl_ms": 0 })), 400, "must live");
    refused(node.get(&format!("{LEASES}/x")), 400, "decimal number");
    refused(node.put(&(leased("k", &id) + "&ttl_ms=5"), b"v"), 400, "cannot be combined");
}

#[test]
fn a_lease_belongs_to_one_shard() {
    let node = &cluster(1, &["--shards", "4"]).nodes[0];
    refused(node.post_json(LEASES, &json!({ "ttl_ms": 600_000 })), 400, "Name a shard");
    refused(node.post_json(LEASES, &json!({ "ttl_ms": 600_000, "shard": 4 })), 400, "shard");
    let shard = shard_of(node, "k");
    let own = grant(node, &json!({ "ttl_ms": 600_000, "key": "k" }));
    let other = grant(node, &json!({ "ttl_ms": 600_000, "shard": (shard + 1) % 4 }));
    refused(node.put(&leased("k", &other), b"v"), 400, "different shards");
    node.put(&leased("k", &own), b"v").expect(200);
    assert_eq!(node.get(&format!("{LEASES}?shard={shard}")).json()["leases"], json!([own]));
    assert_eq!(node.get(LEASES).json()["leases"].as_array().map(Vec::len), Some(2));
}
