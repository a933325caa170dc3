//! The errors of etcd. Its clients compare whole texts, so kv's own explanations go to the log.

use axum::Json;
use axum::extract::Request;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use kv_core::model::error::{Code as KvCode, Conflict, Invalid, RequestError, Unavailable};
use serde_json::json;
use tonic::{Code, Status};

use crate::api::http::body::ReadError;
use crate::api::http::grpc::http_status;
use crate::api::http::{Failure, authentication};
use crate::service::Error;

/// An error that etcd's clients know: its code, and its text after `etcdserver: `.
#[derive(Clone, Copy)]
pub(super) struct EtcdError(Code, &'static str);

pub(super) const COMPACTED: EtcdError =
    EtcdError(Code::OutOfRange, "mvcc: required revision has been compacted");
pub(super) const EMPTY_KEY: EtcdError = EtcdError(Code::InvalidArgument, "key is not provided");
pub(super) const VALUE_PROVIDED: EtcdError = EtcdError(Code::InvalidArgument, "value is provided");
pub(super) const LEASE_PROVIDED: EtcdError = EtcdError(Code::InvalidArgument, "lease is provided");
pub(super) const TOO_MANY_OPERATIONS: EtcdError =
    EtcdError(Code::InvalidArgument, "too many operations in txn request");
pub(super) const INVALID_SORT: EtcdError = EtcdError(Code::InvalidArgument, "invalid sort option");
pub(super) const KEY_NOT_FOUND: EtcdError = EtcdError(Code::InvalidArgument, "key not found");
pub(super) const TTL_TOO_LARGE: EtcdError = EtcdError(Code::OutOfRange, "too large lease TTL");
pub(super) const AUTH_OFF: EtcdError =
    EtcdError(Code::FailedPrecondition, "authentication is not enabled");
pub(super) const NO_LEADER: EtcdError = EtcdError(Code::Unavailable, "no leader");
pub(super) const STOPPED: EtcdError = EtcdError(Code::Unavailable, "server stopped");
const TOO_LARGE: EtcdError = EtcdError(Code::InvalidArgument, "request is too large");
pub(super) const BUSY: EtcdError = EtcdError(Code::ResourceExhausted, "too many requests");
const NO_USER: EtcdError = EtcdError(Code::InvalidArgument, "user name is empty");
const INVALID_TOKEN: EtcdError = EtcdError(Code::Unauthenticated, "invalid auth token");

/// The properties of a request that decide how it is refused before it reaches its handler.
pub(crate) struct Caller {
    is_grpc: bool,
    has_token: bool,
}

impl Caller {
    pub(crate) fn of(request: &Request) -> Self {
        let path = request.uri().path();
        let is_json = path.starts_with("/v3/") || path.starts_with("/v3beta/");
        Self { is_grpc: !is_json, has_token: authentication::token(request.headers()).is_some() }
    }

    /// The response that etcd would give in place of this failure.
    pub(crate) fn refusal(&self, failure: &Failure) -> Response {
        let status = match failure.body().code {
            KvCode::Busy => BUSY.into(),
            KvCode::Unauthenticated if self.has_token => INVALID_TOKEN.into(),
            KvCode::Unauthenticated => NO_USER.into(),
            KvCode::UnknownPath if !self.is_grpc => Status::not_found(failure.message()),
            KvCode::UnknownPath | KvCode::MethodNotAllowed => {
                Status::unimplemented(failure.message())
            }
            _ if failure.status() == StatusCode::FORBIDDEN => {
                Status::permission_denied(failure.message())
            }
            _ if failure.status() == StatusCode::SERVICE_UNAVAILABLE => NO_LEADER.into(),
            _ => Status::invalid_argument(failure.message()),
        };
        if self.is_grpc { status.into_http() } else { json(status) }
    }
}

impl From<EtcdError> for Status {
    fn from(EtcdError(code, text): EtcdError) -> Self {
        Self::new(code, format!("etcdserver: {text}"))
    }
}

/// The error of a failed call. Where etcd has a text for the case, the client gets that text, and otherwise kv's own.
pub(super) fn grpc_status(error: impl Into<Error>) -> Status {
    let error = error.into();
    tracing::debug!("a call of the etcd API fails: {error}");
    let etcd_error = match &error {
        Error::Request(RequestError::Invalid(Invalid::WrittenTwice)) => {
            EtcdError(Code::InvalidArgument, "duplicate key given in txn request")
        }
        Error::Request(RequestError::Invalid(
            Invalid::TransactionLength { .. } | Invalid::Nesting,
        )) => TOO_MANY_OPERATIONS,
        Error::Request(RequestError::Invalid(
            Invalid::KeySize { .. }
            | Invalid::ValueSize { .. }
            | Invalid::BatchSize { .. }
            | Invalid::EntrySize,
        )) => TOO_LARGE,
        Error::OverBudget => TOO_LARGE,
        Error::Request(RequestError::Conflict(Conflict::NotVoter)) => {
            EtcdError(Code::FailedPrecondition, "bad leader transferee")
        }
        Error::Request(RequestError::Unavailable(Unavailable::ReplyTooLarge { .. })) => {
            return Status::resource_exhausted(error.to_string());
        }
        // These must not be reported as "no leader": there may well be a leader, whose disk or link is slow.
        Error::Request(
            RequestError::Unknown(_) | RequestError::Unavailable(Unavailable::NoMajority { .. }),
        ) => EtcdError(Code::Unavailable, "request timed out"),
        Error::LoginFailed => {
            EtcdError(Code::InvalidArgument, "authentication failed, invalid user ID or password")
        }
        _ => match error.code() {
            KvCode::Compacted => COMPACTED,
            KvCode::FutureRevision => {
                EtcdError(Code::OutOfRange, "mvcc: required revision is a future revision")
            }
            KvCode::KeyNotFound => KEY_NOT_FOUND,
            KvCode::LeaseNotFound => EtcdError(Code::NotFound, "requested lease not found"),
            KvCode::LeaseExists => EtcdError(Code::FailedPrecondition, "lease already exists"),
            KvCode::PermissionDenied => EtcdError(Code::PermissionDenied, "permission denied"),
            KvCode::TokenEnded => INVALID_TOKEN,
            KvCode::DiskFull => EtcdError(Code::ResourceExhausted, "mvcc: database space exceeded"),
            KvCode::Busy | KvCode::TooManyLogins | KvCode::TooManyWatches => BUSY,
            KvCode::NodeStopped => STOPPED,
            KvCode::DataUnreadable => return Status::unavailable(error.to_string()),
            KvCode::Internal => return Status::unknown(error.to_string()),
            _ if matches!(error, Error::Request(RequestError::Unavailable(_))) => NO_LEADER,
            _ => return Status::invalid_argument(error.to_string()),
        },
    };
    etcd_error.into()
}

/// The error for a body that was not read.
pub(super) fn unreadable_body(error: ReadError) -> Status {
    match error {
        ReadError::TooLarge | ReadError::OverBudget(_) => TOO_LARGE.into(),
        ReadError::Busy(_) => BUSY.into(),
        ReadError::Broken(message) | ReadError::Stalled(message) => {
            Status::invalid_argument(message)
        }
    }
}

/// An error as the answer to a JSON request.
#[expect(clippy::needless_pass_by_value, reason = "it is applied to results")]
pub(super) fn json(status: Status) -> Response {
    let text = json!(status.message());
    // Clients of etcd expect the fields in this order.
    let body =
        format!("{{\"error\":{text},\"code\":{},\"message\":{text}}}", i32::from(status.code()));
    let body = serde_json::value::RawValue::from_string(body).unwrap_or_default();
    (http_status(status.code()), Json(body)).into_response()
}

/// An error as the last line of a JSON stream.
pub(super) fn json_line(status: &Status) -> String {
    let http = http_status(status.code());
    let error = json!({
        "grpc_code": i32::from(status.code()),
        "http_code": http.as_u16(),
        "message": status.message(),
        "http_status": http.canonical_reason(),
    });
    format!("{}\n", json!({ "error": error }))
}
