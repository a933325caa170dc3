//! `/v1/strong/keys`: keys of the `strong` keyspace with their values, page by page.
//!
//! Records are ordered by shard, then by key. The last key of a page determines its shard, so a client
//! needs only this key to continue. Pages are read one after the other, so together they are not a
//! snapshot.

use axum::Json;
use axum::http::{HeaderMap, Method, Uri};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use kv_core::model::request::strong::{Record, StrongReply, StrongRequest};
use serde_json::{Value, json};

use super::options::Options;
use super::{ask, header, record_json, shard_of, shards, unexpected};
use crate::api::http::error::Failure;
use crate::api::http::query;
use crate::api::{Api, App, Body, Operation};

/// The default number of records in a page.
const LIMIT: u32 = 1_000;
/// A page ends once its keys and values have this many bytes.
const PAGE_BYTES: usize = 1 << 20;

/// Registers this path.
pub(super) fn register(api: Api) -> Api {
    let operation = Operation {
        method: Method::GET,
        path: "/v1/strong/keys",
        summary: "Keys with their values, page by page, ordered by shard and then by key",
        query: &[
            ("prefix", "only keys with this prefix"),
            ("after", "continue after this key: the previous page's `next` field"),
            (
                "limit",
                "the maximum number of records, up to 10000; 1000 if omitted. A page may have fewer",
            ),
            (
                "read",
                "linearizable (the default), or stale: values from any replica, which may be outdated",
            ),
            ("timeout_ms", "how long to wait for each shard"),
        ],
        headers: &[],
        body: Body::None,
        answers: &[
            (
                200,
                "{\"records\": [{\"key\", \"value_base64\", \"revision\", \"ttl_ms\"}], \"next\"}: keys are percent-encoded, next is null on the last page",
            ),
            (400, "An option is not supported"),
            (503, "A shard has no leader backed by a majority, or the node is busy"),
            (504, "The request timed out"),
        ],
    };
    api.on(operation, scan)
}

async fn scan(app: App, uri: Uri, headers: HeaderMap) -> Result<Response, Failure> {
    header::refuse(&headers, &header::OF_READS)?;
    let options = Options::of(&uri, &["prefix", "after", "limit", "read", "timeout_ms"])?;
    let mut after = options.after.clone();
    let first = after.as_deref().map(|key| shard_of(&app, key)).transpose()?;
    let mut shards = shards(&app)?.into_iter().skip_while(|shard| Some(*shard) < first).peekable();
    let mut page = Page { records: Vec::new(), last: None, bytes: 0 };
    let limit = options.limit.unwrap_or(LIMIT);
    while let Some(shard) = shards.peek().copied() {
        let room = page.room(limit);
        if room == 0 {
            break;
        }
        let request = StrongRequest::Scan {
            shard,
            prefix: options.prefix.clone(),
            after: after.take(),
            limit: room,
            freshness: options.freshness,
        };
        match ask(&app, request, options.timeout).await? {
            StrongReply::Page { records, next, .. } => {
                page.add(records);
                after = next;
            }
            other => return Err(unexpected(other)),
        }
        if after.is_none() {
            shards.next();
        }
    }
    let more = shards.peek().is_some();
    let next = after.or(page.last).filter(|_| more).map(|key| query::encoded(&key));
    Ok(Json(json!({ "records": page.records, "next": next })).into_response())
}

/// The records found so far.
struct Page {
    records: Vec<Value>,
    last: Option<Bytes>,
    bytes: usize,
}

impl Page {
    /// How many more records fit.
    fn room(&self, limit: u32) -> u32 {
        let count = u32::try_from(self.records.len()).unwrap_or(u32::MAX);
        if PAGE_BYTES <= self.bytes { 0 } else { limit.saturating_sub(count) }
    }

    fn add(&mut self, records: Vec<(Bytes, Record)>) {
        self.bytes += records.iter().map(|(key, it)| key.len() + it.value.len()).sum::<usize>();
        self.records.extend(records.iter().map(|(key, record)| record_json(key, record)));
        if let Some((key, _)) = records.into_iter().last() {
            self.last = Some(key);
        }
    }
}
