//! The same requests in each of the three keyspaces, so that a drill can check a promise in all of them.

use alloc::format;
use alloc::vec::Vec;

use bytes::Bytes;
use kv_core::collections::Set;
use kv_core::model::Keyspace;
use kv_core::model::causality::PARTITIONS;
use kv_core::model::error::RequestError;
use kv_core::model::id::ShardId;
use kv_core::model::request::causal::{CausalReply, CausalRequest, CausalScan, Cursor};
use kv_core::model::request::eventual::{EventualReply, EventualRequest, ScanRequest};
use kv_core::model::request::strong::{Freshness, StrongReply, StrongRequest};
use kv_core::model::request::{Coverage, Reply, Request};
use kv_core::model::time::Micros;

use super::cluster::Cluster;
use super::{Verdict, require};
use crate::clients::operations;
use crate::testbed::action::ClientOperation;

/// The number of records that a scan asks for.
const PAGE: u32 = 50;

/// Drills draw from this list by position, so its order is part of their runs.
pub(super) const KEYSPACES: [Keyspace; 3] =
    [Keyspace::Eventual, Keyspace::Causal, Keyspace::Strong];

pub(super) fn get(keyspace: Keyspace, key: Bytes) -> Request {
    request_in(keyspace, ClientOperation::Get { key })
}

pub(super) fn put(keyspace: Keyspace, key: Bytes, value: Bytes) -> Request {
    request_in(keyspace, ClientOperation::Put { key, value })
}

pub(super) fn delete(keyspace: Keyspace, key: Bytes) -> Request {
    request_in(keyspace, ClientOperation::Delete { key })
}

fn request_in(keyspace: Keyspace, operation: ClientOperation) -> Request {
    request(&match keyspace {
        Keyspace::Eventual => operation,
        Keyspace::Causal => operation.in_causal(),
        Keyspace::Strong => operation.in_strong(),
    })
}

pub(super) fn request(operation: &ClientOperation) -> Request {
    operations::request(operation, None, None, None, None)
}

pub(super) fn strong(request: StrongRequest) -> Request {
    Request::Strong { request, timeout: None }
}

/// The key with this number.
pub(super) fn key(number: u64) -> Bytes {
    format!("key-{number}").into()
}

/// Whether the reply to a read has a value.
pub(super) fn has_value(reply: &Reply) -> bool {
    value_in(reply).is_some()
}

/// The first value in the reply to a read.
pub(super) fn value_in(reply: &Reply) -> Option<Bytes> {
    match reply {
        Reply::Eventual(EventualReply::Read { values, .. }) => {
            values.first().map(|it| it.value.clone())
        }
        Reply::Causal(CausalReply::Key(reply)) => reply.value().cloned(),
        Reply::Strong(StrongReply::Value { record, .. }) => {
            record.as_ref().map(|it| it.value.clone())
        }
        _ => None,
    }
}

/// Where a scan continues.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Position {
    Eventual(Option<Bytes>),
    Causal(Cursor),
    Strong(ShardId, Option<Bytes>),
}

impl Cluster {
    /// A value that cannot be compressed.
    pub(super) fn value(&mut self, bytes: usize) -> Bytes {
        (0..bytes).map(|_| self.rng.any() as u8).collect()
    }

    /// Sends one request for each of the first `keys` keys to random nodes, `at_once` at a time.
    pub(super) fn for_keys(
        &mut self,
        keys: u64,
        at_once: usize,
        request: impl Fn(&mut Self, Bytes) -> Request,
    ) -> Verdict {
        for some in (0..keys).collect::<Vec<_>>().chunks(at_once) {
            let requests =
                some.iter().map(|number| (self.any_node(), request(self, key(*number)))).collect();
            self.call_all(requests)?;
            self.run_for(Micros::from_millis(10));
        }
        Ok(())
    }

    pub(super) fn fill(&mut self, keyspace: Keyspace, keys: u64, bytes: usize) -> Verdict {
        // Progress is promised only for a load that the disks can take.
        self.for_keys(keys, (8_000 / bytes).clamp(1, 32), |cluster, key| {
            put(keyspace, key, cluster.value(bytes))
        })
    }

    /// Requires that a key has a value, or none.
    pub(super) fn require_value(
        &mut self,
        keyspace: Keyspace,
        key: &Bytes,
        expected: Option<&Bytes>,
    ) -> Verdict {
        let found = value_in(&self.insist(&get(keyspace, key.clone()))?);
        require!(
            found.as_ref() == expected,
            "{key:?} has {found:?} in {keyspace:?}, not {expected:?}"
        );
        Ok(())
    }

    /// Lists all keys of a keyspace through a node, or returns the error of the page that failed.
    pub(super) fn scan(
        &mut self,
        node: u16,
        keyspace: Keyspace,
        coverage: Coverage,
    ) -> Verdict<Result<Set<Bytes>, RequestError>> {
        let mut found = Set::new();
        let mut next = Some(match keyspace {
            Keyspace::Eventual => Position::Eventual(None),
            Keyspace::Causal => Position::Causal(Cursor::default()),
            Keyspace::Strong => Position::Strong(ShardId(0), None),
        });
        while let Some(position) = next {
            let keys;
            (keys, next) = match self.call(node, position.request(coverage))? {
                Ok(reply) => position.page(reply, self.shape.shards)?,
                Err(error) => return Ok(Err(error)),
            };
            require!(next.as_ref() != Some(&position), "a scan does not advance from {position:?}");
            for key in keys {
                require!(found.insert(key.clone()), "a scan returns {key:?} twice");
            }
        }
        Ok(Ok(found))
    }
}

impl Position {
    fn request(&self, coverage: Coverage) -> Request {
        match self.clone() {
            Self::Eventual(after) => Request::Eventual(EventualRequest::Scan(ScanRequest {
                after,
                limit: PAGE,
                coverage,
                ..ScanRequest::default()
            })),
            Self::Causal(start) => {
                let scan = CausalScan { start, limit: PAGE, coverage, ..CausalScan::default() };
                Request::Causal { request: CausalRequest::Scan(scan), timeout: None }
            }
            Self::Strong(shard, after) => strong(StrongRequest::Scan {
                shard,
                prefix: Bytes::new(),
                after,
                limit: PAGE,
                freshness: Freshness::Linearizable,
            }),
        }
    }

    /// The keys in the page for this position, and the next position.
    fn page(&self, reply: Reply, shards: u32) -> Verdict<(Vec<Bytes>, Option<Self>)> {
        Ok(match (reply, self) {
            (Reply::Eventual(EventualReply::Page { records, next }), _) => (
                records.into_iter().map(|record| record.key).collect(),
                next.map(|key| Self::Eventual(Some(key))),
            ),
            (Reply::Causal(CausalReply::Page(page)), _) => {
                let next = (page.next.partition < PARTITIONS).then_some(Self::Causal(page.next));
                (page.records.into_iter().map(|(key, _)| key).collect(), next)
            }
            (Reply::Strong(StrongReply::Page { records, next, .. }), Self::Strong(shard, _)) => {
                let shard = ShardId(shard.0 + u32::from(next.is_none()));
                let next = (shard.0 < shards).then_some(Self::Strong(shard, next));
                (records.into_iter().map(|(key, _)| key).collect(), next)
            }
            (other, _) => return Err(format!("a scan is answered with {other:?}")),
        })
    }
}
