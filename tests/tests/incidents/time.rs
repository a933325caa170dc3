//! Lifetimes end on time, whatever happens to one clock or to the leader, and their ends are reported.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use kv_tests::{Cluster, Events, eventually, wait_for};
use serde_json::json;

use super::{batches, leader, machine};

#[test]
#[ignore = "slow"]
fn one_wrong_clock_ends_no_lifetime_and_is_reported() {
    let cluster = machine::cluster();
    cluster.configure(&json!({ "anti_entropy_interval_ms": 200 }));
    let paths: Vec<String> = ["eventual", "strong"]
        .iter()
        .flat_map(|keyspace| (0..50).map(move |number| format!("/v1/{keyspace}/keys/k{number}")))
        .collect();
    for path in &paths {
        cluster.nodes[0].store(&format!("{path}?ttl_ms=1800000"), b"v");
    }
    let wrong = &cluster.nodes[leader(&cluster)];
    machine::begin(wrong, "clock-ahead");
    eventually("the node reports its clock", || match wrong.status().clock_error_ms {
        Some(3_590_000..3_610_000) => Ok(()),
        other => Err(format!("{other:?}")),
    });
    let find_all = || {
        for (path, node) in
            paths.iter().flat_map(|path| cluster.nodes.iter().map(move |node| (path, node)))
        {
            eventually("the value is still there", || node.get(path).is(200));
        }
    };
    find_all();
    machine::end(wrong, "clock-ahead");
    wait_for("the clock is right again", None, || wrong.status().clock_error_ms);
    find_all();
}

#[test]
#[ignore = "slow"]
fn a_jump_of_the_only_clock_ends_no_lifetime() {
    let cluster = machine::start(Cluster::listed(1, str::to_owned));
    let node = &cluster.nodes[0];
    let paths = ["/v1/eventual/keys/k", "/v1/strong/keys/k"];
    for path in paths {
        node.store(&format!("{path}?ttl_ms=1800000"), b"v");
    }

    machine::begin(node, "clock-ahead");
    // The end of this value shows that the node checks lifetimes again after the jump.
    node.store("/v1/eventual/keys/brief?ttl_ms=2000", b"v");
    eventually("the brief value ends", || node.get("/v1/eventual/keys/brief").is(404));
    for path in paths {
        node.get(path).expect(200);
    }
}

#[test]
#[ignore = "slow"]
fn a_lifetime_ends_although_leaders_fail_again_and_again() {
    let mut cluster = Cluster::start(3);
    let path = "/v1/strong/keys/k";
    cluster.nodes[0].store(&format!("{path}?ttl_ms=5000"), b"v");
    // No leader stays for a whole lifetime, and each change may give back a second.
    let is_gone_in_term = |_| {
        let old = leader(&cluster);
        let elected = Instant::now();
        let node = &mut cluster.nodes[old];
        let is_gone =
            eventually("the value is gone, or the term is over", || match node.get(path).status {
                404 => Ok(true),
                _ if elected.elapsed() > Duration::from_secs(3) => Ok(false),
                status => Err(format!("{status}")),
            });
        node.kill();
        node.start();
        is_gone
    };
    assert!((0..5).any(is_gone_in_term));
}

#[test]
#[ignore = "slow"]
fn a_watch_of_strong_reports_the_end_of_a_key_that_is_deleted_after_it_has_expired() {
    let cluster = Cluster::start(1);
    let node = &cluster.nodes[0];
    node.store("/v1/strong/keys/first", b"v");
    let mut events = Events::open(node, "/v1/strong/watch?prefix=k", &[]);
    let put = |number| json!({ "action": "put", "key": format!("k{number:03}"), "value": "v", "ttl_ms": 500 });
    let batch = json!({ "operations": (0..1_000).map(put).collect::<Vec<_>>() });
    node.post("/v1/strong/batch", batch.to_string().as_bytes()).expect(200);
    let mut ended = 0;
    while ended < 1_000 {
        let changes = events.next_data().data["changes"].take();
        let deleted =
            changes.as_array().unwrap().iter().filter(|change| change["deleted"] == true).count();
        if ended == 0 && deleted > 0 {
            node.delete("/v1/strong/keys/k999").expect(200);
        }
        ended += deleted;
    }
}

#[test]
#[ignore = "slow"]
fn a_single_node_deletes_all_expired_values_of_a_partition() {
    let count = crate::test_or_soak(200, 12_000);
    let cluster = Cluster::start(1);
    let node = &cluster.nodes[0];
    cluster.configure(&json!({ "anti_entropy_interval_ms": 500 }));
    node.store("/v1/eventual/keys/%7Btag%7Dlong?ttl_ms=3600000", b"v");
    let mut events = Events::open(node, "/v1/eventual/watch?prefix=%7Btag%7D", &[]);
    // The watch sees the values, so it reports a delete only if the node makes one.
    let ttl_ms = crate::test_or_soak(3_000, 25_000);
    batches(node, "eventual", count, &json!({ "action": "put", "value": "v", "ttl_ms": ttl_ms }));
    let mut deleted = BTreeSet::new();
    while deleted.len() < count {
        let event = events.next_data().data;
        deleted.extend((event["deleted"] == true).then(|| event["key"].to_string()));
    }
}
