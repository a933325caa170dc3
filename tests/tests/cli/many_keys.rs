//! The commands for many keys: scans, watches, deleting a prefix, export and import.

use std::fs;
use std::io::{BufRead, BufReader};
use std::process::Stdio;

use kv_tests::{Cluster, Execute, NodeProcess, Ran, assert_contains};
use serde_json::{Value, json};

const KEYSPACES: [&str; 3] = ["eventual", "causal", "strong"];

fn run(node: &NodeProcess, keyspace: &str, command: &str) -> Ran {
    node.kv(&Vec::from_iter(command.split(' ').chain(["--keyspace", keyspace])))
}

fn import(node: &NodeProcess, keyspace: &str, lines: &str) -> Ran {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, lines).unwrap();
    run(node, keyspace, &format!("import {}", file.path().display()))
}

fn lines_of(keys: impl IntoIterator<Item = impl ToString>) -> String {
    keys.into_iter()
        .map(|key| format!("{}\n", json!({ "key": key.to_string(), "value": "v" })))
        .collect()
}

fn export(node: &NodeProcess, keyspace: &str) -> Vec<Value> {
    let lines = run(node, keyspace, "export").ok();
    let mut records = Vec::from_iter(lines.lines().map(|line| line.parse::<Value>().unwrap()));
    records.sort_by_key(|record| record["key"].as_str().map(str::to_owned));
    records
}

#[test]
#[ignore = "slow"]
fn every_keyspace_lists_and_deletes_a_tree() {
    let cluster = Cluster::start_with(3, &["--shards", "2"]);
    let node = &cluster.nodes[0];
    for keyspace in KEYSPACES {
        let keys = (0..1_500)
            .map(|number| format!("a/b/{number}"))
            .chain(["a/c", "a/d/e", "z"].map(String::from));
        import(node, keyspace, &lines_of(keys)).says(0, "imported 1,503 keys");
        let ok = |command: &str| run(node, keyspace, command).ok();
        assert_eq!(ok("scan a/ --separator /"), "a/b/\na/c\na/d/\n");
        assert_eq!(ok("get a/d --prefix --keys-only"), "a/d/e\n");
        assert_eq!(ok("ls a/ --limit 1200").lines().count(), 1_200);
        run(node, keyspace, "del --prefix ").says(2, "--all");
        run(node, keyspace, "del --prefix a/").says(0, "deleted 1,502 keys").says(0, "one by one");
        assert_eq!(ok("scan"), "z\tv\n");
        run(node, keyspace, "get a/c").says(4, keyspace).says(4, "a/c");
        run(node, keyspace, "del --prefix  --all").says(0, "deleted 1 key from");
    }
    run(node, "causal", "watch").says(2, "kv watch is not supported in the causal keyspace");
    import(node, "strong", &lines_of(["{t}a", "{t}b", "u"])).ok();
    run(node, "strong", "del --prefix {t}").says(0, "deleted 2 keys from strong, atomically");
}

#[test]
#[ignore = "slow"]
fn exports_and_backups_keep_binary_keys_lifetimes_and_siblings() {
    let from = NodeProcess::single(&[]);
    let to = NodeProcess::single(&[]);
    let folder = tempfile::tempdir().unwrap();
    for (file, command) in
        [("a", "set cart milk --ttl 1h"), ("b", "put cart eggs"), ("c", "del cart")]
    {
        run(
            &from,
            "eventual",
            &format!("{command} --context {}", folder.path().join(file).display()),
        )
        .ok();
    }
    let lease = from.kv(&["lease", "grant", "1h"]).ok();
    run(&from, "strong", &format!("put lock me --lease {}", lease.trim())).ok();
    for keyspace in KEYSPACES {
        from.put(&format!("/v1/{keyspace}/keys/%FF%0A"), b"\xfe").expect(200);
        let lines = run(&from, keyspace, "export").ok();
        for _ in 0..2 {
            import(&to, keyspace, &lines).ok();
        }
        assert!(
            export(&to, keyspace)
                .iter()
                .any(|record| record["key_base64"] == "/wo=" && record["value_base64"] == "/g==")
        );
    }
    let lasts_an_hour =
        |record: &Value| (3_000_000..=3_600_000).contains(&record["ttl_ms"].as_u64().unwrap());
    let cart = &export(&to, "eventual")[1];
    let [eggs, milk] = &cart["siblings"].as_array().unwrap()[..] else { panic!("{cart}") };
    assert_eq!(*eggs, json!({ "value": "eggs" }));
    assert!(
        milk["value"] == "milk" && lasts_an_hour(milk) && cart["concurrent_delete"] == true,
        "{cart}"
    );
    assert!(lasts_an_hour(&export(&to, "strong")[1]));

    let backup = folder.path().join("backup");
    let restored = NodeProcess::single(&[]);
    to.kv(&["backup", backup.to_str().unwrap()]).ok();
    restored.kv(&["restore", backup.to_str().unwrap()]).ok();
    let cart = &export(&restored, "eventual")[1];
    assert!(cart["siblings"].as_array().unwrap().len() == 2 && cart["concurrent_delete"] == true);
    run(&restored, "eventual", "scan").says(0, "a concurrent write has deleted cart");

    let context = folder.path().join("merger").display().to_string();
    run(&to, "eventual", &format!("get cart --context {context}")).says(6, "has deleted this key");
    run(&to, "eventual", &format!("put cart both --context {context}")).ok();
    assert_eq!(run(&to, "eventual", "get cart").quiet(), "both");
}

#[test]
#[ignore = "slow"]
fn an_import_into_eventual_writes_the_keys_of_a_partition_together() {
    let node = NodeProcess::single(&[]);
    // Keys with the same tag share a partition.
    let keys = (0..100).map(|number| format!("{{cart}}{number}"));
    import(&node, "eventual", &lines_of(keys)).says(0, "imported 100 keys");

    let dots_of = |number: u32| {
        let read = node.get(&format!("/v1/eventual/keys/%7Bcart%7D{number}?receipt=1")).expect(200);
        let receipt: Value = read.header("kv-receipt").parse().unwrap();
        receipt["dots"][0].as_str().unwrap().to_owned()
    };
    assert_eq!(dots_of(0), dots_of(99));
}

#[test]
#[ignore = "slow"]
fn an_import_names_its_bad_line_and_what_it_has_written() {
    let node = NodeProcess::single(&[]);
    for keyspace in KEYSPACES {
        import(&node, keyspace, "nonsense\n").says(2, "line 1 of").says(2, "0 keys were imported");
        let later_wins = json!({ "key": "a", "value": "last" });
        let lines = format!(
            "{}{later_wins}\n\n{{\"key\": \"c\"}}\n{}",
            lines_of(["a", "b"]),
            lines_of(["d"])
        );
        import(&node, keyspace, &lines).says(2, "line 5 of").says(2, "0 keys were imported");
        assert_eq!(run(&node, keyspace, "scan --count").ok(), "0\n");
        let piped = node.command(&["import", "--keyspace", keyspace]).run_with(&lines);
        piped.says(10, "line 5 of").says(10, "2 keys were imported");
        assert_eq!(run(&node, keyspace, "get a").ok(), "last");
        assert_eq!(run(&node, keyspace, "scan --count").ok(), "2\n");
        for bad_key in ["", &"k".repeat(100_000)] {
            import(&node, keyspace, &lines_of(["e", bad_key])).says(2, "line 2 of");
            run(&node, keyspace, "get e").exits(4);
        }
    }
    import(&node, "causal", r#"{"key": "a", "value": "b", "ttl_ms": 5}"#).says(2, "no lifetimes");
}

#[test]
#[ignore = "slow"]
fn a_watch_shows_what_put_writes() {
    let node = NodeProcess::single(&[]);
    node.kv(&["put", "a", "1"]).ok();
    let mut watch = node.command(&["watch", "--current"]).stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(watch.stdout.take().unwrap()).lines().map(Result::unwrap);
    assert_eq!(lines.next().unwrap(), "put\ta\t1");
    node.kv(&["put", "b/c", "two words"]).ok();
    assert_contains(&lines.next().unwrap(), "put\tb/c\ttwo words");
    watch.kill().unwrap();
    watch.wait().unwrap();
}

#[test]
#[ignore = "slow"]
fn an_export_without_keys_says_that_its_argument_is_a_prefix() {
    let node = NodeProcess::single(&[]);
    assert_eq!(node.kv(&["export"]).message(0), "kv: exported 0 keys from eventual\n");

    node.kv(&["put", "app/color", "blue"]).ok();
    assert_contains(&node.kv(&["export", "keys.jsonl"]).message(0), "kv export > FILE");
    assert_contains(&node.kv(&["export", "app/*"]).message(0), "* is not a wildcard");
    assert_eq!(node.kv(&["export", "app/"]).err, "kv: exported 1 key from eventual\n");
}
