//! The programs in `examples`, while nodes are killed. `tests/browser/origins.test.js` runs the web page.

use std::process::Command;
use std::{fs, thread};

use kv_native::local::{Log, Process, Signal};
use kv_tests::{
    Cluster, Execute, assert_contains, eventually, send_signal, wait_for, wait_for_text,
};

use crate::clients::{addresses, kill_each, python_with_client};

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");
const NAMES: [&str; 4] = ["cart", "comments", "flags", "election"];

fn example(name: &str, arguments: &[&str]) -> Command {
    let mut python = python_with_client();
    python.arg(format!("{ROOT}/examples/{name}.py")).args(arguments);
    python
}

/// Starts an example that runs until the process is dropped.
fn start(cluster: &Cluster, name: &str, arguments: &[&str]) -> (Process, Log) {
    let log = Log(cluster.folder.path().join(format!("{name}{}.log", arguments.concat())));
    let mut command = example(name, &[&addresses(cluster)]);
    (log.capture(command.args(arguments)).and_then(Process::start).unwrap(), log)
}

#[test]
#[ignore = "needs Python"]
fn the_cart_keeps_the_items_of_concurrent_writers() {
    let mut cluster = Cluster::start(3);
    let all = &addresses(&cluster);
    thread::scope(|scope| {
        for item in ["a", "b", "c", "d", "e"] {
            scope.spawn(move || example("cart", &[all, item]).run().ok());
        }
        wait_for_text("cart", || cluster.nodes[0].get("/v1/eventual/keys").text());
        cluster.nodes[0].kill();
    });
    assert_eq!(example("cart", &[all]).run().ok(), "[\"a\", \"b\", \"c\", \"d\", \"e\"]\n");
}

#[test]
#[ignore = "needs Python"]
fn the_comments_keep_their_order() {
    let mut cluster = Cluster::start(3);
    let (all, comments) =
        (addresses(&cluster), Vec::from_iter((0..30).map(|it| format!("{it}\n"))));
    let mut write = example("comments", &[&all]);
    write.args(comments.iter().map(|it| it.trim()));
    let writer = thread::spawn(move || write.run().ok());
    wait_for_text("000003", || cluster.nodes[1].get("/v1/causal/keys").text());
    // The node may have comments that no other one has yet, so the writer may have to wait for it.
    cluster.nodes[0].kill();
    cluster.nodes[0].start();
    assert_eq!(writer.join().unwrap(), comments.concat());
}

#[test]
#[ignore = "needs Python"]
fn the_flags_follow_each_change() {
    let mut cluster = Cluster::start(3);
    let strong = kv_client::Client::new(&addresses(&cluster)).unwrap().strong();
    strong.put("flags/dark", "on").unwrap();
    let (_process, log) = start(&cluster, "flags", &[]);
    let mut expected = "{'flags/dark': 'on'}\n".to_owned();
    wait_for("the current flags", expected.clone(), || log.text());
    kill_each(&mut cluster, |at| {
        strong.put("flags/dark", at.to_string()).unwrap();
        expected += &format!("{{'flags/dark': '{at}'}}\n");
        wait_for("the change", expected.clone(), || log.text());
    });
    strong.delete("flags/dark").unwrap();
    wait_for("the delete", expected + "{}\n", || log.text());
}

#[test]
#[ignore = "needs Python"]
fn the_election_fences_off_a_leader_that_was_paused() {
    let mut cluster = Cluster::start(3);
    let (ann, ann_log) = start(&cluster, "election", &["ann"]);
    wait_for_text("ann leads", || ann_log.text());
    let (_bob, _) = start(&cluster, "election", &["bob"]);
    cluster.nodes[0].kill();
    send_signal(ann.id(), Signal::STOP);
    let report = || cluster.nodes[1].get("/v1/strong/keys/%7Bjob%7D/report");
    wait_for("the other worker leads", "bob", || report().text());
    send_signal(ann.id(), Signal::CONT);
    wait_for_text("is lost", || ann_log.text());
    assert_eq!(eventually("the report is read", || report().is(200)).text(), "bob");
}

#[test]
#[ignore = "needs Python"]
fn the_examples_say_which_arguments_they_need() {
    for name in NAMES {
        example(name, &[]).run().says(1, "HOST:PORT");
    }
}

#[test]
fn the_manual_shows_the_examples_as_they_are() {
    let read = |path: &str| fs::read_to_string(format!("{ROOT}/{path}")).unwrap();
    for name in NAMES {
        let example = read(&format!("examples/{name}.py"));
        let (_, core) = example.split_once("sys.exit(").unwrap().1.split_once("\n\n").unwrap();
        assert_contains(&read("docs/clients.md"), &core.replace("\n\n\n", "\n\n"));
    }
}
