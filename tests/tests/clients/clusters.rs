//! Scenarios in which the addresses of a client lead to several clusters, at once or one after the other.

use kv_client::http::{KnownCluster, Method, Request};
use kv_client::{Client, ErrorKind};
use kv_tests::{NodeProcess, wait_for};
use serde_json::json;

use super::driver::{Language, Options, PATIENT};

pub(super) fn a_failover_never_leads_into_another_cluster(language: Language) {
    let [mut own, other] = [(); 2].map(|()| NodeProcess::single(&[]));
    let addresses = format!("{},{}", own.address, other.address);
    let client = language.client_with(&addresses, Options { timeout_seconds: 5, ..PATIENT });
    client.ok(&["put", "strong", "lock", "ann"]);

    own.kill();
    // This read uses up the connection to the killed node, on which a write would have an unknown outcome.
    client.fails(&["get", "strong", "lock"], "Unavailable other_cluster");
    for keyspace in ["strong", "eventual", "causal"] {
        client.fails(&["put", keyspace, "lock", "bob"], "Unavailable other_cluster");
        other.get(&format!("/v1/{keyspace}/keys/lock")).expect(404);
    }
    client.fails(&["watch", "strong", ""], "Unavailable other_cluster");

    own.start().wait_ready();
    assert_eq!(client.ok(&["get", "strong", "lock"]), json!(["ann"]));
}

pub(super) fn a_client_follows_a_restore_at_the_same_address(language: Language) {
    let mut node = NodeProcess::single(&[]);
    let client = language.client(&node.address);
    client.ok(&["put", "strong", "key", "saved"]);
    client.ok(&["put", "causal", "key", "saved"]);
    let folder = tempfile::tempdir().unwrap();
    let backup = folder.path().join("backup").display().to_string();
    node.kv(&["backup", &backup]).ok();
    client.ok(&["put", "strong", "key", "lost"]);

    node.kill();
    let options = ["--listen", &node.address, "--restore", &backup];
    let mut restored = NodeProcess::at(folder.path(), "n1", &node.address, &options);
    restored.start().wait_ready();

    assert_eq!(client.ok(&["get", "strong", "key"]), json!(["saved"]));
    client.ok(&["put", "strong", "key", "new"]);
    client.fails(&["get", "causal", "key"], "Invalid invalid_context");
    assert_eq!(restored.get("/v1/strong/keys/key").text(), "new");
}

pub(super) fn a_client_follows_its_node_into_a_merged_cluster(language: Language) {
    let nodes = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let mut one = NodeProcess::new(nodes[0].path(), "n1", &[]);
    let mut other = NodeProcess::new(nodes[1].path(), "n2", &[]);
    one.start().wait_ready();
    other.start().wait_ready();
    let clients = [&one, &other].map(|node| language.client(&node.address));
    clients[0].ok(&["put", "eventual", "one", "1"]);
    clients[1].ok(&["put", "eventual", "other", "2"]);

    let peer = json!({ "peer_url": other.url("") }).to_string();
    one.post("/peers", peer.as_bytes()).expect(200);
    for client in &clients {
        wait_for("the keys have merged", json!([["1"], ["2"]]), || {
            json!(["one", "other"].map(|key| client.ok(&["get", "eventual", key])))
        });
    }
}

#[test]
#[ignore = "slow"]
fn a_node_refuses_a_request_for_another_cluster() {
    let [own, other] = [(); 2].map(|()| NodeProcess::single(&[]));
    let id = own.get("/health").header("kv-cluster").to_owned();
    assert_eq!(own.get("/v1/strong/keys/key").expect(404).header("kv-cluster"), id);

    let header = [("kv-cluster", id.as_str())];
    own.call("PUT", "/v1/strong/keys/key", &header, b"1").expect(200);
    let refusal = other.call("PUT", "/v1/strong/keys/key", &header, b"1").expect(421);
    assert_eq!(refusal.json()["code"], "other_cluster");
    assert_eq!(refusal.json()["outcome"], "unchanged");
    assert_ne!(refusal.header("kv-cluster"), id);
    other.call("PUT", "/items/key", &header, br#"{"value":1}"#).expect(421);

    // A client that is given its cluster does not take the first one that answers.
    let known = KnownCluster { id: id.clone(), nodes: vec![] };
    let client_of = |addresses: &str| {
        Client::builder(addresses).unwrap().cluster(known.clone()).fail_fast().build().unwrap()
    };
    let put = Request::new(Method::PUT, "/v1/strong/keys/key").body("2");
    let error = client_of(&other.address).call_with_retries(&put).unwrap_err();
    assert_eq!((error.kind(), error.code()), (ErrorKind::Unavailable, "other_cluster"));

    let client = client_of(&format!("{},{}", other.address, own.address));
    client.call(&put).unwrap();
    let nodes = vec![own.address.parse().unwrap()];
    assert_eq!(client.cluster(), Some(KnownCluster { id, nodes }));
    assert_eq!(own.get("/v1/strong/keys/key").text(), "2");
    other.get("/v1/strong/keys/key").expect(404);
}
