//! Results and errors with `--json`, and their exit codes.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::{fs, io};

use kv_tests::{Cluster, command};
use serde_json::json;

use super::{JsonRun, json_command, kv};

#[test]
fn keys_and_values_keep_their_bytes_in_every_keyspace() {
    let cluster = Cluster::start_separately(1);
    for keyspace in ["eventual", "strong", "causal"] {
        let run = |name, arguments: &[&[u8]]| {
            let mut command = json_command(&cluster.nodes[0].address, name);
            let arguments = arguments.iter().map(|bytes| OsStr::from_bytes(bytes));
            JsonRun::of(command.env("KV_KEYSPACE", keyspace).args(arguments)).done()
        };
        assert!(run("put --receipt", &[b"\xff/", b"\xfe\n"])["receipt"].is_object());
        let read = run("get", &[b"\xff/"]);
        assert!(read["key_base64"] == "/y8=" && read["value_base64"] == "/go=", "{read}");
        assert!(read["key"].is_null() && read["value"].is_null(), "{read}");
        assert_eq!(run("scan", &[b"\xff"]), read);
        run("put", &[b"a/b", "ä\u{9b}\n".as_bytes()]);
        let text = run("scan a", &[]);
        assert!(text["key"] == "a/b" && text["value"] == "ä\u{9b}\n", "{text}");
        run("delete", &[b"\xff/"]);
        assert_eq!(run("scan --count", &[]), json!({ "count": 1 }));
    }
}

#[test]
fn each_outcome_of_a_request_has_its_own_exit_code() {
    let cluster = Cluster::start_separately(1);
    let node = &cluster.nodes[0];
    let run = |line: &str| kv(&node.address, line);
    let revision = run("put --keyspace strong k v").done()["revision"].clone();
    assert_eq!(run("get --keyspace strong k").done()["revision"], revision);
    let unmet =
        run("put --keyspace strong --if-absent k v").failed(5, "condition_failed", "unchanged");
    assert_eq!(unmet["found"], revision);
    run("get").failed(2, "usage", "unchanged");
    run("settings read_quorum 99").failed(2, "invalid_setting", "unchanged");
    run("members remove nobody").failed(4, "member_not_found", "unchanged");
    run("auth login nobody").failed(7, "unauthenticated", "unchanged");

    let large = cluster.folder.path().join("large");
    fs::write(&large, vec![0; 20 << 20]).unwrap();
    let mut put = json_command(&node.address, "put k -");
    put.stdin(fs::File::open(large).unwrap());
    JsonRun::of(&mut put).failed(2, "value_too_large", "unchanged");

    let path = "/v1/eventual/keys/twice";
    let empty = node.get(path);
    for value in [b"x", b"y"] {
        node.call("PUT", path, &[("kv-context", empty.header("kv-context"))], value).expect(200);
    }
    let siblings = run("get twice");
    siblings.failed(6, "siblings", "unchanged");
    let values = json!([{ "value": "y" }, { "value": "x" }]);
    assert_eq!(siblings.results[0]["siblings"], values);
}

#[test]
#[cfg(target_os = "linux")]
fn a_failure_after_a_write_is_not_reported_as_unchanged() {
    let cluster = Cluster::start_separately(1);
    let mut put = json_command(&cluster.nodes[0].address, "put k v");
    put.stdout(fs::File::create("/dev/full").unwrap());
    JsonRun::of(&mut put).failed(10, "partial", "partial");
}

#[test]
fn commands_describe_a_node_and_its_data_folder() {
    let mut cluster = Cluster::start_separately(1);
    let address = cluster.nodes[0].address.clone();
    let data = cluster.nodes[0].data.clone();
    let run = |line: &str| kv(&address, line);
    assert_eq!(run("status").done()["node"]["name"], "n1");
    assert_eq!(run("members").done()["members"][0]["name"], "n1");
    assert_eq!(run("members add localhost:1 --dry-run --weight 1").done()["partitions"], 64);
    assert!(run("settings").done()["settings"][0]["name"].is_string());
    assert_eq!(run("auth user ada").done(), json!({ "user": "ada", "created": true }));
    assert!(run("secret").done()["secret"].is_string());
    run("put k v").done();
    cluster.nodes[0].stop();
    assert_eq!(run(&format!("storage verify {}", data.display())).done()["valid"], true);
    let inspect = format!("storage inspect {}", data.display());
    assert!(run(&inspect).done()["log"]["last_batch"].as_u64() > Some(0));
    assert!(run(&format!("{inspect} --dump")).results.iter().any(|entry| entry["action"] == "put"));
}

#[test]
#[ignore = "slow"]
fn simulations_replays_and_checks_report_their_verdicts() {
    let folder = tempfile::tempdir().unwrap();
    let run = |line: &str| JsonRun::of(json_command("", line).current_dir(&folder));
    let sim = "sim --seeds 1 --rounds 1 --nodes 1 --ops 5";
    let summary = run(sim).done();
    assert!(summary["runs"] == 1 && summary["failed"] == json!([]), "{summary}");
    let trace = run(&format!("{sim} --trace")).results;
    assert!(trace.iter().any(|line| line["type"] == "event" && line["node"] == "n1"));
    assert_eq!(trace.last().unwrap()["events"], summary["events"]);
    let run_of_link = kv_sim::nemesis::run(1, 1).unwrap().run();
    let replayed = run(&format!("replay {}", kv_sim::share_link::encode(&run_of_link))).done();
    assert_eq!(replayed["hash"], format!("{:016x}", run_of_link.hash));

    let read = json!({ "client": 1, "kind": "read", "outcome": "ok", "key": "k", "value": "never written", "call": 1, "return": 2 });
    fs::write(folder.path().join("history"), read.to_string()).unwrap();
    let checked = run("check history");
    checked.failed(11, "violation", "unchanged");
    assert_eq!(checked.results[0]["checks"][0]["lines"], json!([1]));
}

#[test]
fn closed_pipes_cause_no_panic() {
    let cluster = Cluster::start_separately(1);
    for (line, expected) in [
        ("completions bash", 141),
        ("status", 141),
        ("settings --json", 141),
        ("mgmt", 141),
        ("get absent", 4),
        ("--help", 0),
    ] {
        let (_, closed) = io::pipe().unwrap();
        let mut command = command(&line.split(' ').collect::<Vec<_>>());
        command.env("KV_ADDR", &cluster.nodes[0].address);
        let status = command.stdout(closed.try_clone().unwrap()).stderr(closed).status().unwrap();
        assert_eq!(status.code(), Some(expected), "{line}");
    }
}
