//! The codes of errors, wherever in a node they arise, and the format of each dialect.

use kv_tests::{Answer, Cluster, NodeProcess, eventually};
use serde_json::json;

/// Method and path, a header, a body, and the code of the error.
const REFUSED: &[(&str, &str, &str, &str)] = &[
    ("GET /v1/nothing", "", "", "unknown_path"),
    ("GET /v1/other/keys/k", "", "", "unknown_path"),
    ("POST /v1/status", "", "{}", "method_not_allowed"),
    ("GET /v1/status", "origin: http://evil.example", "", "foreign_origin"),
    ("GET /v1/status", "host: evil.example", "", "unknown_host"),
    ("GET /v1/strong/keys/absent", "", "", "key_not_found"),
    ("GET /v1/strong/keys/absent", "content-type: application/grpc", "", "key_not_found"),
    ("GET /v1/eventual/keys/absent", "", "", "key_not_found"),
    ("GET /v1/causal/keys/absent", "", "", "key_not_found"),
    ("GET /v1/eventual/keys/", "", "", "invalid_key"),
    ("GET /v1/eventual/keys/k?r=99", "", "", "invalid_option"),
    ("GET /v1/strong/keys/k?r=1", "", "", "invalid_option"),
    ("GET /v1/strong/keys/k", "if-match: \"0\"", "", "condition_failed"),
    ("PUT /v1/strong/keys/k", "if-none-match: *", "v", "condition_failed"),
    ("PUT /v1/strong/keys/k", "kv-seq: 1", "v", "invalid_header"),
    ("PUT /v1/strong/keys/k", "content-encoding: gzip", "v", "unsupported_encoding"),
    ("PUT /v1/eventual/keys/k", "kv-context: ?", "v", "invalid_context"),
    ("PUT /v1/causal/keys/k", "kv-context: ?", "v", "invalid_context"),
    ("POST /v1/strong/batch", "", "[", "invalid_body"),
    ("POST /v1/eventual/batch", "", r#"{"operations":[]}"#, "invalid_batch"),
    ("PATCH /v1/settings", "", r#"{"read_quorum":4}"#, "invalid_setting"),
    ("DELETE /v1/members/nobody", "", "", "member_not_found"),
    ("DELETE /v1/members/%FF", "", "", "invalid_request"),
    ("DELETE /v1/auth/users/%FF", "", "", "invalid_request"),
    ("DELETE /v1/auth/users/nobody", "", "", "user_not_found"),
    ("DELETE /v1/auth/roles/none", "", "", "role_not_found"),
    ("PUT /v1/auth/users/u", "", r#"{"roles":["none"]}"#, "role_not_found"),
    ("PUT /set", "", "{", "invalid_body"),
];

#[test]
fn no_change_goes_ahead_with_an_unknown_option() {
    let node = &NodeProcess::single(&[]);
    let mut refused = 0;
    for (path, operations) in node.get("/openapi.json").json()["paths"].as_object().unwrap() {
        let is_change = |method: &&String| path.starts_with("/v1/") && *method != "get";
        for method in operations.as_object().unwrap().keys().filter(is_change) {
            let path = path.replace(['{', '}'], "");
            let request = format!("{} {path}?dry_run=1", method.to_uppercase());
            assert_eq!(send(node, &request, "", "").json()["code"], "invalid_option", "{request}");
            refused += 1;
        }
    }
    assert!(refused >= 19, "only {refused} operations change something");
}

#[test]
fn refusals_have_codes_and_data() {
    let node = &NodeProcess::single(&[]);
    eventually("the node serves", || node.put("/v1/strong/keys/k", b"v").is(200));
    for (request, header, body, code) in REFUSED {
        let answer = send(node, request, header, body);
        let error = answer.json();
        assert!(answer.status >= 400 && error["error"].is_string(), "{request}: {}", answer.text());
        assert_eq!([&error["code"], &error["outcome"]], [*code, "unchanged"], "{request}: {error}");
    }
    let delete = |key| json!({ "action": "delete", "key": key });
    let batch = json!({ "operations": [delete("{a}1"), delete("{a}2"), delete("{a}1")] });
    for request in ["POST /v1/strong/batch", "POST /v1/eventual/batch"] {
        assert_eq!(send(node, request, "", &batch.to_string()).json()["operation"], 2, "{request}");
    }
    send(node, "PATCH /v1/settings", "", r#"{"value_bytes_max":2048}"#).expect(200);
    let error = node.put("/v1/strong/keys/k", &[0; 2_049]).expect(413).json();
    assert_eq!((&error["code"], &error["limit"]), (&json!("value_too_large"), &json!(2_048)));
}

#[test]
fn a_refusal_before_the_handler_has_the_format_of_its_dialect() {
    let cluster = Cluster::start_separately(1);
    for (request, fields) in [
        ("PUT /v1/strong/keys/k", &["code", "error", "outcome"][..]),
        ("PUT /set", &["code", "error", "outcome"]),
        ("PUT /items/k", &["detail"]),
        ("PUT /key-value-store/k", &["error", "message"]),
        ("POST /v0/kv", &["code", "details", "message"]),
    ] {
        let answer = send(&cluster.nodes[0], request, "content-encoding: gzip", "{}").expect(415);
        assert_eq!(answer.header("accept-encoding"), "identity", "{request}");
        let mut found: Vec<String> = answer.json().as_object().unwrap().keys().cloned().collect();
        found.sort();
        assert_eq!(found, fields, "{request}");
    }
}

fn send(node: &NodeProcess, request: &str, header: &str, body: &str) -> Answer {
    let (method, path) = request.split_once(' ').unwrap();
    node.call(method, path, header.split_once(": ").as_slice(), body.as_bytes())
}
