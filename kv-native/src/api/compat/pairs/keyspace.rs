//! The pairs of a node: the `eventual` keyspace of its cluster.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};

use axum::Json;
use axum::body::Body;
use axum::http::{Method, Uri};
use axum::response::{IntoResponse, Response};
use futures_util::future::join_all;
use kv_core::model::request::eventual::ScanRequest;
use serde_json::json;

use super::{ANSWER_BYTES_MAX, Element, Found, Page, Pair, PairStore, Position, Wanted, too_much};
use crate::api::http::error::Failure;
use crate::api::{Api, App, Body as RequestBody, Operation};
use crate::service::Service;
use crate::service::eventual::{Bulk, Read};

/// The most pairs in a page.
const PAGE: u32 = 1_000;

const PAIRS: &str = r#"[{"key": {"encoding": "string", "data": "foo"}, "value": {"encoding": "string", "data": "bar"}}]"#;
const KEYS: &str = r#"[{"encoding": "string", "data": "foo"}]"#;

const MALFORMED: (u16, &str) = (400, "The body is not a list of such elements");
const SOME_UNKNOWN: (u16, &str) =
    (206, "Some keys have a null value because they cannot be read right now");

/// Registers these paths.
pub(crate) fn register(api: Api) -> Api {
    let set = Operation::plain(
        Method::PUT,
        "/set",
        "Stores many pairs; the encoding is string, or binary for data written with the digits 0 and 1",
        RequestBody::Json(PAIRS),
        &[
            (200, "[{\"keys_added\": 1, \"keys_failed\": []}]"),
            (
                206,
                "keys_failed lists all keys that were not confirmed as stored, and keys_unknown those of them whose outcome is unknown",
            ),
            MALFORMED,
        ],
    );
    let fetch = Operation::plain(
        Method::POST,
        "/fetch",
        "The values of many keys",
        RequestBody::Json(KEYS),
        &[
            (200, "[{\"key\", \"value\"}]; the value of an absent key is {}"),
            SOME_UNKNOWN,
            MALFORMED,
        ],
    );
    let query = Operation::plain(
        Method::POST,
        "/query",
        "Which of the given keys exist",
        RequestBody::Json(KEYS),
        &[(200, "[{\"key\", \"value\": true or false}]"), SOME_UNKNOWN, MALFORMED],
    );
    let api = api
        .on(set, async |app: App, body: Body| super::set(&Keyspace::of(app), body).await)
        .on(fetch, async |app: App, body: Body| {
            super::read(&Keyspace::of(app), Wanted::Values, body).await
        })
        .on(query, async |app: App, body: Body| {
            super::read(&Keyspace::of(app), Wanted::Presence, body).await
        });
    register_without_body(api)
}

fn register_without_body(api: Api) -> Api {
    let list = Operation::plain(
        Method::GET,
        "/fetch",
        "All pairs in the eventual keyspace",
        RequestBody::None,
        &[(200, "[{\"key\", \"value\"}]"), (503, "Too few nodes answered")],
    );
    let find = Operation {
        method: Method::GET,
        path: "/locate",
        summary: "The nodes that store a key",
        query: &[("key", "the key"), ("encoding", "string or binary; string if omitted")],
        headers: &[],
        body: RequestBody::None,
        answers: &[(200, "{\"servers\": [\"HOST:PORT\"]}, the preferred one first")],
    };
    api.on(list, async |app: App| super::list(Keyspace::of(app)).await).on(find, locate)
}

async fn locate(app: App, uri: Uri) -> Result<Response, Failure> {
    let servers = app.service.eventual().locate(&super::key_to_locate(&uri)?.to_key())?;
    Ok(Json(json!({ "servers": servers })).into_response())
}

/// The keyspace, for one request of a client.
struct Keyspace {
    service: Service,
    bulk: Bulk,
}

impl Keyspace {
    fn of(app: App) -> Self {
        Self { bulk: app.service.eventual().bulk(), service: app.service }
    }

    /// Stores a pair. Returns its key if that fails.
    async fn write(&self, pair: Pair, length: usize) -> Option<(Element, Failure)> {
        let written = self.bulk.put(pair.key.to_key(), pair.value.to_value(), length).await;
        written.err().map(|error| (pair.key, error.into()))
    }

    /// Reads a key. Returns nothing if it is absent. `taken` is the size of all values read so far.
    async fn read(
        &self,
        key: Element,
        length: usize,
        taken: &AtomicUsize,
    ) -> Option<(Element, Result<Element, Failure>)> {
        let value = match self.bulk.get(key.to_key(), length).await {
            // The newest value comes first.
            Ok(Read { values, .. }) => {
                let value = &values.first()?.value;
                match taken.fetch_add(value.len(), Ordering::Relaxed) > ANSWER_BYTES_MAX {
                    true => Err(too_much()),
                    false => Ok(Element::of_value(value)),
                }
            }
            Err(error) => Err(error.into()),
        };
        Some((key, value))
    }
}

impl PairStore for Keyspace {
    async fn put(&self, pairs: Vec<Pair>) -> BTreeMap<Element, Failure> {
        let length = pairs.len();
        let writes = pairs.into_iter().map(|pair| self.write(pair, length));
        join_all(writes).await.into_iter().flatten().collect()
    }

    async fn get(&self, keys: Vec<Element>) -> Found {
        let (length, taken) = (keys.len(), AtomicUsize::new(0));
        let reads = keys.into_iter().map(|key| self.read(key, length, &taken));
        join_all(reads).await.into_iter().flatten().collect()
    }

    async fn parts(&self) -> Vec<Result<Position, Failure>> {
        vec![Ok(Position::default())]
    }

    async fn page(&self, from: Position) -> Result<Page, Failure> {
        let request =
            ScanRequest { after: from.after, limit: PAGE, values: true, ..ScanRequest::default() };
        let page = self.service.eventual().scan(request).await?;
        let pairs = page.records.iter().filter_map(|record| {
            let key = Element::of_key(&record.key)?;
            Some(Pair { key, value: Element::of_value(&record.values.first()?.value) })
        });
        let next = page.next.map(|key| Position { part: 0, after: Some(key) });
        Ok(Page { pairs: pairs.collect(), next })
    }
}
