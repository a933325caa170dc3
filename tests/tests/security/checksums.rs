//! Bytes that change on a link without a secret are noticed.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use kv_native::local::relay::{self, Link};
use kv_tests::{Cluster, wait_for};

/// The length of the values. Only a chunk with a value is longer than half of it.
const VALUE_BYTES: usize = 8_000;

#[test]
#[ignore = "slow"]
fn a_value_that_is_damaged_on_a_link_is_never_stored() {
    let flips_due = Arc::new(AtomicUsize::new(0));
    let mut cluster = Cluster::listed(3, |address| {
        let flips_due = Arc::clone(&flips_due);
        let flip = move |_, chunk: &mut Vec<u8>| {
            let take_one = |due: usize| due.checked_sub(1);
            if chunk.len() > VALUE_BYTES / 2
                && flips_due.fetch_update(Ordering::Relaxed, Ordering::Relaxed, take_one).is_ok()
            {
                let middle = chunk.len() / 2;
                chunk[middle] ^= 1;
            }
            ControlFlow::Continue(())
        };
        relay::start(address, Link::default(), flip).unwrap()
    });
    for node in &mut cluster.nodes {
        node.add_arguments(&["--listen", &node.address.clone()]).start();
    }
    cluster.wait_settled(3);
    let warnings = || -> usize {
        cluster.nodes.iter().map(|node| node.log().matches("a frame was damaged").count()).sum()
    };

    let value = vec![b'v'; VALUE_BYTES];
    cluster.nodes[0].store("/v1/strong/keys/intact", &value);
    assert_eq!(warnings(), 0);

    // Each node sends a value, so the damage hits links in both directions.
    for node in &cluster.nodes {
        let path = format!("/v1/strong/keys/{}", node.name);
        flips_due.store(2, Ordering::Relaxed);
        node.store(&path, &value);
        for reader in &cluster.nodes {
            let stored = reader.fetch(&format!("{path}?read=stale"));
            assert!(stored.body == value, "{} has stored another value", reader.name);
        }
    }
    wait_for("the damage is logged", true, || warnings() > 0);
}
