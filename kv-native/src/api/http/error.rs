//! Failures as HTTP answers: a status, a message that says what to do, and whether anything was changed.

use axum::Json;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use kv_core::model::error::{Code, RequestError};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use utoipa::ToSchema;

use crate::service::Error;

/// The format of failures in a part of the API.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Style {
    /// `{"detail": …}`.
    Detail,
    /// `{"error": …, "outcome": …}`.
    Error,
}

/// A request that was not carried out, or whose outcome is unknown.
#[derive(Clone, Debug)]
pub(crate) struct Failure {
    status: StatusCode,
    body: Box<ErrorBody>,
    detail: Option<Value>,
}

/// The body of every error of `/v1`, and the data of the event that ends a watch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub(crate) struct ErrorBody {
    /// What happened and what to do, for people. The wording may change.
    pub(crate) error: String,
    /// The stable name of the cause, for programs. Later versions may add codes.
    #[schema(value_type = String, example = "no_quorum")]
    pub(crate) code: Code,
    pub(crate) outcome: Outcome,
    /// With `condition_failed`: the revision of the key, if it exists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) found: Option<u64>,
    /// The operation of a batch that is at fault, counted from 0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) operation: Option<u64>,
    /// With `compacted`: the oldest revision of the shard after which a watch can begin.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) oldest: Option<u64>,
    /// With `value_too_large` and `body_too_large`: the limit, in bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) limit: Option<u64>,
}

/// Whether a request that failed has changed anything.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Outcome {
    /// It has changed nothing, and never will.
    Unchanged,
    /// It may have taken effect, or may still do so.
    Unknown,
}

impl Style {
    /// The format used for this path.
    pub(crate) fn of_path(path: &str) -> Self {
        let first = path.split('/').nth(1).unwrap_or_default();
        match first {
            "items" | "peers" | "config" | "healthcheck" => Self::Detail,
            _ => Self::Error,
        }
    }
}

impl Failure {
    /// Nothing was changed, for this reason.
    pub(crate) fn new(style: Style, status: StatusCode, message: impl Into<String>) -> Self {
        let message = message.into();
        let detail = (style == Style::Detail).then(|| json!(message));
        let code = Code::ALL
            .iter()
            .copied()
            .find(|code| status_of(*code) == status)
            .unwrap_or(Code::Other);
        let body = ErrorBody {
            error: message,
            code,
            outcome: Outcome::Unchanged,
            found: None,
            operation: None,
            oldest: None,
            limit: None,
        };
        Self { status, body: Box::new(body), detail }
    }

    /// The body has the wrong shape: 422, with a list of what is wrong and where.
    pub(crate) fn malformed(kind: &str, field: &str, message: &str) -> Self {
        let detail = json!([{ "type": kind, "loc": ["body", field], "msg": message }]);
        Self {
            detail: Some(detail),
            ..Self::new(Style::Detail, StatusCode::UNPROCESSABLE_ENTITY, message)
        }
    }

    /// The answer to an error of the core.
    pub(crate) fn of(style: Style, error: &RequestError) -> Self {
        let mut failure = Self::new(style, status_of(error.code()), error.to_string());
        failure.body.code = error.code();
        if let RequestError::Unknown(_) = error { failure.unknown() } else { failure }
    }

    /// The same failure, but the request may have taken effect.
    pub(crate) fn unknown(mut self) -> Self {
        self.body.outcome = Outcome::Unknown;
        self
    }

    /// The answer to a failed call.
    pub(crate) fn of_call(style: Style, error: &Error) -> Self {
        let mut failure = Self::new(style, status_of(error.code()), error.to_string());
        failure.body.code = error.code();
        if error.is_unknown() { failure.unknown() } else { failure }
    }

    /// The status of the answer.
    pub(crate) fn status(&self) -> StatusCode {
        self.status
    }

    /// What went wrong, in the style [`Style::Error`].
    pub(crate) fn message(&self) -> &str {
        &self.body.error
    }

    /// The stable name of the cause.
    pub(crate) fn code(&self) -> Code {
        self.body.code
    }

    /// The failure as `/v1` reports it.
    pub(crate) fn body(&self) -> &ErrorBody {
        &self.body
    }

    /// Whether the request may have taken effect.
    pub(crate) fn is_unknown(&self) -> bool {
        self.body.outcome == Outcome::Unknown
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self::of_call(Style::Error, &error)
    }
}

impl From<Failure> for Response {
    fn from(failure: Failure) -> Self {
        failure.into_response()
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        let body = match &self.detail {
            Some(detail) if self.is_unknown() => json!({ "detail": detail, "outcome": "unknown" }),
            Some(detail) => json!({ "detail": detail }),
            None => json!(self.body()),
        };
        let mut response = (self.status, Json(body)).into_response();
        if self.status == StatusCode::SERVICE_UNAVAILABLE {
            response.headers_mut().insert(header::RETRY_AFTER, HeaderValue::from_static("1"));
        }
        response
    }
}

fn status_of(code: Code) -> StatusCode {
    match code {
        Code::InvalidKey
        | Code::InvalidOption
        | Code::InvalidHeader
        | Code::InvalidBody
        | Code::InvalidContext
        | Code::InvalidBatch
        | Code::InvalidSetting
        | Code::InvalidRequest
        | Code::SessionWindow
        | Code::TooFewNodes => StatusCode::BAD_REQUEST,
        Code::Unauthenticated => StatusCode::UNAUTHORIZED,
        Code::TokenEnded
        | Code::PermissionDenied
        | Code::InsecureConnection
        | Code::ForeignOrigin
        | Code::UnknownHost => StatusCode::FORBIDDEN,
        Code::KeyNotFound
        | Code::MemberNotFound
        | Code::UserNotFound
        | Code::RoleNotFound
        | Code::UnknownPath => StatusCode::NOT_FOUND,
        Code::MethodNotAllowed => StatusCode::METHOD_NOT_ALLOWED,
        Code::BodyTimeout => StatusCode::REQUEST_TIMEOUT,
        Code::TooManySiblings
        | Code::ContextAhead
        | Code::SessionExpired
        | Code::AlreadyAcknowledged
        | Code::AlreadyMember
        | Code::JoinRefused
        | Code::RemovalRefused
        | Code::ShardingRefused
        | Code::AuthConflict => StatusCode::CONFLICT,
        Code::Compacted => StatusCode::GONE,
        Code::ConditionFailed => StatusCode::PRECONDITION_FAILED,
        Code::ValueTooLarge | Code::BodyTooLarge => StatusCode::PAYLOAD_TOO_LARGE,
        Code::UnsupportedEncoding => StatusCode::UNSUPPORTED_MEDIA_TYPE,
        Code::Internal => StatusCode::INTERNAL_SERVER_ERROR,
        Code::BadPeer | Code::Other => StatusCode::BAD_GATEWAY,
        Code::NoQuorum
        | Code::NoLeader
        | Code::DependenciesMissing
        | Code::Moving
        | Code::NotMember
        | Code::NodeStopped
        | Code::NodeUnreachable
        | Code::DataUnreadable
        | Code::Busy
        | Code::TooManyWatches => StatusCode::SERVICE_UNAVAILABLE,
        Code::Timeout | Code::Interrupted => StatusCode::GATEWAY_TIMEOUT,
        Code::DiskFull => StatusCode::INSUFFICIENT_STORAGE,
    }
}

#[cfg(test)]
mod tests {
    use kv_core::model::error::Unknown;

    use super::*;

    #[test]
    fn an_unknown_outcome_is_never_reported_as_a_failure() {
        let failure = Failure::of(Style::Error, &Unknown::ShardTimeout.into());
        assert_eq!(failure.status, StatusCode::GATEWAY_TIMEOUT);
        assert!(failure.is_unknown());
        let failure = Failure::of(Style::Detail, &Unknown::ShardTimeout.into());
        assert!(failure.is_unknown());
    }

    #[test]
    fn a_busy_node_says_when_to_retry() {
        let response = Failure::of(Style::Error, &RequestError::Busy).into_response();
        assert_eq!(response.headers()[header::RETRY_AFTER], "1");
    }
}
