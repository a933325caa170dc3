//! The pairs API as a node serves it, with the pairs in the `eventual` keyspace of its cluster.
//!
//! That API reads or writes many keys in one request. Each key or value is an [`Element`]: data with its encoding. The
//! parent module parses the lists and builds the answers, for nodes and proxies alike. This file has the node's routes,
//! and its [`PairStore`], which makes one call of `eventual` for each key and runs these calls concurrently.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};

use axum::Json;
use axum::body::Body;
use axum::http::Uri;
use axum::response::Response;
use bytes::Bytes;
use futures_util::future::join_all;
use kv_core::model::error::{RequestError, Unavailable};
use kv_core::model::request::eventual::ScanRequest;

use super::{
    ANSWER_BYTES_MAX, Element, Found, KeyOwners, Outcome, Page, Pair, PairStore, Position, Row,
    Values, Wanted, answer_too_large, read_failure,
};
use crate::api::http::App;
use crate::api::http::error::{ErrorBody, Failure};
use crate::api::http::openapi::{ReadErrors, Routes, documented_routes, endpoints};
use crate::server::limits::{Reservation, Shortage};
use crate::service::eventual::{Bulk, Read};
use crate::service::{Error, Service};

/// The most pairs in a page.
const PAGE_PAIRS_MAX: u32 = 1_000;

/// The operations of this module.
pub(crate) fn routes() -> Routes {
    documented_routes::<ErrorBody>(endpoints![set, fetch, list, query, locate])
}

/// Stores many pairs.
#[utoipa::path(
    put, path = "/set", operation_id = "set_pairs", tag = "pairs",
    request_body(content = Vec<Pair>, example = json!([
        {"key": {"encoding": "string", "data": "foo"}, "value": {"encoding": "string", "data": "bar"}},
    ])),
    responses(
        (status = 200, body = Vec<Outcome>, description = "All pairs are stored; the list has one element"),
        (status = 206, body = Vec<Outcome>, description = "Some keys have failed", headers(("KV-Error"))),
        (status = 400, description = "The body is not a list of pairs"),
    ),
)]
async fn set(app: App, body: Body) -> Result<Response, Failure> {
    super::set(&Keyspace::of(app), body).await
}

/// Reads the values of many keys.
#[utoipa::path(
    post, path = "/fetch", operation_id = "fetch_pairs", tag = "pairs",
    request_body(content = Vec<Element>, example = json!([{"encoding": "string", "data": "foo"}])),
    responses(
        (status = 200, body = Vec<Row<'_>>, description = "The value of an absent key is `{}`"),
        (status = 206, body = Vec<Row<'_>>, description = "Keys that cannot be read have the value null",
            headers(("KV-Error"))),
        (status = 400, description = "The body is not a list of keys"),
        (status = 413, description = "The values are too large for one response"),
    ),
)]
async fn fetch(app: App, body: Body) -> Result<Response, Failure> {
    answer_read(app, Wanted::Values, body).await
}

/// Reports which of many keys exist.
#[utoipa::path(
    post, path = "/query", operation_id = "query_pairs", tag = "pairs",
    request_body(content = Vec<Element>, example = json!([{"encoding": "string", "data": "foo"}])),
    responses(
        (status = 200, body = Vec<Row<'_>>, description = "Each value is true or false"),
        (status = 206, body = Vec<Row<'_>>, description = "Keys that cannot be read have the value null",
            headers(("KV-Error"))),
        (status = 400, description = "The body is not a list of keys"),
    ),
)]
async fn query(app: App, body: Body) -> Result<Response, Failure> {
    answer_read(app, Wanted::Presence, body).await
}

async fn answer_read(app: App, wanted: Wanted, body: Body) -> Result<Response, Failure> {
    let keyspace = Keyspace { drops_values: wanted == Wanted::Presence, ..Keyspace::of(app) };
    super::read(&keyspace, wanted, body).await
}

/// Lists all pairs in the `eventual` keyspace.
#[utoipa::path(
    get, path = "/fetch", operation_id = "list_pairs", tag = "pairs",
    responses(ReadErrors, (status = 200, body = Vec<Pair>, description = "All pairs")),
)]
async fn list(app: App) -> Result<Response, Failure> {
    super::list(Keyspace::of(app)).await
}

/// Lists the nodes that store a key.
#[utoipa::path(
    get, path = "/locate", operation_id = "locate_key", tag = "pairs",
    params(
        ("key" = String, Query, description = "The data of the key."),
        ("encoding" = Option<String>, Query, description = "`string` or `binary`; `string` if omitted."),
    ),
    responses(
        (status = 200, body = KeyOwners, description = "Their addresses"),
        (status = 400, description = "The key is missing or invalid"),
    ),
)]
async fn locate(app: App, uri: Uri) -> Result<Json<KeyOwners>, Failure> {
    // The right is checked first, so that a caller without it is refused as such even if the options are invalid.
    app.service.check_view()?;
    let key = super::key_to_locate(&uri)?.to_key();
    let servers = app.service.eventual().locate(&key)?;
    Ok(Json(KeyOwners { servers }))
}

/// The keyspace, for one request of a client.
struct Keyspace {
    service: Service,
    /// Makes the call for each key. Each call names `key_count`, the number of keys that are handled together with it,
    /// so that requests with few keys need not wait for those with many.
    bulk: Bulk,
    /// Whether reads replace each value by an empty one, because the answer says only which keys exist.
    drops_values: bool,
}

impl Keyspace {
    fn of(app: App) -> Self {
        Self { bulk: app.service.eventual().bulk(), service: app.service, drops_values: false }
    }

    /// Stores one of `key_count` pairs. Returns its key if that fails.
    async fn write(&self, pair: Pair, key_count: usize) -> Option<(Element, Failure)> {
        let written = self.bulk.put(pair.key.to_key(), pair.value.to_value(), key_count).await;
        written.err().map(|error| (pair.key, error.into()))
    }

    /// Reads one of `key_count` keys, which all count their values in `total`. Returns nothing if the key is absent.
    async fn read(
        &self,
        key: Element,
        key_count: usize,
        total: &ValueTotal,
    ) -> Option<(Element, Result<Values, Failure>)> {
        let value = match self.bulk.get(key.to_key(), key_count).await {
            Ok(Read { values, .. }) if values.is_empty() => return None,
            Ok(_) if self.drops_values => Ok(Values::present()),
            Ok(Read { values, .. }) => {
                let stored = values.iter().map(|read| &read.value);
                match total.add(stored.clone().map(Bytes::len).sum()) {
                    Ok(()) => Ok(Values::of(stored)?),
                    Err(failure) => Err(failure),
                }
            }
            Err(error) if lacks_memory_for_reply(&error) => {
                Err(read_failure(&Shortage::TooLarge.into()))
            }
            Err(error) => Err(error.into()),
        };
        Some((key, value))
    }
}

/// The bytes of all values that some concurrent reads have found. The limit on this sum is fixed, and applies even if
/// the node has memory to spare.
#[derive(Default)]
struct ValueTotal(AtomicUsize);

impl ValueTotal {
    /// Counts a value. Fails if the earlier values alone are too large for an answer. The exact size of the answer is
    /// checked later, when the parent module builds it.
    fn add(&self, bytes: usize) -> Result<(), Failure> {
        let earlier_bytes = self.0.fetch_add(bytes, Ordering::Relaxed);
        if earlier_bytes > ANSWER_BYTES_MAX { Err(answer_too_large()) } else { Ok(()) }
    }
}

/// Whether a read has failed because its reply does not fit into the memory that the request can get.
fn lacks_memory_for_reply(error: &Error) -> bool {
    matches!(error, Error::Request(RequestError::Unavailable(Unavailable::ReplyTooLarge { .. })))
}

impl PairStore for Keyspace {
    fn reservation(&self) -> &Reservation {
        self.service.reservation()
    }

    async fn put(&self, pairs: Vec<Pair>) -> BTreeMap<Element, Failure> {
        let key_count = pairs.len();
        let writes = pairs.into_iter().map(|pair| self.write(pair, key_count));
        join_all(writes).await.into_iter().flatten().collect()
    }

    async fn get(&self, keys: Vec<Element>) -> Found {
        let key_count = keys.len();
        let total = ValueTotal::default();
        let reads = join_all(keys.into_iter().map(|key| self.read(key, key_count, &total)));

        // Concurrent reads could wait forever for memory that the other reads of this request hold. Within `in_group`,
        // a reply that does not fit fails at once instead, with `ReplyTooLarge`.
        let found =
            if key_count > 1 { self.reservation().in_group(reads).await } else { reads.await };
        found.into_iter().flatten().collect()
    }

    /// Where each separately scanned part of the listing begins. One scan covers the whole keyspace, so there is one.
    async fn parts(&self) -> Vec<Result<Position, Failure>> {
        vec![Ok(Position::default())]
    }

    async fn page(&self, from: Position) -> Result<Page, Failure> {
        let request = ScanRequest {
            after: from.after,
            limit: PAGE_PAIRS_MAX,
            values: true,
            ..ScanRequest::default()
        };
        let page = self.service.eventual().scan(request).await?;

        // Other APIs can store keys of arbitrary bytes. A key that no element can express is left out.
        let pairs = page.records.iter().filter_map(|record| {
            let key = Element::of_key(&record.key)?;
            Some(Values::of(record.values.iter().map(|read| &read.value))?.with_key(key))
        });
        let next = page.next.map(|key| Position { after: Some(key), ..Position::default() });
        Ok(Page { pairs: pairs.collect(), next })
    }
}
