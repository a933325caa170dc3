//! Answers that exceed the memory budget, and connections with many open calls.

use kv_tests::NodeProcess;
use kv_tests::etcd::{Etcd, run_library};
use serde_json::json;

use super::cluster;
use crate::limits::memory::{BUDGET, peak_mib};

/// Stores the keys 000, 001 and so on. Each value is 1 MiB of the last digit of its key.
fn fill(node: &NodeProcess, keys: u8) {
    for key in 0..keys {
        node.store(&format!("/v1/strong/keys/{key:03}"), &vec![b'0' + key % 10; 1 << 20]);
    }
}

#[test]
fn a_range_beyond_the_memory_for_answers_is_whole_or_an_error() {
    let cluster = cluster(1, &[BUDGET]);
    let node = &cluster.nodes[0];
    fill(node, 70);
    assert!(Etcd::at(node).call("maintenance/hashkv", json!({})).unwrap()["hash"].is_u64());
    run_library(&["large_range", &node.address]);
    assert!(peak_mib(node) <= 320, "{} MiB", peak_mib(node));
}

#[test]
fn large_pages_in_json_have_their_records_and_count_those_that_follow() {
    let cluster = cluster(1, &[BUDGET]);
    fill(&cluster.nodes[0], 9);
    for (from, keys, count, more) in [("0", "01234", "9", true), ("004\0", "5678", "4", false)] {
        let request = json!({ "key": from, "range_end": "1", "limit": 5, "revision": 10 });
        let page = Etcd::at(&cluster.nodes[0]).call("kv/range", request).unwrap();
        let values = page["kvs"].as_array().unwrap().iter().map(|it| it["value"].as_str().unwrap());
        assert_eq!(values.map(|it| &it[(1 << 20) - 1..]).collect::<String>(), keys);
        assert_eq!((page["count"].as_str(), page["more"] == true), (Some(count), more));
    }
}

#[test]
fn streams_beyond_the_limit_of_a_connection_are_refused_and_leave_room_for_requests() {
    let cluster = cluster(1, &[BUDGET]);
    run_library(&["many_streams", &cluster.nodes[0].address]);
}
