//! The history: reads and watches at earlier revisions, until they are compacted.

use kv_tests::{Events, NodeProcess, eventually};
use serde_json::json;

use super::{at, cluster, put, refused, revision, serves, shard_of};

const HISTORY: &str = "/v1/strong/history";
const COMPACT: &str = "/v1/strong/history/compact";
const ADVANCE: &str = "/v1/strong/history/advance";

#[test]
#[ignore = "slow"]
fn earlier_revisions_survive_a_restart_until_they_are_compacted() {
    let mut cluster = cluster(1, &[]);
    let node = &cluster.nodes[0];
    assert_eq!(revision(&node.get(HISTORY)), 1);
    assert_eq!([put(node, "a", "one"), put(node, "b", "v"), put(node, "a", "two")], [2, 3, 4]);
    assert_eq!(revision(&node.delete(&at("b"))), 5);
    cluster.nodes[0].kill();
    cluster.nodes[0].start().wait_healthy();
    serves(&cluster);

    let node = &cluster.nodes[0];
    let read = |revision: u64| node.get(&format!("{}?revision={revision}", at("a")));
    read(1).expect(404);
    assert_eq!([read(3).text(), read(4).text()], ["one", "two"]);
    assert_eq!([read(4).header("kv-created"), read(4).header("kv-version")], ["2", "2"]);
    assert_eq!(refused(read(6), 409, "revision 5")["code"], "future_revision");
    let page = node.get("/v1/strong/keys?revision=3&limit=1").json();
    assert!(page["records"][0]["value_base64"] == "b25l" && page["next"] == "a", "{page}");
    let page = node.get("/v1/strong/keys?revision=3&after=a").json();
    assert!(page["records"][0]["key"] == "b" && page["next"].is_null(), "{page}");
    let watch = "/v1/strong/watch?after=1";
    assert_eq!(Events::open(node, watch, &[]).next_data().data["revision"], 2);

    refused(node.post_json(COMPACT, &json!({ "revision": 6 })), 409, "revision 5");
    assert_eq!(revision(&node.post_json(COMPACT, &json!({ "revision": 4 }))), 5);
    assert_eq!(read(4).text(), "two");
    for answer in [read(3), node.get("/v1/strong/keys?revision=3"), node.get(watch)] {
        assert_eq!(refused(answer, 410, "compacted")["oldest"], 4);
    }
}

#[test]
fn each_shard_has_its_own_revision_which_can_be_raised() {
    let node = &cluster(1, &["--shards", "4"]).nodes[0];
    let key = "%7Ba%7D1";
    let high = 1_000_000_u64;
    let shard = shard_of(node, key);
    refused(node.get(HISTORY), 400, "Name a shard");
    refused(node.post_json(ADVANCE, &json!({ "revision": high })), 400, "Name a shard");
    let too_high = node.post_json(ADVANCE, &json!({ "revision": u64::MAX, "shard": shard }));
    refused(too_high, 400, "below");
    for wanted in [high, 5] {
        assert_eq!(
            revision(&node.post_json(ADVANCE, &json!({ "revision": wanted, "shard": shard }))),
            high
        );
    }
    assert_eq!(revision(&node.get(&format!("{HISTORY}?shard={}", (shard + 1) % 4))), 1);
    assert_eq!(put(node, key, "one"), high + 1);
    put(node, key, "two");
    let scan = format!("/v1/strong/keys?revision={}", high + 1);
    refused(node.get(&scan), 400, "tag in braces");
    let page = node.get(&format!("{scan}&prefix=%7Ba%7D")).expect(200).json();
    assert_eq!(page["records"][0]["value_base64"], "b25l");
}

#[test]
#[ignore = "slow"]
fn a_revision_can_be_raised_only_as_far_as_leaves_room_for_exact_numbers() {
    let node = &cluster(1, &[]).nodes[0];
    let highest = 7_999_999_999_999_999_u64;
    for wanted in [highest + 1, (1 << 53) - 1, 1 << 53, 1 << 60] {
        refused(node.post_json(ADVANCE, &json!({ "revision": wanted })), 400, "2^53");
    }
    assert_eq!(revision(&node.get(HISTORY)), 1);
    assert_eq!(revision(&node.post_json(ADVANCE, &json!({ "revision": highest }))), highest);
}

/// Stores 5 MB, and deletes them in one revision, which it returns.
fn fill_and_delete(node: &NodeProcess) -> u64 {
    for number in 0..5 {
        node.put_large(&at(&format!("big{number}")), &vec![b'x'; 1_000_000]).expect(200);
    }
    let delete = json!({ "then": [{ "delete": { "prefix": "big" } }] });
    revision(&node.post_json("/v1/strong/transaction", &delete).expect(200))
}

fn wait_for_empty_tables(node: &NodeProcess) {
    eventually("the tables are almost empty", || {
        node.kv(&["compact"]).ok();
        let files = std::fs::read_dir(&node.data).unwrap().map(|file| file.unwrap().path());
        let tables = files.filter(|path| path.extension().is_some_and(|end| end == "sst"));
        let sizes: Vec<u64> = tables.filter_map(|path| Some(path.metadata().ok()?.len())).collect();
        let is_small = !sizes.is_empty() && sizes.iter().sum::<u64>() < 100_000;
        if is_small { Ok(()) } else { Err(format!("{sizes:?}")) }
    });
}

#[test]
#[ignore = "slow"]
fn the_space_of_the_last_delete_returns_when_the_history_is_compacted() {
    let cluster = cluster(3, &[]);
    let node = &cluster.nodes[0];
    put(node, "small", "stays");
    let deleted = fill_and_delete(node);

    let current = revision(&node.post_json(COMPACT, &json!({ "revision": deleted })));
    cluster.nodes.iter().for_each(wait_for_empty_tables);

    assert_eq!(node.get(&format!("{}?revision={deleted}", at("small"))).text(), "stays");
    let missed = node.get(&format!("/v1/strong/watch?after={}", deleted - 1));
    assert_eq!(refused(missed, 410, "compacted")["oldest"], current);
    let mut events = Events::open(node, &format!("/v1/strong/watch?after={}", current - 1), &[]);
    let written = put(node, "next", "v");
    assert_eq!(events.next_data().data["revision"], written);
}

#[test]
#[ignore = "slow"]
fn the_space_of_the_last_delete_returns_when_the_history_expires() {
    let cluster = cluster(1, &[]);
    let node = &cluster.nodes[0];
    cluster.configure(&json!({ "history_ms": 1_000 }));
    let mut events = Events::open(node, "/v1/strong/watch?prefix=next", &[]);
    fill_and_delete(node);
    wait_for_empty_tables(node);

    let written = put(node, "next", "v");
    assert_eq!(events.next_data().data["revision"], written, "an open watch goes on");
}
