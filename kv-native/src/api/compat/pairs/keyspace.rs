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
use futures_util::future::join_all;
use kv_core::model::error::{RequestError, Unavailable};
use kv_core::model::request::eventual::ScanRequest;

use super::{
    ANSWER_BYTES_MAX, Element, Found, KeyOwners, Outcome, Page, Pair, PairStore, Position, Row,
    Wanted, read_failure, too_much,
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
    super::read(&Keyspace::of(app), Wanted::Values, body).await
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
    let keyspace = Keyspace { wanted: Wanted::Presence, ..Keyspace::of(app) };
    super::read(&keyspace, Wanted::Presence, body).await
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
    /// Makes the call for each key. It takes the size of the batch, so that short lists need not wait for long ones.
    bulk: Bulk,
    /// With [`Wanted::Presence`], each value is replaced by an empty one, because the answer does not show it.
    wanted: Wanted,
}

impl Keyspace {
    fn of(app: App) -> Self {
        Self { bulk: app.service.eventual().bulk(), service: app.service, wanted: Wanted::Values }
    }

    /// Stores one of `batch_size` pairs that are written together. Returns its key if that fails.
    async fn write(&self, pair: Pair, batch_size: usize) -> Option<(Element, Failure)> {
        let written = self.bulk.put(pair.key.to_key(), pair.value.to_value(), batch_size).await;
        written.err().map(|error| (pair.key, error.into()))
    }

    /// Reads one of `batch_size` keys that are read together. Returns nothing if the key is absent. All these reads add
    /// the sizes of their values to `bytes_read`, and fail once that sum is too large for an answer.
    async fn read(
        &self,
        key: Element,
        batch_size: usize,
        bytes_read: &AtomicUsize,
    ) -> Option<(Element, Result<Element, Failure>)> {
        let value = match self.bulk.get(key.to_key(), batch_size).await {
            Ok(Read { values, .. }) => {
                // This API has no siblings, so it shows only the newest value, which comes first.
                let value = &values.first()?.value;
                let value = if self.wanted == Wanted::Values { &value[..] } else { &[] };
                let bytes_before = bytes_read.fetch_add(value.len(), Ordering::Relaxed);
                if bytes_before > ANSWER_BYTES_MAX {
                    Err(too_much())
                } else {
                    Ok(Element::of_value(value))
                }
            }
            Err(Error::Request(RequestError::Unavailable(Unavailable::ReplyTooLarge {
                ..
            }))) => Err(read_failure(&Shortage::TooLarge.into())),
            Err(error) => Err(error.into()),
        };
        Some((key, value))
    }
}

impl PairStore for Keyspace {
    fn reservation(&self) -> &Reservation {
        self.service.reservation()
    }

    async fn put(&self, pairs: Vec<Pair>) -> BTreeMap<Element, Failure> {
        let batch_size = pairs.len();
        let writes = pairs.into_iter().map(|pair| self.write(pair, batch_size));
        join_all(writes).await.into_iter().flatten().collect()
    }

    async fn get(&self, keys: Vec<Element>) -> Found {
        let batch_size = keys.len();
        let bytes_read = AtomicUsize::new(0);
        let reads = join_all(keys.into_iter().map(|key| self.read(key, batch_size, &bytes_read)));

        // Concurrent reads could wait forever for memory that the other reads of this request hold. Within `in_group`,
        // a reply that does not fit fails at once instead, with `ReplyTooLarge`.
        let found =
            if batch_size > 1 { self.reservation().in_group(reads).await } else { reads.await };
        found.into_iter().flatten().collect()
    }

    /// One scan covers the whole keyspace, so the listing has a single part.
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

        // A key from another API may be neither text nor a binary key. No element names such a key, so it is left out.
        let pairs = page.records.iter().filter_map(|record| {
            let key = Element::of_key(&record.key)?;
            Some(Pair { key, value: Element::of_value(&record.values.first()?.value) })
        });
        let next = page.next.map(|key| Position { part: 0, after: Some(key) });
        Ok(Page { pairs: pairs.collect(), next })
    }
}
