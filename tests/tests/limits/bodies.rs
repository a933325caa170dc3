//! A JSON body of the wrong shape takes memory near its size, in every API.

use kv_tests::{NodeProcess, TIMEOUT, call_within, eventually};

use super::MIB;
use super::memory::{BUDGET, peak_mib};

const BODY_BYTES: usize = 7 * MIB;

/// The method, the path and a body. `@` stands for the wrong part, in each place that a parser treats differently.
const REQUESTS: &[(&str, &str, &str)] = &[
    ("POST", "/v1/eventual/batch", r#"{"operations":[{"action":"delete","key":"k","value":@}]}"#),
    ("POST", "/v1/strong/batch", r#"{"operations":[{"action":"check","key":"k","if":@}]}"#),
    ("POST", "/v1/strong/batch", r#"{"operations":[@]}"#),
    ("POST", "/v1/causal/import", r#"{"operations":[{"action":"put","ttl_ms":@}]}"#),
    ("POST", "/v1/eventual/import", r#"{"operations":@}"#),
    ("POST", "/v1/strong/transaction", r#"{"then":@}"#),
    ("POST", "/v1/strong/transaction", r#"{"then":[{"put":{"key":"k","value":"","lease":@}}]}"#),
    ("PUT", "/items/k", "@"),
    ("PUT", "/key-value-store/k", "@"),
    ("PUT", "/key-value-store/k", r#"{"value":1,"causal-metadata":@}"#),
    ("PUT", "/set", r#"[{"key":@}]"#),
    ("POST", "/fetch", "[@]"),
    ("POST", "/v0/kv", r#"{"key":@}"#),
    ("POST", "/v3/kv/txn", r#"{"success":@}"#),
    ("POST", "/v3/kv/range", r#"{"limit":@}"#),
];

/// JSON texts that take far more than their size as a tree, or as a quotation in an error.
fn wrong_parts() -> [String; 4] {
    let repeated = |item: &str| item.repeat(BODY_BYTES / item.len());
    let fields: Vec<String> = (0..BODY_BYTES / 10).map(|name| format!(r#""{name:x}":0"#)).collect();
    [
        format!("[{}0]", repeated("[[0]],")),
        format!("[{}{{}}]", repeated(r#"{"action":"delete","key":"k"},"#)),
        format!("{{{}}}", fields.join(",")),
        format!(r#""{}""#, repeated("\x7f")),
    ]
}

#[test]
#[ignore = "slow"]
fn a_refused_body_takes_memory_near_its_size() {
    let parts = wrong_parts();
    let mut excessive = Vec::new();
    for (method, path, template) in REQUESTS {
        // The peak of a process never falls, and the allocator may keep what an earlier body has freed.
        for (number, part) in parts.iter().enumerate() {
            let node = NodeProcess::single(&[BUDGET]);
            eventually("the node serves", || node.put("/v1/strong/keys/k", b"v").is(200));
            let before = peak_mib(&node);

            let body = template.replace('@', part);
            let answer = call_within(TIMEOUT, method, &node.url(path), &[], Some(body.as_bytes()));
            assert!(!(200..300).contains(&answer.status), "{path} {template} with part {number}");

            let taken = peak_mib(&node).saturating_sub(before);
            if taken > (5 * BODY_BYTES / MIB) as u64 {
                excessive.push(format!("{path} {template} with part {number}: {taken} MiB"));
            }
        }
    }
    assert!(excessive.is_empty(), "{excessive:#?}");
}
