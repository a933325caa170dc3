//! The `causal` keyspace on real nodes: the causal API through curl, the native API, and the container scripts.

#[cfg(target_os = "linux")]
mod containers;
mod keys;
mod shards;

use std::process::Command;

use kv_tests::{Cluster, Execute, NodeProcess, free_address, kv_path, wait_until};
use serde_json::{Value, json};

const VIEW: &str = "/key-value-store-view";

/// Starts nodes that are configured only by the variables of the causal API.
fn start(nodes: usize, variables: &[(&str, &str)]) -> Cluster {
    let mut cluster = Cluster { nodes: Vec::new(), folder: tempfile::tempdir().unwrap() };
    grow(&mut cluster, nodes, variables);
    cluster
}

/// Starts more nodes, and waits until all see each other.
fn grow(cluster: &mut Cluster, more: usize, variables: &[(&str, &str)]) {
    let mut view: Vec<String> = cluster.nodes.iter().map(|node| node.address.clone()).collect();
    view.extend((0..more).map(|_| free_address()));
    for address in &view[cluster.nodes.len()..] {
        let mut node = node(cluster, address, &view.join(","), variables);
        node.start();
        cluster.nodes.push(node);
    }
    wait_for_view(cluster, &(0..view.len()).collect::<Vec<_>>());
}

fn node(cluster: &Cluster, address: &str, view: &str, variables: &[(&str, &str)]) -> NodeProcess {
    let mut node = NodeProcess::with_program(kv_path(), cluster.folder.path(), address, address);
    node.start_through("sh", &["-c", "exec \"$0\" node"]);
    let data = node.data.display().to_string();
    for (name, value) in
        [("SOCKET_ADDRESS", address), ("VIEW", view), ("KV_DATA", &data)].iter().chain(variables)
    {
        node.set(name, value);
    }
    node
}

fn addresses(cluster: &Cluster, nodes: &[usize]) -> Vec<String> {
    nodes.iter().map(|node| cluster.nodes[*node].address.clone()).collect()
}

/// Waits until these nodes see exactly each other, in this order.
fn wait_for_view(cluster: &Cluster, nodes: &[usize]) {
    let view = addresses(cluster, nodes);
    let answers = [json!(view.join(",")), json!(view)].map(|view| retrieved("View", "view", view));
    for node in nodes {
        let find = || ask(&cluster.nodes[*node], "GET", VIEW, "");
        wait_until("the view is complete", find, |answer| answers.contains(answer));
    }
}

/// Sends requests with one run of curl: each has a URL and a body. Returns the status and JSON of each answer.
fn curl(method: &str, requests: impl IntoIterator<Item = (String, String)>) -> Vec<(u16, Value)> {
    let options = |(url, body): (String, String)| {
        format!(
            "url {url}\nrequest {method}\ndata {}\nnoproxy *\nwrite-out \"\\t%{{http_code}}\\n\"\n",
            json!(body)
        )
    };
    let config = requests.into_iter().map(options).collect::<Vec<_>>().join("next\n");
    let output = Command::new("curl").args(["--config", "-"]).run_with(&config);
    let answer = |line: &str| {
        let (body, status) = line.rsplit_once('\t').unwrap();
        (status.parse().unwrap(), serde_json::from_str(body).unwrap_or_default())
    };
    output.out.lines().map(answer).collect()
}

fn ask(node: &NodeProcess, method: &str, path: &str, body: impl ToString) -> (u16, Value) {
    curl(method, [(node.url(path), body.to_string())]).remove(0)
}

fn retrieved(what: &str, field: &str, value: impl Into<Value>) -> (u16, Value) {
    (200, json!({ "message": format!("{what} retrieved successfully"), field: value.into() }))
}

fn error(status: u16, problem: &str, method: &str) -> (u16, Value) {
    (status, json!({ "error": problem, "message": format!("Error in {method}") }))
}

/// The body of a request that depends on an earlier answer.
fn after(answer: &Value) -> Value {
    json!({ "causal-metadata": answer["causal-metadata"] })
}
