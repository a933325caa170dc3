//! Tests the `strong` keyspace while real nodes are killed, paused, restarted and replaced under load.
//!
//! At the end, `kv check` must find the history of the clients linearizable. Every key that was written only
//! once and acknowledged must exist.
//!
//! The variable `KILLS` sets how many times nodes are killed, and `KV_TORTURE_REPORT` names a file for the
//! report. `cargo xtask torture` sets both.

#[cfg(target_os = "linux")]
mod faulty_wire;
#[cfg(target_os = "linux")]
mod secured;

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Instant;

use kv_core::primitives::rng::Rng;
use kv_tests::history::Outcome;
use kv_tests::strong_load::Load;
use kv_tests::{Cluster, addresses_of, eventually};

/// The number of acknowledged writes that show that the cluster works.
const ENOUGH_WRITES: u64 = 40;

/// How many times nodes are killed if `KILLS` is not set.
const KILLS: u64 = 10;

fn load(cluster: &Cluster, seed: u64) -> Load {
    let load = Load::start(addresses_of(&cluster.nodes), seed);
    load.wait_for_writes("at first", ENOUGH_WRITES);
    load
}

/// Ends a load and checks its history. Returns a summary.
fn check(name: &str, mut load: Load) -> String {
    let owned = load.finish();
    let history = load.history();
    let verdict = history.check("linearizable", &history_file(name));
    let [ok, failed, unknown] =
        [Outcome::Ok, Outcome::Failed, Outcome::Unknown].map(|outcome| history.count(outcome));
    assert!(ok > 200, "only {ok} operations succeeded, which is too little load");
    let text = format!(
        "{ok} operations succeeded, {failed} failed without changing anything, and {unknown} have an unknown outcome. All {owned} keys that were written only once and acknowledged were found at the end.\n{}",
        verdict.trim_end()
    );
    note(name, &text);
    text
}

#[expect(clippy::print_stderr, reason = "this shows the results of a long test")]
fn note(name: &str, text: &str) {
    eprintln!("{name}: {text}");
}

fn history_file(name: &str) -> PathBuf {
    Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("torture-{name}.jsonl"))
}

#[test]
#[ignore = "slow"]
fn kills() {
    let kills = std::env::var("KILLS").map_or(KILLS, |kills| kills.parse().expect("a number"));
    let begin = Instant::now();
    let mut cluster = Cluster::start(3);
    let load = load(&cluster, 1);
    let mut rng = Rng::new(1);
    // How many times one, two and three nodes were killed at once.
    let mut rounds = [0_u64; 3];
    let mut killed = 0;
    while killed < kills {
        let at_once = match rng.below(10) {
            0 => 3,
            1 => 2,
            _ => 1,
        };
        let first = rng.below(3) as usize;
        let victims: Vec<usize> = (0..at_once).map(|more| (first + more) % 3).collect();
        for &victim in &victims {
            cluster.nodes[victim].kill();
        }
        if at_once == 1 {
            load.wait_for_writes("without the killed node", ENOUGH_WRITES);
        }
        for &victim in &victims {
            cluster.nodes[victim].start();
        }
        for &victim in &victims {
            cluster.nodes[victim].wait_healthy();
        }
        load.wait_for_writes("after all nodes have restarted", ENOUGH_WRITES);
        load.replace_keys();
        rounds[at_once - 1] += 1;
        killed += at_once as u64;
    }
    let text = check("kills", load);
    if let Some(report) = std::env::var_os("KV_TORTURE_REPORT") {
        let [one, two, three] = rounds;
        let text = format!(
            "Under load, nodes of a cluster of three were killed with `kill -9` {killed} times: {one} times one node, {two} times two at once, and {three} times all three.\n\n{text}\n\nThe test took {} s.\n",
            begin.elapsed().as_secs()
        );
        fs::write(report, text).expect("the report can be written");
    }
}

#[test]
#[ignore = "slow"]
fn the_cluster_works_while_each_node_in_turn_is_paused() {
    let cluster = Cluster::start(3).with_default_limit();
    let load = load(&cluster, 2);
    for paused in 0..3 {
        // One of the nodes is the leader. When it continues, it does not know yet that it has been replaced.
        cluster.nodes[paused].pause();
        load.wait_for_writes("by the other nodes", ENOUGH_WRITES);
        cluster.nodes[paused].resume();
        load.wait_for_writes("after the node continues", ENOUGH_WRITES);
        load.replace_keys();
    }
    check("cut-off", load);
}

#[test]
#[ignore = "slow"]
fn without_a_majority_nothing_is_acknowledged() {
    let cluster = Cluster::start(3).with_default_limit();
    let load = load(&cluster, 3);
    for left in 0..3 {
        let stopped = [(left + 1) % 3, (left + 2) % 3];
        stopped.iter().for_each(|&index| cluster.nodes[index].pause());
        let refused = |key: &str| {
            let node = &cluster.nodes[left];
            eventually(&format!("{} refuses a write", node.name), || {
                let answer = node.put(&format!("/v1/strong/keys/{key}?timeout_ms=1000"), b"x");
                if matches!(answer.status, 503 | 504) { Ok(()) } else { answer.is(503).map(drop) }
            });
        };
        // By the time of this response, clients have received all earlier acknowledgements.
        refused("alone-1");
        let before = load.acknowledged();
        refused("alone-2");
        assert_eq!(load.acknowledged(), before, "one node of three has acknowledged a write");
        stopped.iter().for_each(|&index| cluster.nodes[index].resume());
        load.wait_for_writes("after the majority is back", ENOUGH_WRITES);
        load.replace_keys();
    }
    check("majority", load);
}

#[test]
#[ignore = "slow"]
fn the_cluster_works_after_a_restart_of_all_nodes() {
    let mut cluster = Cluster::start(3);
    let load = load(&cluster, 4);
    for _ in 0..2 {
        for node in &mut cluster.nodes {
            assert!(node.stop().success(), "{} did not stop cleanly", node.name);
        }
        cluster.start_all();
        load.wait_for_writes("after the restart", ENOUGH_WRITES);
        load.replace_keys();
    }
    check("restart", load);
}

#[test]
#[ignore = "slow"]
fn members_can_be_added_and_removed_under_load() {
    let mut cluster = Cluster::start(3);
    let load = load(&cluster, 5);
    for members in 4..=5 {
        cluster.join();
        cluster.wait_settled(members);
        load.use_addresses(addresses_of(&cluster.nodes));
        load.wait_for_writes("with another member", ENOUGH_WRITES);
        load.replace_keys();
    }
    for (removed, left) in (0..3).zip([4, 3, 2]) {
        load.use_addresses(addresses_of(&cluster.nodes[removed + 1..]));
        let path = format!("/v1/members/{}", cluster.nodes[removed].name);
        eventually("the member is removed", || {
            let answer = cluster.nodes[3].delete(&path);
            // The removal can take longer than the request. When it is repeated, the member may be gone.
            if answer.status == 404 { Ok(()) } else { answer.is(200).map(drop) }
        });
        cluster.nodes[removed].kill();
        cluster.wait_settled(left);
        load.wait_for_writes("with one member fewer", ENOUGH_WRITES);
        load.replace_keys();
    }
    check("exchange", load);
}
