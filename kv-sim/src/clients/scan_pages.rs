//! The pages of a scan that a script or a person asks for with `Action::Scan`, in the same form for all keyspaces.
//!
//! Each keyspace has its own request and reply for a page, and its own way to say where the scan continues. A [`Scan`]
//! holds that position as a `key` and a `part`. The part is a partition in `causal` and a shard in `strong`, because
//! those are scanned one after the other. `eventual` needs only the key, and its part is always 0.

use alloc::vec::Vec;

use bytes::Bytes;
use kv_core::model::Keyspace;
use kv_core::model::causality::{CausalContext, PARTITIONS};
use kv_core::model::id::ShardId;
use kv_core::model::request::causal::{CausalReply, CausalRequest, CausalScan, Cursor};
use kv_core::model::request::eventual::{EventualReply, EventualRequest, ScanRequest};
use kv_core::model::request::strong::{Freshness, StrongReply, StrongRequest};
use kv_core::model::request::{Coverage, Reply, Request};

use crate::clients::operations::strong;
use crate::testbed::action::Scan;

/// The kind under which the history lists the requests for a page.
pub(crate) const KIND: &str = "page of a scan";

/// The client whose context a scan of `causal` carries. The commands of the playground share it.
pub const SCANNING_CLIENT: u16 = 2_999;

const PAGE_KEYS_MAX: u32 = 1_000;

const ONLY_EVENTUAL_PART: u16 = 0;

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

/// The request for the next page of a scan. Only `causal` uses the `context`.
pub(crate) fn request(scan: Scan, context: CausalContext) -> Request {
    let Scan { keyspace, prefix, part, key } = scan;
    // An empty key stands for the beginning of the part.
    let after = if key.is_empty() { None } else { Some(key.clone()) };

    match keyspace {
        Keyspace::Eventual => {
            let scan = ScanRequest {
                prefix,
                after,
                limit: PAGE_KEYS_MAX,
                values: true,
                ..ScanRequest::default()
            };
            EventualRequest::Scan(scan).into()
        }
        Keyspace::Causal => {
            let start = Cursor { partition: part, key };
            let coverage = Coverage::Usual;
            let scan = CausalScan { prefix, start, limit: PAGE_KEYS_MAX, values: true, coverage };
            Request::Causal { request: CausalRequest::ScanAfter(scan, context), timeout: None }
        }
        Keyspace::Strong => {
            let shard = ShardId(part.into());
            let freshness = Freshness::Linearizable;
            strong(StrongRequest::Scan { shard, prefix, after, limit: PAGE_KEYS_MAX, freshness })
        }
    }
}

/// Converts the reply to [`request`] into a page, and works out where the scan continues.
///
/// `shards` is the number of shards of `strong`.
pub(crate) fn page(scan: &Scan, reply: Reply, shards: u32) -> ScanPage {
    let continue_at = |part, key| Scan { part, key, ..scan.clone() };
    let mut page = ScanPage::default();

    match reply {
        Reply::Eventual(EventualReply::Page { records, next }) => {
            for record in records {
                let values = record.values.into_iter().map(|sibling| sibling.value).collect();
                page.records.push(ScanRecord { key: record.key, values });
            }

            if let Some(key) = next {
                page.next = Some(continue_at(ONLY_EVENTUAL_PART, key));
            }
        }
        Reply::Causal(CausalReply::PageAfter(found, _)) => {
            for (key, value) in found.records {
                page.records.push(ScanRecord { key, values: [value].into() });
            }

            // After the last page, the cursor is beyond all partitions.
            if found.next.partition < PARTITIONS {
                page.next = Some(continue_at(found.next.partition, found.next.key));
            }
        }
        Reply::Strong(StrongReply::Page { records, next, .. }) => {
            for (key, record) in records {
                page.records.push(ScanRecord { key, values: [record.value].into() });
            }

            // Without a `next` key, this shard is finished, and the scan moves on to the beginning of the next shard.
            let has_more_shards = u32::from(scan.part) + 1 < shards;
            if let Some(key) = next {
                page.next = Some(continue_at(scan.part, key));
            } else if has_more_shards {
                page.next = Some(continue_at(scan.part + 1, Bytes::new()));
            }
        }
        // A request for a page gets no other reply.
        _ => {}
    }
    page
}
