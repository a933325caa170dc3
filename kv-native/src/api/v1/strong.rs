//! The native API of the `strong` keyspace: `/v1/strong`.
//!
//! Any node accepts any request; the core finds the shard and its leader. A write can state what must be
//! under the key (`If-Match`, `If-None-Match`). It can also identify itself (`KV-Session`, `KV-Seq`), so
//! that it is carried out at most once. A batch or a transaction uses several keys of one shard. Options and
//! headers that a request does not support are refused, not ignored.

mod batch;
mod condition;
mod header;
mod history;
mod keys;
mod leases;
mod options;
mod receipt;
mod scan;
mod session;
mod shard;
mod transaction;
mod watch;

pub(super) use header::refuse_conditions;

use axum::http::{HeaderValue, header as http_header};
use axum::response::Response;
use kv_core::model::error::Code;
use kv_core::model::id::Revision;
use serde::de::DeserializeOwned;

use super::invalid_body;
use crate::api::http::Failure;
use crate::api::http::call::HandlerState;
use crate::api::http::openapi::{Endpoint, endpoints};
use crate::service::Error;

/// The operations of this keyspace.
pub(super) fn operations() -> Vec<Endpoint<HandlerState>> {
    [
        endpoints![keys::get, keys::put, keys::delete, scan::scan, watch::watch],
        endpoints![batch::batch, transaction::transact, session::open],
        endpoints![leases::list, leases::grant, leases::inspect, leases::renew, leases::revoke],
        endpoints![history::current, history::compact, history::advance],
    ]
    .concat()
}

/// The failure for an invalid header.
fn invalid_header(message: impl Into<String>) -> Failure {
    Failure::new(Code::InvalidHeader, message)
}

/// Parses a JSON body. If that fails, the error shows `example` as a valid body.
fn parse_body<T: DeserializeOwned>(body: &[u8], example: &str) -> Result<T, Failure> {
    serde_json::from_slice(body)
        .map_err(|error| invalid_body(&format!("the body must look like {example}: {error}")))
}

/// Adds the revision of a value as its entity tag.
fn add_entity_tag(response: &mut Response, revision: Revision) {
    if let Ok(tag) = HeaderValue::try_from(format!("\"{}\"", revision.0)) {
        response.headers_mut().insert(http_header::ETAG, tag);
    }
}

/// How many operations a write request has.
#[derive(Clone, Copy, PartialEq, Eq)]
enum WriteKind {
    SingleKey,
    Batch,
}

/// The answer to a write that has failed. If a condition is not met, the entity tag is the revision that the key has
/// instead, if any. For a batch, the answer also names the operation with that condition.
fn write_failed(error: Error, kind: WriteKind) -> Response {
    let Error::ConditionNotMet { operation, found } = error else {
        return Failure::from(error).into();
    };

    let mut failure = Failure::from(error);
    if kind == WriteKind::Batch {
        failure = failure.in_operation(operation.into());
    }
    let mut response = Response::from(failure);
    if let Some(revision) = found {
        add_entity_tag(&mut response, revision);
    }
    response
}
