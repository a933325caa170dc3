//! The same requests in each of the three keyspaces, so that a drill can check a promise in all of them.
//!
//! The functions build requests and take replies apart. The methods of `Cluster` send many such requests, and wait for
//! their answers. Drills refer to keys by number: [`key`] turns 7 into `key-7`.

use std::collections::BTreeSet;
use std::ops::Range;

use bytes::Bytes;
use kv_core::model::Keyspace;
use kv_core::model::auth::AuthChange;
use kv_core::model::causality::partition_of;
use kv_core::model::error::RequestError;
use kv_core::model::id::NodeId;
use kv_core::model::request::admin::AdminRequest;
use kv_core::model::request::causal::{CausalReply, Cursor};
use kv_core::model::request::eventual::{EventualReply, ScanRequest};
use kv_core::model::request::strong::StrongReply;
use kv_core::model::request::{Coverage, Reply, Request};
use kv_core::model::ring::layout::Layout;
use kv_core::model::time::Micros;

use super::cluster::Cluster;
use super::{Verdict, require};
use kv_sim::action::ClientOperation;
use kv_sim::clients::mixed::scans::{PageKeys, page, page_request};
pub(super) use kv_sim::clients::operations::strong;
use kv_sim::clients::operations::{self, ClientState};

/// The number of records that a scan asks for.
const RECORDS_PER_PAGE: u32 = 50;

// Progress is promised only for a load that the disks can take, so puts and deletes of many keys obey these limits.
const BYTES_AT_ONCE_MAX: usize = 8_000;
const REQUESTS_AT_ONCE_MAX: usize = 32;

/// How many requests are sent at the same time.
#[derive(Clone, Copy)]
pub(super) struct AtOnce(pub(super) usize);

/// The size of each value.
#[derive(Clone, Copy)]
pub(super) struct ValueBytes(pub(super) usize);

/// Drills draw from this list by position, so a different order would change what each seed does.
pub(super) const KEYSPACES: [Keyspace; 3] =
    [Keyspace::Eventual, Keyspace::Causal, Keyspace::Strong];

pub(super) fn get(keyspace: Keyspace, key: Bytes) -> Request {
    request(&ClientOperation::get(keyspace, key))
}

pub(super) fn put(keyspace: Keyspace, key: Bytes, value: Bytes) -> Request {
    request(&ClientOperation::put(keyspace, key, value))
}

pub(super) fn delete(keyspace: Keyspace, key: Bytes) -> Request {
    request(&ClientOperation::delete(keyspace, key))
}

/// The request for an operation, with the cluster's quorums, and without a context or a session.
pub(super) fn request(operation: &ClientOperation) -> Request {
    let default_quorums = operations::quorums(None);
    operations::request(operation, default_quorums, ClientState::default())
}

/// Creates a role without rights. Drills use this as a harmless request that needs the metadata group.
pub(super) fn new_role(name: &str) -> Request {
    let role = AuthChange::Role { name: name.into(), grants: Some(Vec::new()) };
    AdminRequest::ChangeAuth(role).into()
}

/// The key with this number.
pub(super) fn key(number: u64) -> Bytes {
    format!("key-{number}").into()
}

/// The first value in the reply to a read.
pub(super) fn value_in(reply: &Reply) -> Option<Bytes> {
    match reply {
        Reply::Eventual(EventualReply::Read { values, .. }) => {
            values.first().map(|sibling| sibling.value.clone())
        }
        Reply::Causal(CausalReply::Key(reply)) => reply.value().cloned(),
        Reply::Strong(StrongReply::Value { record, .. }) => {
            record.as_ref().map(|record| record.value.clone())
        }
        _ => None,
    }
}

/// Whether a node stores anything under a key.
pub(super) fn stores(cluster: &Cluster, keyspace: Keyspace, node: NodeId, key: &[u8]) -> bool {
    let world = &cluster.world;
    let node = cluster.index_of(node);
    match keyspace {
        Keyspace::Eventual => world.object(node, key).is_some(),
        Keyspace::Causal => world.causal_version(node, key).is_some(),
        Keyspace::Strong => world.strong_value(node, key).is_some(),
    }
}

/// The nodes that should store a key.
pub(super) fn replicas(layout: &Layout, keyspace: Keyspace, key: &[u8]) -> Vec<NodeId> {
    match keyspace {
        Keyspace::Eventual => layout.owners(layout.ring.partition_of(key)),
        Keyspace::Causal => layout.causal.replicas(partition_of(key)).collect(),
        Keyspace::Strong => {
            layout.shard_of(key).into_iter().flat_map(|shard| layout.holders(shard)).collect()
        }
    }
}

impl Cluster {
    /// A value that cannot be compressed.
    pub(super) fn random_value(&mut self, bytes: usize) -> Bytes {
        (0..bytes).map(|_| self.rng.any() as u8).collect()
    }

    /// Sends a request for each of the keys with these numbers, each to a random node. Requires that all succeed.
    pub(super) fn for_keys(
        &mut self,
        numbers: Range<u64>,
        AtOnce(at_once): AtOnce,
        request: impl Fn(&mut Self, Bytes) -> Request,
    ) -> Verdict {
        let numbers: Vec<u64> = numbers.collect();
        for batch in numbers.chunks(at_once) {
            let mut requests = Vec::with_capacity(batch.len());
            for &number in batch {
                let node = self.any_node();
                requests.push((node, request(self, key(number))));
            }
            self.call_all(requests)?;
            self.run_for(Micros::from_millis(10));
        }
        Ok(())
    }

    /// Writes a random value to each of the keys with these numbers.
    pub(super) fn put_keys(
        &mut self,
        keyspace: Keyspace,
        numbers: Range<u64>,
        ValueBytes(bytes): ValueBytes,
    ) -> Verdict {
        let at_once = AtOnce((BYTES_AT_ONCE_MAX / bytes).clamp(1, REQUESTS_AT_ONCE_MAX));
        self.for_keys(numbers, at_once, |cluster, key| {
            put(keyspace, key, cluster.random_value(bytes))
        })
    }

    /// Deletes the keys with these numbers.
    pub(super) fn delete_keys(&mut self, keyspace: Keyspace, numbers: Range<u64>) -> Verdict {
        self.for_keys(numbers, AtOnce(REQUESTS_AT_ONCE_MAX), |_, key| delete(keyspace, key))
    }

    /// Requires that a key has a value, or none.
    pub(super) fn require_value(
        &mut self,
        keyspace: Keyspace,
        key: &Bytes,
        expected: Option<&Bytes>,
    ) -> Verdict {
        let found = value_in(&self.call_with_retries(&get(keyspace, key.clone()))?);
        let is_right = found.as_ref() == expected;
        require!(is_right, "{key:?} has {found:?} in {keyspace:?}, not {expected:?}");
        Ok(())
    }

    /// Lists all keys of `eventual` or `causal` through a node.
    ///
    /// `Ok(Err(_))` means that the request for a page has failed, which a drill may expect. `Err(_)` fails the drill:
    /// the scan has misbehaved, for example by returning a key twice.
    pub(super) fn scan(
        &mut self,
        node: u16,
        keyspace: Keyspace,
        coverage: Coverage,
    ) -> Verdict<Result<BTreeSet<Bytes>, RequestError>> {
        let mut found = BTreeSet::new();
        let mut next_start = Some(Cursor::default());
        while let Some(start) = next_start {
            let scan = ScanRequest { limit: RECORDS_PER_PAGE, coverage, ..ScanRequest::default() };
            let outcome = self.call(node, page_request(keyspace, start.clone(), scan))?;
            if let Err(error) = outcome {
                return Ok(Err(error));
            }

            let PageKeys { keys, next } =
                page(&outcome).ok_or("a scan is not answered with a page")?;
            require!(next.as_ref() != Some(&start), "a scan does not advance from {start:?}");
            for key in keys {
                let is_new = found.insert(key.clone());
                require!(is_new, "a scan returns {key:?} twice");
            }
            next_start = next;
        }
        Ok(Ok(found))
    }
}
