//! Imports, restores and transactions change no key on its way in, replace nothing unasked, and report what they did.

use std::collections::BTreeMap;
use std::fs;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use kv_core::primitives::rng::Rng;
use kv_tests::{Execute, NodeProcess, Ran, assert_contains};
use serde_json::{Value, json};

use super::{JsonRun, json_command, kv};

const KEYSPACES: [&str; 3] = ["eventual", "causal", "strong"];

fn run(node: &NodeProcess, line: &str) -> Ran {
    node.kv(&line.split(' ').collect::<Vec<_>>())
}

fn import_pipe(node: &NodeProcess, options: &str, lines: &str) -> Ran {
    let words: Vec<&str> = ["import"].into_iter().chain(options.split_whitespace()).collect();
    node.command(&words).run_with(lines)
}

fn import_file(node: &NodeProcess, options: &str, lines: &str) -> Ran {
    let file = node.folder().join("lines");
    fs::write(&file, lines).unwrap();
    import_pipe(node, &format!("{options} {}", file.display()), "")
}

fn line(key: &str, value: &str) -> String {
    format!("{}\n", json!({ "key": key, "value": value }))
}

fn contents(node: &NodeProcess, keyspace: &str) -> BTreeMap<String, String> {
    let lines = run(node, &format!("scan --keyspace {keyspace}")).ok();
    let pairs = lines.lines().map(|line| line.split_once('\t').unwrap());
    pairs.map(|(key, value)| (key.into(), value.into())).collect()
}

#[test]
#[ignore = "slow"]
fn an_import_replaces_a_value_only_with_consent() {
    let node = NodeProcess::single(&[]);
    for keyspace in KEYSPACES {
        let options = format!("--keyspace {keyspace}");
        import_pipe(&node, &options, &line("old", "mine")).ok();
        let before = contents(&node, keyspace);

        let lines = line("first", "v") + &line("old", "theirs") + &line("last", "v");
        import_file(&node, &options, &lines).says(2, &format!("1 key, such as {keyspace}/old"));
        import_pipe(&node, &options, r#"{"key": "old", "deleted": true}"#).says(2, "--yes");
        assert_eq!(contents(&node, keyspace), before);

        import_pipe(&node, &options, &lines).says(10, "line 2 would replace");
        assert_eq!(Vec::from_iter(contents(&node, keyspace).into_values()), ["v", "mine"]);

        import_pipe(&node, &format!("{options} --yes"), &lines).ok();
        import_file(&node, &options, &lines).says(0, "imported 3 keys");
        assert_eq!(contents(&node, keyspace)["old"], "theirs");
    }
}

#[test]
#[ignore = "slow"]
fn the_last_line_of_a_key_decides_and_the_key_counts_once() {
    let node = NodeProcess::single(&[]);
    let lines_with = |key: &str, others: usize| {
        let between: String = (0..others).map(|number| line(&number.to_string(), "v")).collect();
        line(key, "first") + &between + &line(key, "last")
    };

    // In the file, the two lines are in different chunks.
    let file = lines_with("file", 5_000);
    let pipe = lines_with("pipe", 1);
    for _ in 0..2 {
        import_file(&node, "--keyspace strong", &file).says(0, "imported 5,001 keys");
        import_pipe(&node, "--keyspace strong", &pipe).says(0, "imported 2 keys");
    }

    let revision = run(&node, "history").ok();
    for key in ["file", "pipe"] {
        let changes = line(key, "last") + &line(key, "other") + &line(key, "another");
        import_file(&node, "--keyspace strong", &changes).says(2, "the values of 1 key,");
        assert_eq!(run(&node, &format!("get {key} --keyspace strong")).ok(), "last");
    }
    assert_eq!(run(&node, "history").ok(), revision);

    let changes = line("pipe", "other") + &line("pipe", "another");
    import_pipe(&node, "--keyspace strong", &changes).says(2, "line 2 would replace");

    // An overruled value never appears, not even for a moment.
    let written: Value = run(&node, "get file --keyspace strong --json").ok().parse().unwrap();
    assert_eq!(written["version"], 2);
}

/// The imports are large enough for listings, and the store grows until its keyspaces and prefixes have too many keys
/// for one.
#[test]
#[ignore = "slow"]
fn random_imports_stop_exactly_if_they_would_replace_a_value() {
    let node = NodeProcess::single(&[]);
    for (seed, keyspace) in (1..).zip(KEYSPACES) {
        let mut random = Rng::new(seed);
        let mut model = BTreeMap::<String, String>::new();
        for round in 0..12 {
            let prefixes = ["a/", "a/b/", "c", &format!("round{round}/")];
            let mut records = Vec::new();
            for _ in 0..[5, 100, 1_300][round % 3] {
                let key = format!("{}{}", prefixes[random.below(4) as usize], random.below(5_000));
                let value = model.get(&key).cloned().unwrap_or_else(|| random.any().to_string());
                records.push((key, value));
            }

            let conflict = model.keys().nth(random.below(2 * model.len() as u64 + 1) as usize);
            // A later line would overrule the conflict.
            records.retain(|(key, _)| Some(key) != conflict);
            let position = random.below(records.len() as u64) as usize;
            let is_file = round % 2 == 0;
            let mut written = records.len();
            if let Some(key) = conflict {
                records.insert(position, (key.clone(), "other".into()));
                written = if is_file { 0 } else { position };
            }
            let code = match conflict {
                None => 0,
                Some(_) if written == 0 => 2,
                Some(_) => 10,
            };

            let lines: String = records.iter().map(|(key, value)| line(key, value)).collect();
            let import = if is_file { import_file } else { import_pipe };
            import(&node, &format!("--keyspace {keyspace}"), &lines).exits(code);
            model.extend(records.into_iter().take(written));
            assert!(contents(&node, keyspace) == model, "{keyspace}, round {round}");
        }
    }
}

#[test]
#[ignore = "slow"]
fn an_import_into_an_empty_range_reads_no_key() {
    let node = NodeProcess::single(&[]);
    let lines = |prefix: &str| -> String {
        (0..3_000).map(|number| line(&format!("{prefix}{number}"), "v")).collect()
    };
    let relay = super::lost_responses::Relay::start(&node.address, "/keys/");
    for keyspace in KEYSPACES {
        for prefix in ["app/one/", "app/two/"] {
            let options = format!("--keyspace {keyspace} --addr {}", relay.address);
            import_pipe(&node, &options, &lines(prefix)).ok();
        }
    }
    assert_eq!(relay.lost(), 0);
}

#[test]
#[ignore = "slow"]
fn siblings_that_do_not_fit_leave_their_key_unchanged() {
    let node = NodeProcess::single(&[]);
    run(&node, "put cart mine").ok();
    let large = "x".repeat(5 << 20);
    let many = Vec::from_iter((0..101).map(|number| number.to_string()));
    let record = |values: &[String]| {
        let siblings: Value = values.iter().map(|value| json!({ "value": value })).collect();
        json!({ "key": "cart", "siblings": siblings }).to_string()
    };

    for values in [&many[..], &[large.clone(), large + "y"]] {
        let file = node.folder().join("lines");
        fs::write(&file, record(values)).unwrap();
        let mut import = json_command(&node.address, "import --yes");
        JsonRun::of(import.arg(&file)).failed(2, "usage", "unchanged");
        assert_eq!(run(&node, "get cart").ok(), "mine");
    }

    // The node checks, too, for other programs, and for users who may not read the settings.
    let put = |(index, value)| json!({ "action": "put", "key": "cart", "value_base64": STANDARD.encode(value), "sibling": index > 0 });
    let body = json!({ "operations": many.iter().enumerate().map(put).collect::<Value>() });
    let failures = &node.post_json("/v1/eventual/import", &body).expect(200).json()["failures"];
    assert!(
        failures[0]["operation"] == 0 && failures[0]["code"] == "too_many_siblings",
        "{failures}"
    );
    assert_eq!(run(&node, "get cart").ok(), "mine");

    import_pipe(&node, "--yes", &record(&many[..100])).ok();
    assert_eq!(run(&node, "get cart").exits(6).out.lines().count(), 100);
}

#[test]
#[ignore = "slow"]
fn a_restore_into_a_cluster_with_keys_says_what_it_would_do_and_asks() {
    let [node, empty] = [(); 2].map(|()| NodeProcess::single(&[]));
    for keyspace in KEYSPACES {
        let lines = line("changed", "old") + &line("deleted", "old") + &line("same", "old");
        import_pipe(&node, &format!("--keyspace {keyspace}"), &lines).ok();
    }
    let backup = node.folder().join("backup").display().to_string();
    run(&node, &format!("backup {backup}")).ok();
    let saved = KEYSPACES.map(|keyspace| contents(&node, keyspace));

    for keyspace in KEYSPACES {
        run(&node, &format!("put changed new --keyspace {keyspace}")).ok();
        run(&node, &format!("delete deleted --keyspace {keyspace}")).ok();
    }
    let changed = KEYSPACES.map(|keyspace| contents(&node, keyspace));
    let message = run(&node, &format!("restore {backup}")).message(2);
    for part in ["replace the values of 3 keys", "write 3 keys that the cluster lacks", "--yes"] {
        assert_contains(&message, part);
    }
    assert_eq!(KEYSPACES.map(|keyspace| contents(&node, keyspace)), changed);

    run(&node, &format!("restore {backup} --yes")).ok();
    assert_eq!(KEYSPACES.map(|keyspace| contents(&node, keyspace)), saved);

    let token = node.folder().join("token").display().to_string();
    run(&node, "auth role reader --read eventual/").ok();
    node.command(&["auth", "user", "ann", "--role", "reader", "--password"])
        .run_with("correct horse battery")
        .ok();
    node.command(&["auth", "login", "ann", &token]).run_with("correct horse battery").ok();
    run(&node, &format!("restore {backup} --yes --token-file {token}")).exits(7);

    run(&empty, &format!("restore {backup}")).ok();
    let revision = run(&empty, "history").ok();
    run(&empty, &format!("restore {backup}")).says(2, "would lose its history");
    assert_eq!(run(&empty, "history").ok(), revision);
}

#[test]
#[ignore = "slow"]
fn a_restore_that_fails_after_skipping_revisions_is_partly_done() {
    let [from, to] = [(); 2].map(|()| NodeProcess::single(&[]));
    run(&from, "put k v").ok();
    let backup = from.folder().join("backup").display().to_string();
    run(&from, &format!("backup {backup}")).ok();

    // The relay makes the path of the import unknown to the node.
    let relay = kv_native::local::relay::start(&to.address, Default::default(), |_, chunk| {
        if chunk.starts_with(b"POST /v1/eventual/import") {
            chunk[6] = b'x';
        }
        std::ops::ControlFlow::Continue(())
    });
    kv(&relay.unwrap(), &format!("restore {backup}")).failed(10, "unknown_path", "partial");
    assert!(to.status().causal.unwrap().shards.is_empty(), "looking for keys has formed shards");
}

#[test]
#[ignore = "slow"]
fn a_transaction_takes_and_prints_keys_as_they_are() {
    let node = NodeProcess::single(&[]);
    run(&node, "put url/a%20b one --keyspace strong").ok();
    let transaction = json!({
        "if": [{ "key": "url/a%20b", "version": 1 }],
        "then": [
            { "put": { "key": "100%", "value": "two" } },
            { "put": { "key_base64": "/w==", "value": "three" } },
            { "get": { "start": "100%", "end_base64": "//8=" } },
        ],
    });

    let outcome: Value =
        node.command(&["txn"]).run_with(&transaction.to_string()).ok().parse().unwrap();
    let records = &outcome["results"][2]["records"];
    let keys = [&records[0]["key"], &records[1]["key"], &records[2]["key_base64"]];
    assert_eq!(keys, ["100%", "url/a%20b", "/w=="]);
    assert_eq!(run(&node, "get 100% --keyspace strong").ok(), "two");
}

#[test]
#[ignore = "slow"]
fn an_export_returns_to_its_keyspace_unless_the_import_names_another() {
    let [from, to] = [(); 2].map(|()| NodeProcess::single(&[]));
    for keyspace in KEYSPACES {
        run(&from, &format!("put {keyspace}%20key v --keyspace {keyspace}")).ok();
        let lines = run(&from, &format!("export --keyspace {keyspace}")).ok();
        to.command(&["import"]).env("KV_KEYSPACE", "eventual").run_with(&lines).says(0, keyspace);
    }
    for keyspace in KEYSPACES {
        assert_eq!(contents(&to, keyspace), contents(&from, keyspace));
    }

    let of_release_5 = r#"{"created":1,"key":"old","revision":1,"value":"v","version":1}"#;
    import_pipe(&to, "", of_release_5).says(0, "into strong");
    import_pipe(&to, "", &line("old", "v")).says(0, "into eventual");
    let lines = run(&from, "export --keyspace strong").ok();
    import_pipe(&to, "--keyspace causal", &lines).says(0, "into causal");
}

#[test]
#[ignore = "slow"]
fn the_records_of_an_http_scan_are_not_imported_under_encoded_keys() {
    let [from, to] = [(); 2].map(|()| NodeProcess::single(&[]));
    for keyspace in KEYSPACES {
        run(&from, &format!("put app/color blue --keyspace {keyspace}")).ok();
        let page = from.get(&format!("/v1/{keyspace}/keys")).json();
        let record = page["records"][0].to_string();

        let options = format!("--keyspace {keyspace}");
        import_pipe(&to, &options, &record).says(2, "--keys percent-encoded");
        import_pipe(&to, &format!("{options} --keys percent-encoded"), &record).ok();
        assert_eq!(contents(&to, keyspace), contents(&from, keyspace));
        import_pipe(&to, &format!("{options} --keys literal"), &record).ok();
        assert_eq!(contents(&to, keyspace)["app%2Fcolor"], "blue");
    }
}

#[test]
#[ignore = "slow"]
fn a_binary_value_does_not_make_a_record_of_the_api_pass_for_an_export() {
    let [from, to] = [(); 2].map(|()| NodeProcess::single(&[]));
    for keyspace in ["eventual", "causal"] {
        let options = format!("--keyspace {keyspace}");
        for key in ["app%2Flogo", "logo"] {
            from.put(&format!("/v1/{keyspace}/keys/{key}"), b"\xff").expect(200);
        }
        let page = from.get(&format!("/v1/{keyspace}/keys")).json();
        let records = page["records"].as_array().unwrap().iter();
        let records: String = records.map(|record| format!("{record}\n")).collect();

        import_file(&to, &options, &records).says(2, "--keys percent-encoded");
        assert!(contents(&to, keyspace).is_empty());
        assert_contains(&import_pipe(&to, &options, &records).err, "--keys percent-encoded");
        import_file(&to, &format!("{options} --keys percent-encoded"), &records).ok();
        assert_eq!(contents(&to, keyspace), contents(&from, keyspace));
    }

    // In an export of release 0.5.0, the other lines show that the key is literal.
    let doubtful = "{\"key\":\"a%20b\",\"value_base64\":\"/w==\"}\n";
    let text = line("text", "v");
    let done = "kv: imported 2 keys into strong\n";
    assert_eq!(import_file(&to, "--keyspace strong", &format!("{doubtful}{text}")).err, done);
    assert_eq!(import_pipe(&to, "--keyspace strong", &format!("{text}{doubtful}")).err, done);
    import_pipe(&to, "--keyspace strong --keys literal", doubtful).ok();
    assert_eq!(Vec::from_iter(contents(&to, "strong").into_keys()), ["a%20b", "text"]);
}
