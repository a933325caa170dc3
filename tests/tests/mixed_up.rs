//! Ids, contexts and cursors that a client uses for something other than what they were made for.

use kv_tests::{Answer, Events, NodeProcess};
use serde_json::json;

const KEYSPACES: [&str; 3] = ["eventual", "causal", "strong"];

#[track_caller]
fn assert_refused(answer: Answer, status: u16, code: &str) {
    assert_eq!(answer.expect(status).json()["code"], code);
}

fn open_session(node: &NodeProcess) -> String {
    let opened = node.post("/v1/strong/sessions", b"").expect(200).json();
    opened["session"].as_str().unwrap().to_owned()
}

fn grant_lease(node: &NodeProcess) -> String {
    let granted = node.post_json("/v1/strong/leases", &json!({ "ttl_ms": 600_000 }));
    granted.expect(200).json()["id"].as_str().unwrap().to_owned()
}

#[test]
#[ignore = "the core's tests cover the same refusals"]
fn a_used_number_is_refused_for_every_kind_of_write() {
    let node = NodeProcess::single(&[]);
    let session = open_session(&node);
    let leased = format!("/v1/strong/keys/a?lease={}", grant_lease(&node));
    let batch = json!({ "operations": [{ "action": "put", "key": "b", "value": "v" }] });
    let transaction = json!({ "then": [{ "put": { "key": "b", "value": "v" } }] });
    let writes = [
        ("PUT", "/v1/strong/keys/a", "v".to_owned()),
        ("PUT", "/v1/strong/keys/a", "other".to_owned()),
        ("PUT", "/v1/strong/keys/a?ttl_ms=600000", "v".to_owned()),
        ("PUT", leased.as_str(), "v".to_owned()),
        ("DELETE", "/v1/strong/keys/a", String::new()),
        ("POST", "/v1/strong/batch", batch.to_string()),
        ("POST", "/v1/strong/transaction", transaction.to_string()),
    ];

    for (seq, first) in (1..).zip(&writes) {
        let seq = format!("{seq}");
        let headers = [("kv-session", session.as_str()), ("kv-seq", seq.as_str())];
        let send = |(method, path, body): &(&str, &str, String)| {
            node.call(method, path, &headers, body.as_bytes())
        };
        let confirmed = send(first).expect(200).json();
        for other in writes.iter().filter(|other| *other != first) {
            assert_refused(send(other), 400, "invalid_seq");
        }
        assert_eq!(send(first).expect(200).json(), confirmed);
    }
}

#[test]
#[ignore = "needs two clusters"]
fn a_session_of_another_cluster_is_refused() {
    // Both clusters have the same history, so they give their sessions the same names.
    let nodes = [(); 2].map(|()| NodeProcess::single(&[]));
    let [foreign, own] = nodes.each_ref().map(open_session);
    let claim = |session: &str| {
        let headers = [("kv-session", session), ("kv-seq", "1"), ("if-none-match", "*")];
        nodes[1].call("PUT", "/v1/strong/keys/job", &headers, b"taken")
    };
    claim(&own).expect(200);
    assert_refused(claim(&foreign), 409, "session_expired");
}

#[test]
#[ignore = "needs two clusters"]
fn a_watch_does_not_continue_after_an_event_of_another_cluster_or_keyspace() {
    let [node, other] = [(); 2].map(|()| NodeProcess::single(&[]));
    for value in [b"1", b"2"] {
        node.put("/v1/strong/keys/k", value).expect(200);
    }
    let paths = ["/v1/eventual/watch", "/v1/strong/watch"];
    let first_id = |node, path| Events::open(node, path, &[]).next().unwrap().id;
    let status_after = |path, id: &str| Events::open(&node, path, &[("Last-Event-ID", id)]).status;

    for (path, other_path) in [(paths[0], paths[1]), (paths[1], paths[0])] {
        assert_eq!(status_after(path, &first_id(&node, path)), 200, "{path}");
        assert_eq!(status_after(path, &first_id(&other, path)), 410, "{path}");
        let status = status_after(path, &first_id(&node, other_path));
        assert!([400, 410].contains(&status), "{path}: {status}");
    }
}

#[test]
#[ignore = "needs two clusters"]
fn contexts_and_leases_are_valid_only_where_they_were_made() {
    let [node, other] = [(); 2].map(|()| NodeProcess::single(&[]));
    let context_of = |node: &NodeProcess, path: &str| {
        node.put(path, b"v").expect(200);
        node.get(path).header("kv-context").to_owned()
    };
    let eventual = "/v1/eventual/keys/a";
    let causal = "/v1/causal/keys/a";
    let mistakes = [
        (eventual, context_of(&node, "/v1/eventual/keys/b")),
        (eventual, context_of(&other, eventual)),
        (eventual, context_of(&node, causal)),
        (causal, context_of(&other, causal)),
        (causal, context_of(&node, eventual)),
    ];
    for (path, context) in mistakes {
        for method in ["PUT", "DELETE"] {
            let answer = node.call(method, path, &[("kv-context", &context)], b"");
            assert_refused(answer, 400, "invalid_context");
        }
    }

    grant_lease(&node);
    let leased = format!("/v1/strong/keys/a?lease={}", grant_lease(&other));
    assert_refused(node.put(&leased, b"v"), 404, "lease_not_found");
}

#[test]
#[ignore = "needs two clusters"]
fn a_backup_does_not_continue_in_another_cluster() {
    let [node, other] = [(); 2].map(|()| NodeProcess::single(&[]));
    let first = node.get("/v1/backup").expect(200);
    let second = format!("/v1/backup?cursor={}", first.header("kv-next"));
    node.get(&second).expect(200);
    assert_refused(other.get(&second), 400, "invalid_option");
}

#[test]
#[ignore = "checks a rare mistake"]
fn a_scan_refuses_the_cursor_of_another_prefix() {
    let node = NodeProcess::single(&[]);
    for keyspace in KEYSPACES {
        let keys = format!("/v1/{keyspace}/keys");
        for key in ["a1", "a2", "b1", "b2"] {
            node.put(&format!("{keys}/{key}"), b"v").expect(200);
        }
        let page = node.get(&format!("{keys}?prefix=b&limit=1")).expect(200).json();
        let next = page["next"].as_str().unwrap();

        node.get(&format!("{keys}?prefix=b&after={next}")).expect(200);
        assert_refused(node.get(&format!("{keys}?prefix=a&after={next}")), 400, "invalid_option");
    }
}
