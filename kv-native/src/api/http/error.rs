//! Failures as HTTP responses: a stable code, a message that says what to do, and whether anything changed.
//!
//! This is the format of `/v1` and of the pairs API. The code decides the HTTP status. `docs/reference/errors.md` lists
//! each code with its status.

use axum::Json;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use kv_core::model::error::{Code, Conflict, Invalid, RequestError};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::server::limits::Logins;
use crate::server::truncate;
use crate::service::Error;

/// A request that was not carried out, or whose outcome is unknown.
///
/// A copy of the failure travels in the extensions of its HTTP response. The router takes it from there if it must
/// rewrite the response in the error format of another API.
#[derive(Clone, Debug)]
pub(crate) struct Failure {
    body: Box<ErrorBody>,
    status: StatusCode,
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
    /// With `condition_failed` from a write: the revision of the key, if it exists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) found: Option<u64>,
    /// The operation of a batch that is at fault, counted from 0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) operation: Option<u64>,
    /// With `compacted` in `strong`: the oldest revision of the shard that can still be read.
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
    /// The request has changed nothing, and never will.
    Unchanged,
    /// The request may have taken effect, or may still do so.
    Unknown,
}

impl Failure {
    /// A failure with the outcome that its code implies.
    pub(crate) fn new(code: Code, message: impl Into<String>) -> Self {
        let outcome = match code {
            Code::Timeout | Code::Interrupted | Code::Internal => Outcome::Unknown,
            _ => Outcome::Unchanged,
        };
        let body = ErrorBody {
            error: truncate::message(message.into()),
            code,
            outcome,
            found: None,
            operation: None,
            oldest: None,
            limit: None,
        };
        body.into()
    }

    /// A failure that a node has reported, to be passed on. The failure keeps the node's status, because the node may
    /// be newer and use a code that this version does not know.
    pub(crate) fn relayed(status: StatusCode, body: ErrorBody) -> Self {
        Self { body: Box::new(body), status }
    }

    /// The same failure, but the request may have taken effect.
    pub(crate) fn unknown(mut self) -> Self {
        self.body.outcome = Outcome::Unknown;
        self
    }

    /// Names the operation of a batch that is at fault, counted from 0.
    pub(crate) fn in_operation(mut self, operation: u64) -> Self {
        self.body.error = format!("operation {operation}: {}", self.body.error);
        self.body.operation = Some(operation);
        self
    }

    /// Adds the limit that was exceeded, in bytes.
    pub(crate) fn with_limit(mut self, limit: u64) -> Self {
        self.body.limit = Some(limit);
        self
    }

    /// The stable name of the cause.
    pub(crate) fn code(&self) -> Code {
        self.body.code
    }

    pub(crate) fn status(&self) -> StatusCode {
        self.status
    }

    /// What went wrong, for people.
    pub(crate) fn message(&self) -> &str {
        &self.body.error
    }

    /// Whether the request may have taken effect.
    pub(crate) fn is_unknown(&self) -> bool {
        self.body.outcome == Outcome::Unknown
    }

    /// The failure as `/v1` reports it.
    pub(crate) fn body(&self) -> &ErrorBody {
        &self.body
    }
}

/// An error response with a JSON body in any format. If waiting may help, `Retry-After` says for how long.
pub(crate) fn respond(status: StatusCode, body: impl Serialize) -> Response {
    let mut response = (status, Json(body)).into_response();
    let seconds = match status {
        StatusCode::SERVICE_UNAVAILABLE => 1,
        StatusCode::TOO_MANY_REQUESTS => Logins::PAUSE.as_secs(),
        _ => return response,
    };
    response.headers_mut().insert(header::RETRY_AFTER, HeaderValue::from(seconds));
    response
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        let Self { mut body, status } = Self::new(error.code(), error.to_string());

        // Some errors have a detail that programs need as a field.
        match error {
            Error::ConditionNotMet { found, .. } => body.found = found.map(|revision| revision.0),
            Error::ValueTooLarge { limit }
            | Error::Request(RequestError::Invalid(Invalid::ValueSize { max: limit, .. })) => {
                body.limit = Some(limit)
            }
            Error::Request(RequestError::Invalid(
                Invalid::RepeatedKey { operation } | Invalid::SeveralPartitions { operation },
            )) => body.operation = Some(operation),
            Error::Request(RequestError::Conflict(Conflict::Compacted { oldest, .. })) => {
                body.oldest = Some(oldest.0)
            }
            _ => {}
        }
        Self { body, status }
    }
}

impl From<RequestError> for Failure {
    fn from(error: RequestError) -> Self {
        Error::Request(error).into()
    }
}

impl From<ErrorBody> for Failure {
    fn from(body: ErrorBody) -> Self {
        let status = status_of(body.code);
        Self { body: Box::new(body), status }
    }
}

impl From<Failure> for Response {
    fn from(failure: Failure) -> Self {
        failure.into_response()
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        let mut response = respond(self.status(), self.body());
        response.extensions_mut().insert(self);
        response
    }
}

pub(crate) fn status_of(code: Code) -> StatusCode {
    match code {
        Code::InvalidKey
        | Code::InvalidOption
        | Code::InvalidHeader
        | Code::InvalidBody
        | Code::InvalidContext
        | Code::InvalidBatch
        | Code::InvalidSetting
        | Code::InvalidSeq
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
        | Code::LeaseNotFound
        | Code::MemberNotFound
        | Code::UserNotFound
        | Code::RoleNotFound
        | Code::UnknownPath => StatusCode::NOT_FOUND,
        Code::MethodNotAllowed => StatusCode::METHOD_NOT_ALLOWED,
        Code::BodyTimeout => StatusCode::REQUEST_TIMEOUT,
        Code::TooManySiblings
        | Code::ContextAhead
        | Code::FutureRevision
        | Code::LeaseExists
        | Code::TooMuchData
        | Code::SessionExpired
        | Code::AlreadyAcknowledged
        | Code::AlreadyMember
        | Code::JoinRefused
        | Code::RemovalRefused
        | Code::ShardingRefused
        | Code::UpgradeIncomplete
        | Code::AuthConflict => StatusCode::CONFLICT,
        Code::Compacted => StatusCode::GONE,
        Code::ConditionFailed => StatusCode::PRECONDITION_FAILED,
        Code::ValueTooLarge | Code::BodyTooLarge => StatusCode::PAYLOAD_TOO_LARGE,
        Code::UnsupportedEncoding => StatusCode::UNSUPPORTED_MEDIA_TYPE,
        Code::OtherCluster => StatusCode::MISDIRECTED_REQUEST,
        Code::Internal => StatusCode::INTERNAL_SERVER_ERROR,
        Code::BadPeer | Code::Other => StatusCode::BAD_GATEWAY,
        Code::NoQuorum
        | Code::NoLeader
        | Code::DependenciesMissing
        | Code::Moving
        | Code::CatchingUp
        | Code::NotMember
        | Code::NodeStopped
        | Code::NodeUnreachable
        | Code::DataUnreadable
        | Code::Busy
        | Code::TooManyWatches => StatusCode::SERVICE_UNAVAILABLE,
        Code::TooManyLogins => StatusCode::TOO_MANY_REQUESTS,
        Code::Timeout | Code::Interrupted => StatusCode::GATEWAY_TIMEOUT,
        Code::DiskFull => StatusCode::INSUFFICIENT_STORAGE,
    }
}

#[cfg(test)]
mod tests {
    use kv_core::model::error::Unknown;
    use kv_core::model::id::Revision;
    use serde_json::json;

    use super::*;

    /// Clients depend on this table. A code may be added, but never removed, and its status and outcome never change.
    #[test]
    fn the_reference_lists_all_errors() {
        let mut page = "# Error codes\n\n\
            [Handle errors](../errors.md) explains the body of an error, its outcome, and how to retry safely.\n\n\
            | code | status | outcome | meaning | what to do |\n| --- | --- | --- | --- | --- |\n"
            .to_owned();
        for (code, meaning, advice) in Code::ALL {
            let failure = Failure::new(*code, "");
            let status = failure.status().as_u16();
            let outcome = json!(failure.body().outcome);
            let outcome = outcome.as_str().unwrap();
            page += &format!("| `{code}` | {status} | {outcome} | {meaning} | {advice} |\n");
        }
        crate::reference::check_reference("errors", &page);
    }

    #[test]
    fn an_unknown_outcome_is_never_reported_as_a_failure() {
        for cause in [Unknown::ShardTimeout, Unknown::LinkLost] {
            let failure = Failure::from(RequestError::Unknown(cause));
            assert_eq!(failure.status(), StatusCode::GATEWAY_TIMEOUT);
            assert!(failure.is_unknown());
        }
        assert!(Failure::from(Error::UnexpectedReply).is_unknown());
    }

    #[test]
    fn a_compacted_watch_differs_from_an_expired_session() {
        let body = |cause| json!(Failure::from(RequestError::Conflict(cause)).body());
        let compacted = body(Conflict::Compacted { oldest: Revision(9) });
        assert_eq!((&compacted["code"], &compacted["oldest"]), (&json!("compacted"), &json!(9)));
        assert_eq!(body(Conflict::SessionExpired)["code"], "session_expired");
    }

    #[test]
    fn a_code_of_a_later_version_keeps_its_outcome_and_status() {
        let body = json!({ "error": "", "code": "new", "outcome": "unknown", "more": 1 });
        let body: ErrorBody = serde_json::from_value(body).unwrap();
        assert_eq!((body.code, body.outcome), (Code::Other, Outcome::Unknown));
        let relayed = Failure::relayed(StatusCode::GONE, body);
        assert_eq!(relayed.into_response().status(), StatusCode::GONE);
    }

    #[test]
    fn a_busy_node_says_when_to_retry() {
        let response = Failure::from(RequestError::Busy).into_response();
        assert_eq!(response.headers()[header::RETRY_AFTER], "1");
    }
}
