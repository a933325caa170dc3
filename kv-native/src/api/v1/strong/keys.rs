//! `/v1/strong/keys/{key}`: one key of the `strong` keyspace.

use axum::Json;
use axum::body::Body;
use axum::http::{HeaderMap, HeaderValue, Method, Uri, header as http_header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use kv_core::model::error::Code;
use kv_core::model::id::Index;
use kv_core::model::request::strong::{Action, Condition, Record, SessionSeq, WriteOperation};
use kv_core::model::time::Micros;
use serde::Serialize;
use serde_json::json;

use super::options::Options;
use super::{add_tag, condition, header, receipt, session, write_failed};
use crate::api::http::error::Failure;
use crate::api::http::names::TTL;
use crate::api::http::{body, query};
use crate::api::{Api, App, Body as RequestBody, Operation};
use crate::service::Error;
use crate::service::strong::Read;

const PATH: &str = "/v1/strong/keys/{*key}";

/// A query parameter or header: its name and meaning.
type Named = (&'static str, &'static str);

const TIMEOUT: Named = ("timeout_ms", "how long to wait");
const RECEIPT: Named = ("receipt", "1: describe in KV-Receipt how the request was carried out");
const IF_MATCH: Named = ("If-Match", "only if the value has this entity tag; * for any value");
const SESSION: Named = ("KV-Session", "the session of the client, for exactly-once writes");
const SEQ: Named = ("KV-Seq", "the number of this write in the session, starting with 1");
const ACK: Named =
    ("KV-Ack", "the client has received the answers to all writes up to this number");

/// The answers to a write.
const WRITTEN: &[(u16, &str)] = &[
    (
        200,
        "A majority of the shard has it on disk: {\"revision\", \"replaced\"} for a PUT, {\"revision\", \"existed\"} for a DELETE",
    ),
    (400, "An option or header is not supported; nothing was changed"),
    (409, "The session is not open, or this number is too old; this request changed nothing"),
    (
        412,
        "The condition is not met: {\"found\"} and ETag are the current revision; nothing was changed",
    ),
    (413, "The value is larger than value_bytes_max"),
    (503, "The shard has no leader backed by a majority, or the node is busy; nothing was changed"),
    (
        504,
        "It is unknown whether the write took effect; read the key before you retry, or repeat the write in its session",
    ),
    (507, "A disk is full; nothing was acknowledged"),
];

/// Registers these paths.
pub(super) fn register(api: Api) -> Api {
    api.on(reading(), get).on(putting(), put).on(deleting(), delete)
}

fn reading() -> Operation {
    Operation {
        method: Method::GET,
        path: PATH,
        summary: "The value of a key as of the last acknowledged write",
        query: &[
            (
                "read",
                "linearizable (the default), or stale: a value from any replica, which may be outdated",
            ),
            TIMEOUT,
            RECEIPT,
        ],
        headers: &[("If-None-Match", "entity tags of values that the client already has")],
        body: RequestBody::None,
        answers: &[
            (304, "The client already has this value"),
            (
                200,
                "The value; ETag is its revision in quotes, KV-TTL its remaining lifetime in milliseconds, absent if it is unlimited",
            ),
            (404, "The key has no value"),
            (503, "The shard has no leader backed by a majority, or the node is busy"),
            (504, "The request timed out"),
        ],
    }
}

fn putting() -> Operation {
    Operation {
        method: Method::PUT,
        path: PATH,
        summary: "Stores a value under a key",
        query: &[("ttl_ms", "the lifetime in milliseconds; no limit if omitted"), TIMEOUT, RECEIPT],
        headers: &[
            IF_MATCH,
            ("If-None-Match", "*: only if the key has no value"),
            SESSION,
            SEQ,
            ACK,
        ],
        body: RequestBody::Bytes,
        answers: WRITTEN,
    }
}

fn deleting() -> Operation {
    Operation {
        method: Method::DELETE,
        path: PATH,
        summary: "Deletes a key; if the key does not exist, this is an error only with If-Match",
        query: &[TIMEOUT, RECEIPT],
        headers: &[IF_MATCH, SESSION, SEQ, ACK],
        body: RequestBody::None,
        answers: WRITTEN,
    }
}

async fn get(app: App, uri: Uri, headers: HeaderMap) -> Result<Response, Failure> {
    header::refuse(&headers, &header::OF_READS)?;
    let options = Options::of(&uri, &["read", "timeout_ms", "receipt"])?;
    let key = key_of(&uri);
    let Read { record, applied } =
        app.service.strong().get(key.clone(), options.freshness, options.timeout).await?;
    let found = record.as_ref().map(|record| record.revision);
    let mut response = read(record);
    if options.receipt {
        receipt::add(
            &mut response,
            &app,
            &key,
            receipt::of_read(options.freshness, found, applied),
        );
    }
    Ok(response)
}

async fn put(app: App, uri: Uri, headers: HeaderMap, body: Body) -> Result<Response, Failure> {
    let names =
        [header::IF_MATCH, header::IF_NONE_MATCH, header::SESSION, header::SEQ, header::ACK];
    header::refuse(&headers, &names)?;
    let options = Options::of(&uri, &["ttl_ms", "timeout_ms", "receipt"])?;
    let write = Write::of(&app, &headers, &uri, &options)?;
    let value = body::value(&app, &headers, body).await?;
    match write.carry_out(&app, Action::Put { value, ttl: options.ttl }).await {
        Ok((revision, replaced)) => {
            let replaced = replaced.map(|old| old.0);
            let mut response = Json(Written { revision: revision.0, replaced }).into_response();
            add_tag(&mut response, revision);
            write.add_receipt(&mut response, &app, revision);
            Ok(response)
        }
        Err(error) => Ok(write_failed(error, false)),
    }
}

async fn delete(app: App, uri: Uri, headers: HeaderMap) -> Result<Response, Failure> {
    header::refuse(&headers, &[header::IF_MATCH, header::SESSION, header::SEQ, header::ACK])?;
    let options = Options::of(&uri, &["timeout_ms", "receipt"])?;
    let write = Write::of(&app, &headers, &uri, &options)?;
    match write.carry_out(&app, Action::Delete).await {
        Ok((revision, replaced)) => {
            let body = json!({ "revision": revision.0, "existed": replaced.is_some() });
            let mut response = Json(body).into_response();
            write.add_receipt(&mut response, &app, revision);
            Ok(response)
        }
        Err(error) => Ok(write_failed(error, false)),
    }
}

/// The answer to a successful PUT.
#[derive(Serialize)]
struct Written {
    revision: u64,
    replaced: Option<u64>,
}

/// A write of one key, without its action.
struct Write {
    key: Bytes,
    condition: Condition,
    session: Option<SessionSeq>,
    timeout: Option<Micros>,
    receipt: bool,
}

impl Write {
    fn of(app: &App, headers: &HeaderMap, uri: &Uri, options: &Options) -> Result<Self, Failure> {
        Ok(Self {
            key: key_of(uri),
            condition: condition::of(headers)?,
            session: session::of(app, headers)?,
            timeout: options.timeout,
            receipt: options.receipt,
        })
    }

    /// Returns the revision of the write, and that of the value that it replaced.
    async fn carry_out(&self, app: &App, action: Action) -> Result<(Index, Option<Index>), Error> {
        let operation = WriteOperation { key: self.key.clone(), condition: self.condition, action };
        let written =
            app.service.strong().write(vec![operation], self.session.clone(), self.timeout).await?;
        Ok((written.revision, written.replaced.first().copied().flatten()))
    }

    fn add_receipt(&self, response: &mut Response, app: &App, revision: Index) {
        if self.receipt {
            receipt::add(response, app, &self.key, receipt::of_write(revision));
        }
    }
}

fn key_of(uri: &Uri) -> Bytes {
    query::rest_of_path(uri, "/v1/strong/keys/").into()
}

fn read(record: Option<Record>) -> Response {
    let Some(record) = record else {
        let message = "there is no value under this key";
        return Failure::new(Code::KeyNotFound, message).into();
    };
    let bytes = HeaderValue::from_static("application/octet-stream");
    let mut response = ([(http_header::CONTENT_TYPE, bytes)], record.value).into_response();
    add_tag(&mut response, record.revision);
    if let Some(ttl) = record.ttl {
        response.headers_mut().insert(TTL, HeaderValue::from(ttl.as_millis()));
    }
    response
}
