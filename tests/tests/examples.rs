//! The programs in `examples`, while nodes are killed, and the examples in the READMEs and the manual.
//!
//! `tests/browser/examples.test.js` runs the web pages.

use std::collections::BTreeSet;
use std::process::Command;
use std::time::Duration;
use std::{fs, thread};

use kv_client::{Bytes, Update};
use kv_native::local::{Log, Process, Signal};
use kv_tests::{
    Cluster, Execute, assert_contains, eventually, send_signal, wait_for, wait_for_text,
};

use crate::clients::{addresses, kill_each, python_with_client};
use crate::manual;

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");
const NAMES: [&str; 4] = ["cart", "comments", "flags", "election"];
const README: &str = include_str!("../../README.md");
/// The nodes of `cargo xtask play`. Tests replace them with nodes on free ports.
const PLAY_ADDRESSES: &str = "127.0.0.1:7101,127.0.0.1:7102,127.0.0.1:7103";

/// The code in a document's first block of a language.
fn first_block<'a>(document: &'a str, language: &str) -> &'a str {
    let (_, rest) = document.split_once(&format!("```{language}\n")).unwrap();
    let (code, _) = rest.split_once("```").unwrap();
    code
}

/// Runs a module in the folder of the JavaScript client, where Node.js finds `kv-client`. Returns its output.
fn run_javascript(program: &str) -> String {
    let mut node = Command::new("node");
    node.current_dir(format!("{ROOT}/clients/javascript"));
    node.args(["--input-type=module", "--eval", program]).run().ok()
}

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
    let all = addresses(&cluster);
    let comments = Vec::from_iter((0..30).map(|number| format!("{number}\n")));
    let mut write = example("comments", &[&all]);
    write.args(comments.iter().map(|comment| comment.trim()));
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
#[ignore = "needs Python"]
fn the_transaction_in_the_manual_succeeds_once() {
    let cluster = Cluster::start(1);
    let mut blocks = include_str!("../../docs/clients.md").split("```python\n");
    let (block, _) =
        blocks.find(|block| block.starts_with("strong.update")).unwrap().split_once("```").unwrap();
    let program = format!(
        "from kv_client import Client, Compare, Step\nstrong = Client('{}').strong()\n{block}",
        addresses(&cluster)
    );
    for printed in ["", "ann has an id already\n"] {
        assert_eq!(python_with_client().args(["-c", &program]).run().ok(), printed);
    }
    assert_eq!(cluster.nodes[0].get("/v1/strong/keys/visits").text(), "2");
}

#[test]
#[ignore = "needs Python"]
fn the_python_client_installs_and_runs_as_its_readme_says() {
    let cluster = Cluster::start(3);
    let readme = include_str!("../../clients/python/README.md");
    let install = readme.split('`').find(|code| code.starts_with("pip install")).unwrap();
    assert_contains(include_str!("../../docs/clients.md"), install);

    let packages = cluster.folder.path().join("packages");
    let mut pip = python_with_client();
    // The environment of the tests has the dependencies, so pip needs no network.
    pip.arg("-m").args(install.split(' ')).args(["--no-build-isolation", "--no-deps", "--target"]);
    pip.arg(&packages).current_dir(ROOT).run().ok();

    let program = first_block(readme, "python").replace(PLAY_ADDRESSES, &addresses(&cluster));
    let mut python = python_with_client();
    python.env("PYTHONPATH", &packages).args(["-c", &program]);
    assert_eq!(python.run().ok(), "b'milk'\n");
}

#[test]
#[ignore = "the quick tier runs the same commands in the tutorial"]
fn the_curl_commands_in_the_readme_print_what_it_shows() {
    let commands = first_block(README, "console");
    manual::follow("", &format!("```console\n{commands}```"));
}

#[test]
#[ignore = "needs the JavaScript client"]
fn the_javascript_in_the_readme_counts_on_simulated_and_real_nodes() {
    let simulated = first_block(README, "js");
    assert_contains(simulated, "// 3");
    assert_eq!(run_javascript(simulated), "3\n");

    let cluster = Cluster::start(3);
    let simulate = simulated.lines().find(|line| line.starts_with("const kv = ")).unwrap();
    let connect = simulated.lines().find_map(|line| line.strip_prefix("// For real nodes: "));
    let real = simulated.replace(simulate, connect.unwrap());
    let real = real.replace(PLAY_ADDRESSES, &addresses(&cluster));

    assert_eq!(run_javascript(&real), "3\n");
    assert_eq!(cluster.nodes[0].get("/v1/strong/keys/visits").text(), "3");
}

#[test]
#[ignore = "the quick tier has other tests of the client"]
fn the_rust_in_the_manual_works() -> kv_client::Result<()> {
    let cluster = Cluster::start(3);
    let addresses = &addresses(&cluster);
    let kv = kv_client::Client::new(addresses)?; // such as "127.0.0.1:7101,127.0.0.1:7102"

    let add_milk = |siblings: &[Bytes]| {
        let items = siblings.iter().flat_map(|sibling| sibling.split(|&byte| byte == b','));
        let items = BTreeSet::from_iter(items.chain([&b"milk"[..]]));
        Update::Put(Vec::from_iter(items).join(&b','))
    };
    kv_client::repeat_if_unknown(|| kv.eventual().update("list", add_milk))?;

    let thread = kv.causal();
    thread.put("{thread}/1", "Is anybody here?")?;
    let comments = thread.scan("{thread}/").collect::<Result<Vec<_>, _>>()?;

    let lifetime = Duration::from_secs(5);
    let wait = Duration::from_secs(60);
    if let Some(lock) = kv.strong().lock("{job}/leader", lifetime, wait)? {
        lock.put("{job}/report", "ann")?;
        lock.release()?; // Fails if the lock was lost.
    }

    let mut events = kv.strong().watch_with_current("{job}/report")?;
    let current = events.next().transpose()?;

    assert_eq!(cluster.nodes[1].get("/v1/eventual/keys/list").text(), "milk");
    assert_eq!((comments.len(), current.unwrap().records.len()), (1, 1));
    Ok(())
}

#[test]
fn the_manual_shows_the_examples_as_they_are() {
    let read = |path: &str| fs::read_to_string(format!("{ROOT}/{path}")).unwrap();
    let blocks = README.split("```").skip(1).step_by(2);
    let languages: Vec<&str> = blocks
        .filter(|block| !block.lines().skip(1).all(|line| line.starts_with("cargo xtask ")))
        .filter_map(|block| block.lines().next())
        .collect();
    assert_eq!(languages, ["console", "js"], "tests run only these blocks of the README");

    for name in NAMES {
        let example = read(&format!("examples/{name}.py"));
        let (_, core) = example.split_once("sys.exit(").unwrap().1.split_once("\n\n").unwrap();
        assert_contains(&read("docs/clients.md"), &core.replace("\n\n\n", "\n\n"));
    }
}
