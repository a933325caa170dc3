//! The status, the metrics and the logs of a node, and the reports on a whole cluster.

mod findings;
mod model;
mod prometheus;
mod recording;

use std::collections::BTreeMap;

use kv_core::model::status::{NodeStatus, RaftRole};
use kv_tests::{Cluster, NodeProcess, eventually};

#[test]
#[ignore = "runs many commands"]
fn one_of_a_thing_is_never_in_the_plural() {
    let cluster = Cluster::start(1);
    let node = &cluster.nodes[0];
    node.store("/v1/strong/keys/k", b"v");
    node.kv(&["compact"]).ok();

    let mut text = node.get("/v1/strong/keys?shard=1").text();
    for command in ["status", "members", "upgrade", "settings", "settings write_quorum 1"] {
        let words: Vec<&str> = command.split(' ').collect();
        text += &node.kv(&words).ok();
    }
    text += &node.log();

    let words: Vec<&str> = text.split([' ', '\n', ',', ';', ':']).collect();
    let nouns = ["members", "nodes", "replicas", "shards", "tables", "keys", "records", "versions"];
    for pair in words.windows(2) {
        assert!(pair[0] != "1" || !nouns.contains(&pair[1]), "{pair:?} in:\n{text}");
    }
}

/// Dashboards depend on these names, so the manual pins them.
#[test]
fn the_reference_lists_all_metrics() {
    let cluster = Cluster::start(2);
    cluster.nodes[0].put("/v1/strong/keys/k", b"v").expect(200);
    eventually("n1 leads a group", || {
        let text = cluster.nodes[0].get("/metrics").text();
        if text.contains("follower=\"n2\"") { Ok(()) } else { Err(text) }
    });
    let plain = cluster.nodes[0].get("/metrics");
    assert!(plain.header("content-type").starts_with("text/plain"));
    assert!(plain.text().contains("# TYPE kv_events_total counter\n"), "{}", plain.text());

    let accept = [("accept", "application/openmetrics-text;version=1.0.0,text/plain;q=0.5")];
    let answer = cluster.nodes[0].call("GET", "/metrics", &accept, b"").expect(200);
    assert!(answer.header("content-type").starts_with("application/openmetrics-text;"));
    let text = answer.text();
    let families = text.strip_suffix("# EOF\n").unwrap().split("# HELP ").skip(1);
    let mut served: Vec<String> = families.map(row_of).collect();
    served.sort();

    let head = "# Metrics\n\n\
        Every node serves these at `/metrics`. [Monitor a cluster](../monitoring.md) has alerts and a dashboard.\n\n\
        | metric | type | labels | meaning |\n| --- | --- | --- | --- |\n";
    kv_tests::check_reference("metrics", &(head.to_owned() + &served.concat()));
}

#[test]
fn the_status_of_a_server_is_that_of_the_core_plus_its_connections() {
    let node = &NodeProcess::single(&[]);
    node.put("/v1/strong/keys/k", b"v").expect(200);
    let mut body = node.get("/v1/status").expect(200).json();
    let status: NodeStatus = serde_json::from_value(body.clone()).unwrap();
    let server = body.as_object_mut().unwrap().remove("server").unwrap();
    assert_eq!(serde_json::to_value(&status).unwrap(), body);

    assert!(server["connections"]["busy"].as_u64() >= Some(1), "this request is open");
    let shard = status.groups.iter().find(|group| group.shard == Some(0)).unwrap();
    assert_eq!((shard.role, shard.leader.as_ref()), (RaftRole::Leader, Some(&status.node.name)));
    assert!(f64::from(status.storage.write_amplification.unwrap()) > 1.0);
    assert_eq!(status.storage.space_amplification, None, "there is no table yet");
}

#[test]
fn logs_can_be_json() {
    let cluster = Cluster::start_with(1, &["--log-format", "json"]);
    let log = cluster.nodes[0].log();
    let lines: Vec<serde_json::Value> =
        log.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let founded = lines
        .iter()
        .find(|line| line["message"].as_str().unwrap().starts_with("founded cluster"))
        .unwrap();
    assert!(
        founded["level"] == "INFO" && founded["node"] == "n1" && founded["timestamp"].is_string(),
        "{founded}"
    );
}

/// Waits until a node's report on the cluster contains a text in its diagnosis, and returns the report.
pub(crate) fn report_with(node: &NodeProcess, text: &str) -> serde_json::Value {
    eventually(&format!("{} reports: {text}", node.name), || {
        let report = node.get("/v1/cluster?timeout_ms=2000").is(200)?.json();
        let diagnosis = report["diagnosis"].to_string();
        if diagnosis.contains(text) { Ok(report) } else { Err(diagnosis) }
    })
}

/// The row of a metric family in the manual.
fn row_of(family: &str) -> String {
    let mut lines = family.lines();
    let (_, help) = lines.next().unwrap().split_once(' ').unwrap();
    let (name, kind) = lines.next().unwrap().trim_start_matches("# TYPE ").split_once(' ').unwrap();
    let mut labels: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for pair in
        lines.filter_map(|sample| sample.split(['{', '}']).nth(1)).flat_map(|all| all.split(','))
    {
        let (label, value) = pair.split_once('=').unwrap();
        let values = labels.entry(label).or_default();
        let value = value.replace('"', "`");
        if !values.contains(&value) {
            values.push(value);
        }
    }
    labels.remove("le");
    let labels = labels.into_iter().map(|(label, values)| match label {
        // The values of these labels depend on the node.
        "follower" | "group" | "kind" | "level" | "version" => format!("`{label}`"),
        _ => format!("`{label}`: {}", values.join(", ")),
    });
    let suffix = if kind == "counter" { "_total" } else { "" };
    format!("| `{name}{suffix}` | {kind} | {} | {help} |\n", labels.collect::<Vec<_>>().join("; "))
}
