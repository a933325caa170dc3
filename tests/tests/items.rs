//! The compatibility API with the paths `/items`, `/peers`, `/healthcheck`, `/config` and `/docs`.

use kv_tests::{
    Answer, Cluster, NodeProcess, assert_contains, call, eventually, free_port, wait_for,
};
use serde_json::{Value, json};

pub(crate) fn put(node: &NodeProcess, key: &str, value: impl Into<Value>) -> Answer {
    node.put(&format!("/items/{key}"), json!({ "value": value.into() }).to_string().as_bytes())
}

/// Waits until a node serves the value.
pub(crate) fn serves(node: &NodeProcess, key: &str, value: &str) {
    let read = || node.fetch(&format!("/items/{key}")).json()["value"].take();
    wait_for(&format!("{} serves {key}={value}", node.name), value, read);
}

fn add_peer(node: &NodeProcess, url: &str) -> Answer {
    node.post_json("/peers", &json!({ "peer_url": url }))
}

#[test]
fn every_kind_of_json_value_can_be_stored() {
    let node = &NodeProcess::single(&[]);
    let values = [
        json!("bar"),
        json!(0),
        json!(""),
        json!(false),
        json!(null),
        json!([]),
        json!({}),
        json!([1, "two", [3.5, null]]),
        json!({ "b": { "c": [true] }, "a": -1 }),
        json!("ä€😀\n\"\\"),
        json!(1e300),
        json!(u64::MAX),
    ];
    for (number, value) in values.iter().enumerate() {
        let key = format!("k{number}");
        let stored = put(node, &key, value.clone()).expect(200).json();
        assert_eq!(stored, json!({ "key": key, "value": value }));
        let read = node.get(&format!("/items/{key}")).expect(200);
        assert_eq!(read.json(), json!({ "value": value }));
        assert_eq!(read.header("content-type"), "application/json");
    }
    // Numbers keep all of their digits, and keys can contain any text.
    let exact = br#"{ "value": 1.000000000000000000001 }"#;
    node.put("/items/caf%C3%A9%2F1", exact).expect(200);
    let read = node.get("/items/caf%C3%A9%2F1");
    assert_eq!(read.text(), r#"{"value":1.000000000000000000001}"#);
}

#[test]
fn a_put_replaces_the_value_and_absent_keys_are_not_found() {
    let node = &NodeProcess::single(&[]);
    for number in 0..5 {
        let answer = put(node, "foo", number).expect(200);
        assert_eq!(answer.header("kv-siblings"), "");
    }
    assert_eq!(node.get("/items/foo").json(), json!({ "value": 4 }));
    let absent = node.get("/items/nothing");
    assert_eq!((absent.status, absent.json()), (404, json!({ "detail": "Item not found" })));
    let refused = node.delete("/items/foo").expect(405);
    let allowed = refused.header("allow");
    assert!(allowed.contains("GET") && allowed.contains("PUT"), "{allowed}");
    assert!(refused.json()["detail"].as_str().unwrap().contains("DELETE"));
    assert_eq!(node.get("/healthcheck").expect(200).json(), json!({ "message": "I'm alive" }));
    node.get("/nowhere").says(404, "/docs");
}

#[test]
fn errors_name_the_invalid_field_of_a_body() {
    let node = &NodeProcess::single(&[]);
    for body in [&b""[..], b"{", b"[]", b"{}", b"{\"valu\":1}", b"{\"value\":}", b"\xff\xfe"] {
        let answer = node.put("/items/foo", body).expect(422).json();
        assert_eq!(answer["detail"][0]["loc"], json!(["body", "value"]), "{answer}");
        assert!(answer["detail"][0]["msg"].as_str().is_some_and(|error| !error.is_empty()));
    }
    for body in [&b""[..], b"{", b"{}", b"{\"peer_url\":5}", b"{\"peer_url\":\"nonsense\"}"] {
        let answer = node.post("/peers", body).expect(422).json();
        assert_eq!(answer["detail"][0]["loc"], json!(["body", "peer_url"]), "{answer}");
    }
    assert_eq!(node.get("/items/foo").status, 404);
}

#[test]
fn peers_are_added_once_and_know_each_other() {
    let mut cluster = Cluster::start_separately(3);
    put(&cluster.nodes[0], "old", "kept").expect(200);
    let added = json!({ "message": "The peer has been successfully added." });
    let urls: Vec<String> = cluster.nodes.iter().map(|node| node.url("")).collect();
    let port = cluster.nodes[0].address.rsplit(':').next().unwrap().to_owned();

    for host in ["127.0.0.1", "localhost", "0.0.0.0"] {
        let itself = add_peer(&cluster.nodes[0], &format!("http://{host}:{port}")).expect(400);
        assert_eq!(itself.json(), json!({ "detail": "You cannot add yourself as a peer" }));
    }
    let nobody = format!("http://127.0.0.1:{}", free_port());
    let unreachable = add_peer(&cluster.nodes[0], &nobody).expect(502);
    assert_contains(&unreachable.text(), "nothing was recorded");
    assert_eq!(cluster.nodes[0].get("/peers").json(), json!({ "peers": [] }));

    assert_eq!(add_peer(&cluster.nodes[0], &urls[1]).expect(200).json(), added);
    for known in [urls[1].clone(), urls[1].replace("127.0.0.1", "localhost")] {
        let again = add_peer(&cluster.nodes[0], &known).expect(409);
        assert_eq!(again.json(), json!({ "detail": "This peer has already been added" }));
    }
    cluster.nodes[..2].iter().for_each(|node| drop(node.get("/peers").is(200)));
    // A node that is added through any member knows all others.
    eventually("the third is added", || add_peer(&cluster.nodes[1], &urls[2]).is(200));
    cluster.wait_settled(3);
    for (index, node) in cluster.nodes.iter().enumerate() {
        let mut others: Vec<&String> = urls.iter().filter(|url| **url != urls[index]).collect();
        others.sort();
        assert_eq!(node.get("/peers").json(), json!({ "peers": others }));
        assert_eq!(node.get("/items/old").json(), json!({ "value": "kept" }));
    }
    cluster.wait_linked(0, &[1, 2]);
    cluster.nodes[2].kill();
    wait_for("the dead one fails its health check", ["success", "failure"], || {
        let health = cluster.nodes[0].get("/peers/healthcheck").json();
        [1, 2].map(|other| health[&urls[other]].clone())
    });
}

#[test]
fn with_the_variable_port_a_node_listens_on_all_addresses() {
    let folder = tempfile::tempdir().unwrap();
    let port = free_port();
    let mut node = NodeProcess::at(folder.path(), "n1", &format!("127.0.0.1:{port}"), &[]);
    node.set("PORT", &port.to_string());
    node.start().wait_healthy();
    put(&node, "foo", "bar").expect(200);
    let read = call("GET", &format!("http://localhost:{port}/items/foo"), &[], None);
    assert_eq!(read.json(), json!({ "value": "bar" }));
}

#[test]
fn settings_reach_all_nodes_and_survive_a_restart() {
    let mut cluster = Cluster::start(3);
    let change = br#"{"read_quorum": 1, "blocking_read_repair": false, "gossip_interval_ms": 100}"#;
    let answer = cluster.nodes[1].put("/config", change).expect(200).json();
    assert_eq!(answer["read_quorum"], 1);
    assert_eq!(answer["write_quorum"], 2);
    let spread = |cluster: &Cluster| {
        for node in &cluster.nodes {
            eventually(&format!("{} knows the change", node.name), || {
                let config = node.get("/config").is(200)?.json();
                let known = config["read_quorum"] == 1 && config["blocking_read_repair"] == false;
                if known { Ok(()) } else { Err(config.to_string()) }
            });
        }
    };
    spread(&cluster);
    for body in [
        &br#"{"read_quorum": 1, "nonsense": 1}"#[..],
        br#"{"read_quorum": 10}"#,
        br#"{"read_quorum": "2"}"#,
        br#"{"write_quorum": 4}"#,
        b"[]",
        b"{",
    ] {
        let answer = cluster.nodes[0].put("/config", body).expect(400);
        let error = answer.json()["detail"].as_str().unwrap_or_default().to_owned();
        assert!(error.contains("nothing was changed"), "{error}");
    }
    for node in &mut cluster.nodes {
        assert!(node.stop().success());
    }
    cluster.start_all();
    cluster.wait_settled(3);
    spread(&cluster);
    let rows = cluster.nodes[2].get("/v1/settings").expect(200).json();
    let rows = rows["settings"].as_array().unwrap().clone();
    let row = rows.iter().find(|row| row["name"] == "read_quorum").unwrap();
    assert_eq!(
        (&row["value"], &row["default"], &row["chosen_on"]),
        (&json!(1), &json!(2), &json!("n2"))
    );
}

#[test]
fn the_openapi_document_matches_what_the_node_serves() {
    let node = &NodeProcess::single(&[]);
    let page = node.get("/docs").expect(200);
    assert!(page.header("content-type").starts_with("text/html"));
    assert!(
        !page.text().contains("https://"),
        "the page must not load anything from other servers"
    );
    let document = node.get("/openapi.json").expect(200).json();
    let paths = document["paths"].as_object().unwrap();
    for path in ["/items/{key}", "/peers", "/config", "/v1/eventual/keys/{key}", "/v1/status"] {
        assert!(paths.contains_key(path), "{path}");
    }
    // The node supports every documented path and method.
    for (path, methods) in paths {
        let concrete = path.replace("{key}", "k").replace("{name}", "n");
        let url = node.url(&concrete);
        let options = call("OPTIONS", &url, &[], None);
        assert_eq!(options.status, 204, "{path}");
        for method in methods.as_object().unwrap().keys() {
            let allowed = options.header("allow").to_ascii_lowercase();
            assert!(
                allowed.split(',').any(|one| one.trim() == method),
                "{method} {path}: {allowed}"
            );
        }
    }
}
