//! A token or a client certificate has only its rights, even while the cluster requires none.

use kv_tests::etcd::Etcd;
use kv_tests::{Answer, Events, NodeProcess, Socket, eventually};
use serde_json::json;

use super::{PASSWORD, SecuredCluster, allowed_users, ask};

const KEY: &str = "/v1/strong/keys/other";

/// A cluster with users that requires no tokens.
fn open_cluster() -> SecuredCluster {
    let secured = SecuredCluster::new(1);
    secured.auth(&["disable"], "").ok();
    secured
}

#[test]
#[ignore = "slow"]
fn each_operation_is_allowed_for_the_same_users() {
    // An administrator's requests are left out, because one of them requires tokens again.
    let users = ["nothing", "view", "reader", "writer"];
    assert_eq!(
        allowed_users(&open_cluster(), &users),
        allowed_users(&SecuredCluster::new(1), &users)
    );
}

#[test]
#[ignore = "slow"]
fn a_reader_deletes_nothing_through_a_socket_or_the_api_of_etcd() {
    let secured = open_cluster();
    let node = &secured.cluster.nodes[0];
    node.put(KEY, b"kept").expect(200);
    let bearer = format!("Bearer {}", secured.token("reader"));

    let mut in_handshake = Socket::open(node, &[("authorization", &bearer)]);
    assert_eq!(in_handshake.ask(json!({"id": 1, "method": "DELETE", "path": KEY}))["status"], 403);
    let delete =
        json!({"id": 1, "method": "DELETE", "path": KEY, "headers": {"authorization": bearer}});
    assert_eq!(Socket::open(node, &[]).ask(delete)["status"], 403);
    // Clients of gRPC send their token in this header.
    node.call("DELETE", KEY, &[("token", &secured.token("reader"))], b"").expect(403);

    // A client of etcd goes on without a token if it is told that it cannot log in.
    secured.auth(&["user", "reader", "--password"], PASSWORD).ok();
    let log_in = |name| {
        Etcd::at(node).call("auth/authenticate", json!({ "name": name, "password": PASSWORD }))
    };
    assert!(log_in("unknown").unwrap_err().contains("authentication is not enabled"));
    let session = log_in("reader").unwrap();
    let reader = Etcd { node, token: session["token"].as_str().unwrap() };
    assert!(reader.call("kv/range", json!({ "key": "app/1" })).is_ok());
    let refusal = reader.call("kv/deleterange", json!({ "key": "other" })).unwrap_err();
    assert_eq!(refusal, "7 etcdserver: permission denied");

    assert_eq!(node.get(KEY).expect(200).text(), "kept");
}

#[test]
#[ignore = "slow"]
fn a_watch_ends_with_the_rights_of_its_token() {
    let secured = open_cluster();
    let node = &secured.cluster.nodes[0];
    let bearer = format!("Bearer {}", secured.token("reader"));
    let watch = |prefix: &str| {
        let path = format!("/v1/strong/watch?prefix={prefix}");
        Events::open(node, &path, &[("authorization", &bearer)])
    };
    assert_eq!(watch("other").status, 403);

    let mut watching = watch("app%2F");
    assert_eq!(watching.status, 200);
    secured.auth(&["remove-user", "reader"], "").ok();
    node.put("/v1/strong/keys/app%2F1", b"hidden").expect(200);
    eventually("the watch ends", || {
        let data = watching.next().expect("the watch says why it ends").data.to_string();
        assert!(!data.contains("hidden"), "{data}");
        if data.contains("is no longer valid") { Ok(()) } else { Err(data) }
    });
}

#[test]
#[ignore = "slow"]
fn a_user_cannot_use_the_session_of_another_client() {
    let secured = open_cluster();
    let node = &secured.cluster.nodes[0];
    let bearer = format!("Bearer {}", secured.token("writer"));
    let put_in = |opened: Answer| {
        let opened = opened.expect(200).json();
        let session = opened["session"].as_str().unwrap();
        let headers = [("authorization", &*bearer), ("kv-session", session), ("kv-seq", "1")];
        node.call("PUT", "/v1/strong/keys/app%2F1", &headers, b"v").status
    };

    assert_eq!(put_in(node.post("/v1/strong/sessions", b"")), 400);
    assert_eq!(put_in(secured.ask(0, "ann", "POST", "/v1/strong/sessions", "")), 400);
    assert_eq!(put_in(secured.ask(0, "writer", "POST", "/v1/strong/sessions", "")), 200);
}

#[test]
#[ignore = "slow"]
fn an_invalid_token_has_no_rights() {
    let secured = open_cluster();
    let node = &secured.cluster.nodes[0];
    let revoked = secured.token("writer");
    secured.auth(&["remove-user", "writer"], "").ok();

    let marked = format!("\u{feff}{}", secured.token("reader"));
    for token in [&revoked, &marked, "guess"] {
        assert_eq!(super::status(node, token, "DELETE", KEY, ""), 401, "{token:?}");
    }
    node.put(KEY, b"v").expect(200);

    // The token is meant for another cluster.
    let other = NodeProcess::single(&[]);
    ask(&other, &secured.token("ann"), "PUT", KEY, "v").says(401, "has no users");
    ask(&other, &secured.token("ann"), "GET", "/ready", "").expect(200);
}

#[test]
#[ignore = "slow"]
fn a_reverse_proxy_does_not_make_its_clients_local() {
    let secured = open_cluster();
    let node = &secured.cluster.nodes[0];
    let get = |headers: &[(&str, &str)]| node.call("GET", KEY, headers, b"").status;
    let bearer = format!("Bearer {}", secured.token("ann"));

    assert_eq!(get(&[("x-forwarded-for", "127.0.0.1")]), 404);
    for remote in [
        ("x-forwarded-for", "127.0.0.1, 10.0.0.1"),
        ("x-real-ip", "203.0.113.1"),
        ("forwarded", "for=unknown"),
    ] {
        assert_eq!(get(&[remote]), 401, "{remote:?}");
        assert_eq!(get(&[remote, ("authorization", &bearer)]), 404, "{remote:?}");

        let hiding = json!({"id": 1, "path": KEY, "headers": {"x-real-ip": "127.0.0.1"}});
        assert_eq!(Socket::open(node, &[remote]).ask(hiding)["status"], 401, "{remote:?}");
    }

    let opened = NodeProcess::single(&["--anonymous-from", "private"]);
    let from = |client| [("x-forwarded-for", client)];
    opened.call("GET", KEY, &from("10.0.0.1"), b"").expect(404);
    opened.call("GET", KEY, &from("203.0.113.1"), b"").says(401, "--anonymous-from");
    // This node has no secret, so a link would control it.
    let refusal = Socket::try_open(&opened, "/ws/peer", &from("10.0.0.1")).unwrap_err();
    assert_eq!(refusal["code"], "insecure_connection");
}
