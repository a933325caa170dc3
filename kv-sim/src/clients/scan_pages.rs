//! The pages of a [`Scan`] that somebody drives from outside, in the same form for all keyspaces.

use alloc::vec::Vec;

use bytes::Bytes;
use kv_core::model::Keyspace;
use kv_core::model::causality::PARTITIONS;
use kv_core::model::id::ShardId;
use kv_core::model::request::causal::{CausalReply, CausalRequest, CausalScan, Cursor};
use kv_core::model::request::eventual::{EventualReply, EventualRequest, ScanRequest};
use kv_core::model::request::strong::{Freshness, StrongReply, StrongRequest};
use kv_core::model::request::{Coverage, Reply, Request};

use crate::clients::operations::strong;
use crate::testbed::action::Scan;

/// The kind of its exchanges.
pub(crate) const KIND: &str = "page of a scan";

/// The most keys of a page.
const LIMIT: u32 = 1_000;

/// Some keys of a scan.
#[derive(Clone, Debug, Default)]
pub struct ScanPage {
    /// The keys, in the order of the answer.
    pub records: Vec<ScanRecord>,
    /// How the scan continues; `None` after its last page.
    pub next: Option<Scan>,
}

/// A key that a scan has found.
#[derive(Clone, Debug)]
pub struct ScanRecord {
    /// The whole key, with the prefix.
    pub key: Bytes,
    /// One value or, in `eventual`, several siblings.
    pub values: Vec<Bytes>,
}

pub(crate) fn request(Scan { keyspace, prefix, part, key }: Scan) -> Request {
    let after = Some(key.clone()).filter(|key| !key.is_empty());
    match keyspace {
        Keyspace::Eventual => {
            let scan =
                ScanRequest { prefix, after, limit: LIMIT, values: true, ..ScanRequest::default() };
            EventualRequest::Scan(scan).into()
        }
        Keyspace::Causal => {
            let start = Cursor { partition: part, key };
            let coverage = Coverage::Usual;
            let scan = CausalScan { prefix, start, limit: LIMIT, values: true, coverage };
            Request::Causal { request: CausalRequest::Scan(scan), timeout: None }
        }
        Keyspace::Strong => {
            let shard = ShardId(part.into());
            let freshness = Freshness::Linearizable;
            strong(StrongRequest::Scan { shard, prefix, after, limit: LIMIT, freshness })
        }
    }
}

/// Reads the reply to [`request`]. `shards` is the number of shards of `strong`.
pub(crate) fn page(scan: &Scan, reply: Reply, shards: u32) -> ScanPage {
    let continuing = |part, key| Scan { part, key, ..scan.clone() };
    let single = |key, value| ScanRecord { key, values: [value].into() };

    match reply {
        Reply::Eventual(EventualReply::Page { records, next }) => {
            let records = records.into_iter().map(|record| ScanRecord {
                key: record.key,
                values: record.values.into_iter().map(|sibling| sibling.value).collect(),
            });
            ScanPage { records: records.collect(), next: next.map(|key| continuing(0, key)) }
        }
        Reply::Causal(CausalReply::Page(page)) => {
            let records = page.records.into_iter().map(|(key, value)| single(key, value));
            let Cursor { partition, key } = page.next;
            let next = (partition < PARTITIONS).then(|| continuing(partition, key));
            ScanPage { records: records.collect(), next }
        }
        Reply::Strong(StrongReply::Page { records, next, .. }) => {
            let records = records.into_iter().map(|(key, record)| single(key, record.value));
            let has_more_shards = u32::from(scan.part) + 1 < shards;
            let next = match next {
                Some(key) => Some(continuing(scan.part, key)),
                None => has_more_shards.then(|| continuing(scan.part + 1, Bytes::new())),
            };
            ScanPage { records: records.collect(), next }
        }
        _ => ScanPage::default(),
    }
}
