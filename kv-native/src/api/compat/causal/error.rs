//! The errors of the causal API. Existing clients compare them word for word.

use axum::http::{Method, StatusCode};
use axum::response::Response;
use kv_core::model::error::Code;
use serde::Serialize;
use utoipa::ToSchema;

use crate::api::http::error::{Failure, respond};

/// An error of `/key-value-store`, its shards and its view. It has `error`, `message` or both.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct StoreError {
    /// Present if the key may be absent because of a delete. Send it with the next request.
    #[serde(rename = "causal-metadata", skip_serializing_if = "Option::is_none")]
    causal_metadata: Option<String>,
    /// `false` if the key has no value.
    #[serde(skip_serializing_if = "Option::is_none")]
    does_exist: Option<bool>,
    /// What went wrong.
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
    /// Which method failed. Without `error`, what went wrong.
    #[serde(skip_serializing_if = "Option::is_none")]
    message: Option<String>,
}

/// The answer for a key that has no value.
pub(super) fn key_not_found(method: &Method, causal_metadata: Option<String>) -> Response {
    let body = StoreError {
        causal_metadata,
        does_exist: Some(false),
        error: Some("Key does not exist".into()),
        message: Some(format!("Error in {method}")),
    };
    respond(StatusCode::NOT_FOUND, body)
}

/// Gives a failure the form and the words of this API.
pub(crate) fn response(failure: &Failure, method: &Method) -> Response {
    let failed_method_text = format!("Error in {method}");
    let (error, message) = match failure.code() {
        Code::DependenciesMissing => {
            (Some("Causal dependencies not satisfied; try again later"), None)
        }
        Code::TooFewNodes => {
            (None, Some("Not enough nodes to provide fault-tolerance with the given shard count!"))
        }
        Code::NoQuorum => (Some("Main instance is down"), Some(&*failed_method_text)),
        _ => (Some(failure.message()), Some(&*failed_method_text)),
    };
    let status = match failure.code() {
        // This API answers 404 to a request that adds an address which is already in the view.
        Code::AlreadyMember => StatusCode::NOT_FOUND,
        _ => failure.status(),
    };

    let body = StoreError {
        causal_metadata: None,
        does_exist: None,
        error: error.map(String::from),
        message: message.map(String::from),
    };
    respond(status, body)
}
