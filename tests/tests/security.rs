//! Access to a node by other programs, other machines, and other users of the same machine.

mod checksums;
#[cfg(target_os = "linux")]
mod recipes;
mod text_files;

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use kv_tests::{
    Cluster, Execute, NodeProcess, assert_contains, call, command, command_of, eventually, kv_path,
    new_secret, python, wait_for, wait_for_text, wait_until,
};
use serde_json::Value;
use tempfile::TempDir;

/// Starts three nodes with the same secret, each with its own copy of the file.
fn secured() -> (Cluster, TempDir) {
    let folder = tempfile::tempdir().unwrap();
    let secret = new_secret(folder.path(), "secret");
    let cluster = Cluster::start_each(3, |_, node| {
        let copy = folder.path().join(&node.name);
        fs::copy(&secret, &copy).unwrap();
        node.add_arguments(&["--secret-file", copy.to_str().unwrap()])
    });
    (cluster, folder)
}

/// The ids of the secrets that a node's links use, and of those that it accepts.
fn keys(node: &NodeProcess) -> (Vec<Value>, Vec<Value>) {
    let status = node.get("/v1/status").expect(200).json();
    let key = |peer: &Value| status["server"]["link_keys"][peer["name"].as_str().unwrap()].clone();
    let links = status["peers"].as_array().unwrap().iter().map(key);
    (links.collect(), status["server"]["keys"].as_array().unwrap().clone())
}

#[test]
#[ignore = "slow"]
fn links_without_the_cluster_secret_are_refused() {
    let (cluster, folder) = secured();
    cluster.nodes[0].put("/items/k", br#"{"value":"v"}"#).expect(200);
    assert_eq!(cluster.nodes[2].get("/items/k").json()["value"], "v");
    let plain = cluster.nodes[0].get("/ws/peer");
    assert_eq!(plain.status, 403, "{}", plain.text());
    assert_contains(&plain.text(), "--secret-file");

    let through = cluster.nodes[0].address.clone();
    let other = new_secret(folder.path(), "other.secret");
    for (name, arguments, expected_error) in [
        ("none", vec!["--join", &through], "refuses links without the cluster secret"),
        (
            "other",
            vec!["--join", &through, "--secret-file", &other],
            "has a different cluster secret",
        ),
    ] {
        let mut outsider = NodeProcess::new(folder.path(), name, &arguments);
        outsider.start();
        outsider.wait_for_log(expected_error);
        outsider.get("/health").says(503, expected_error);
        outsider.get("/ready").says(503, expected_error);
    }
    // The other direction: a member of a cluster with a secret connects to a node without one.
    let unsecured = Cluster::start_separately(1);
    let body = format!("{{\"address\":\"{}\"}}", unsecured.nodes[0].address);
    cluster.nodes[0].post("/v1/members", body.as_bytes()).says(502, "--secret-file");
    assert_contains(&unsecured.nodes[0].log(), "this one has none");
    assert_eq!(cluster.nodes[0].get("/v1/status").json()["cluster"]["members"], 3);
}

#[test]
#[ignore = "slow"]
fn both_sides_say_that_a_member_has_another_secret() {
    let (mut cluster, folder) = secured();
    cluster.nodes[2].kill();
    fs::rename(new_secret(folder.path(), "other"), folder.path().join("n3")).unwrap();
    let member = cluster.nodes[2].start();
    let reason = "has a different cluster secret";
    wait_for_text(reason, || member.get("/ready").text());
    for node in &cluster.nodes {
        wait_for_text(reason, || node.command(&["status"]).run().out);
    }
}

#[test]
#[ignore = "slow"]
fn replacing_the_secret_under_load_loses_no_write() {
    let (cluster, folder) = secured();
    let files = ["n1", "n2", "n3"].map(|name| folder.path().join(name));
    let old = fs::read_to_string(&files[0]).unwrap();
    let new = fs::read_to_string(new_secret(folder.path(), "new")).unwrap();
    let (old_key, new_key) = {
        let (links, accepted) = keys(&cluster.nodes[0]);
        assert_eq!(links, vec![accepted[0].clone(); 2]);
        fs::write(&files[0], format!("{old}{new}")).unwrap();
        eventually("the new secret is read", || match keys(&cluster.nodes[0]).1.as_slice() {
            [old, new] => Ok((old.clone(), new.clone())),
            other => Err(format!("{other:?}")),
        })
    };
    let done = AtomicBool::new(false);
    let written = thread::scope(|scope| {
        let load = scope.spawn(|| {
            let mut written = 0_u32;
            while !done.load(Ordering::Relaxed) {
                let node = &cluster.nodes[written as usize % 3];
                let key = format!("/v1/strong/keys/k{written}");
                // A write may fail, because a change of the secret interrupts links.
                if node.put(&key, b"v").status == 200 {
                    written += 1;
                }
            }
            written
        });
        for text in [format!("{old}{new}"), format!("{new}{old}"), new.clone()] {
            for (file, node) in files.iter().zip(&cluster.nodes) {
                fs::write(file, &text).unwrap();
                let first = if text.starts_with(&old) { &old_key } else { &new_key };
                let count = text.lines().count();
                let find = || keys(node).1;
                wait_until("the secrets are read", find, |accepted| {
                    accepted.len() == count && accepted[0] == *first
                });
            }
        }
        for node in &cluster.nodes {
            wait_for("all links use the new secret", vec![new_key.clone(); 2], || keys(node).0);
        }
        done.store(true, Ordering::Relaxed);
        load.join().unwrap()
    });
    assert!(written > 10, "{written}");
    for number in 0..written {
        let answer = cluster.nodes[0].get(&format!("/v1/strong/keys/k{number}")).is(200);
        assert_eq!(answer.unwrap().body, b"v");
    }
}

#[test]
fn an_unusable_secret_stops_the_start_with_an_error() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("secret");
    let text = path.display().to_string();
    for (secret, mode, expected_error) in
        [("", 0o600, "is empty"), ("hunter2", 0o600, "can be guessed"), ("x", 0o644, "chmod 600")]
    {
        fs::write(&path, secret).unwrap();
        fs::set_permissions(&path, Permissions::from_mode(mode)).unwrap();
        NodeProcess::new(folder.path(), "n", &["--secret-file", &text])
            .fails_to_start()
            .says(2, expected_error);
    }
}

#[test]
fn only_the_owner_can_read_the_data_folder() {
    let node = &NodeProcess::single(&[]);
    node.put("/v1/strong/keys/k", b"v").expect(200);
    let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
    assert_eq!(mode(&node.data), 0o700);
    for entry in fs::read_dir(&node.data).unwrap() {
        let path = entry.unwrap().path();
        assert_eq!(mode(&path) & 0o077, 0, "{}", path.display());
    }
}

#[test]
fn cross_site_requests_are_refused() {
    let node = &NodeProcess::single(&[]);
    let ask = |method, headers: &[(&str, &str)]| {
        let body = (method == "POST").then_some(&b"{\"peer_url\":\"http://127.0.0.1:1\"}"[..]);
        call(method, &node.url("/peers"), headers, body)
    };
    // A cross-site request as in CVE-2018-1098, and a DNS rebinding attack.
    let form = [("origin", "http://evil.example"), ("content-type", "text/plain")];
    assert_eq!(ask("POST", &form).status, 403);
    assert_eq!(ask("GET", &[("host", "evil.example")]).status, 403);
    let answer = ask("GET", &[]);
    assert_eq!(answer.status, 200);
    assert_eq!(answer.header("x-content-type-options"), "nosniff");
    assert_eq!(answer.header("cross-origin-resource-policy"), "same-origin");
}

/// A Python client that trusts only the given certificate.
const HTTPS: &str = r"
import ssl, sys, urllib.request
trust = ssl.create_default_context(cafile=sys.argv[1])
for path in sys.argv[3:]:
    try:
        print(urllib.request.urlopen(sys.argv[2] + path, context=trust, timeout=20).status)
    except urllib.error.HTTPError as error:
        print(error.code)
";

#[test]
#[ignore = "needs Python"]
fn tls_works_and_a_new_certificate_is_loaded() {
    let folder = tempfile::tempdir().unwrap();
    let given = Path::new(env!("CARGO_MANIFEST_DIR")).join("certificates");
    let [chain, key] = ["node.pem", "node.key"].map(|name| folder.path().join(name));
    fs::copy(given.join("expired.pem"), &chain).unwrap();
    fs::copy(given.join("node.key"), &key).unwrap();
    let [chain_text, key_text] = [&chain, &key].map(|path| path.display().to_string());
    let arguments = ["--tls-cert", &chain_text, "--tls-key", &key_text];
    let mut node = NodeProcess::new(folder.path(), "n", &arguments);
    node.start().wait_healthy();
    assert_contains(&node.log(), "has expired");
    fs::copy(given.join("node.pem"), &chain).unwrap();
    let url = format!("https://{}", node.address);
    let output = eventually("clients trust the new certificate", || {
        let mut client = python();
        client.args(["-c", HTTPS]).arg(given.join("node.pem")).arg(&url);
        client.args(["/health", "/ws/peer"]).run().result()
    });
    assert_eq!(output, "200\n403\n", "a valid certificate does not allow a link");
    node.get("/health?serializable=true").expect(200);
    let mut status = command(&["status", "--addr", &url]);
    status.run().says(7, "--ca-file");
    status.arg("--ca-file").arg(given.join("node.pem")).run().prints(0, "1 member,");

    // TLS on a node without a certificate.
    let plain = Cluster::start_separately(1);
    let mut client = python();
    client.args(["-c", HTTPS]).arg(&chain).arg(format!("https://{}", plain.nodes[0].address));
    client.arg("/health").run().result().unwrap_err();
    assert_contains(&plain.nodes[0].log(), "--tls-cert");
}

/// Simulates two machines with network namespaces: this one is 10.77.0.1, and `other` runs a command on
/// 10.77.0.2.
#[cfg(target_os = "linux")]
const TWO_MACHINES: &str = r#"
PATH=$PATH:/usr/sbin:/sbin
ip link set lo up
unshare --net sleep 600 &
other=$!
trap 'kill $other $node 2>/dev/null' EXIT
until [ "$(readlink /proc/$other/ns/net)" != "$(readlink /proc/self/ns/net)" ]; do :; done
ip link add here type veth peer name there netns $other
ip address add 10.77.0.1/24 dev here && ip link set here up
other() { nsenter --target $other --net "$@"; }
other ip address add 10.77.0.2/24 dev there && other ip link set there up && other ip link set lo up
"#;

/// Starts a node on the first machine, and requests its status from both.
#[cfg(target_os = "linux")]
const STATUS_FROM_BOTH: &str = r#"
"$KV" node "$@" --name a --data data > log 2>&1 &
node=$!
until "$KV" status --addr 127.0.0.1:7101 > answer 2>&1; do
  kill -0 $node 2>/dev/null || { echo "not started: $(cat log)"; exit; }
done
echo "here: $("$KV" status --addr 10.77.0.1:7101 2>&1 | head -1)"
echo "there: $(other "$KV" status --addr 10.77.0.1:7101 2>&1 | head -1)"
link='exec 3<>/dev/tcp/10.77.0.1/7101; printf "GET /ws/peer HTTP/1.0\r\n\r\n" >&3; head -1 <&3'
echo "link: $(other bash -c "$link")"
"#;

/// Runs a script on the first machine. Returns the output.
#[cfg(target_os = "linux")]
fn on_two_machines(script: &str, arguments: &[&str], variables: &[(&str, &str)]) -> String {
    let folder = tempfile::tempdir().unwrap();
    let is_root =
        fs::metadata("/proc/self").map(|metadata| std::os::unix::fs::MetadataExt::uid(&metadata));
    let mut unshare = command_of::<&str>(Path::new("unshare"), &[]);
    if !is_root.is_ok_and(|user| user == 0) {
        unshare.args(["--user", "--map-root-user"]);
    }
    unshare.args(["--net", "sh", "-c", &format!("{TWO_MACHINES}{script}"), "sh"]);
    unshare.args(arguments).current_dir(folder.path());
    let output = unshare.env("KV", kv_path()).envs(variables.iter().copied()).run();
    let text = output.out;
    assert!(!text.is_empty(), "{}", output.err);
    text
}

#[test]
#[cfg(target_os = "linux")]
#[ignore = "needs namespaces"]
fn other_machines_are_served_only_if_this_was_configured() {
    let everywhere = ["--listen", "0.0.0.0:7101"];
    let refused = "there: kv: without TLS, this node serves only programs on its own machine";
    let served = "there: node     a at";
    let private = [
        ("DKV_NODE_ID", "a"),
        ("DKV_RPC_PORT", "7101"),
        ("DKV_CLUSTER", "a@10.77.0.1:7101,b@10.77.0.2:7101"),
    ];
    let local =
        [("DKV_NODE_ID", "a"), ("DKV_RPC_PORT", "7101"), ("DKV_CLUSTER", "a@127.0.0.1:7101")];
    for (start, variables, expected) in [
        (&everywhere[..], &[][..], refused),
        (&[], &[("PORT", "7101")], refused),
        (&[], &local, refused),
        (&[], &private, served),
        (&["--listen", "0.0.0.0:7101", "--plain-http-from", "private"], &[], served),
        (&["--listen", "0.0.0.0:7101", "--insecure"], &[], served),
        (
            &["--listen", "0.0.0.0:7101", "--advertise", "203.0.113.1:7101"],
            &[],
            "not started: kv: 203.0.113.1:7101 is on another machine",
        ),
        (
            &["--join", "10.77.0.2:7101"],
            &[],
            "not started: kv: 10.77.0.2:7101 is on another machine",
        ),
    ] {
        let output = on_two_machines(STATUS_FROM_BOTH, start, variables);
        assert!(output.contains(expected), "{start:?} {variables:?}: {output}");
        // An option for clients opens no links.
        let has_links = start.contains(&"--insecure") || variables == private;
        let started = !expected.starts_with("not started");
        assert_eq!(output.contains("here: node     a at"), started, "{start:?}: {output}");
        assert_eq!(output.contains(" 403 "), started && !has_links, "{start:?}: {output}");
    }
}

#[test]
fn mistakes_in_preparing_a_cluster_get_advice() {
    let folder = tempfile::tempdir().unwrap();
    let run = |line: &str| command(&Vec::from_iter(line.split(' '))).current_dir(&folder).run();
    run("init 10.0.0.1 10.0.0.2 10.0.0.3").says(2, "kv init cluster 10.0.0.1 10.0.0.2 10.0.0.3");
    run("init a.example b.example c.example").says(2, "kv init cluster a.example b.example");
    assert_eq!(fs::read_dir(&folder).unwrap().count(), 0);
    run("init ./my.cluster a.example. b.example").says(0, "for a.example, b.example,");
    run("init a b c").says(0, "fewer than three hosts");
    run("status --token-file a/admin.token").says(2, "kv auth login");
    for name in ["admin.password", "cluster.secret"] {
        fs::remove_file(folder.path().join("a").join(name)).unwrap();
        run("init a b c").says(1, &format!("{name} is missing, but the first host has a copy"));
    }
}
