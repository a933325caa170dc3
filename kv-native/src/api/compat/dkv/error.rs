//! The errors of the `dkv` API, which is served over gRPC and as REST under `/v0`.
//!
//! Each error first becomes a gRPC `Status`. For REST, a `DkvError` then carries the same code and message in JSON.

use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use kv_core::model::error::{RequestError, Unavailable};
use serde::Serialize;
use tonic::{Code, Status};
use utoipa::ToSchema;

use crate::api::http::body::ReadError;
use crate::api::http::error::{Failure, respond};
use crate::api::http::grpc::http_status;
use crate::server::truncate;
use crate::service::Error;

/// An error of `/v0`.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct DkvError {
    /// The status code of gRPC.
    code: i32,
    message: String,
    /// Always empty.
    details: Vec<String>,
}

/// The error of a failed call. Its code tells the caller what to do next.
pub(super) fn grpc_status(error: impl Into<Error>) -> Status {
    let error = error.into();
    let code = match &error {
        Error::Request(error) => match error {
            RequestError::Invalid(_) => Code::InvalidArgument,
            RequestError::Conflict(_) => Code::Aborted,
            RequestError::Denied(_) => Code::PermissionDenied,
            RequestError::Unavailable(Unavailable::ReplyTooLarge { .. }) => Code::OutOfRange,
            RequestError::Unavailable(_) | RequestError::Busy => Code::Unavailable,
            RequestError::Full => Code::ResourceExhausted,
            // gRPC defines that a call with this code may have taken effect.
            RequestError::Unknown(_) => Code::DeadlineExceeded,
        },
        Error::ValueTooLarge { .. } | Error::OverBudget => Code::OutOfRange,
        _ => Code::Unknown,
    };
    Status::new(code, error.to_string())
}

/// The error for a body that was not read. `limit` is the largest value, in bytes.
pub(super) fn unreadable_body(error: ReadError, limit: u64) -> Status {
    match error {
        ReadError::TooLarge => grpc_status(Error::ValueTooLarge { limit }),
        ReadError::Broken(message) => Status::invalid_argument(message),
        ReadError::Stalled(message) => Status::deadline_exceeded(message),
        ReadError::Busy(message) => Status::unavailable(message),
        ReadError::OverBudget(message) => Status::out_of_range(message),
    }
}

/// The error for a call that was refused before it reached its handler.
pub(crate) fn refusal(failure: &Failure) -> Status {
    let code = match failure.status() {
        StatusCode::SERVICE_UNAVAILABLE => Code::Unavailable,
        StatusCode::PRECONDITION_FAILED => Code::FailedPrecondition,
        StatusCode::UNAUTHORIZED => Code::Unauthenticated,
        StatusCode::FORBIDDEN => Code::PermissionDenied,
        _ => Code::InvalidArgument,
    };
    Status::new(code, failure.message())
}

/// The value of `grpc-status` for [`Code::Unavailable`].
const UNAVAILABLE: &str = "14";

/// Tells gRPC clients when to retry a call that is unavailable, as `Retry-After` does for HTTP.
pub(crate) fn add_retry_delay(headers: &mut HeaderMap) {
    if headers.get("grpc-status").is_some_and(|code| code == UNAVAILABLE) {
        headers.insert("grpc-retry-pushback-ms", HeaderValue::from_static("1000"));
    }
}

/// Like [`refusal`], but for REST. The response keeps the HTTP status of the failure.
pub(crate) fn rest_refusal(failure: &Failure) -> Response {
    (failure.status(), DkvError::from(refusal(failure))).into_response()
}

impl From<Status> for DkvError {
    fn from(status: Status) -> Self {
        Self {
            code: status.code().into(),
            message: truncate::message(status.message().into()),
            details: Vec::new(),
        }
    }
}

impl IntoResponse for DkvError {
    fn into_response(self) -> Response {
        respond(http_status(self.code.into()), self)
    }
}

#[cfg(test)]
mod tests {
    use kv_core::model::error::{Unavailable, Unknown};

    use super::*;

    #[test]
    fn an_unknown_outcome_is_never_reported_as_unchanged() {
        let unknown = grpc_status(RequestError::Unknown(Unknown::ShardTimeout));
        assert_eq!(unknown.code(), Code::DeadlineExceeded);
        assert!(unknown.message().contains("may have taken effect"));
        assert_eq!(grpc_status(Error::UnexpectedReply).code(), Code::Unknown);
        for unchanged in [RequestError::Busy, Unavailable::NotMember.into()] {
            assert!(unchanged.is_retryable());
            assert!(matches!(
                grpc_status(unchanged).code(),
                Code::ResourceExhausted | Code::Unavailable
            ));
        }
    }
}
