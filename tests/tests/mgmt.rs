//! Tests `kv mgmt`, which runs nodes in the background and sends client requests to them.

#![cfg(target_os = "linux")]

use std::fs;
use std::net::TcpListener;
use std::process::Command;
use std::thread;

use kv_native::local::Signal;
use kv_tests::mgmt::Mgmt;
use kv_tests::terminal::Terminal;
use kv_tests::{
    NodeProcess, assert_contains, call, eventually, free_port, free_ports, send_signal, wait_for,
};

/// Stores a value in `eventual`, which does not need a majority of the nodes.
fn put_item(address: &str, value: &str) {
    let body = format!("{{\"value\":\"{value}\"}}");
    let url = format!("http://{address}/items/foo");
    call("PUT", &url, &[], Some(body.as_bytes())).expect(200);
}

fn serves_item(address: &str, value: &str) {
    eventually(&format!("{address} serves the value"), || {
        let read = call("GET", &format!("http://{address}/items/foo"), &[], None).is(200)?.json();
        if read["value"] == value { Ok(()) } else { Err(read.to_string()) }
    });
}

fn local(port: u16) -> String {
    format!("127.0.0.1:{port}")
}

/// Starts a node, and two others that join it: one through its address, and the other through the registry.
fn start_three(mgmt: &Mgmt) -> [String; 3] {
    let port = free_ports(3);
    let nodes = [local(port), local(port + 1), local(port + 2)];
    assert!(mgmt.server(&format!("start -h {}", nodes[0])).contains("a cluster of one node"));
    assert_eq!(mgmt.leader(1), nodes[0], "a single node is its own leader");
    let message = mgmt.server(&format!("join -h {}", nodes[0]));
    assert!(message.contains(&nodes[1]) && message.contains("2 nodes"), "{message}");
    let message = mgmt.server(&format!("join -h {}", nodes[2]));
    assert!(message.contains(&nodes[2]) && message.contains("3 nodes"), "{message}");
    mgmt.leader(3);
    nodes
}

#[test]
#[ignore = "slow"]
fn stopped_and_killed_nodes_restart_with_their_data() {
    let mgmt = Mgmt::default();
    let nodes = start_three(&mgmt);
    put_item(&nodes[0], "kept");

    mgmt.server(&format!("kill -h {}", nodes[1]));
    mgmt.server(&format!("stop -h localhost:{}", nodes[2].rsplit_once(':').unwrap().1));
    assert_eq!(mgmt.processes().len(), 1);
    let list = mgmt.list();
    for (node, health) in nodes.iter().zip(["healthy", "down", "down"]) {
        assert_eq!(list[node].health, health, "{list:?}");
    }
    assert_eq!(list[&nodes[1]].role, "-");

    for node in &nodes {
        assert_contains(&mgmt.server(&format!("restart -h {node}")), "in a cluster of 3 nodes");
    }
    assert_eq!(mgmt.processes().len(), 3);
    mgmt.leader(3);
    for node in &nodes {
        serves_item(node, "kept");
    }
    let names = mgmt.list();
    let members = call("GET", &format!("http://{}/v1/members", nodes[1]), &[], None).text();
    assert!(names.values().all(|node| members.contains(&node.name)), "{members}");
}

#[test]
#[ignore = "slow"]
fn any_node_serves_keys_while_a_majority_is_running() {
    let mgmt = Mgmt::default();
    let port = free_ports(3);
    let first = local(port);
    let client =
        |arguments: &str, node: &str| mgmt.ok(&format!("-r client -c {arguments} -h {node}"));
    let refused =
        |arguments: &str, node: &str| mgmt.fails(&format!("-r client -c {arguments} -h {node}"));
    mgmt.server(&format!("start -h {first}"));
    assert_eq!(client("read", &first), "");
    assert_eq!(client("write -k alone -v -1", &first), "written\n");
    assert_eq!(client("read -k alone", &first), "-1\n");
    mgmt.server(&format!("join -h {first}"));
    mgmt.server(&format!("join -h {}", local(port + 2)));
    let first_leader = mgmt.leader(3);
    let nodes: Vec<String> = mgmt.list().into_keys().collect();

    for (number, node) in nodes.iter().enumerate() {
        client(&format!("write -k k/{number} -v old"), node);
        assert_eq!(client(&format!("update -k k/{number} -v v{number}"), node), "updated\n");
        for other in &nodes {
            assert_eq!(client(&format!("read -k k/{number}"), other), format!("v{number}\n"));
        }
    }
    client("write -k gone -v x", &nodes[0]);
    assert_eq!(client("delete -k gone", &nodes[1]), "deleted\n");
    for command in ["read -k gone", "delete -k gone", "update -k gone -v y"] {
        let error = refused(command, &nodes[2]);
        assert!(error.contains("there is no key \"gone\"; nothing was changed"), "{error}");
    }
    let all = "alone\t-1\nk/0\tv0\nk/1\tv1\nk/2\tv2\n";
    for node in &nodes {
        assert_eq!(client("read", node), all);
    }

    mgmt.server(&format!("kill -h {first_leader}"));
    let alive: Vec<&String> = nodes.iter().filter(|node| **node != first_leader).collect();
    let second_leader = mgmt.leader(2);
    assert!(alive.contains(&&second_leader));
    for node in &alive {
        eventually(&format!("{node} accepts writes again"), || {
            mgmt.run(&format!("-r client -c write -k alone -v 2 -h {node}")).result()
        });
    }
    assert_eq!(client("read -k alone", alive[0]), "2\n");

    mgmt.server(&format!("stop -h {}", alive[0]));
    // Each of these waits for its time limit.
    thread::scope(|scope| {
        for command in ["write -k alone -v 3", "delete -k alone", "read -k alone", "read"] {
            let advice = "A majority of the nodes must be running";
            let node = alive[1];
            scope.spawn(move || assert_contains(&refused(command, node), advice));
        }
    });
    assert_contains(&refused("read -k alone", alive[0]), "is not responding");

    mgmt.server(&format!("restart -h {}", alive[0]));
    mgmt.server(&format!("restart -h {first_leader}"));
    mgmt.leader(3);
    for node in &nodes {
        for number in 0..3 {
            assert_eq!(client(&format!("read -k k/{number}"), node), format!("v{number}\n"));
        }
    }
}

#[test]
fn without_arguments_the_commands_are_listed() {
    let mgmt = Mgmt::default();
    let usage = mgmt.ok("");
    for word in
        ["server", "client", "start", "join", "restart", "update", "-h HOST -k KEY -v VALUE"]
    {
        assert_contains(&usage, word);
    }
    assert!(mgmt.ok("--help").contains("-h, --host <HOST:PORT>"));
    assert!(mgmt.list().is_empty());
    assert_eq!(mgmt.run("--nonsense").code, Some(2));
    assert_eq!(mgmt.run("-r server -c stop -h").code, Some(2));
}

#[test]
fn errors_say_what_to_do() {
    let mgmt = Mgmt::default();
    let nowhere = local(free_port());
    let long = "k".repeat(1_025);
    for (arguments, expected) in [
        ("-r server".to_owned(), "-c is missing"),
        ("-c list".into(), "-r is missing"),
        ("-h 127.0.0.1:1".into(), "-r is missing"),
        ("-r root -c list".into(), "server or client"),
        ("-r server -c read".into(), "start, join, stop"),
        ("-r client -c list".into(), "read, write, update, delete"),
        ("-r server -c start".into(), "-h is missing"),
        ("-r client -c read -k a".into(), "-h is missing"),
        ("-r server -c start -h nowhere".into(), "HOST:PORT"),
        ("-r server -c start -h 127.0.0.1:0".into(), "another port"),
        (format!("-r server -c join -h {nowhere}"), "Start a cluster with"),
        (format!("-r server -c stop -h {nowhere}"), "it is empty"),
        (format!("-r server -c kill -h {nowhere}"), "the registry has no node"),
        (format!("-r server -c restart -h {nowhere}"), "the registry has no node"),
        (format!("-r client -c write -h {nowhere} -k a"), "-v is missing"),
        (format!("-r client -c update -h {nowhere} -v a"), "-k is missing"),
        (format!("-r client -c delete -h {nowhere}"), "-k is missing"),
        (format!("-r client -c read -h {nowhere} -k {long}"), "1 to 1024 bytes"),
        (format!("-r client -c read -h {nowhere} -k="), "1 to 1024 bytes"),
        (format!("-r client -c read -h {nowhere}"), "-c list shows which nodes are running"),
        (format!("-r client -c write -h {nowhere} -k a -v b"), "is not responding"),
    ] {
        let error = mgmt.fails(&arguments);
        assert!(error.contains(expected), "{arguments}: {error}");
        assert!(!error.contains("unknown whether"), "nothing was sent: {error}");
    }
    assert!(mgmt.list().is_empty());

    let node = local(free_port());
    mgmt.server(&format!("start -h {node}"));
    for command in ["start", "stop", "restart"] {
        assert_contains(&mgmt.fails(&format!("-r server -c {command} -h {nowhere}x")), "HOST:PORT");
    }
    assert_contains(&mgmt.fails(&format!("-r server -c start -h {node}")), "is already running");
    let error = mgmt.fails(&format!("-r server -c stop -h {nowhere}"));
    assert!(error.contains(&format!("it has {node}")), "{error}");
    mgmt.server(&format!("stop -h {node}"));
    for command in ["stop", "kill"] {
        assert_contains(&mgmt.fails(&format!("-r server -c {command} -h {node}")), "-c restart");
    }
    for command in ["start", "join"] {
        let error = mgmt.fails(&format!("-r server -c {command} -h {node}"));
        assert!(error.contains("-c restart starts"), "{error}");
    }
}

#[test]
#[ignore = "slow"]
fn a_start_on_a_used_port_leaves_no_node_behind() {
    let mgmt = Mgmt::default();
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = taken.local_addr().unwrap();
    let error = mgmt.fails(&format!("-r server -c start -h {address}"));
    assert!(error.contains("stop the program using it"), "{error}");
    assert!(mgmt.list().is_empty());
    assert!(mgmt.processes().is_empty());
}

#[test]
#[ignore = "slow"]
fn a_join_is_refused_if_several_clusters_are_possible() {
    let mgmt = Mgmt::default();
    let port = free_ports(3);
    let [first, second, third] = [port, port + 1, port + 2].map(local);
    mgmt.server(&format!("start -h {first}"));
    mgmt.server(&format!("start -h {second}"));
    assert_contains(&mgmt.fails(&format!("-r server -c join -h {third}")), "2 clusters");
    assert_eq!(mgmt.list().len(), 2);
    assert!(mgmt.server(&format!("join -h {second}")).contains("2 nodes"));
    assert_eq!(mgmt.list().len(), 3);
}

#[test]
#[ignore = "slow"]
fn a_foreign_node_can_be_joined_but_not_stopped() {
    let mgmt = Mgmt::default();
    let folder = tempfile::tempdir().unwrap();
    // The node that joins uses the next port.
    let at = local(free_ports(2));
    let mut foreign = NodeProcess::at(folder.path(), "foreign", &at, &["--listen", &at]);
    foreign.start().wait_healthy();
    assert!(mgmt.server(&format!("join -h {}", foreign.address)).contains("2 nodes"));
    let own: Vec<String> = mgmt.list().into_keys().collect();
    let [own] = own.as_slice() else { panic!("{own:?}") };

    for command in ["stop", "kill", "restart"] {
        let error = mgmt.fails(&format!("-r server -c {command} -h {}", foreign.address));
        assert!(error.contains("has no node"), "{error}");
    }
    // Another node takes over the address.
    let [process] = mgmt.processes()[..] else { panic!("one process") };
    send_signal(process, Signal::KILL);
    // A process loses its command line before it closes its sockets, so only the port tells that it has ended.
    eventually("the node has ended", || TcpListener::bind(own).map_err(|error| error.to_string()));
    let mut other_node = NodeProcess::at(folder.path(), "usurper", own, &["--listen", own]);
    other_node.start().wait_healthy();
    assert_eq!(mgmt.list()[own].health, "down");
    for command in ["stop", "kill"] {
        assert_contains(&mgmt.fails(&format!("-r server -c {command} -h {own}")), "is not running");
    }
    let error = mgmt.fails(&format!("-r server -c restart -h {own}"));
    assert!(error.contains("stop the program using it"), "{error}");
    assert!(other_node.is_running() && foreign.is_running());
    other_node.kill();
    assert!(mgmt.server(&format!("restart -h {own}")).contains("2 nodes"));
}

#[test]
fn concurrent_commands_do_not_interfere() {
    let mgmt = Mgmt::default();
    let port = free_ports(4);
    let apart = [0, 1, 2].map(|add| local(port + add));
    let same = local(port + 3);
    let at_once = |arguments: Vec<String>| -> Vec<bool> {
        thread::scope(|scope| {
            let runs: Vec<_> = arguments
                .iter()
                .map(|line| scope.spawn(|| mgmt.run(line).code == Some(0)))
                .collect();
            runs.into_iter().map(|run| run.join().unwrap()).collect()
        })
    };
    let starts = apart.iter().chain([&same; 3]).map(|at| format!("-r server -c start -h {at}"));
    let succeeded = at_once(starts.collect());
    assert_eq!(succeeded[..3], [true; 3]);
    assert_eq!(
        succeeded[3..].iter().filter(|succeeded| **succeeded).count(),
        1,
        "only one node can start at an address"
    );
    let list = mgmt.list();
    assert_eq!(list.len(), 4, "{list:?}");
    assert!(list.values().all(|node| node.health == "healthy"), "{list:?}");
    assert_eq!(mgmt.processes().len(), 4);

    mgmt.server(&format!("kill -h {same}"));
    at_once([&same; 3].map(|at| format!("-r server -c restart -h {at}")).to_vec());
    wait_for("the node runs only once", 4, || mgmt.processes().len());
    wait_for("the node is healthy", "healthy", || mgmt.list()[&same].health.clone());
}

#[test]
#[ignore = "slow"]
fn nodes_can_be_recovered_after_damage_to_the_registry() {
    let mgmt = Mgmt::default();
    let node = local(free_port());
    mgmt.server(&format!("start -h {node}"));
    put_item(&node, "kept");
    let whole = fs::read(mgmt.registry()).unwrap();
    let damaged = &whole[..whole.len() / 2];
    fs::write(mgmt.registry(), damaged).unwrap();
    for command in ["list".into(), format!("stop -h {node}"), format!("start -h {node}")] {
        let error = mgmt.fails(&format!("-r server -c {command}"));
        let path = fs::canonicalize(mgmt.registry()).unwrap();
        assert!(
            error.contains(path.to_str().unwrap()) && error.contains("move it away"),
            "{error}"
        );
    }
    assert_eq!(fs::read(mgmt.registry()).unwrap(), damaged);

    fs::remove_file(mgmt.registry()).unwrap();
    mgmt.kill_all();
    let other = local(free_port());
    mgmt.server(&format!("start -h {other}"));
    let error = mgmt.fails(&format!("-r server -c join -h {node}"));
    assert!(error.contains("contains the data of an earlier node"), "{error}");
    assert_contains(&mgmt.server(&format!("start -h {node}")), "with its existing data");
    serves_item(&node, "kept");
}

#[test]
#[ignore = "slow"]
fn the_script_founds_a_cluster_beside_a_stopped_node() {
    let mgmt = Mgmt::default();
    let stopped = free_ports(3);
    mgmt.server(&format!("start -h {}", local(stopped)));
    mgmt.server(&format!("stop -h {}", local(stopped)));

    let output = mgmt.script("scripts/cluster-start.sh", &format!("2 {}", stopped + 1)).ok();
    assert_contains(&output, "is running in a cluster of 2 nodes");
    assert_eq!(mgmt.list().values().filter(|node| node.health == "down").count(), 1);
}

#[test]
#[ignore = "slow"]
fn the_scripts_start_and_stop_a_cluster() {
    let mgmt = Mgmt::default();
    let first = free_ports(3);
    for arguments in ["", "0", "101", "x", "3 x", "3 65534"] {
        let message = mgmt.script("scripts/cluster-start.sh", arguments).exits(1).err;
        assert!(message.starts_with("cluster-start: "), "{message}");
    }
    let healthy = |count: usize| {
        let list = mgmt.list();
        assert_eq!(
            list.values().filter(|listed| listed.health == "healthy").count(),
            count,
            "{list:?}"
        );
    };
    let start =
        |count: usize| mgmt.script("scripts/cluster-start.sh", &format!("{count} {first}")).ok();
    start(1);
    healthy(1);
    put_item(&local(first), "kept");
    assert!(start(3).contains("is already running"));
    healthy(3);
    mgmt.script("scripts/cluster-stop.sh", "").ok();
    healthy(0);
    assert!(mgmt.processes().is_empty());
    start(3);
    mgmt.leader(3);
    serves_item(&local(first + 2), "kept");
}

/// The Makefile has fixed ports, so the commands run in namespaces that end with the test.
#[test]
#[ignore = "needs namespaces"]
fn make_stop_ends_what_make_run_has_started_and_nothing_else() {
    const REPOSITORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");
    const WAIT_FOR_PROXY: &str = "until curl -s 127.0.0.1:8080/health; do sleep 0.1; done";
    const COUNT_PROGRAMS: &str = r#"find -L /proc/[0-9]*/exe -samefile "$KV" 2>/dev/null | wc -l"#;

    let folder = tempfile::tempdir().unwrap();
    let mut shell = Command::new("unshare");
    shell.args(["--map-root-user", "--net", "--pid", "--kill-child", "--mount-proc", "sh"]);
    let mut terminal = Terminal::open(&mut shell, folder.path());
    terminal.run(r#"export KV_HOME="$PWD/home" LOG="$PWD/make.log" PATH="$PATH:/usr/sbin:/sbin""#);
    terminal.run(&format!("cd '{REPOSITORY}' && ip link set lo up"));

    // Nothing has run yet.
    terminal.run("make stop");

    for (target, programs) in [("run", "4"), ("run_proxy", "1"), ("run", "4")] {
        terminal.run(&format!(r#"make {target} >"$LOG" 2>&1 & job=$!"#));
        terminal.run(WAIT_FOR_PROXY);
        assert_eq!(terminal.run(COUNT_PROGRAMS), programs, "after make {target}");

        // A second proxy is refused, and leaves the process id of the first in place.
        assert_contains(&terminal.run("! make run_proxy"), "the proxy is already running");

        terminal.run("make stop");
        terminal.run("wait $job");
        assert_eq!(terminal.run(COUNT_PROGRAMS), "0", "after make {target} and make stop");

        terminal.run("make stop");
    }

    // An unrelated process has the id of the last proxy.
    terminal.run("sleep infinity & unrelated=$!");
    terminal.run(r#"echo $unrelated >"$KV_HOME/proxy.pid""#);
    terminal.run("make stop");

    // The exit code 137 shows that the process has lived until this SIGKILL.
    terminal.run("kill -KILL $unrelated");
    terminal.run("wait $unrelated; test $? = 137");
}
