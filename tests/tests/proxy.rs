//! Many typed keys in one request: through a proxy in front of a cluster, through one in front of servers
//! that form no cluster, and through a node.

mod channels;
mod standalone;

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::thread;
use std::time::Duration;

use kv_native::local::relay::{self, Link};
use kv_tests::{
    Answer, Cluster, NodeProcess, call_within, eventually, free_port, kv, wait_for_text,
};
use serde_json::{Value, json};

use crate::test_or_soak;

pub(crate) fn string(data: &str) -> Value {
    json!({ "encoding": "string", "data": data })
}

fn keys(count: usize) -> Vec<String> {
    (0..count).map(|number| format!("key{number}")).collect()
}

fn set(to: &NodeProcess, keys: &[String], value: &str) -> Answer {
    let pairs = keys.iter().map(|key| json!({ "key": string(key), "value": string(value) }));
    to.put("/set", Value::from_iter(pairs).to_string().as_bytes())
}

/// Sends keys to `/fetch` or `/query`. Returns the status, and the value of each key in the response.
fn ask(from: &NodeProcess, path: &str, keys: &[String]) -> (u16, BTreeMap<String, Value>) {
    let list = Value::from_iter(keys.iter().map(|key| string(key)));
    let answer = from.post(path, list.to_string().as_bytes());
    (answer.status, values(&answer.json()))
}

/// The value of each key in the response to a read. A value is shortened to its data.
fn values(rows: &Value) -> BTreeMap<String, Value> {
    let row = |row: &Value| {
        let value = row["value"].get("data").unwrap_or_else(|| &row["value"]).clone();
        (row["key"]["data"].as_str().unwrap().to_owned(), value)
    };
    rows.as_array().unwrap_or_else(|| panic!("not a list: {rows}")).iter().map(row).collect()
}

/// All pairs, each listed once.
fn all(from: &NodeProcess) -> BTreeMap<String, Value> {
    let rows = from.get("/fetch").expect(200).json();
    let all = values(&rows);
    assert_eq!(rows.as_array().map(Vec::len), Some(all.len()), "a key is listed twice");
    all
}

/// The keys that a server stores.
fn stored(server: &NodeProcess) -> BTreeSet<String> {
    all(server).into_keys().collect()
}

/// Writes values to a key, none of which has seen another.
fn put_siblings(node: &NodeProcess, key: &str, values: &[&str]) {
    let path = format!("/v1/eventual/keys/{key}");
    let read = node.get(&path);
    for value in values {
        node.call("PUT", &path, &[("KV-Context", read.header("kv-context"))], value.as_bytes())
            .expect(200);
    }
}

/// Starts a proxy in front of these servers.
fn proxy(cluster: &Cluster, servers: &[usize]) -> NodeProcess {
    let addresses: Vec<&str> =
        servers.iter().map(|&server| cluster.nodes[server].address.as_str()).collect();
    let mut proxy = NodeProcess::proxy(cluster.folder.path(), &addresses);
    proxy.start().wait_healthy();
    proxy
}

#[test]
#[ignore = "slow"]
fn only_the_keys_of_a_dead_server_fail_until_it_returns() {
    let mut cluster = Cluster::start_separately(3);
    let [proxy, other] = [[0, 1, 2], [2, 0, 1]].map(|order| proxy(&cluster, &order));
    let keys = keys(6_000);
    let added = set(&proxy, &keys, "old").expect(200).json();
    assert_eq!(added, json!([{ "keys_added": 6_000, "keys_failed": [] }]));
    let shares: Vec<BTreeSet<String>> = cluster.nodes.iter().map(stored).collect();
    let sizes: Vec<usize> = shares.iter().map(BTreeSet::len).collect();
    assert!(sizes.iter().all(|size| (1_800..=2_200).contains(size)), "{sizes:?}");
    assert_eq!(sizes.iter().sum::<usize>(), 6_000, "each key is on one server");
    for key in &keys[..20] {
        let home = shares.iter().position(|share| share.contains(key)).unwrap();
        let expected = json!({ "servers": [cluster.nodes[home].address] });
        for proxy in [&proxy, &other] {
            assert_eq!(proxy.get(&format!("/locate?key={key}")).expect(200).json(), expected);
        }
    }

    cluster.nodes[1].kill();
    let lost = |values: BTreeMap<String, Value>| -> BTreeSet<String> {
        values.into_iter().filter(|(_, value)| value.is_null()).map(|(key, _)| key).collect()
    };
    for proxy in [&proxy, &other] {
        for path in ["/fetch", "/query"] {
            let (status, values) = ask(proxy, path, &keys);
            assert_eq!((status, lost(values)), (206, shares[1].clone()), "{path}");
        }
    }
    let partly = set(&other, &keys, "new").expect(206);
    assert!(partly.header("kv-error").contains(&cluster.nodes[1].address), "{partly:?}");
    let outcome = partly.json();
    let failed = outcome[0]["keys_failed"].as_array().unwrap().iter();
    let failed: BTreeSet<String> =
        failed.map(|key| key["data"].as_str().unwrap().to_owned()).collect();
    assert_eq!(failed, shares[1]);
    assert_eq!(outcome[0]["keys_added"], 6_000 - failed.len());

    cluster.nodes[1].start().wait_healthy();
    let (status, values) = ask(&proxy, "/fetch", &keys);
    assert_eq!(status, 200);
    for (key, value) in values {
        assert_eq!(value, if shares[1].contains(&key) { "old" } else { "new" }, "{key}");
    }
}

#[test]
fn a_write_survives_if_its_servers_share_their_keys_without_the_proxy_knowing() {
    let cluster = Cluster::start_separately(1);
    let server = &cluster.nodes[0];
    let relay = relay::start(&server.address, Link::default(), relay::unchanged).unwrap();
    let mut proxy = NodeProcess::proxy(cluster.folder.path(), &[&server.address, &relay]);
    proxy.start().wait_healthy();
    let keys = keys(20);
    for value in ["old", "new"] {
        set(&proxy, &keys, value).expect(200);
    }
    let (status, values) = ask(server, "/fetch", &keys);
    assert!(status == 200 && values.values().all(|value| value == "new"), "{values:?}");
}

#[test]
#[ignore = "slow"]
fn a_cluster_behind_proxies_serves_all_keys_while_a_node_is_down() {
    let mut cluster = Cluster::start(3);
    let proxies = [proxy(&cluster, &[0]), proxy(&cluster, &[1, 2])];
    let keys = keys(1_000);
    set(&proxies[0], &keys, "old").expect(200);
    for from in cluster.nodes.iter().chain(&proxies) {
        assert_eq!(all(from).len(), 1_000);
        let owners = from.get("/locate?key=key1").expect(200).json();
        assert_eq!(owners["servers"].as_array().map(Vec::len), Some(3), "{owners}");
    }

    cluster.nodes[0].kill();
    for proxy in &proxies {
        let (status, values) = ask(proxy, "/fetch", &keys);
        assert!(status == 200 && values.values().all(|value| value == "old"), "{status}");
        // A connection can break while it carries a write. The proxy must not repeat such a write.
        eventually("all writes succeed", || set(proxy, &keys, "old").is(200));
        assert_eq!(all(proxy).len(), 1_000);
    }
}

#[test]
#[ignore = "slow"]
fn a_read_goes_to_another_owner_if_a_node_falls_silent() {
    let cluster = Cluster::start(3).with_default_limit();
    let proxy = proxy(&cluster, &[0, 1, 2]);
    // So many keys are spread over all servers.
    let keys = keys(1_000);
    set(&proxy, &keys, "old").expect(200);

    cluster.nodes[1].pause();
    let list = Value::from_iter(keys.iter().map(|key| string(key))).to_string();
    let limit = Duration::from_secs(30);
    let url = proxy.url("/fetch");
    let answer = call_within(limit, "POST", &url, &[], Some(list.as_bytes()));
    cluster.nodes[1].resume();
    let found = values(&answer.expect(200).json());
    assert_eq!(found.values().filter(|value| *value == "old").count(), 1_000);
}

#[test]
fn nodes_and_proxies_give_the_same_answers_to_invalid_lists() {
    let cluster = Cluster::start_separately(1);
    let proxy = proxy(&cluster, &[0]);
    for to in [&cluster.nodes[0], &proxy] {
        let key = |encoding: &str, data: &str| json!({ "encoding": encoding, "data": data });
        let pair = |key: &Value, value: &str| json!({ "key": key, "value": string(value) });
        let text = key("string", "01");
        let binary = key("binary", "01");
        let unknown = key("base64", "AA==");
        let wrong = key("binary", "2");
        let pairs = json!([
            pair(&text, "1"),
            pair(&unknown, "2"),
            pair(&binary, "3"),
            pair(&wrong, "4"),
            pair(&text, "5")
        ]);
        // `curl -d` declares every body as a form.
        let form = [("content-type", "application/x-www-form-urlencoded")];
        let answer = to.call("PUT", "/set", &form, pairs.to_string().as_bytes());
        let answer = answer.expect(206);
        let reason = |key: &Value, error: &str| json!({ "error": error, "code": "invalid_request", "keys": [key] });
        let reasons = [
            reason(
                &unknown,
                "there is no encoding \"base64\"; the encodings are string and binary",
            ),
            reason(&wrong, "binary data may contain only the digits 0 and 1"),
        ];
        assert_eq!(
            answer.json(),
            json!([{ "keys_added": 3, "keys_failed": [unknown, wrong], "reasons": reasons }])
        );
        assert!(answer.header("kv-error").contains("base64"), "{answer:?}");

        let absent = string("absent");
        let list = json!([text, binary, absent, unknown]).to_string();
        let rows = to.post("/fetch", list.as_bytes()).expect(206).json();
        let values: Vec<&Value> =
            rows.as_array().unwrap().iter().map(|row| &row["value"]).collect();
        assert_eq!(values, [&string("5"), &string("3"), &json!({}), &Value::Null]);

        for body in ["", "{}", "[", "[5]", "[{}]", "[{\"key\":\"a\",\"value\":\"b\"}]"] {
            for (method, path) in [("PUT", "/set"), ("POST", "/fetch"), ("POST", "/query")] {
                let error = to.call(method, path, &[], body.as_bytes()).expect(400);
                assert!(error.text().contains("encoding"), "{method} {path} {body}: {error:?}");
            }
        }
        assert_eq!(to.put("/set", b"[]").expect(200).json()[0]["keys_added"], 0);
        assert!(to.delete("/set").expect(405).header("allow").contains("PUT"));
    }
    let unknown = proxy.get("/nowhere").expect(501).json();
    assert_eq!(unknown["errors"], json!([{ "error": "invalid_api_key" }]));
    assert!(unknown["message"].as_str().unwrap().contains("no path /nowhere"), "{unknown}");
}

#[test]
#[ignore = "slow"]
fn a_long_list_of_keys_fits_into_one_request() {
    let cluster = Cluster::start_separately(3);
    let proxy = proxy(&cluster, &[0, 1, 2]);
    let keys = keys(test_or_soak(10_000, 100_000));
    let send = |method: &str, path: &str, list: Value| {
        let limit = Duration::from_secs(120);
        let body = list.to_string();
        let answer = call_within(limit, method, &proxy.url(path), &[], Some(body.as_bytes()));
        answer.expect(200).json()
    };
    let pairs = keys.iter().map(|key| json!({ "key": string(key), "value": string(key) }));
    let added = send("PUT", "/set", pairs.collect());
    assert_eq!(added, json!([{ "keys_added": keys.len(), "keys_failed": [] }]));
    let read = values(&send("POST", "/fetch", keys.iter().map(|key| string(key)).collect()));
    assert_eq!(read.len(), keys.len());
    assert!(read.iter().all(|(key, value)| value == key));
    let memory = proxy.memory();
    assert!(memory < 256 << 20, "the proxy uses {} MiB", memory >> 20);
}

#[test]
#[ignore = "slow"]
fn servers_that_cannot_be_used_are_named() {
    let folder = tempfile::tempdir().unwrap();
    let port = free_port().to_string();
    let itself = format!("localhost:{port}");
    kv(&["proxy", "-p", &port, &itself]).says(2, "the address of the proxy itself");

    let nobody = format!("127.0.0.1:{port}");
    let mut proxy = NodeProcess::proxy(folder.path(), &[&nobody, &nobody]);
    let mut second = NodeProcess::proxy(folder.path(), &[&proxy.address]);
    proxy.start();
    second.start();
    for (proxy, reason) in [(&proxy, nobody.as_str()), (&second, "a proxy, not a node")] {
        wait_for_text(reason, || proxy.get("/health").text());
        proxy.get("/health").expect(503);
        let keys = keys(2);
        let answer = set(proxy, &keys, "v").expect(206);
        assert_eq!(answer.json()[0]["keys_failed"], json!([string("key0"), string("key1")]));
        assert!(answer.header("kv-error").contains(reason), "{answer:?}");
    }
}

#[test]
fn a_server_that_is_listed_twice_counts_once_and_all_keys_fail_without_it() {
    let mut cluster = Cluster::start_separately(1);
    let proxy = proxy(&cluster, &[0, 0]);
    let keys = keys(10);
    set(&proxy, &keys, "old").expect(200);
    assert_eq!(all(&proxy).len(), 10);
    cluster.nodes[0].kill();
    for path in ["/fetch", "/query"] {
        let (status, values) = ask(&proxy, path, &keys);
        assert_eq!((status, values.values().filter(|value| value.is_null()).count()), (206, 10));
    }
    assert_eq!(set(&proxy, &keys, "new").expect(206).json()[0]["keys_added"], 0);
}

#[test]
#[ignore = "slow"]
fn other_programs_are_not_taken_for_servers() {
    let folder = tempfile::tempdir().unwrap();
    for greeting in ["HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\n[]", "SSH-2.0\r\n", ""] {
        let other = serve(move |mut stream| {
            while stream.read(&mut [0; 4_096])? > 0 {
                stream.write_all(greeting.as_bytes())?;
            }
            Ok(())
        });
        let mut proxy = NodeProcess::proxy(folder.path(), &[&other]);
        proxy.start();
        wait_for_text(&other, || proxy.get("/health").text());
        proxy.get("/health").expect(503);
        assert_eq!(set(&proxy, &keys(1), "v").expect(206).json()[0]["keys_added"], 0);
    }
}

/// Handles each connection to a new address in a thread of its own. Returns the address.
fn serve(handle: impl Fn(TcpStream) -> io::Result<()> + Clone + Send + 'static) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let handle = handle.clone();
            thread::spawn(move || handle(stream));
        }
    });
    address
}

#[test]
fn items_and_pairs_show_all_siblings() {
    let cluster = Cluster::start(1);
    let node = &cluster.nodes[0];
    let proxy = proxy(&cluster, &[0]);
    put_siblings(node, "cart", &["milk", "eggs"]);
    assert_eq!(
        node.get("/items/cart").json(),
        json!({ "value": "eggs", "siblings": ["eggs", "milk"] })
    );

    let list = json!([string("cart")]).to_string();
    let siblings = [string("eggs"), string("milk")];
    let rows = json!([{ "key": string("cart"), "value": string("eggs"), "siblings": siblings }]);
    for from in [node, &proxy] {
        assert_eq!(from.post("/fetch", list.as_bytes()).json(), rows);
        assert_eq!(from.get("/fetch").json(), rows);
        assert_eq!(
            from.post("/query", list.as_bytes()).json(),
            json!([{ "key": string("cart"), "value": true }])
        );
    }

    // A listing can be stored as it is.
    proxy.put("/set", rows.to_string().as_bytes()).expect(200);
    assert_eq!(node.get("/items/cart").json(), json!({ "value": "eggs" }));
    assert_eq!(
        proxy.get("/fetch").json(),
        json!([{ "key": string("cart"), "value": string("eggs") }])
    );
}

#[test]
#[ignore = "slow"]
fn each_key_that_is_not_stored_has_its_reason() {
    let cluster = Cluster::start_separately(1);
    let node = &cluster.nodes[0];
    node.configure(&json!({ "value_bytes_max": 1_024 }));
    let pair = |key: &str, value: &str| json!({ "key": string(key), "value": string(value) });
    let large = "v".repeat(2_000);
    let pairs = json!([pair("", "v"), pair("a", &large), pair("b", &large), pair("c", "v")]);

    for to in [node, &proxy(&cluster, &[0])] {
        let outcome = to.put("/set", pairs.to_string().as_bytes()).expect(206).json();
        let reasons = outcome[0]["reasons"].as_array().unwrap();
        let found = Value::from_iter(reasons.iter().map(|one| json!([one["code"], one["keys"]])));
        let expected =
            json!([["invalid_key", [string("")]], ["value_too_large", [string("a"), string("b")]]]);
        assert_eq!(found, expected);
        assert!(reasons[1]["error"].as_str().unwrap().contains("value_bytes_max"), "{outcome}");
    }
}
