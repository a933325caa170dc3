//! `/v1/strong/keys/{key}`: one key of the `strong` keyspace.

use axum::Json;
use axum::body::Body;
use axum::http::{HeaderMap, HeaderValue, Uri, header as http_header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use kv_core::model::error::Code;
use kv_core::model::id::{LeaseId, Revision};
use kv_core::model::request::strong::{Action, Condition, Record, SessionSeq, WriteOperation};
use kv_core::model::time::Micros;
use utoipa_axum::routes;

use super::options::Options;
use super::{add_tag, condition, header, receipt, session, write_failed};
use crate::api::http::app::App;
use crate::api::http::error::Failure;
use crate::api::http::names::{CREATED, LEASE, TTL, VERSION};
use crate::api::http::openapi::{Binary, ReadErrors, Routes, WriteErrors};
use crate::api::http::{body, query};
use crate::api::v1::bodies::strong::{StrongDeleted, StrongWritten};
use crate::api::v1::params;
use crate::service::Error;
use crate::service::strong::Read;

/// The operations of this module.
pub(super) fn routes() -> Routes {
    Routes::default().routes(routes!(get, put, delete))
}

/// Reads the value of a key as of the last acknowledged write, or of an earlier revision.
#[utoipa::path(
    get, path = "/v1/strong/keys/{*key}", operation_id = "strong_get", tag = "strong",
    params(
        params::Key, params::AtRevision, params::Freshness, params::IfMatch, params::IfChanged, params::Timeout,
        params::Receipt, params::Trace,
    ),
    responses(
        ReadErrors,
        (status = 200, body = Binary, content_type = "application/octet-stream", description = "The value",
            headers(("ETag"), ("KV-Created"), ("KV-Version"), ("KV-Lease"), ("KV-TTL"), ("KV-Receipt"))),
        (status = 304, description = "The client already has this value",
            headers(("ETag"), ("KV-Created"), ("KV-Version"), ("KV-Lease"), ("KV-TTL"), ("KV-Receipt"))),
        (status = 404, description = "The key has no value", headers(("KV-Receipt"))),
        (status = 409, description = "The shard has not reached `revision`"),
        (status = 410, description = "`revision` has been compacted"),
        (status = 412, description = "The value does not match `If-Match`"),
    ),
)]
async fn get(app: App, uri: Uri, headers: HeaderMap) -> Result<Response, Failure> {
    header::refuse(&headers, &header::OF_READS)?;
    let options = Options::of(&uri, &["revision", "read", "timeout_ms", "receipt"])?;
    let key = key_of(&uri);
    let strong = app.service.strong();
    let Read { record, applied } = match options.revision {
        None => strong.get(key.clone(), options.freshness, options.timeout).await?,
        Some(revision) => strong.get_at(&key, revision, options.freshness, options.timeout).await?,
    };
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

/// Stores a value under a key.
#[utoipa::path(
    put, path = "/v1/strong/keys/{*key}", operation_id = "strong_put", tag = "strong",
    params(
        params::Key, params::Ttl, params::Lease, params::IfMatch, params::IfAbsent, params::Session,
        params::Timeout, params::Receipt, params::Trace,
    ),
    request_body(content = Binary, content_type = "application/octet-stream"),
    responses(
        WriteErrors,
        (status = 200, body = StrongWritten, description = "A majority has it on disk",
            headers(("ETag"), ("KV-Receipt"))),
        (status = 404, description = "The lease does not exist; nothing was changed"),
        (status = 409, description = "The lease is full, the session is not open, or `KV-Seq` is too old; this request changed nothing"),
        (status = 412, description = "The condition is not met: `found` is the current revision", headers(("ETag"))),
        (status = 413, description = "The value is larger than `value_bytes_max`"),
    ),
)]
async fn put(app: App, uri: Uri, headers: HeaderMap, body: Body) -> Result<Response, Failure> {
    let names =
        [header::IF_MATCH, header::IF_NONE_MATCH, header::SESSION, header::SEQ, header::ACK];
    header::refuse(&headers, &names)?;
    let options = Options::of(&uri, &["ttl_ms", "lease", "timeout_ms", "receipt"])?;
    if options.ttl.is_some() && options.lease.is_some() {
        let message =
            "ttl_ms and lease cannot be combined; nothing was changed. Send only one of them";
        return Err(Failure::new(Code::InvalidOption, message));
    }
    let write = Write::of(&app, &headers, &uri, &options)?;
    let value = body::value(&app, &headers, body).await?;
    match write.carry_out(&app, Action::Put { value, ttl: options.ttl }).await {
        Ok((revision, replaced)) => {
            let replaced = replaced.map(|old| old.0);
            let mut response =
                Json(StrongWritten { revision: revision.0, replaced }).into_response();
            add_tag(&mut response, revision);
            write.add_receipt(&mut response, &app, revision);
            Ok(response)
        }
        Err(error) => Ok(write_failed(error, false)),
    }
}

/// Deletes a key. An absent key is an error only with `If-Match`.
#[utoipa::path(
    delete, path = "/v1/strong/keys/{*key}", operation_id = "strong_delete", tag = "strong",
    params(params::Key, params::IfMatch, params::Session, params::Timeout, params::Receipt, params::Trace),
    responses(
        WriteErrors,
        (status = 200, body = StrongDeleted, description = "A majority has it on disk", headers(("KV-Receipt"))),
        (status = 409, description = "The session is not open, or `KV-Seq` is too old; this request changed nothing"),
        (status = 412, description = "The condition is not met: `found` is the current revision", headers(("ETag"))),
    ),
)]
async fn delete(app: App, uri: Uri, headers: HeaderMap) -> Result<Response, Failure> {
    header::refuse(&headers, &[header::IF_MATCH, header::SESSION, header::SEQ, header::ACK])?;
    let options = Options::of(&uri, &["timeout_ms", "receipt"])?;
    let write = Write::of(&app, &headers, &uri, &options)?;
    match write.carry_out(&app, Action::Delete).await {
        Ok((revision, replaced)) => {
            let body = StrongDeleted { revision: revision.0, existed: replaced.is_some() };
            let mut response = Json(body).into_response();
            write.add_receipt(&mut response, &app, revision);
            Ok(response)
        }
        Err(error) => Ok(write_failed(error, false)),
    }
}

/// A write of one key, without its action.
struct Write {
    key: Bytes,
    condition: Condition,
    lease: Option<LeaseId>,
    session: Option<SessionSeq>,
    timeout: Option<Micros>,
    receipt: bool,
}

impl Write {
    fn of(app: &App, headers: &HeaderMap, uri: &Uri, options: &Options) -> Result<Self, Failure> {
        Ok(Self {
            key: key_of(uri),
            condition: condition::of(headers)?,
            lease: options.lease,
            session: session::of(app, headers)?,
            timeout: options.timeout,
            receipt: options.receipt,
        })
    }

    /// Returns the revision of the write, and that of the value that it replaced.
    async fn carry_out(
        &self,
        app: &App,
        action: Action,
    ) -> Result<(Revision, Option<Revision>), Error> {
        let operation = WriteOperation { key: self.key.clone(), condition: self.condition, action };
        let (strong, session) = (app.service.strong(), self.session.clone());
        let written = match self.lease {
            None => strong.write(vec![operation], session, self.timeout).await?,
            Some(lease) => {
                strong.write_leased(vec![operation], lease, session, self.timeout).await?
            }
        };
        Ok((written.revision, written.replaced.first().copied().flatten()))
    }

    fn add_receipt(&self, response: &mut Response, app: &App, revision: Revision) {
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
    for (name, number) in [
        (CREATED, Some(record.created.0)),
        (VERSION, Some(record.version)),
        (LEASE, record.lease.map(|id| id.0)),
        (TTL, record.ttl.map(|ttl| ttl.as_millis())),
    ] {
        if let Some(number) = number {
            response.headers_mut().insert(name, HeaderValue::from(number));
        }
    }
    response
}
