//! The test report links to the demos in `web/lessons/requirements`. Each must show what its captions say.

use kv_stage::Tape;
use kv_stage::scene::Server;

use crate::{Reader, assert_has, script, scripts};

const FOLDER: &str = "lessons/requirements";

/// A demo at one of its captions, counted from 1.
fn at_caption(demo: &str, caption: usize) -> Tape {
    let mut tape = Tape::new(&script(FOLDER, demo), 0).unwrap();
    tape.seek(tape.overview().captions[caption - 1].frame);
    tape.catch_up();
    tape
}

#[test]
#[ignore = "slow"]
fn the_checks_of_every_demo_hold() {
    for (name, text) in scripts(FOLDER) {
        let outcome = Tape::new(&text, 0).and_then(|tape| tape.rehearse());
        outcome.unwrap_or_else(|error| panic!("{name}, {error}"));
    }
}

#[test]
#[ignore = "slow"]
fn the_command_line_has_the_answers_that_the_captions_name() {
    for (demo, caption, answers) in [
        ("any-node", 3, "n1;green; … n2;green; … n3;green; … n4;green; … n5;green;"),
        ("backups", 2, "kv backup monday;saved 41 keys in monday;"),
        ("backups", 3, "kv scan --count;0;"),
        (
            "backups",
            4,
            "restored 41 keys;kv scan --count;41;kv get tea;green;from n1 and n3, in 40 ms;",
        ),
        ("conflicts", 2, "get tea --context ann;black;green;"),
        ("disk-repair", 3, "--count --addr n1;40;"),
        ("handover", 3, "--addr n4;kv: the eventual keyspace has no value … from n4"),
        ("lifetimes", 2, "get tea;green;"),
        ("lifetimes", 3, "get tea;kv: the eventual keyspace has no value"),
        ("live-settings", 2, "--addr n2;write_quorum = 3"),
        ("live-settings", 4, "the write needs 3 … black --addr n2;on 2 of 3 disks"),
        ("quorums", 2, "--quorum 2 --addr n1;on 2 of 3 disks … --quorum 2 --addr n1;black;"),
        ("quorums", 3, "the write needs 3 … the read needs 3"),
        ("replacing-nodes", 3, "--count --addr n6;100;kv get tea --addr n6;black;"),
        ("scans", 2, "--addr n1;tea\tgreen;rice\tbrown;jam\tplum;3 keys;"),
        ("scans", 3, "--addr n5;rice\tbrown;jam\tplum;2 keys;"),
    ] {
        let printed = at_caption(demo, caption).overview().printed;
        let screen: String = printed.iter().map(|line| format!("{};", line.text)).collect();
        assert_has(&screen, answers);
    }
}

#[test]
#[ignore = "slow"]
fn the_read_of_a_restored_key_is_not_counted_as_stale() {
    let samples = at_caption("backups", 4).overview().samples;
    let reads: u64 = samples.iter().map(|sample| sample.reads).sum();
    let stale: u64 = samples.iter().map(|sample| sample.stale).sum();

    assert_eq!((reads, stale), (1, 0));
}

#[test]
#[ignore = "slow"]
fn each_server_has_both_values_of_a_batch_or_neither() {
    let values_at = |caption| -> Vec<String> {
        let servers = at_caption("batches", caption).look().picture.servers;
        let values_of = |server: &Server| {
            let values: Vec<&str> = server.chips.iter().map(|word| word.text.as_str()).collect();
            values.join(", ")
        };
        servers.iter().map(values_of).collect()
    };
    let first = "{c}item: jam, {c}price: 2";
    let second = "{c}item: tea, {c}price: 5";

    assert_eq!(values_at(2), [first, first, first]);
    assert_eq!(values_at(3), [second, first, first]);
}

#[test]
#[ignore = "slow"]
fn the_servers_have_the_shares_that_the_captions_name() {
    for (demo, caption, members, share) in [
        ("stable-hashing", 2, &[1, 2, 3, 4, 5, 6, 7, 8][..], 250),
        ("balance", 2, &[1, 2, 3, 4, 5], 180),
        ("balance", 3, &[1, 3, 4, 5], 225),
        ("replication", 2, &[1, 2, 3, 4, 5], 100),
    ] {
        let servers = at_caption(demo, caption).look().picture.servers;
        for member in members {
            let keys = servers[member - 1].stats.as_ref().unwrap().keys;
            assert!(keys.abs_diff(share) <= share / 8, "{demo}: n{member} has {keys} keys");
        }
    }
}
