//! Standalone servers whose list changes. Whatever happens to the proxies, no read returns an old value.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::ops::ControlFlow;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, mpsc};

use kv_core::primitives::rng::Rng;
use kv_native::local::relay::{self, Link, Side};
use kv_tests::{Cluster, NodeProcess, TIMEOUT, eventually, wait_for_text};
use serde_json::{Value, json};

use super::{all, ask, keys, proxy, put_siblings, set, stored, string};
use crate::test_or_soak;

/// A proxy that has not started, with an option that names one more server.
fn proxy_with(cluster: &Cluster, listed: &[usize], option: Option<(&str, usize)>) -> NodeProcess {
    let address = |server: usize| cluster.nodes[server].address.as_str();
    let mut arguments: Vec<&str> = listed.iter().map(|server| address(*server)).collect();
    arguments.extend(option.into_iter().flat_map(|(name, server)| [name, address(server)]));
    NodeProcess::proxy(cluster.folder.path(), &arguments)
}

#[track_caller]
fn assert_all(from: &NodeProcess, keys: &[String], value: &str) {
    let expected: BTreeMap<String, Value> =
        keys.iter().map(|key| (key.clone(), json!(value))).collect();
    assert_eq!(ask(from, "/fetch", keys), (200, expected.clone()));
    assert_eq!(all(from), expected);
    assert!(!from.get("/fetch").text().contains("siblings"));
}

#[test]
#[ignore = "slow"]
fn a_shorter_list_is_refused_unless_the_keys_are_drained() {
    let cluster = Cluster::start_separately(3);
    let keys = keys(30);
    set(&proxy(&cluster, &[0, 1, 2]), &keys, "old").expect(200);
    for listed in [&[0, 1][..], &[0]] {
        proxy_with(&cluster, listed, None).fails_to_start().says(2, "--drain");
    }

    let mut two = proxy_with(&cluster, &[0, 1], Some(("--drain", 2)));
    assert_all(two.start().wait_healthy(), &keys, "old");
    assert!(stored(&cluster.nodes[2]).is_empty());
    set(&two, &keys, "new").expect(200);

    let three = proxy(&cluster, &[0, 1, 2]);
    // The other proxy still runs, and may not have noticed the change.
    assert_eq!(set(&two, &keys, "stale").expect(206).json()[0]["keys_added"], 0);
    assert!(ask(&two, "/fetch", &keys).1.values().all(Value::is_null));
    assert_all(&three, &keys, "new");
    wait_for_text("another proxy has changed the list", || two.get("/health").text());
    assert_all(&three, &keys, "new");
}

#[test]
#[ignore = "slow"]
fn several_proxies_move_keys_at_once_with_their_siblings_and_lifetimes() {
    let cluster = Cluster::start_separately(4);
    let keys = keys(300);
    let first = &cluster.nodes[0];
    set(&proxy(&cluster, &[0]), &keys, "old").expect(200);
    let (with_siblings, rest) = keys.split_at(20);
    for key in with_siblings {
        put_siblings(first, key, &["milk", "eggs"]);
    }
    for key in &rest[..20] {
        first.put(&format!("/v1/eventual/keys/{key}?ttl_ms=3600000"), b"old").expect(200);
    }

    let mut proxies = [(); 3].map(|()| proxy_with(&cluster, &[0, 1, 2, 3], None));
    for proxy in &mut proxies {
        proxy.start();
    }
    for proxy in &proxies {
        let rows = eventually("the proxy serves", || proxy.get("/fetch").is(200)).json();
        assert_eq!(rows.as_array().map(Vec::len), Some(300));
        for row in rows.as_array().unwrap() {
            let (value, siblings) = if with_siblings.iter().any(|key| row["key"]["data"] == *key) {
                ("eggs", json!([string("eggs"), string("milk")]))
            } else {
                ("old", Value::Null)
            };
            assert_eq!((&row["value"], &row["siblings"]), (&string(value), &siblings), "{row}");
        }
    }

    let shares: Vec<BTreeSet<String>> = cluster.nodes.iter().map(stored).collect();
    assert_eq!(shares.iter().map(BTreeSet::len).sum::<usize>(), 300, "each key is on one server");
    for key in &rest[..20] {
        let home = shares.iter().position(|share| share.contains(key)).unwrap();
        let read = cluster.nodes[home].get(&format!("/v1/eventual/keys/{key}"));
        assert!((3_000_000..=3_600_000).contains(&read.header("kv-ttl").parse::<u64>().unwrap()));
    }
}

#[test]
#[ignore = "slow"]
fn a_server_that_still_runs_is_not_abandoned() {
    let cluster = Cluster::start_separately(2);
    let keys = keys(30);
    set(&proxy(&cluster, &[0, 1]), &keys, "old").expect(200);

    let mut abandoning = proxy_with(&cluster, &[0], Some(("--abandon", 1)));
    assert_eq!(abandoning.start().wait_exit().code(), Some(2));
    abandoning.wait_for_log("still runs");
    assert_all(&proxy(&cluster, &[0, 1]), &keys, "old");
}

#[test]
#[ignore = "slow"]
fn an_abandoned_server_never_returns_with_its_values() {
    let mut cluster = Cluster::start_separately(3);
    let keys = keys(30);
    set(&proxy(&cluster, &[0, 1, 2]), &keys, "old").expect(200);
    let lost = stored(&cluster.nodes[2]);
    cluster.nodes[2].kill();

    // With the same list, only the keys of that server fail.
    let (status, values) = ask(&proxy(&cluster, &[0, 1, 2]), "/fetch", &keys);
    assert_eq!(status, 206);
    assert!(values.iter().all(|(key, value)| value.is_null() == lost.contains(key)), "{values:?}");

    let mut draining = proxy_with(&cluster, &[0, 1], Some(("--drain", 2)));
    draining.start();
    wait_for_text("waits until", || draining.get("/health").text());
    draining.kill();

    let mut two = proxy_with(&cluster, &[0, 1], Some(("--abandon", 2)));
    set(two.start().wait_healthy(), &keys, "new").expect(200);
    cluster.nodes[2].start().wait_healthy();
    two.kill();
    assert_all(two.start().wait_healthy(), &keys, "new");
    proxy_with(&cluster, &[0, 1, 2], None).fails_to_start().says(2, "was abandoned");

    cluster.nodes[2].kill();
    std::fs::remove_dir_all(&cluster.nodes[2].data).unwrap();
    cluster.nodes[2].start().wait_healthy();
    assert_all(&proxy(&cluster, &[0, 1, 2]), &keys, "new");
}

#[test]
#[ignore = "slow"]
fn servers_without_a_list_keep_all_their_values_although_one_is_late() {
    // A proxy of release 0.5.0 can leave a key on any server, and on several.
    let mut cluster = Cluster::start_separately(3);
    let keys = keys(60);
    for server in &cluster.nodes {
        set(server, &keys, &server.name).expect(200);
    }
    let only_on_late = Vec::from_iter((0..30).map(|number| format!("late{number}")));
    set(&cluster.nodes[2], &only_on_late, "late").expect(200);
    cluster.nodes[2].kill();

    let proxy = proxy(&cluster, &[0, 1, 2]);
    let (status, values) = ask(&proxy, "/fetch", &only_on_late);
    assert!(status == 206 && values.values().all(Value::is_null), "{values:?}");
    set(&proxy, &keys[..30], "new").expect(206);

    cluster.nodes[2].start().wait_healthy();
    let rows = eventually("all servers take part", || proxy.get("/fetch").is(200)).json();
    assert_eq!(rows.as_array().map(Vec::len), Some(90));
    for row in rows.as_array().unwrap() {
        let key = row["key"]["data"].as_str().unwrap();
        let located = proxy.get(&format!("/locate?key={key}")).json();
        let home = cluster.nodes.iter().find(|node| located["servers"][0] == node.address).unwrap();

        let is_rewritten = keys[..30].iter().any(|other| other == key) && home.name != "n3";
        let (value, siblings) = if key.starts_with("late") {
            ("late", None)
        } else if is_rewritten {
            ("new", Some(2))
        } else {
            (home.name.as_str(), Some(3))
        };
        let found = (&row["value"], row["siblings"].as_array().map(Vec::len));
        assert_eq!(found, (&string(value), siblings), "{row}");
    }
}

#[test]
#[ignore = "slow"]
fn a_server_keeps_its_keys_at_a_new_address() {
    let cluster = Cluster::start_separately(2);
    let keys = keys(30);
    set(&proxy(&cluster, &[0, 1]), &keys, "old").expect(200);

    let moved = relay::start(&cluster.nodes[1].address, Link::default(), relay::unchanged).unwrap();
    let mut proxy = NodeProcess::proxy(cluster.folder.path(), &[&cluster.nodes[0].address, &moved]);
    assert_all(proxy.start().wait_healthy(), &keys, "old");
}

#[test]
#[ignore = "depends on real time limits"]
fn a_late_write_of_a_move_does_not_hide_a_newer_value() {
    let cluster = Cluster::start_separately(2);
    let [old, home] = &cluster.nodes[..] else { unreachable!() };
    let keys = keys(30);
    set(old, &keys, "old").expect(200);

    // The proxy reaches the new server through a relay, which holds back the first write of a move.
    let (hold, held) = mpsc::channel();
    let writes = Arc::new(AtomicUsize::new(0));
    let filter = move |side, chunk: &mut Vec<u8>| {
        let is_move = side == Side::Client && chunk.starts_with(b"PUT /v1/eventual/keys/key");
        if is_move && writes.fetch_add(1, Ordering::Relaxed) == 0 {
            hold.send(std::mem::take(chunk)).unwrap();
        }
        ControlFlow::Continue(())
    };
    let relay = relay::start(&home.address, Link::default(), filter).unwrap();
    let mut proxy = NodeProcess::proxy(cluster.folder.path(), &[&old.address, &relay]);
    proxy.start();
    let write = held.recv_timeout(TIMEOUT).unwrap();
    proxy.kill();

    assert_all(proxy.start().wait_healthy(), &keys, "old");
    set(&proxy, &keys, "new").expect(200);
    let mut late = TcpStream::connect(&home.address).unwrap();
    let mut status = [0; 12];
    late.write_all(&write).unwrap();
    late.read_exact(&mut status).unwrap();
    assert_eq!(&status, b"HTTP/1.1 503");
    assert_all(&proxy, &keys, "new");
}

#[test]
#[ignore = "slow"]
fn random_changes_of_the_list_lose_no_write_although_proxies_die() {
    let seed = std::env::var("SEED").map_or(1, |seed| seed.parse().unwrap());
    let mut rng = Rng::stream(seed, 0);
    let cluster = Cluster::start_separately(4);
    let keys = keys(40);
    let mut serving = proxy(&cluster, &[0, 1]);
    set(&serving, &keys, "0").expect(200);
    // The values that each key may have: the last acknowledged one, and later ones with an unknown outcome.
    let mut allowed = BTreeMap::from_iter(keys.iter().map(|key| (key, vec!["0".to_owned()])));

    let random_proxy = |rng: &mut Rng| {
        let chosen = 1 + rng.below(15);
        let mut arguments = Vec::new();
        for (number, node) in cluster.nodes.iter().enumerate() {
            if chosen & (1 << number) == 0 {
                arguments.push("--drain");
            }
            arguments.push(&node.address);
        }
        NodeProcess::proxy(cluster.folder.path(), &arguments)
    };

    for round in 0..test_or_soak(8, 100) {
        // This proxy dies at some point of its change, while the old one still gets writes.
        let mut dying = random_proxy(&mut rng);
        dying.start();
        for step in 0..rng.below(12) {
            let value = format!("{round}.{step}");
            let outcome = set(&serving, &keys, &value).json();
            for (key, values) in &mut allowed {
                let is_in = |list: &str| {
                    outcome[0][list].as_array().is_some_and(|keys| keys.contains(&string(key)))
                };
                if !is_in("keys_failed") {
                    *values = vec![value.clone()];
                } else if is_in("keys_unknown") {
                    values.push(value.clone());
                }
            }
            if serving.get("/health").status != 200 {
                break;
            }
        }
        dying.kill();

        serving = random_proxy(&mut rng);
        serving.start().wait_healthy();
        for (key, value) in all(&serving) {
            assert!(allowed[&key].iter().any(|one| value == *one), "seed {seed}: {key} is {value}");
        }
        assert_eq!(all(&serving).len(), keys.len(), "seed {seed}");
    }
}
