//! The way from a proxy to its servers: TLS, and tokens that must not travel in plain text.

use std::ops::ControlFlow;
use std::sync::mpsc;

use kv_native::local::relay::{self, Link};
use kv_tests::{Cluster, NodeProcess, eventually, kv, new_secret, wait_for_text};
use serde_json::json;

use super::{all, keys, set, string};

const CERTIFICATE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/certificates/node.pem");
const KEY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/certificates/node.key");

#[test]
#[ignore = "slow"]
fn a_proxy_reaches_unlisted_members_with_tls_too() {
    // The members know each other by the addresses of relays, which report each request of a proxy that they can read.
    let (report, readable) = mpsc::channel();
    let mut cluster = Cluster::listed(3, |address| {
        let report = report.clone();
        let filter = move |_, chunk: &mut Vec<u8>| {
            if String::from_utf8_lossy(chunk).contains("kv-proxy") {
                report.send(()).unwrap();
            }
            ControlFlow::Continue(())
        };
        relay::start(address, Link::default(), filter).unwrap()
    });
    let secret = new_secret(cluster.folder.path(), "secret");
    for node in &mut cluster.nodes {
        let address = node.address.clone();
        node.add_arguments(&["--listen", &address]);
        node.add_arguments(&[
            "--secret-file",
            &secret,
            "--tls-cert",
            CERTIFICATE,
            "--tls-key",
            KEY,
        ]);
    }
    cluster.start_all();
    cluster.wait_settled(3);

    let url = format!("https://{}", cluster.nodes[0].address);
    let mut distrustful = NodeProcess::proxy(cluster.folder.path(), &[&url]);
    distrustful.start();
    wait_for_text("--ca-file", || distrustful.get("/health").text());

    let mut proxy = NodeProcess::proxy(cluster.folder.path(), &[&url, "--ca-file", CERTIFICATE]);
    proxy.start().wait_healthy();
    cluster.nodes[0].kill();
    eventually("the other members serve", || set(&proxy, &keys(100), "v").is(200));
    assert_eq!(all(&proxy).len(), 100);
    assert!(readable.try_recv().is_err(), "a request has travelled in plain text");
}

#[test]
#[ignore = "slow"]
fn a_token_travels_in_plain_text_only_if_the_address_says_so() {
    let node = NodeProcess::single(&["--allow-host", "127.1"]);
    let (report, tokens) = mpsc::channel();
    let filter = move |_, chunk: &mut Vec<u8>| {
        if String::from_utf8_lossy(chunk).contains("open-sesame") {
            report.send(()).unwrap();
        }
        ControlFlow::Continue(())
    };
    // This name leads to this machine, but the proxy takes it for that of another.
    let relay = relay::start(&node.address, Link::default(), filter).unwrap();
    let bare = relay.replace("127.0.0.1", "127.1");

    let token_file = node.folder().join("token");
    std::fs::write(&token_file, "open-sesame").unwrap();
    let port = kv_tests::free_port().to_string();
    let with_own_token =
        ["proxy", "-p", &port, &bare, "--token-file", token_file.to_str().unwrap()];
    kv(&with_own_token).says(2, "plain text");

    let list = json!([string("key")]).to_string();
    let mut proxy = NodeProcess::proxy(node.folder(), &[&bare]);
    proxy.start().wait_healthy().post("/fetch", list.as_bytes()).expect(200);
    for header in [("authorization", "Bearer open-sesame"), ("token", "open-sesame")] {
        proxy.call("POST", "/fetch", &[header], list.as_bytes()).says(403, "plain text");
        proxy.call("GET", "/fetch", &[header], b"").says(403, "plain text");
    }
    assert!(tokens.try_recv().is_err());

    let mut trusting = NodeProcess::proxy(node.folder(), &[&format!("http://{bare}")]);
    trusting.start().wait_healthy();
    trusting.call("POST", "/fetch", &[("token", "open-sesame")], list.as_bytes());
    assert!(tokens.try_recv().is_ok());
}
