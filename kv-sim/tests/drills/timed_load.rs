//! The requests with which a drill measures whether a fault slows the cluster, and whether it costs any copies.

use bytes::Bytes;
use kv_core::model::Keyspace;
use kv_core::model::time::Micros;

use super::Verdict;
use super::calls::describe_failure;
use super::cluster::Cluster;
use super::keyspace::{KEYSPACES, get, key, put, replicas, stores};

pub(super) const VALUE_BYTES: usize = 400;

/// Clients that write new keys in all keyspaces, and read earlier ones.
#[derive(Default)]
pub(super) struct Load {
    /// A node that gets no requests.
    avoided: Option<u16>,
    /// The requests in each of the [`KEYSPACES`].
    sent: [Sent; 3],
    /// The keys that were written, oldest first.
    keys: Vec<Bytes>,
}

/// The requests in one keyspace, each as the number by which the cluster gives its outcome.
#[derive(Default)]
struct Sent {
    writes: Vec<u64>,
    reads: Vec<u64>,
}

/// The time of the slowest write or read in one keyspace.
pub(super) struct Slowest {
    pub(super) keyspace: Keyspace,
    pub(super) verb: &'static str,
    pub(super) took: Micros,
}

impl Load {
    pub(super) fn avoiding(node: u16) -> Self {
        Self { avoided: Some(node), ..Self::default() }
    }

    /// Sends a write and a read in each keyspace, without waiting. The nodes take turns.
    pub(super) fn send(&mut self, cluster: &mut Cluster) {
        let mut nodes = cluster.running();
        nodes.retain(|node| Some(*node) != self.avoided);
        let node = nodes[self.keys.len() % nodes.len()];

        let new_key = key(cluster.rng.any());
        let old_key = self.key_to_read(cluster);
        for (keyspace, sent) in KEYSPACES.into_iter().zip(&mut self.sent) {
            let value = cluster.random_value(VALUE_BYTES);
            sent.writes.push(cluster.send(node, put(keyspace, new_key.clone(), value)));
            sent.reads.push(cluster.send(node, get(keyspace, old_key.clone())));
        }
        self.keys.push(new_key);
    }

    /// A key from the middle of those written so far, or an earlier one while its write in `eventual` is open.
    ///
    /// A read that meets a write halfway must first repair a replica. That takes another round trip even in a healthy
    /// cluster, and happens too seldom to be among the usual times.
    fn key_to_read(&self, cluster: &Cluster) -> Bytes {
        let [eventual, ..] = &self.sent;
        let older_half = self.keys.iter().zip(&eventual.writes).take(self.keys.len() / 2 + 1);
        let mut written = older_half.filter(|(_, write)| !cluster.is_unanswered(**write));
        written.next_back().map_or_else(|| "absent".into(), |(key, _)| key.clone())
    }

    /// Waits for all requests, and requires that they succeed. Returns the slowest write and read of each keyspace.
    pub(super) fn slowest_requests(&self, cluster: &mut Cluster) -> Verdict<Vec<Slowest>> {
        let mut slowest = Vec::new();
        for (keyspace, sent) in KEYSPACES.into_iter().zip(&self.sent) {
            for (verb, numbers) in [("write", &sent.writes), ("read", &sent.reads)] {
                let mut took = Micros(0);
                for &number in numbers {
                    let outcome = cluster.await_outcome(number)?;
                    let exchange = cluster.exchange(number);
                    outcome.map_err(|error| {
                        describe_failure(exchange.node, &exchange.request, &error)
                    })?;
                    took = took.max(exchange.ended - exchange.called);
                }
                slowest.push(Slowest { keyspace, verb, took });
            }
        }
        Ok(slowest)
    }

    /// Requires that all writes reach all their replicas in the end, including the one with the fault.
    pub(super) fn require_copies(&self, cluster: &mut Cluster) -> Verdict {
        let layout = cluster.layout()?;
        let has_all_copies = |cluster: &Cluster, keyspace: Keyspace, key: &Bytes| {
            replicas(&layout, keyspace, key)
                .iter()
                .all(|node| stores(cluster, keyspace, *node, key))
        };
        for keyspace in KEYSPACES {
            let what = format!("all writes in {keyspace:?} have all their copies");
            cluster.wait_until(cluster.millis(60_000).plus_latencies(200), &what, |cluster| {
                self.keys.iter().rev().all(|key| has_all_copies(cluster, keyspace, key))
            })?;
        }
        Ok(())
    }
}
