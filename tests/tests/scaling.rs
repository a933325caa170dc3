//! Growing beyond a few nodes: the dormant links of a large cluster, and the manifest for Kubernetes as far as
//! it can be tested without Kubernetes.

use std::fs;

use kv_tests::{
    Cluster, Execute, NodeProcess, eventually, free_address, kv_path, new_secret, python,
    wait_until,
};
use saphyr::{LoadableYamlNode, Yaml};

const MANIFEST: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/kubernetes/kv.yaml");

/// The sum of a metric over all nodes.
fn total(cluster: &Cluster, name: &str) -> u64 {
    let of = |node: &NodeProcess| -> u64 {
        let text = node.get("/metrics").expect(200).text();
        text.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok()).unwrap()
    };
    cluster.nodes.iter().map(of).sum()
}

fn wait_until_dormant(cluster: &Cluster) {
    let count = || ["kv_peers_linked", "kv_links_dormant"].map(|name| total(cluster, name));
    wait_until("all links are up, and many are dormant", count, |&[linked, dormant]| {
        linked == 14 * 13 && dormant >= 20
    });
}

#[test]
fn a_large_cluster_closes_unused_connections_and_opens_them_for_requests() {
    let mut cluster = Cluster::start(14);
    wait_until_dormant(&cluster);
    let opened = total(&cluster, "kv_links_total");
    for (number, node) in cluster.nodes.iter().cycle().take(140).enumerate() {
        let path = format!("/v1/eventual/keys/key{number}?w=3");
        eventually("all owners store the key", || node.put(&path, b"value").is(200));
    }
    assert!(total(&cluster, "kv_links_total") > opened);

    // The others do not notice this crash until they have something to send.
    wait_until_dormant(&cluster);
    cluster.nodes[13].kill();
    for (number, node) in cluster.nodes[..13].iter().cycle().take(260).enumerate() {
        node.put_large(&format!("/v1/eventual/keys/other{number}"), b"value").expect(200);
    }
}

#[test]
fn the_manifest_matches_the_schema_of_kubernetes() {
    let output = python().args(["-m", "kubernetes_validate", "--strict", MANIFEST]).run().ok();
    // An unknown kind causes only a warning.
    assert_eq!(output.matches("passed for").count(), 4, "{output}");
}

#[test]
fn the_command_of_the_pods_founds_a_cluster_that_a_fourth_pod_joins() {
    let documents = Yaml::load_from_str(&fs::read_to_string(MANIFEST).unwrap()).unwrap();
    let container = &documents.last().unwrap()["spec"]["template"]["spec"]["containers"][0];
    let folder = tempfile::tempdir().unwrap();
    let secret = new_secret(folder.path(), "secret");
    let pods = [0, 1, 2, 3].map(|pod| (format!("kv-{pod}"), free_address()));
    let start = |(name, address): &(String, String)| {
        // Replace the names and volumes of the pods with addresses and folders of this machine.
        let volumes = folder.path().join(name);
        fs::create_dir_all(volumes.join("private")).unwrap();
        let mut script = container["args"][0].as_str().unwrap().replace("$KV_NAME", name);
        for (name, address) in &pods {
            script = script.replace(&format!("{name}.kv-nodes:7101"), address);
        }
        let script = script
            .replace("/mnt/secret/cluster", "\"$SECRET\"")
            .replace("/mnt", "\"$VOLUMES\"")
            .replace("exec kv", "exec \"$0\"");
        let mut node = NodeProcess::with_program(kv_path(), folder.path(), name, address);
        node.start_through("sh", &["-ec", &script]);
        let volumes = volumes.display().to_string();
        for (variable, value) in
            [("KV_NAME", name), ("KV_LISTEN", address), ("SECRET", &secret), ("VOLUMES", &volumes)]
        {
            node.set(variable, value);
        }
        node.start();
        node
    };
    let mut cluster = Cluster { nodes: pods.iter().map(start).collect(), folder };
    cluster.wait_settled(4);
    let probe = container["readinessProbe"]["httpGet"]["path"].as_str().unwrap();
    for node in &cluster.nodes {
        eventually("the pod is ready", || node.get(probe).is(200));
        assert_eq!(node.get("/v1/status").json()["cluster"]["partitions"], 256);
        node.get("/ws/peer").is(403).expect("a link needs the secret");
    }
    let administrator = br#"{"password":"correct horse","roles":["root"]}"#;
    cluster.nodes[0].put("/v1/auth/users/ann", administrator).expect(200);
    cluster.nodes[0].put("/v1/auth/enabled", b"true").expect(200);
    for node in &cluster.nodes {
        eventually("a client needs a token", || node.get("/v1/strong/keys/k").is(401));
        eventually("the probe needs none", || node.get(probe).is(200));
    }
}
