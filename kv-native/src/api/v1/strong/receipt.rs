//! The receipt of an answer from the `strong` keyspace: the header `KV-Receipt`, which says how the request was served.

use axum::response::Response;
use kv_core::model::id::Revision;
use kv_core::model::request::strong::Freshness;

use crate::api::http::HttpCall;
use crate::api::v1::attach_receipt;
use crate::api::v1::bodies::strong::StrongReceipt;

/// The receipt of a read. `found` is the revision of the key, if it exists. `applied` is the last revision that the
/// answering replica had applied.
pub(super) fn of_read(
    freshness: Freshness,
    found: Option<Revision>,
    applied: Revision,
) -> StrongReceipt {
    let read = match freshness {
        Freshness::Linearizable => "linearizable",
        Freshness::Stale => "stale",
    };
    StrongReceipt {
        read: Some(read.into()),
        revision: found.map(|found| found.0),
        log_upto: Some(applied.0),
        ..StrongReceipt::default()
    }
}

/// The receipt of a write, which is answered once a majority of the shard's voters has synced it.
pub(super) fn of_write(revision: Revision) -> StrongReceipt {
    StrongReceipt {
        fsynced: Some("majority".into()),
        revision: Some(revision.0),
        ..StrongReceipt::default()
    }
}

/// Adds a receipt, with the shard of the key, to an answer.
pub(super) fn add(response: &mut Response, call: &HttpCall, key: &[u8], details: StrongReceipt) {
    let status = call.service.status();
    let Some(layout) = &status.layout else { return };
    let Some(shard) = layout.shard_of(key) else { return };
    let replicas: Vec<String> = layout.holders(shard).map(|node| layout.name_of(node)).collect();
    let receipt = StrongReceipt { shard: shard.0, replicas, ring_epoch: layout.epoch.0, ..details };
    attach_receipt(response, &receipt);
}
