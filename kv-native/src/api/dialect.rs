//! Rewrites failures for the dialect of a request, so that shared code need not know who asks.
//!
//! A *dialect* is one of the APIs that a node serves: its own `/v1`, or one in `compat/` for existing clients. Shared
//! code answers with a native error, and attaches a [`Failure`] to the response. That is rewritten here.

use axum::extract::Request;
use axum::http::{Method, header};
use axum::response::{IntoResponse, Response};

use super::compat::items::error::ItemsError;
use super::compat::{causal, dkv, etcd};
use super::http::error::Failure;
use super::http::grpc::is_grpc;

/// The format in which a client expects errors.
pub(super) enum Dialect {
    /// `/v1`, the pairs API, and all unknown paths.
    Native,
    Items,
    /// The errors of this dialect name the method of the request.
    Causal(Method),
    DkvRest,
    Grpc,
    Etcd(etcd::Caller),
}

impl Dialect {
    pub(super) fn of(request: &Request) -> Self {
        let first_segment = request.uri().path().split('/').nth(1).unwrap_or_default();
        match first_segment {
            // A value may have any content type, so the path decides first.
            "v1" | "set" | "fetch" | "query" | "locate" => Self::Native,
            "items" | "peers" | "config" | "healthcheck" => Self::Items,
            "key-value-store" | "key-value-store-shard" | "key-value-store-view" => {
                Self::Causal(request.method().clone())
            }
            "v0" => Self::DkvRest,
            segment if etcd::owns_first_segment(segment) => Self::Etcd(etcd::Caller::of(request)),
            _ if is_grpc(request.headers()) => Self::Grpc,
            _ => Self::Native,
        }
    }

    /// Rewrites the response of a [`Failure`], and keeps the headers that were added to it.
    pub(super) fn translate(&self, response: Response) -> Response {
        let mut response = self.rewrite_failure(response);
        if matches!(self, Self::Grpc) {
            dkv::error::add_retry_delay(response.headers_mut());
        }
        response
    }

    /// Leaves a response alone unless it carries a [`Failure`].
    fn rewrite_failure(&self, mut response: Response) -> Response {
        let Some(failure) = response.extensions_mut().remove::<Failure>() else { return response };
        let translated = match self {
            Self::Native => return response,
            Self::Items => ItemsError::from(failure).into_response(),
            Self::Causal(method) => causal::error::response(&failure, method),
            Self::Etcd(caller) => caller.refusal(&failure),
            Self::DkvRest => dkv::error::rest_refusal(&failure),
            Self::Grpc => dkv::error::refusal(&failure).into_http(),
        };

        let (parts, body) = translated.into_parts();
        response.headers_mut().remove(header::CONTENT_LENGTH);
        response.headers_mut().extend(parts.headers);
        *response.status_mut() = parts.status;
        *response.body_mut() = body;
        response
    }
}
