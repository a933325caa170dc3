//! The errors of the items API. Existing clients compare some of the messages word for word.

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use kv_core::model::error::{Code, RequestError};
use serde::Serialize;
use utoipa::ToSchema;

use crate::api::http::error::{Failure, Outcome, respond};
use crate::service::Error;

/// An error of `/items`, `/peers` and `/config`.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct ItemsError {
    #[serde(skip)]
    status: StatusCode,
    detail: Detail,
    /// Present only if the request may have taken effect.
    #[serde(skip_serializing_if = "Option::is_none")]
    outcome: Option<Outcome>,
}

/// A message, or with the status 422 a list of what is wrong with the body.
#[derive(Debug, Serialize, ToSchema)]
#[serde(untagged)]
enum Detail {
    Message(String),
    Fields(Vec<FieldError>),
}

/// What is wrong with a field of the body.
#[derive(Debug, Serialize, ToSchema)]
struct FieldError {
    #[serde(rename = "type")]
    kind: String,
    /// The path to the field, beginning with `body`.
    loc: Vec<String>,
    msg: String,
}

impl ItemsError {
    /// The key has no value.
    pub(super) fn not_found() -> Self {
        Failure::new(Code::KeyNotFound, "Item not found").into()
    }

    /// A field of the body is missing or has the wrong shape.
    pub(super) fn malformed(kind: &str, field: &str, message: &str) -> Self {
        let loc = vec!["body".into(), field.into()];
        let detail =
            Detail::Fields(vec![FieldError { kind: kind.into(), loc, msg: message.into() }]);
        Self { status: StatusCode::UNPROCESSABLE_ENTITY, detail, outcome: None }
    }
}

impl From<Error> for ItemsError {
    fn from(error: Error) -> Self {
        let message = match error {
            Error::OwnAddress => "You cannot add yourself as a peer",
            Error::AlreadyMember { .. } => "This peer has already been added",
            other => return Failure::from(other).into(),
        };
        Failure::new(error.code(), message).into()
    }
}

impl From<RequestError> for ItemsError {
    fn from(error: RequestError) -> Self {
        Error::Request(error).into()
    }
}

impl From<Failure> for ItemsError {
    fn from(failure: Failure) -> Self {
        Self {
            status: failure.status(),
            detail: Detail::Message(failure.message().into()),
            outcome: failure.is_unknown().then_some(Outcome::Unknown),
        }
    }
}

impl IntoResponse for ItemsError {
    fn into_response(self) -> Response {
        respond(self.status, self)
    }
}

#[cfg(test)]
mod tests {
    use kv_core::model::error::Unknown;

    use super::*;

    #[test]
    fn an_unknown_outcome_is_named() {
        let error = ItemsError::from(RequestError::Unknown(Unknown::CoordinatorTimeout));
        assert_eq!(serde_json::json!(error)["outcome"], "unknown");
    }
}
