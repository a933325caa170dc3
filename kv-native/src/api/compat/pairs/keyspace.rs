//! The pairs of a node: the `eventual` keyspace of its cluster.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use axum::Json;
use axum::body::Body;
use axum::http::{Method, Uri};
use axum::response::{IntoResponse, Response};
use futures_util::future::join_all;
use kv_core::model::error::RequestError;
use kv_core::model::request::eventual::{
    Basis, EventualReply, EventualRequest, QuorumOptions, ScanRequest,
};
use kv_core::model::request::{Reply, Request};
use kv_core::model::settings::Setting;
use serde_json::json;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep};

use super::{ANSWER_BYTES_MAX, Element, Found, Page, Pair, PairStore, Position, Wanted, too_much};
use crate::api::http::error::{Failure, Style};
use crate::api::{Api, App, Body as RequestBody, Operation};
use crate::server::driver::Handle;

/// How many keys of long lists the node works on at the same time. The others wait, so that lists leave room
/// for other requests.
static KEYS_AT_ONCE: Semaphore = Semaphore::const_new(256);

/// The most keys of a short list. Such lists do not wait for long ones.
const SHORT: usize = 16;

/// The pause before a key is tried again.
const PAUSE: Duration = Duration::from_millis(100);
/// How often a key is tried again because the node is busy.
const BUSY_MAX: u32 = 50;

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
        .on(set, async |app: App, body: Body| super::set(&Keyspace::of(&app), body).await)
        .on(fetch, async |app: App, body: Body| {
            super::read(&Keyspace::of(&app), Wanted::Values, body).await
        })
        .on(query, async |app: App, body: Body| {
            super::read(&Keyspace::of(&app), Wanted::Presence, body).await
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
    api.on(list, async |app: App| super::list(Keyspace::of(&app)).await).on(find, locate)
}

async fn locate(app: App, uri: Uri) -> Result<Response, Failure> {
    app.handle.check_view().map_err(failure)?;
    let key = super::key_to_locate(&uri)?.to_key();
    let status = app.handle.status();
    let mut servers = Vec::new();
    if let Some(layout) = &status.layout {
        for node in layout.owners(layout.ring.partition_of(&key)) {
            servers.extend(layout.members.get(&node).map(|member| member.address.as_str()));
        }
    }
    Ok(Json(json!({ "servers": servers })).into_response())
}

/// The keyspace, for one request of a client.
struct Keyspace {
    handle: Handle,
    /// Until then, keys are tried again while too few of their replicas can be reached.
    patience: Instant,
}

impl Keyspace {
    fn of(app: &App) -> Self {
        let timeout = app.handle.status().settings.span(Setting::RequestTimeoutMs);
        let patience = Instant::now() + Duration::from_micros(timeout.0);
        Self { handle: app.handle.clone(), patience }
    }

    /// Sends a request for one key of a list with `length` keys. Tries again if it has changed nothing and
    /// may succeed soon.
    async fn ask(&self, request: Request, length: usize) -> Result<Reply, Failure> {
        let mut busy = 0;
        loop {
            let turn = if length > SHORT { Some(KEYS_AT_ONCE.acquire().await) } else { None };
            let result = self.handle.request_once(request.clone()).await;
            drop(turn);
            match result {
                Err(RequestError::Unavailable(_)) if Instant::now() < self.patience => {}
                Err(RequestError::Busy) if busy < BUSY_MAX => busy += 1,
                result => return result.map_err(failure),
            }
            sleep(PAUSE).await;
        }
    }

    /// Stores a pair. Returns its key if that fails.
    async fn write(&self, pair: Pair, length: usize) -> Option<(Element, Failure)> {
        let request = Request::Eventual(EventualRequest::Put {
            key: pair.key.to_key(),
            value: pair.value.to_value(),
            basis: Basis::ReadFirst,
            options: QuorumOptions::default(),
        });
        self.ask(request, length).await.err().map(|failure| (pair.key, failure))
    }

    /// Reads a key. Returns nothing if it is absent. `taken` is the size of all values read so far.
    async fn read(
        &self,
        key: Element,
        length: usize,
        taken: &AtomicUsize,
    ) -> Option<(Element, Result<Element, Failure>)> {
        let request = Request::Eventual(EventualRequest::Get {
            key: key.to_key(),
            options: QuorumOptions::default(),
        });
        let value = match self.ask(request, length).await {
            // The newest value comes first.
            Ok(Reply::Eventual(EventualReply::Read { values, .. })) => {
                let value = &values.first()?.value;
                match taken.fetch_add(value.len(), Ordering::Relaxed) > ANSWER_BYTES_MAX {
                    true => Err(too_much()),
                    false => Ok(Element::of_value(value)),
                }
            }
            Ok(other) => Err(Failure::unexpected(Style::Error, &other)),
            Err(failure) => Err(failure),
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
        match self
            .handle
            .request(Request::Eventual(EventualRequest::Scan(request)))
            .await
            .map_err(failure)?
        {
            Reply::Eventual(EventualReply::Page { records, next }) => {
                let pairs = records.iter().filter_map(|record| {
                    let key = Element::of_key(&record.key)?;
                    Some(Pair { key, value: Element::of_value(&record.values.first()?.value) })
                });
                let next = next.map(|key| Position { part: 0, after: Some(key) });
                Ok(Page { pairs: pairs.collect(), next })
            }
            other => Err(Failure::unexpected(Style::Error, &other)),
        }
    }
}

fn failure(error: RequestError) -> Failure {
    Failure::of(Style::Error, &error)
}
