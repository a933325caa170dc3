//! Keys and contexts, through the causal API, the native API and the command line.

use std::time::{Duration, Instant};
use std::{fs, thread};

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use kv_tests::{Answer, Cluster, Execute, NodeProcess, Socket, eventually, wait_for};
use ring::hmac;
use serde_json::{Value, json};

use super::{after, ask, error, start};

const KEY: &str = "/key-value-store/cart";

fn read(node: &NodeProcess, key: &str, context: &str) -> Answer {
    node.call("GET", &format!("/v1/causal/keys/{key}"), &[("kv-context", context)], b"")
}

/// Runs a command that must succeed, and returns its output.
fn in_causal(node: &NodeProcess, arguments: &[&str]) -> String {
    node.command(arguments).env("KV_KEYSPACE", "causal").run().ok()
}

/// The answer about a write: these fields, with the version and the metadata of that write.
fn about(write: &Value, mut fields: Value) -> Value {
    for name in ["version", "causal-metadata"] {
        fields[name] = write[name].as_str().expect("a string").into();
    }
    assert_eq!(write["version"], write["causal-metadata"]);
    fields["shard-id"] = "0".into();
    fields
}

/// The answer for a key that was never written.
fn absent(method: &str) -> (u16, Value) {
    let (status, mut body) = error(404, "Key does not exist", method);
    body["doesExist"] = false.into();
    (status, body)
}

/// Starts nodes, and waits until each of them has `cart` and `gone` on its disk.
fn start_with_keys(nodes: usize) -> Cluster {
    let cluster = start(nodes, &[]);
    // The answer leaves when all nodes have their shard on disk.
    let reshard = json!({ "shard-count": 1 });
    assert_eq!(ask(&cluster.nodes[0], "PUT", "/key-value-store-shard/reshard", reshard).0, 200);
    for key in ["cart", "gone"] {
        let written = cluster.nodes[0].put(&format!("/v1/causal/keys/{key}"), b"1").expect(200);
        for node in &cluster.nodes {
            eventually("the key arrives", || read(node, key, written.header("kv-context")).is(200));
        }
    }
    cluster
}

#[test]
#[ignore = "slow"]
fn every_answer_passes_on_what_its_client_has_seen() {
    const GONE: &str = "/key-value-store/gone";
    let mut cluster = start_with_keys(2);
    let [first, second] = &mut cluster.nodes[..] else { unreachable!() };
    second.kill();

    let (_, question) = ask(first, "PUT", "/key-value-store/question", json!({ "value": 7 }));
    let (_, old_key) = ask(first, "GET", KEY, after(&question));
    assert_eq!(old_key["version"], ask(first, "GET", KEY, "").1["version"]);
    assert_eq!(ask(first, "DELETE", GONE, "").0, 200);
    let mut contexts = Vec::new();
    for answer in [old_key, ask(first, "GET", GONE, "").1, ask(first, "DELETE", GONE, "").1] {
        contexts.push(answer["causal-metadata"].as_str().expect("there is metadata").to_owned());
    }

    let seen = [("kv-context", question["causal-metadata"].as_str().unwrap())];
    let nothing_to_import = br#"{"operations":[]}"#.as_slice();
    for (method, path, body) in [
        ("GET", "/v1/causal/keys/cart", b"".as_slice()),
        ("GET", "/v1/causal/keys/absent", b""),
        ("GET", "/v1/causal/keys?prefix=absent", b""),
        ("DELETE", "/v1/causal/keys/absent", b""),
        ("POST", "/v1/causal/import", nothing_to_import),
    ] {
        contexts.push(first.call(method, path, &seen, body).header("kv-context").to_owned());
    }
    let headers = Value::from_iter(seen);
    let request =
        json!({ "id": 1, "method": "GET", "path": "/v1/causal/keys/absent", "headers": headers });
    let over_socket = Socket::open(first, &[]).ask(request);
    contexts.push(over_socket["headers"]["kv-context"].as_str().unwrap().to_owned());
    // A list stands for all its contexts.
    let harmless = read(first, "cart", "").header("kv-context").to_owned();
    contexts.push(format!("{harmless}, {}", contexts[0]));

    // The second node has neither the question nor the delete, so it may answer none of these clients.
    first.kill();
    second.start().wait_healthy();
    eventually("the old key is served", || read(second, "cart", &harmless).is(200));
    for context in &contexts {
        read(second, "question?timeout_ms=200", context).says(503, "dependencies_missing");
    }
}

#[test]
#[ignore = "slow"]
fn a_write_waits_for_a_second_disk_while_there_is_one() {
    let mut cluster = start_with_keys(2);
    cluster.configure(&json!({ "gossip_allowed_ms": 600_000 }));
    let [first, second] = &mut cluster.nodes[..] else { unreachable!() };
    let copies = |node: &NodeProcess| {
        let answer = node.put("/v1/causal/keys/cart", b"2").expect(200).json();
        json!([answer["copies"], answer["copies_wanted"]])
    };

    // A frozen replica is neither unlinked nor suspected.
    second.pause();
    let start = Instant::now();
    let alone = copies(first);
    assert!(start.elapsed() >= Duration::from_secs(1), "the write has not waited");
    assert_eq!(alone, json!([1, 2]));
    let import = json!({ "operations": [{ "action": "delete", "key": "other" }] });
    let imported = first.post_json("/v1/causal/import", &import).expect(200).json();
    assert_eq!(imported, json!({ "copies": 1, "copies_wanted": 2, "failures": [] }));
    second.resume();

    // On a busy machine, a confirmation may take too long.
    wait_for("a put has two copies", json!([2, 2]), || copies(first));
    let delete = json!({ "id": 1, "method": "DELETE", "path": "/v1/causal/keys/gone" });
    let mut socket = Socket::open(first, &[]);
    wait_for("a delete has two copies", json!(2), || socket.ask(&delete)["json"]["copies"].take());
    first.configure(&json!({ "causal_second_disk": false }));
    assert_eq!(copies(first), json!([1, 1]));
    first.configure(&json!({ "causal_second_disk": true }));

    // The write survives its author, and a power failure of the other node.
    let put = || first.put(KEY, br#"{"value":"last"}"#).header("kv-copies").to_owned();
    wait_for("the last put has two copies", "2".to_owned(), put);
    first.kill();
    second.kill();
    second.start().wait_healthy();
    wait_for("the write is there", json!("last"), || ask(second, "GET", KEY, "").1["value"].take());
    assert_eq!(copies(second), json!([1, 2]));
}

#[test]
fn every_answer_has_the_expected_words_and_fields() {
    let cluster = start(1, &[]);
    let node = &cluster.nodes[0];
    let (_, earlier) = ask(node, "PUT", "/key-value-store/other", json!({ "value": 1 }));
    for method in ["GET", "DELETE"] {
        assert_eq!(ask(node, method, KEY, after(&earlier)), absent(method));
    }

    for value in [json!(null), json!(0), json!(""), json!({ "a": [false] })] {
        for (status, message) in [(201, "Added successfully"), (200, "Updated successfully")] {
            let put = ask(node, "PUT", KEY, json!({ "value": value, "causal-metadata": "" }));
            assert_eq!(
                put,
                (status, about(&put.1, json!({ "message": message, "replaced": status == 200 })))
            );
            let found =
                json!({ "message": "Retrieved successfully", "doesExist": true, "value": value });
            for brought in [json!({}), after(&earlier), after(&put.1)] {
                assert_eq!(ask(node, "GET", KEY, brought), (200, about(&put.1, found.clone())));
            }
        }
        let delete = ask(node, "DELETE", KEY, "{}");
        assert_eq!(
            delete,
            (
                200,
                about(&delete.1, json!({ "message": "Deleted successfully", "doesExist": true }))
            )
        );
        for method in ["GET", "DELETE"] {
            let (status, mut body) = ask(node, method, KEY, "");
            let metadata = body.as_object_mut().unwrap().remove("causal-metadata");
            assert!(metadata.is_some_and(|metadata| metadata.is_string()));
            assert_eq!((status, body), absent(method));
        }
    }
    let put = |length| {
        ask(node, "PUT", &format!("/key-value-store/{}", "%C3%A9".repeat(length)), r#"{"value":1}"#)
    };
    assert_eq!(put(50).0, 201);
    assert_eq!(put(51), error(400, "Key is too long", "PUT"));
    assert_eq!(ask(node, "PUT", KEY, "{}"), error(400, "Value is missing", "PUT"));
    assert_eq!(ask(node, "PUT", KEY, "{"), error(400, "Body is not a JSON object", "PUT"));
}

#[test]
#[ignore = "slow"]
fn a_request_waits_until_what_it_depends_on_has_arrived() {
    let mut cluster = start(2, &[]).with_default_limit();
    // The answer leaves when the second node has its shard on disk.
    assert_eq!(
        ask(&cluster.nodes[1], "PUT", "/key-value-store-shard/reshard", r#"{"shard-count":1}"#).0,
        200
    );
    assert_eq!(ask(&cluster.nodes[1], "PUT", KEY, json!({ "value": "milk" })).0, 201);
    cluster.nodes[1].kill();
    let (_, write) =
        ask(&cluster.nodes[0], "PUT", "/key-value-store/question", json!({ "value": 7 }));
    // The native API passes on what the client has seen, even if it finds nothing.
    let absent = read(&cluster.nodes[0], "absent", write["causal-metadata"].as_str().unwrap());
    let absent = absent.expect(404);
    let [first, second] = &mut cluster.nodes[..] else { unreachable!() };
    first.kill();
    second.start().wait_healthy();

    read(second, "question", "").expect(404);
    read(second, "question?timeout_ms=200", absent.header("kv-context")).expect(503);
    let waited = json!({ "error": "Causal dependencies not satisfied; try again later" });
    assert_eq!(ask(second, "DELETE", KEY, after(&write)), (503, waited));
    thread::scope(|scope| {
        scope.spawn(|| first.start());
        assert_eq!(ask(second, "GET", "/key-value-store/question", after(&write)).1["value"], 7);
    });
    assert_eq!(ask(second, "GET", KEY, "").1["value"], "milk");
}

#[test]
fn keys_move_to_another_cluster_in_a_backup_but_contexts_do_not() {
    let cluster = Cluster::start_separately(2);
    let [old, new] = &cluster.nodes[..] else { unreachable!() };
    let [seen, backup] =
        ["seen", "backup"].map(|name| cluster.folder.path().join(name).display().to_string());
    in_causal(old, &["put", "--context", &seen, "cart", "eggs"]);
    in_causal(old, &["put", "--context", &seen, "gone", "milk"]);
    in_causal(old, &["delete", "--context", &seen, "gone"]);
    in_causal(old, &["backup", &backup]);
    for node in [old, new] {
        in_causal(node, &["restore", "--yes", &backup]);
        assert_eq!(in_causal(node, &["scan"]), "cart\teggs\n");
    }
    assert_eq!(in_causal(old, &["get", "--context", &seen, "cart"]), "eggs");
    let page = old.get("/v1/causal/keys?limit=1").json();
    let rest = old.get(&format!("/v1/causal/keys?after={}", page["next"].as_str().unwrap()));
    assert_eq!(rest.json(), json!({ "records": [], "next": null }));

    let context = fs::read_to_string(seen).unwrap();
    let mut forged = context.clone();
    forged.replace_range(20..21, if &context[20..21] == "A" { "B" } else { "A" });
    for (node, metadata, problem) in [
        (new, json!(context), "is from another cluster"),
        (old, json!(forged), "is invalid"),
        (old, json!("A".repeat(40_000)), "is too large"),
        (old, json!({ "n1": 3 }), "is not a string"),
    ] {
        let (status, answer) =
            ask(node, "PUT", KEY, json!({ "value": 1, "causal-metadata": metadata }));
        assert!(status == 400 && answer.to_string().contains(problem), "{answer}");
        assert_eq!(ask(node, "GET", KEY, "").1["value"], "eggs");
    }
    read(old, "cart", &forged).expect(400);
    read(old, "cart?r=2", "").expect(400);
    // Either node would lose its keys by joining the other.
    old.post_json("/peers", &json!({ "peer_url": new.url("") })).expect(409);
}

#[test]
fn a_client_cannot_sign_a_context_even_if_the_cluster_has_no_secret() {
    let cluster = start(1, &[]);
    let node = &cluster.nodes[0];
    let written = node.put("/v1/causal/keys/cart", b"eggs").expect(200);
    let genuine = written.header("kv-context");
    let bytes = URL_SAFE_NO_PAD.decode(genuine).unwrap();
    let (content, _) = bytes.split_last_chunk::<32>().unwrap();
    let signature = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &[]), content);
    let forged = URL_SAFE_NO_PAD.encode([content, signature.as_ref()].concat());
    read(node, "cart", &forged).expect(400);
    read(node, "cart", genuine).expect(200);
}

#[test]
#[ignore = "slow"]
fn a_replica_that_is_far_behind_copies_many_pages() {
    let mut cluster = start(2, &[]);
    let [first, second] = &mut cluster.nodes[..] else { unreachable!() };
    second.put("/v1/causal/keys/0", b"old").expect(200);
    second.kill();
    let mut context = String::new();
    for key in 0..8 {
        let written = first.put(&format!("/v1/causal/keys/{key}"), &vec![key; 200 << 10]);
        written.expect(200).header("kv-context").clone_into(&mut context);
    }
    // A restart empties the memory from which the first node could repeat its writes.
    first.kill();
    first.start();
    second.start().wait_healthy();
    for key in 0..8 {
        let found =
            eventually("the copy is complete", || read(second, &key.to_string(), &context).is(200));
        assert!(found.body == vec![key; 200 << 10], "key {key} has another value");
    }
    assert_eq!(in_causal(second, &["scan", "--count"]), "8\n");
    assert!(in_causal(second, &["status"]).contains("causal   shard 0 on "));
}
