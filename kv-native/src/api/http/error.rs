//! Failures as HTTP answers: a status, a message that says what to do, and whether anything was changed.

use axum::Json;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use kv_core::model::error::RequestError;
use kv_core::model::request::Reply;
use serde_json::{Value, json};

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
    body: Value,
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
        let body = match style {
            Style::Detail => json!({ "detail": message }),
            Style::Error => json!({ "error": message, "outcome": "unchanged" }),
        };
        Self { status, body }
    }

    /// The body has the wrong shape: 422, with a list of what is wrong and where.
    pub(crate) fn malformed(kind: &str, field: &str, message: &str) -> Self {
        let detail = json!([{ "type": kind, "loc": ["body", field], "msg": message }]);
        Self { status: StatusCode::UNPROCESSABLE_ENTITY, body: json!({ "detail": detail }) }
    }

    /// The answer to an error of the core.
    pub(crate) fn of(style: Style, error: &RequestError) -> Self {
        let status = match error {
            RequestError::Invalid(_) => StatusCode::BAD_REQUEST,
            RequestError::Conflict(_) => StatusCode::CONFLICT,
            RequestError::Denied(_) => StatusCode::FORBIDDEN,
            RequestError::Unavailable(_) | RequestError::Busy => StatusCode::SERVICE_UNAVAILABLE,
            RequestError::Full => StatusCode::INSUFFICIENT_STORAGE,
            RequestError::Unknown(_) => StatusCode::GATEWAY_TIMEOUT,
        };
        let failure = Self::new(style, status, error.to_string());
        if let RequestError::Unknown(_) = error { failure.unknown() } else { failure }
    }

    /// The same failure, but the request may have taken effect.
    pub(crate) fn unknown(mut self) -> Self {
        self.body["outcome"] = "unknown".into();
        self
    }

    /// The core's reply does not fit the request, which is a bug in this program.
    pub(crate) fn unexpected(style: Style, reply: &Reply) -> Self {
        tracing::error!(?reply, "the core's reply does not match the request");
        let message = "internal error: unexpected reply; the request may have taken effect, so check the current state before you retry";
        Self::new(style, StatusCode::INTERNAL_SERVER_ERROR, message).unknown()
    }

    /// The status of the answer.
    pub(crate) fn status(&self) -> StatusCode {
        self.status
    }

    /// What went wrong, in the style [`Style::Error`].
    pub(crate) fn message(&self) -> &str {
        self.body["error"].as_str().unwrap_or_default()
    }

    /// Whether the request may have taken effect.
    pub(crate) fn is_unknown(&self) -> bool {
        self.body["outcome"] == "unknown"
    }
}

impl From<Failure> for Response {
    fn from(failure: Failure) -> Self {
        failure.into_response()
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        let mut response = (self.status, Json(self.body)).into_response();
        if self.status == StatusCode::SERVICE_UNAVAILABLE {
            response.headers_mut().insert(header::RETRY_AFTER, HeaderValue::from_static("1"));
        }
        response
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_outcome_is_never_reported_as_a_failure() {
        let failure = Failure::of(Style::Error, &RequestError::Unknown("timed out".into()));
        assert_eq!(failure.status, StatusCode::GATEWAY_TIMEOUT);
        assert_eq!(failure.body["outcome"], "unknown");
        let failure = Failure::of(Style::Detail, &RequestError::Unknown("timed out".into()));
        assert_eq!(failure.body["outcome"], "unknown");
    }

    #[test]
    fn a_busy_node_says_when_to_retry() {
        let response = Failure::of(Style::Error, &RequestError::Busy).into_response();
        assert_eq!(response.headers()[header::RETRY_AFTER], "1");
    }
}
