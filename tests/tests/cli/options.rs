//! Help, completions, and options that cannot take effect.

use std::process::Command;

use kv_tests::{Cluster, Execute, NodeProcess, command, kv_path};

use super::{NOBODY, kv};

#[test]
fn options_that_cannot_take_effect_are_refused_before_anything_is_sent() {
    for (line, option) in [
        ("get k --stale", "--stale"),
        ("get k --keyspace strong --quorum 2", "--quorum"),
        ("get k --keyspace strong --context file", "--context"),
        ("get k --timeout-ms 600001", "--timeout-ms"),
        ("get k --keyspace causal --stale --context file", "--stale"),
        ("put k v --token-file /dev/null", "is empty"),
        ("get k --timeout 601", "--timeout"),
        ("settings history_ms 8MiB", "history_ms"),
        ("get k --addr localhost:1,,localhost:2", "--addr"),
        ("put k v --keyspace causal --ttl 5", "--ttl"),
        ("put k v --if-absent", "--if-absent"),
        ("delete k --if-match 1", "--if-match"),
        ("scan --keyspace strong --local", "--local"),
        ("scan --local --addr localhost:1,localhost:2", "--local"),
        ("members remove a --force --dry-run", "--force"),
        ("sim --seeds 1 --moves --faults crash", "--moves"),
        ("completions bash --json", "--json"),
        ("node --shards 0", "--shards"),
        ("node --tls-cert file", "--tls-key"),
        ("proxy nowhere --log loud", "log level"),
        ("proxy nowhere --allow-host db:7101", "--allow-host"),
    ] {
        command(&line.split(' ').collect::<Vec<_>>()).env("KV_ADDR", NOBODY).run().says(2, option);
    }
}

#[test]
fn harmless_options_that_cannot_take_effect_cause_a_warning() {
    for (line, option) in [
        ("status --ca-file certificates/node.pem", "--ca-file"),
        ("auth login ada --token-file file", "--token-file"),
        ("mgmt -r client -c read -h localhost:1 -v value", "-v"),
    ] {
        let ran = kv(NOBODY, line);
        let warning = ran.messages[0]["warning"].as_str().unwrap_or_default();
        assert!(warning.starts_with(&format!("{option} has no effect")), "{ran:?}");
    }
}

#[test]
fn a_node_warns_about_options_for_a_new_cluster_if_it_already_has_another() {
    let mut cluster = Cluster::start_with(1, &["--shards", "2"]);
    let node = &mut cluster.nodes[0];
    // A node shows its cluster before the founding is on disk. An acknowledged write comes after it in the log.
    node.put("/v1/eventual/keys/k", b"v").expect(200);
    node.kill();
    node.start().wait_healthy();
    node.kill();
    assert!(!node.log().contains("no effect"), "the same options are in force");
    let options = ["--shards", "3", "--partitions", "128", "--join", NOBODY];
    let mut node = NodeProcess::new(cluster.folder.path(), "n1", &options);
    node.start();
    for option in ["--shards 3", "--partitions 128", "--join"] {
        node.wait_for_log(&format!("{option} has no effect"));
    }
}

#[test]
#[ignore = "slow"]
fn options_and_settings_take_the_same_units() {
    let options = ["--idle-timeout", "5m", "--rights-delay", "5m", "--memory", "0.5GiB"];
    let node = NodeProcess::single(&options);
    for (name, text, value) in [
        ("request_timeout_ms", "5s", 5_000),
        ("value_bytes_max", "4MiB", 4 << 20),
        ("move_bytes_per_second", "1MiB/s", 1 << 20),
    ] {
        assert_eq!(kv(&node.address, &format!("settings {name} {text}")).done()["value"], value);
    }
}

#[test]
fn bash_completes_options_and_their_values() {
    let script = r#"eval "$("$0" completions bash)"; COMP_WORDS=(kv get --keyspace st); COMP_CWORD=3
        _kv kv st --keyspace; echo "${COMPREPLY[@]}""#;
    let output = Command::new("bash").args(["-c", script]).arg(kv_path()).run();
    assert_eq!(output.ok(), "strong\n");
}

#[test]
fn the_help_and_the_manual_list_the_same_exit_codes() {
    let help = command(&["put", "--help"]).run().ok();
    let numbers = |text: &str| -> Vec<u8> {
        let lines = text.rsplit_once("Exit codes").unwrap().1.lines();
        lines
            .filter_map(|line| line.trim_start_matches(['|', ' ']).split(' ').next()?.parse().ok())
            .collect()
    };
    assert_eq!(numbers(&help), (0..=13).collect::<Vec<_>>());
    assert_eq!(numbers(include_str!("../../../docs/reference/commands.md")), numbers(&help));
}
