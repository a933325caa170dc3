//! The status of a node, and the names of its metrics.

use std::collections::BTreeSet;

use kv_core::model::status::{NodeStatus, RaftRole};
use kv_tests::cluster::Cluster;
use kv_tests::http::call;

/// Dashboards depend on these names, so the manual pins them.
#[test]
fn metrics_have_the_names_types_and_labels_that_the_manual_lists() {
    let cluster = Cluster::start_separately(1);
    cluster.nodes[0].put("/v1/strong/keys/k", b"v").is(200).unwrap();
    assert!(cluster.nodes[0].get("/metrics").header("content-type").starts_with("text/plain"));
    let accept = [("accept", "application/openmetrics-text;version=1.0.0,text/plain;q=0.5")];
    let answer = call("GET", &cluster.nodes[0].url("/metrics"), &accept, None).is(200).unwrap();
    assert!(answer.header("content-type").starts_with("application/openmetrics-text;"));
    let text = answer.text();
    let families = text.strip_suffix("# EOF\n").unwrap().split("# HELP ").skip(1);
    let mut served: Vec<String> = families.map(row_of).collect();
    served.sort();

    let rows = include_str!("../../docs/monitoring.md").lines();
    let rows = rows.skip_while(|line| !line.starts_with("| metric |")).skip(2);
    let listed: Vec<&str> = rows.map_while(|row| Some(row.rsplit_once(" | ")?.0)).collect();
    assert_eq!(served, listed);
}

#[test]
fn the_status_of_a_server_is_that_of_the_core_plus_its_connections() {
    let cluster = Cluster::start_separately(1);
    let node = &cluster.nodes[0];
    node.put("/v1/strong/keys/k", b"v").is(200).unwrap();
    let mut body = node.get("/v1/status").is(200).unwrap().json();
    let status: NodeStatus = serde_json::from_value(body.clone()).unwrap();
    let server = body.as_object_mut().unwrap().remove("server").unwrap();
    assert_eq!(serde_json::to_value(&status).unwrap(), body);

    assert!(server["connections"]["busy"].as_u64() >= Some(1), "this request is open");
    let shard = status.groups.iter().find(|group| group.shard == Some(0)).unwrap();
    assert_eq!((shard.role, shard.leader.as_ref()), (RaftRole::Leader, Some(&status.node.name)));
    assert!(f64::from(status.storage.write_amplification.unwrap()) > 1.0);
    assert_eq!(status.storage.space_amplification, None, "there is no table yet");
}

/// The row of a metric family in the manual, without its meaning.
fn row_of(family: &str) -> String {
    let mut lines = family.lines().skip(1);
    let (_, kind) = lines.next().unwrap().rsplit_once(' ').unwrap();
    let (mut series, mut values) = (BTreeSet::new(), Vec::new());
    for sample in lines {
        let (id, _) = sample.split_once(' ').unwrap();
        let (name, labels) = id.split_once('{').unwrap_or((id, "="));
        let (label, value) = labels.rsplit_once('=').unwrap();
        series.insert((name, label));
        values.push(value.trim_end_matches('}').replace('"', "`"));
    }
    assert_eq!(series.len(), 1, "{family}");
    let (name, label) = series.pop_first().unwrap();
    let label = match label {
        "" => String::new(),
        // The values of these labels depend on the node.
        "group" | "kind" | "level" => format!("`{label}`"),
        _ => format!("`{label}`: {}", values.join(", ")),
    };
    format!("| `{name}` | {kind} | {label}")
}
