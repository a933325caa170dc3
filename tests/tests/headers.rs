//! Headers that browsers, proxies and HTTP libraries add to requests, for every HTTP API.

use kv_tests::{NodeProcess, eventually};

/// One read for each API. All of these resources exist.
const READS: [&str; 10] = [
    "/v1/strong/keys/k",
    "/v1/strong/keys",
    "/v1/eventual/keys/k",
    "/v1/eventual/keys?limit=5",
    "/items/k",
    "/fetch",
    "/v0/kv/key/aw==",
    "/config",
    "/v1/status",
    "/openapi.json",
];

/// The same key in `eventual` and `strong`.
const KEYS: [&str; 2] = ["/v1/strong/keys/k", "/v1/eventual/keys/k"];

/// One write for each API, with its body. A refused write must not change anything.
const WRITES: [(&str, &str, &str); 7] = [
    ("PUT", "/v1/strong/keys/k", "other"),
    ("PUT", "/v1/eventual/keys/k", "other"),
    ("PUT", "/items/k", "{\"value\":\"other\"}"),
    (
        "PUT",
        "/set",
        "[{\"key\":{\"encoding\":\"string\",\"data\":\"k\"},\"value\":{\"encoding\":\"string\",\"data\":\"other\"}}]",
    ),
    ("POST", "/v0/kv", "{\"key\":\"aw==\",\"value\":\"b3RoZXI=\"}"),
    ("PUT", "/config", "{\"read_quorum\":1}"),
    ("PATCH", "/v1/settings", "{\"read_quorum\":1}"),
];

fn node() -> NodeProcess {
    let node = NodeProcess::single(&[]);
    store(&node);
    node
}

fn store(node: &NodeProcess) {
    for key in KEYS {
        let context = node.get(key).header("kv-context").to_owned();
        let context = [("kv-context", &*context)];
        let headers = if context[0].1.is_empty() { &[][..] } else { &context };
        eventually("the node accepts writes", || node.call("PUT", key, headers, b"value").is(200));
    }
}

#[test]
fn conditional_reads_compare_the_entity_tag() {
    let node = &node();
    let path = "/v1/strong/keys/k";
    let tag = node.get(path).expect(200).header("etag").to_owned();
    let known = |tags: &str| node.call("GET", path, &[("if-none-match", tags)], b"");
    let several = format!("\"0\", W/{tag}");
    for tags in [&tag, &format!("W/{tag}"), &several, "*"] {
        let answer = known(tags).expect(304);
        assert_eq!((answer.header("etag"), answer.body.len()), (&*tag, 0), "{tags}");
        node.call("HEAD", path, &[("if-none-match", tags)], b"").expect(304);
    }
    assert_eq!(known("\"0\"").expect(200).text(), "value");
    node.put(path, b"new").expect(200);
    assert_eq!(known(&tag).expect(200).text(), "new");
    node.call("GET", "/v1/strong/keys/absent", &[("if-none-match", "*")], b"").expect(404);

    let if_match = |tags: &str| node.call("GET", path, &[("if-match", tags)], b"");
    if_match(&tag).says(412, "If-Match");
    assert_eq!(if_match("*").expect(200).text(), "new");
}

#[test]
fn reads_ignore_the_usual_headers_of_clients() {
    let node = &node();
    let usual = [
        ("accept", "text/html,application/xhtml+xml;q=0.9"),
        ("accept-encoding", "gzip, deflate, br, zstd"),
        ("accept-language", "de-DE,de;q=0.9"),
        ("cache-control", "max-age=0"),
        ("cookie", "session=1"),
        ("if-modified-since", "Thu, 17 Dec 2026 10:00:00 GMT"),
        ("if-none-match", "\"of another value\""),
        ("if-range", "\"of another value\""),
        ("if-unmodified-since", "Thu, 17 Dec 1998 10:00:00 GMT"),
        ("pragma", "no-cache"),
        ("range", "bytes=0-1"),
        ("te", "trailers"),
        ("via", "1.1 proxy"),
        ("x-forwarded-for", "127.0.0.1"),
    ];
    for path in READS {
        let plain = node.get(path).expect(200);
        assert_eq!(plain.header("cache-control"), "no-cache", "{path}");
        let answer = node.call("GET", path, &usual, b"").expect(200);
        if !path.ends_with("status") {
            assert_eq!(answer.text(), plain.text(), "{path}");
        }
        let head = node.call("HEAD", path, &usual, b"").expect(200);
        assert!(head.body.is_empty(), "{path}");
        assert_eq!(head.header("content-type"), plain.header("content-type"), "{path}");
        let options = node.call("OPTIONS", path, &[], b"").expect(204);
        assert!(options.header("allow").contains("GET"), "{path}: {:?}", options.headers);
    }
}

#[test]
fn encoded_and_partial_bodies_are_refused() {
    let node = &node();
    for (method, path, body) in WRITES {
        let write =
            |name: &str, value: &str| node.call(method, path, &[(name, value)], body.as_bytes());
        let answer = write("content-encoding", "gzip").expect(415);
        assert_eq!(answer.header("accept-encoding"), "identity", "{path}");
        assert!(answer.text().contains("nothing was changed"), "{path}");
        let error = write("content-range", "bytes 0-4/10").expect(400).text();
        assert!(error.contains("nothing was changed"), "{path}: {error}");
        if path != "/v1/strong/keys/k" {
            let error = write("if-match", "\"1\"").expect(400).text();
            assert!(error.contains("nothing was changed"), "{path}: {error}");
        }
        for key in KEYS {
            assert_eq!(node.get(key).expect(200).text(), "value", "{path}");
        }
        write("content-encoding", "identity").expect(200);
        write("expect", "100-continue").expect(200);
        store(node);
    }
}
