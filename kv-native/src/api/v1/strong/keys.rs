//! `/v1/strong/keys/{key}`: one key of the `strong` keyspace.

use axum::Json;
use axum::body::Body;
use axum::http::{HeaderValue, Uri};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use kv_core::model::error::Code;
use kv_core::model::id::Revision;
use kv_core::model::request::strong::{Action, Condition, Record, SessionSeq, WriteOperation};

use super::options::Options;
use super::{WriteKind, add_entity_tag, condition, receipt, session, write_failed};
use crate::api::http::names::{CREATED, LEASE, TTL, VERSION};
use crate::api::http::{Binary, Failure, HttpCall, ReadErrors, WriteErrors, body, query};
use crate::api::v1::bodies::strong::{StrongDeleted, StrongWritten};
use crate::api::v1::{no_value, params};
use crate::service::strong::{Read, Written};

/// Reads the value of a key as of the last acknowledged write, or of an earlier revision.
#[utoipa::path(
    get, path = "/v1/strong/keys/{*key}", operation_id = "strong_get", tag = "strong",
    params(
        params::Key, params::AtRevision, params::Freshness, params::IfMatch, params::IfChanged, params::Timeout,
        params::Receipt,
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
pub(super) async fn get(call: HttpCall) -> Result<Response, Failure> {
    let options = Options::of(&call)?;
    let key = key_of(&call.uri);
    let strong = call.service.strong();
    let Read { record, applied } = match options.revision {
        None => strong.get(key.clone(), options.freshness, options.timeout).await?,
        Some(revision) => strong.get_at(&key, revision, options.freshness, options.timeout).await?,
    };

    let found = record.as_ref().map(|record| record.revision);
    let mut response = read_response(&key, record);
    if options.wants_receipt {
        let receipt = receipt::of_read(options.freshness, found, applied);
        receipt::add(&mut response, &call, &key, receipt);
    }
    Ok(response)
}

/// Stores a value under a key.
#[utoipa::path(
    put, path = "/v1/strong/keys/{*key}", operation_id = "strong_put", tag = "strong",
    params(
        params::Key, params::Ttl, params::Lease, params::IfMatch, params::IfAbsent, params::Session,
        params::Timeout, params::Receipt,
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
pub(super) async fn put(call: HttpCall, body: Body) -> Result<Response, Failure> {
    let options = Options::of(&call)?;
    if options.ttl.is_some() && options.lease.is_some() {
        let message =
            "ttl_ms and lease cannot be combined; nothing was changed. Send only one of them";
        return Err(Failure::new(Code::InvalidOption, message));
    }

    let write = SingleKeyWrite::of(&call, &options)?;
    let action = Action::Put { value: body::value(&call, body).await?, ttl: options.ttl };
    let make_response = |revision: Revision, replaced| {
        let mut response = Json(StrongWritten { revision: revision.0, replaced }).into_response();
        add_entity_tag(&mut response, revision);
        response
    };
    Ok(write.carry_out(action, make_response).await)
}

/// Deletes a key. An absent key is an error only with `If-Match`.
#[utoipa::path(
    delete, path = "/v1/strong/keys/{*key}", operation_id = "strong_delete", tag = "strong",
    params(params::Key, params::IfMatch, params::Session, params::Timeout, params::Receipt),
    responses(
        WriteErrors,
        (status = 200, body = StrongDeleted, description = "A majority has it on disk", headers(("KV-Receipt"))),
        (status = 409, description = "The session is not open, or `KV-Seq` is too old; this request changed nothing"),
        (status = 412, description = "The condition is not met: `found` is the current revision", headers(("ETag"))),
    ),
)]
pub(super) async fn delete(call: HttpCall) -> Result<Response, Failure> {
    let options = Options::of(&call)?;
    let make_response = |Revision(revision), replaced: Option<u64>| {
        Json(StrongDeleted { revision, existed: replaced.is_some() }).into_response()
    };
    let write = SingleKeyWrite::of(&call, &options)?;
    Ok(write.carry_out(Action::Delete, make_response).await)
}

/// What a put and a delete of one key have in common.
struct SingleKeyWrite<'a> {
    call: &'a HttpCall,
    options: &'a Options,
    condition: Condition,
    session: Option<SessionSeq>,
}

impl<'a> SingleKeyWrite<'a> {
    fn of(call: &'a HttpCall, options: &'a Options) -> Result<Self, Failure> {
        let condition = condition::of(&call.headers)?;
        let session = session::of(call)?;
        Ok(Self { call, options, condition, session })
    }

    /// Writes the key. `make_response` makes the response from the revision of the write, and that of the replaced
    /// value.
    async fn carry_out(
        self,
        action: Action,
        make_response: fn(Revision, Option<u64>) -> Response,
    ) -> Response {
        let Self { call, options, condition, session } = self;
        let strong = call.service.strong();
        let key = key_of(&call.uri);
        let operations = vec![WriteOperation { key: key.clone(), condition, action }];
        let written = match options.lease {
            None => strong.write(operations, session, options.timeout).await,
            Some(lease) => strong.write_leased(operations, lease, session, options.timeout).await,
        };

        let Written { revision, replaced } = match written {
            Ok(written) => written,
            Err(error) => return write_failed(error, WriteKind::SingleKey),
        };

        // `replaced` has an entry for each operation, and this write has only one.
        let replaced = replaced.first().copied().flatten();
        let mut response = make_response(revision, replaced.map(|old| old.0));
        if options.wants_receipt {
            receipt::add(&mut response, call, &key, receipt::of_write(revision));
        }
        response
    }
}

fn key_of(uri: &Uri) -> Bytes {
    query::rest_of_path(uri, "/v1/strong/keys/").into()
}

/// The answer to a read: the value as the body, and the rest of its record in headers.
fn read_response(key: &[u8], record: Option<Record>) -> Response {
    let Some(record) = record else {
        return no_value("strong", key);
    };
    let mut response = record.value.into_response();
    add_entity_tag(&mut response, record.revision);

    let numbers = [
        (CREATED, Some(record.created.0)),
        (VERSION, Some(record.version)),
        (LEASE, record.lease.map(|id| id.0)),
        (TTL, record.ttl.map(|ttl| ttl.as_millis())),
    ];
    for (name, number) in numbers {
        if let Some(number) = number {
            response.headers_mut().insert(name, HeaderValue::from(number));
        }
    }
    response
}
