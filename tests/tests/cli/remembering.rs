//! What commands remember by themselves: what their user has seen in `causal`, and which cluster their addresses have.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use kv_tests::{
    Cluster, Execute, NodeProcess, Ran, addresses_of, command, eventually, free_ports, new_secret,
};
use tempfile::TempDir;

/// Somebody with a `KV_HOME` of their own.
struct User(TempDir);

impl User {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    fn command(&self, addresses: &str, line: &str) -> Command {
        let mut command = command(&line.split(' ').collect::<Vec<_>>());
        command.env("KV_HOME", self.0.path()).env("KV_ADDR", addresses).current_dir(&self.0);
        command
    }

    fn run(&self, addresses: &str, line: &str) -> Ran {
        self.command(addresses, line).run()
    }

    fn causal(&self, addresses: &str, line: &str) -> Ran {
        self.command(addresses, line).env("KV_KEYSPACE", "causal").run()
    }
}

/// Three nodes whose links can be cut.
struct Sandbox {
    owner: User,
    port: u16,
    nodes: Vec<String>,
}

impl Sandbox {
    fn start() -> Self {
        let port = free_ports(10);
        let nodes = (1..=3).map(|node| format!("127.0.0.1:{}", port + node)).collect();
        let sandbox = Self { owner: User::new(), port, nodes };
        sandbox.control("start").ok();
        sandbox
    }

    fn control(&self, line: &str) -> Ran {
        let mut command = self.owner.command(&self.nodes[0], &format!("sandbox {line}"));
        command.env("KV_SANDBOX_PORT", self.port.to_string()).run()
    }

    /// Gives all nodes the key `k` of `causal` with the value `old`, and cuts n3 off.
    fn leave_n3_behind(&self) {
        for node in &self.nodes {
            self.owner.causal(node, "put k old").ok();
        }
        self.control("cut n3 n1 n2").ok();
    }
}

impl Drop for Sandbox {
    fn drop(&mut self) {
        self.control("stop");
    }
}

#[test]
#[ignore = "slow"]
fn no_command_sees_less_of_causal_than_an_earlier_one() {
    let sandbox = Sandbox::start();
    let [n1, _, n3] = &sandbox.nodes[..] else { unreachable!() };
    sandbox.leave_n3_behind();

    for (line, input) in [
        ("put k new", ""),
        ("get k", ""),
        ("scan", ""),
        ("export --stale", ""),
        ("delete other", ""),
        ("import", r#"{"key": "imported", "value": "v"}"#),
    ] {
        let user = User::new();
        user.command(n1, line).env("KV_KEYSPACE", "causal").run_with(input).ok();

        let read = user.causal(n3, "get k --timeout 200ms");
        if line.ends_with("--stale") {
            assert_eq!(read.ok(), "old");
        } else {
            read.says(8, "--stale reads without them");
        }
        assert_eq!(user.causal(n3, "get k --stale").quiet(), "old");
        assert_eq!(user.causal(n3, "get k --context other").quiet(), "old");

        // With another address, the command finds a node that has what the user has seen.
        if !line.ends_with("--stale") {
            let both = format!("{n3},{n1}");
            assert_eq!(user.causal(&both, "get k --timeout 2s").quiet(), "new");
        }
    }
}

#[test]
#[ignore = "slow"]
fn commands_that_overlap_all_stay_in_the_past() {
    let sandbox = Sandbox::start();
    let [n1, _, n3] = &sandbox.nodes[..] else { unreachable!() };
    sandbox.leave_n3_behind();

    // The import has sent its first records to n3, and so loaded the past, before the put changes that.
    let user = User::new();
    let mut import = user.command(n3, "import --keyspace causal --yes");
    let mut import = import.stdin(std::process::Stdio::piped()).spawn().unwrap();
    let line = |number| format!("{{\"key\": \"key{number}\", \"value\": \"v\"}}\n");
    let lines: String = (0..2_500).map(line).collect();
    std::io::Write::write_all(import.stdin.as_mut().unwrap(), lines.as_bytes()).unwrap();
    eventually("the import has begun", || user.causal(n3, "get key1023 --stale").result());

    // The put has a home of its own, so that n1 can serve it, and its context is then added to the user's.
    let other = User::new();
    other.causal(n1, "put k new").ok();
    let state_of = |user: &User| {
        let mut files = fs::read_dir(user.0.path().join("clusters")).unwrap().flatten();
        files.find(|file| file.file_name().to_string_lossy().starts_with("causal")).unwrap().path()
    };
    let context_of_put = fs::read_to_string(state_of(&other)).unwrap();
    fs::write(state_of(&user), context_of_put).unwrap();
    drop(import.stdin.take());
    assert!(import.wait().unwrap().success());

    // Each side lacks the writes of the other.
    for node in [n1, n3] {
        user.causal(node, "get k --timeout 200ms").says(8, "--stale");
    }
    sandbox.control("heal n3 n1 n2").ok();
    assert_eq!(eventually("n3 catches up", || user.causal(n3, "get k").result()), "new");
    assert_eq!(fs::read_to_string(state_of(&user)).unwrap().lines().count(), 1);

    thread::scope(|scope| {
        for (number, node) in sandbox.nodes.iter().cycle().take(12).enumerate() {
            let user = &user;
            scope.spawn(move || user.causal(node, &format!("put many{number} v")).ok());
        }
    });
    assert_eq!(user.causal(n1, "scan many --count").quiet(), "12\n");
}

#[test]
#[ignore = "slow"]
fn an_export_of_causal_is_complete_or_fails() {
    let sandbox = Sandbox::start();
    let [n1, _, n3] = &sandbox.nodes[..] else { unreachable!() };
    sandbox.leave_n3_behind();
    User::new().causal(n1, "put k new").ok();

    let user = User::new();
    assert_eq!(user.causal(n3, "export").says(8, "--stale").out, "");
    user.causal(n3, "export --stale").prints(0, "old");
    sandbox.control("heal n3 n1 n2").ok();
    user.causal(n3, "export").prints(0, "new");
}

#[test]
#[ignore = "slow"]
fn a_causal_write_says_if_it_has_only_one_copy() {
    let sandbox = Sandbox::start();
    sandbox.leave_n3_behind();
    for line in ["put k lonely", "delete k"] {
        User::new().causal(&sandbox.nodes[2], line).says(0, "only one copy");
    }
}

#[test]
#[ignore = "slow"]
fn the_past_is_harmless_after_a_new_secret_a_new_cluster_or_damage() {
    let folder = tempfile::tempdir().unwrap();
    let secret = new_secret(folder.path(), "secret");
    let mut node = NodeProcess::new(folder.path(), "n1", &["--secret-file", &secret]);
    node.start().wait_healthy();
    let address = node.address.clone();
    let user = User::new();
    let put_and_get = |value: &str| {
        user.causal(&address, &format!("put k {value}")).quiet();
        assert_eq!(user.causal(&address, "get k").quiet(), value);
    };
    put_and_get("first");

    node.stop();
    fs::remove_file(&secret).unwrap();
    new_secret(folder.path(), "secret");
    node.start().wait_healthy();
    put_and_get("new-secret");

    node.stop();
    let elsewhere = tempfile::tempdir().unwrap();
    let mut node = NodeProcess::at(elsewhere.path(), "n1", &address, &["--secret-file", &secret]);
    node.add_arguments(&["--listen", &address]);
    node.start().wait_healthy();
    put_and_get("new-cluster");

    for file in fs::read_dir(user.0.path().join("clusters")).unwrap().flatten() {
        assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
        fs::write(file.path(), "not\u{1} a context").unwrap();
    }
    put_and_get("damaged");

    let without_home =
        |line| user.command(&address, line).env("KV_HOME", Path::new("/dev/null")).run();
    without_home("put k v --keyspace causal").says(0, "KV_HOME");
    without_home("put k v").quiet();
}

#[test]
#[ignore = "slow"]
fn a_lock_has_one_holder_even_if_the_addresses_are_of_two_clusters() {
    const LOCK: &str = "put lock me --keyspace strong --if-absent";
    let mut cluster = Cluster::start_separately(2);
    let both = addresses_of(&cluster.nodes).join(",");
    let [early, late] = [(); 2].map(|()| User::new());
    eventually("both nodes answer in time", || {
        let ran = early.run(&both, "get lock");
        if ran.err.contains("different clusters") { Ok(()) } else { Err(ran.err) }
    });
    early.run(&both, "ready").ok();

    // This user never sees both nodes at once.
    cluster.nodes[1].kill();
    late.run(&both, LOCK).quiet();
    cluster.nodes[0].kill();
    // Either node could return between the question for its cluster and the write.
    early.run(&both, LOCK).says(2, "different clusters");
    cluster.nodes[1].start().wait_healthy();
    for user in [&early, &late] {
        user.run(&both, LOCK).says(2, "is silent, and was last in cluster");
    }
    cluster.nodes[1].get("/v1/strong/keys/lock").expect(404);

    // After a merge, the remembered clusters count no more, even if only one node answers.
    cluster.nodes[0].start().wait_healthy();
    cluster.nodes[0].delete("/v1/strong/keys/lock").expect(200);
    early.run(&both, &format!("members add {}", cluster.nodes[1].address)).ok();
    cluster.wait_settled(2);
    for (user, dead) in [(early, 0), (late, 1)] {
        cluster.nodes[dead].kill();
        user.run(&both, "members").ok();
        cluster.nodes[dead].start().wait_healthy();
    }
}

#[test]
#[ignore = "slow"]
fn a_new_cluster_at_the_same_addresses_is_used_without_a_word() {
    let sandbox = Sandbox::start();
    let all = sandbox.nodes.join(",");
    let user = User::new();
    user.causal(&all, "put k first").ok();

    sandbox.control("start").ok();
    user.causal(&sandbox.nodes[0], "put other v").ok();
    sandbox.control("kill n1").ok();
    user.run(&all, "put k second").quiet();
    user.causal(&all, "get k").says(4, "no value");
}

#[test]
#[ignore = "depends on real time limits"]
fn a_frozen_node_among_the_later_addresses_delays_no_command() {
    let cluster = Cluster::start(3);
    let all = addresses_of(&cluster.nodes).join(",");
    cluster.nodes[2].pause();

    let user = User::new();
    for _ in 0..2 {
        let began = Instant::now();
        user.run(&all, "settings replicas").ok();
        assert!(began.elapsed() < Duration::from_millis(2_900), "{:?}", began.elapsed());
    }
}
