//! What the three keyspaces of `/v1` have in common.

use kv_tests::{Cluster, Events, NodeProcess, eventually};
use serde_json::json;

const KEYSPACES: [&str; 3] = ["eventual", "causal", "strong"];

#[test]
#[ignore = "slow"]
fn no_operation_ignores_an_option_or_a_header() {
    let node = NodeProcess::single(&[]);
    let paths = node.get("/openapi.json").json()["paths"].take();
    for (path, item) in
        paths.as_object().unwrap().iter().filter(|(path, _)| path.starts_with("/v1/"))
    {
        let path = path.replace(['{', '}'], "");
        for method in item.as_object().unwrap().keys().map(|name| name.to_uppercase()) {
            node.call(&method, &format!("{path}?dry=1"), &[], b"").says(400, "dry");
            node.call(&method, &path, &[("KV-Dry", "1")], b"").says(400, "kv-dry");
        }
    }
    node.get("/v1/strong/keys?limit=1&limit=2").says(400, "two values");
    node.get("/v1/eventual/keys?local=1&r=1").says(400, "cannot be combined");
    node.call("GET", "/v1/eventual/keys/k", &[("KV-Context", "")], b"").says(400, "kv-context");
    node.call("GET", "/v1/causal/keys", &[("KV-Context", "nonsense")], b"")
        .says(400, "invalid_context");
}

#[test]
#[ignore = "slow"]
fn a_record_has_one_form() {
    let node = NodeProcess::single(&[]);
    for keyspace in KEYSPACES {
        node.put(&format!("/v1/{keyspace}/keys/a"), b"1").expect(200);
        let first =
            |query| node.get(&format!("/v1/{keyspace}/keys{query}")).json()["records"][0].take();
        assert_eq!((&first("")["key"], &first("")["value_base64"]), (&json!("a"), &json!("MQ==")));
        assert!(first("?values=false").get("value_base64").is_none());
    }
    let path = "/v1/eventual/keys/a";
    let read = node.get(path);
    let seen = [("KV-Context", read.header("kv-context"))];
    node.call("DELETE", path, &seen, b"").expect(200);
    node.call("PUT", path, &seen, b"2").expect(200);
    assert_eq!(node.get(path).expect(200).header("kv-concurrent-delete"), "true");
    node.call("PUT", path, &seen, b"3").expect(200);
    let listed = node.get("/v1/eventual/keys").json()["records"][0].take();
    let watched = Events::open(&node, "/v1/eventual/watch?current=1", &[]).next_data().data;
    assert_eq!(watched, listed);
    assert_eq!(node.get(path).expect(300).json(), listed);
}

#[test]
#[ignore = "slow"]
fn a_causal_list_never_misses_a_write_of_its_client() {
    let mut cluster = Cluster::start(3).with_default_limit();
    cluster.nodes[0].store("/v1/causal/keys/thread/1", b"question");
    eventually("n3 has the question", || cluster.nodes[2].get("/v1/causal/keys/thread/1").is(200));
    cluster.nodes[2].kill();
    let written = cluster.nodes[0].put("/v1/causal/keys/thread/2", b"answer").expect(200);
    cluster.kill_all();
    let seen = [("KV-Context", written.header("kv-context"))];
    let list = |node: &NodeProcess| node.call("GET", "/v1/causal/keys?prefix=thread/", &seen, b"");
    cluster.nodes[2].start().wait_healthy();
    list(&cluster.nodes[2]).says(503, "dependencies_missing");
    cluster.nodes[0].start();
    let page = eventually("n3 has caught up", || list(&cluster.nodes[2]).is(200));
    assert_eq!(page.json()["records"].as_array().unwrap().len(), 2);
    assert!(!page.header("kv-context").is_empty());
}

#[test]
#[ignore = "slow"]
fn a_watch_can_begin_with_the_current_values_of_all_shards() {
    let node = NodeProcess::single(&["--shards", "3"]);
    for keys in [0..1_000, 1_000..2_000, 2_000..3_000, 3_000..4_000] {
        let put = |key| json!({ "action": "put", "key": format!("k{key}"), "value_base64": "" });
        let body = json!({ "operations": Vec::from_iter(keys.map(put)) });
        assert_eq!(
            node.post_json("/v1/strong/import", &body).expect(200).json()["failures"],
            json!([])
        );
    }
    let mut events = Events::open(&node, "/v1/strong/watch?current=1", &[]);
    let mut count = 0;
    node.put("/v1/strong/keys/later", b"").expect(200);
    let current = loop {
        match events.next_data() {
            event if event.name == "current" => break event,
            event => count += event.data["changes"].as_array().unwrap().len(),
        }
    };
    assert_eq!(count, 4_000);
    let mut again =
        Events::open(&node, "/v1/strong/watch?current=1", &[("Last-Event-ID", &current.id)]);
    for events in [&mut events, &mut again] {
        assert_eq!(events.next_data().data["changes"][0]["key"], "later");
    }
}

#[test]
#[ignore = "slow"]
fn only_the_named_origins_may_use_keys_and_nothing_else() {
    let node = NodeProcess::single(&["--allow-origin", "https://shop.example"]);
    let from = |origin, method, path| {
        let asks = ("Access-Control-Request-Method", "PUT");
        node.call(method, path, &[("Origin", origin), ("Sec-Fetch-Site", "cross-site"), asks], b"")
    };
    for (method, status) in [("OPTIONS", 204), ("GET", 404), ("PUT", 200)] {
        let answer = from("https://shop.example", method, "/v1/strong/keys/k").expect(status);
        assert_eq!(answer.header("access-control-allow-origin"), "https://shop.example");
        assert!(answer.header("access-control-expose-headers").contains("KV-Context"));
        from("https://shop.example.evil", method, "/v1/strong/keys/k").says(403, "--allow-origin");
        from("https://shop.example", method, "/v1/settings").expect(403);
        from("https://shop.example", method, "/v1/strong/history/compact").expect(403);
    }
}
