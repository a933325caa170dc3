//! Operations on single keys: revisions, conditions, expiry, options and limits, also after failures.

use kv_tests::{assert_contains, eventually, wait_until};
use serde_json::{Value, json};

use super::{at, cluster, put, refused, revision, serves};

#[test]
fn conditional_writes_compare_the_revision() {
    let node = &cluster(1, &[]).nodes[0];
    let path = at("a%2Fb");
    refused(node.get(&path), 404, "no value");
    let if_match = |tag: &str, value: &[u8]| node.call("PUT", &path, &[("if-match", tag)], value);
    let unmet = refused(if_match("*", b"x"), 412, "does not exist");
    assert_eq!((&unmet["found"], &unmet["outcome"]), (&Value::Null, &json!("unchanged")));

    let absent = [("if-none-match", "*")];
    let first = node.call("PUT", &path, &absent, b"\x00one\xff").expect(200);
    let tag = format!("\"{}\"", revision(&first));
    assert_eq!((first.header("etag"), &first.json()["replaced"]), (&*tag, &Value::Null));
    let read = node.get(&path).expect(200);
    assert_eq!((read.body.as_slice(), read.header("etag")), (&b"\x00one\xff"[..], &*tag));
    let head = node.call("HEAD", &path, &[], b"").expect(200);
    assert_eq!(
        (head.body.len(), head.header("etag"), head.header("content-length")),
        (0, &*tag, "5")
    );

    let unmet = node.call("PUT", &path, &absent, b"two");
    assert_eq!(unmet.header("etag"), tag);
    assert_eq!(
        refused(unmet, 412, &format!("revision {}", revision(&first)))["found"],
        revision(&first)
    );
    let second = if_match(&tag, b"two").expect(200);
    assert!(revision(&first) < revision(&second));
    assert_eq!(second.json()["replaced"], revision(&first));
    refused(if_match(&tag, b"three"), 412, "nothing was changed");
    assert_eq!(node.get(&path).text(), "two");
    if_match("*", b"three").expect(200);

    refused(node.call("DELETE", &path, &[("if-match", &tag)], b""), 412, "nothing was changed");
    let gone = node.delete(&path).expect(200);
    assert!(gone.json()["existed"] == true && revision(&second) < revision(&gone));
    assert_eq!(node.delete(&path).expect(200).json()["existed"], false);
    refused(node.call("DELETE", &path, &[("if-match", "*")], b""), 412, "does not exist");
    node.get(&path).expect(404);
}

#[test]
fn a_value_expires_after_its_time_to_live() {
    let node = &cluster(1, &[]).nodes[0];
    node.put(&format!("{}?ttl_ms=600000", at("long")), b"v").expect(200);
    let left = || node.get(&at("long")).expect(200).header("kv-ttl").parse::<u64>().unwrap();
    let first = left();
    assert!((500_000..=600_000).contains(&first), "{first}");
    wait_until("the remaining time decreases", left, |&now| now < first);
    // A put without a time to live stores the value permanently.
    put(node, "long", "w");
    assert_eq!(node.get(&at("long")).expect(200).header("kv-ttl"), "");

    node.put(&format!("{}?ttl_ms=50", at("short")), b"v").expect(200);
    eventually("the value expires", || node.get(&at("short")).is(404));
    let absent = [("if-none-match", "*")];
    node.call("PUT", &at("short"), &absent, b"again").expect(200);
    for ttl in ["0", "-1", "x", "9223372036854775807"] {
        node.put(&format!("{}?ttl_ms={ttl}", at("k")), b"v").expect(400);
    }
    node.get(&at("k")).expect(404);
}

#[test]
fn options_take_effect_or_are_refused() {
    let cluster = cluster(3, &[]);
    let node = &cluster.nodes[0];
    let receipt = |answer: &str| serde_json::from_str::<Value>(answer).unwrap();
    let written = node.put(&format!("{}?receipt=1&timeout_ms=9000", at("k")), b"v").expect(200);
    let receipt_fields = receipt(written.header("kv-receipt"));
    assert_eq!(
        (&receipt_fields["fsynced"], &receipt_fields["shard"]),
        (&json!("majority"), &json!(0))
    );
    assert_eq!(receipt_fields["replicas"].as_array().map(Vec::len), Some(3), "{receipt_fields}");
    let read = node.get(&format!("{}?receipt=1&read=linearizable", at("k"))).expect(200);
    let receipt_fields = receipt(read.header("kv-receipt"));
    assert_eq!(
        (&receipt_fields["read"], &receipt_fields["revision"]),
        (&json!("linearizable"), &json!(revision(&written)))
    );
    assert!(receipt_fields["log_upto"].as_u64() >= Some(revision(&written)), "{receipt_fields}");
    eventually("every replica has the value", || {
        node.get(&format!("{}?read=stale", at("k"))).is(200)
    });
    assert_eq!(node.get(&at("k")).header("kv-receipt"), "");

    for query in [
        "read=lease",
        "read=",
        "r=1",
        "n=3",
        "ttl_ms=5",
        "timeout_ms=0",
        "mode=strict",
        "receipt=x",
    ] {
        node.get(&format!("{}?{query}", at("k"))).expect(400);
    }
    for query in ["read=stale", "w=1", "dw=1", "timeout_ms=x", "prefix=a"] {
        refused(node.put(&format!("{}?{query}", at("k")), b"x"), 400, "nothing was changed");
    }
    refused(node.delete(&format!("{}?ttl_ms=5", at("k"))), 400, "nothing was changed");
    assert_eq!(node.get(&at("k")).expect(200).text(), "v");
}

#[test]
fn unsupported_headers_are_refused() {
    let node = &cluster(1, &[]).nodes[0];
    put(node, "k", "v");
    let wrong = |method: &str, headers: &[(&str, &str)], expected: &str| {
        let body = (method == "PUT").then_some(&b"x"[..]);
        refused(node.call(method, &at("k"), headers, body.unwrap_or_default()), 400, expected);
    };
    for method in ["GET", "PUT", "DELETE"] {
        wrong(method, &[("kv-context", "x")], "no contexts");
    }
    for name in ["kv-session", "kv-seq", "kv-ack"] {
        wrong("GET", &[(name, "1")], name);
    }
    for tag in ["1", "W/\"1\"", "\"x\"", "\"1\", \"2\""] {
        wrong("PUT", &[("if-match", tag)], "one entity tag");
    }
    wrong("PUT", &[("if-none-match", "\"1\"")], "must be *");
    wrong("PUT", &[("if-none-match", "*"), ("if-match", "*")], "cannot be combined");
    wrong("DELETE", &[("if-none-match", "*")], "not supported");
    assert_eq!(node.get(&at("k")).expect(200).text(), "v");
}

#[test]
fn invalid_keys_and_too_large_values_are_refused() {
    let node = &cluster(1, &[]).nodes[0];
    let long = "k".repeat(1_025);
    // Reads and deletes accept any key that a higher limit would have let in.
    for (method, body, max) in [("GET", "", 8_192), ("PUT", "v", 1_024), ("DELETE", "", 8_192)] {
        for (key, max) in [("k".repeat(max + 1), max), (String::new(), 1_024)] {
            refused(
                node.call(method, &at(&key), &[], body.as_bytes()),
                400,
                &format!("1 to {max} bytes"),
            );
        }
    }
    put(node, &long[1..], "v");
    assert_eq!(node.get(&at(&long[1..])).expect(200).text(), "v");
    let large = vec![b'x'; (8 << 20) + 1];
    refused(node.put(&at("large"), &large), 413, "value_bytes_max (8388608 bytes)");
    node.put(&at("large"), &large[1..]).expect(200);
    assert_eq!(node.get(&at("large")).body.len(), 8 << 20);
    put(node, "empty", "");
    assert_eq!(node.get(&at("empty")).expect(200).body, b"");

    refused(node.get("/v1/nowhere/keys/k"), 404, "eventual and strong");
    let wrong = node.call("POST", &at("k"), &[], b"v").expect(405);
    assert_contains(wrong.header("allow"), "DELETE");
    // The keyspaces are separate.
    node.get(&format!("/v1/eventual/keys/{}", &long[1..])).expect(404);
}

#[test]
fn a_read_through_any_node_sees_all_earlier_writes() {
    let cluster = cluster(3, &["--shards", "4"]);
    for number in 0..12 {
        let [writer, reader, other] = [0, 1, 2].map(|at| &cluster.nodes[(number + at) % 3]);
        let key = format!("key{}", number % 4);
        let value = format!("value {number}");
        let tag = put(writer, &key, &value);
        let read = reader.get(&at(&key)).expect(200);
        assert_eq!((read.text(), read.header("etag")), (value, &*format!("\"{tag}\"")));
        other.delete(&at(&key)).expect(200);
        writer.get(&at(&key)).expect(404);
    }
}

#[test]
fn acknowledged_writes_survive_if_all_nodes_are_killed() {
    let mut cluster = cluster(3, &["--shards", "2"]);
    let written: Vec<(String, u64)> = (0..20)
        .map(|number| {
            let key = format!("key{number}");
            let revision = put(&cluster.nodes[number % 3], &key, "kept");
            (key, revision)
        })
        .collect();
    cluster.kill_all();
    cluster.start_all();
    serves(&cluster);
    for (number, (key, revision)) in written.iter().enumerate() {
        let read = cluster.nodes[number % 3].get(&at(key)).expect(200);
        assert_eq!(
            (read.text(), read.header("etag")),
            ("kept".into(), &*format!("\"{revision}\""))
        );
    }
}

#[test]
#[ignore = "slow"]
fn without_a_majority_nothing_is_acknowledged() {
    let mut cluster = cluster(3, &[]).with_default_limit();
    put(&cluster.nodes[0], "k", "before");
    let stale = format!("{}?read=stale", at("k"));
    eventually("n1 has the value", || cluster.nodes[0].get(&stale).is(200));
    cluster.nodes[1].kill();
    cluster.nodes[2].kill();
    let node = &cluster.nodes[0];
    let limited = format!("{}?timeout_ms=400", at("k"));
    for _ in 0..3 {
        let answer = node.put(&limited, b"after");
        let outcome = match answer.status {
            503 => "unchanged",
            504 => "unknown",
            other => panic!("status {other}: {}", answer.text()),
        };
        assert_eq!(answer.json()["outcome"], outcome);
        let read = node.get(&limited).status;
        assert!([503, 504].contains(&read), "status {read}");
    }
    assert_eq!(node.get(&stale).expect(200).text(), "before");
    cluster.nodes[1].start();
    let node = &cluster.nodes[0];
    eventually("a majority accepts writes again", || node.put(&at("k"), b"again").is(200));
    assert_eq!(cluster.nodes[1].get(&at("k")).expect(200).text(), "again");
}
