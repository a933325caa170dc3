//! Reads that take much of a node's memory: several at once, and those that can never fit.

use std::thread;

use kv_tests::{Answer, NodeProcess, TIMEOUT, call_within, eventually};

use super::refusals;

const READ_ALL: &str = r#"{"then": [{"get": {"prefix": "big"}}]}"#;

/// All keys of etcd's API from "big" on, in descending order. Such a range cannot be sent while it is read.
const SORTED_RANGE: &str =
    r#"{"key": "Ymln", "range_end": "AA==", "sort_order": "DESCEND", "sort_target": "KEY"}"#;

fn node_with(memory: &str, megabytes: usize) -> NodeProcess {
    let node = NodeProcess::single(&[memory]);
    let value = vec![b'x'; 1_000_000];
    for number in 0..megabytes {
        let path = format!("/v1/strong/keys/big{number}");
        eventually("a value is stored", || node.put_large(&path, &value).is(200));
    }
    node
}

fn post(node: &NodeProcess, path: &str, body: &str) -> Answer {
    call_within(TIMEOUT, "POST", &node.url(path), &[], Some(body.as_bytes()))
}

/// Sends four requests at once, of which each must get this many megabytes of values.
fn read_at_once(memory: &str, megabytes: usize, path: &str, body: &str) {
    let node = node_with(memory, megabytes);
    thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| {
                let answer = post(&node, path, body).expect(200);
                assert!(answer.body.len() > megabytes * 1_000_000 / 3 * 4);
            });
        }
    });
    assert_eq!(refusals(&node, "memory"), 0);
}

#[test]
#[ignore = "depends on real time limits"]
fn large_read_only_transactions_at_the_same_time_are_all_answered() {
    read_at_once("--memory=1GiB", 20, "/v1/strong/transaction", READ_ALL);
}

#[test]
#[ignore = "depends on real time limits"]
fn large_sorted_ranges_at_the_same_time_are_all_answered() {
    read_at_once("--memory=256MiB", 7, "/v3/kv/range", SORTED_RANGE);
}

#[test]
#[ignore = "slow"]
fn an_answer_that_can_never_fit_gets_a_final_error() {
    let node = node_with("--memory=256MiB", 20);
    let answer = post(&node, "/v1/strong/transaction", READ_ALL).says(413, "Ask for less");
    assert!(!answer.headers.contains_key("retry-after"));
    assert_eq!(answer.json()["outcome"], "unchanged");
}
