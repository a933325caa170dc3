//! Lets the web applications that the operator has named use keys (CORS, in section 3.3 of the Fetch standard).
//!
//! These applications may use the three keyspaces, the login and the health check, but nothing that manages the
//! cluster. An application puts its token into a header itself, so browsers need not send credentials such as cookies.
//! Each request on a WebSocket has the origin of the handshake, so the same paths are allowed there.

use std::sync::Arc;

use axum::extract::Request;
use axum::http::header::{
    ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN,
    ACCESS_CONTROL_EXPOSE_HEADERS, ACCESS_CONTROL_MAX_AGE, ACCESS_CONTROL_REQUEST_HEADERS,
    ACCESS_CONTROL_REQUEST_METHOD, ORIGIN, VARY,
};
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode};
use axum::response::{IntoResponse, Response};

use super::names::SOCKET;
use super::openapi::HEADERS;

/// The beginnings of the paths that these applications may use.
const ALLOWED_PREFIXES: [&str; 6] =
    ["/v1/eventual/", "/v1/causal/", "/v1/strong/", "/v1/auth/login", "/health", SOCKET];

/// The exception to [`ALLOWED_PREFIXES`]: these paths manage the cluster, as they compact its history or skip
/// revisions.
const FORBIDDEN_PREFIX: &str = "/v1/strong/history/";

/// For how many seconds a browser may remember the answer to a preflight request.
const PREFLIGHT_SECONDS: u32 = 600;

/// The origins of `--allow-origin`.
#[derive(Clone, Debug)]
pub(crate) struct Origins(Arc<[String]>);

impl Origins {
    pub(crate) fn new(origins: Vec<String>) -> Self {
        Self(origins.into())
    }

    /// The origin of a request, if it is one of these and may use the path.
    pub(crate) fn allowing(&self, request: &Request) -> Option<HeaderValue> {
        let origin = request.headers().get(ORIGIN)?;
        let path = request.uri().path();
        let is_allowed = self.0.iter().any(|allowed| allowed.as_bytes() == origin)
            && ALLOWED_PREFIXES.iter().any(|start| path.starts_with(start))
            && !path.starts_with(FORBIDDEN_PREFIX);
        if is_allowed { Some(origin.clone()) } else { None }
    }
}

/// The answer to a *preflight* request, with which a browser asks for permission. `None` for any other request.
///
/// The answer allows whatever method and headers were asked for, so check [`Origins::allowing`] first.
pub(crate) fn preflight(request: &Request) -> Option<Response> {
    if request.method() != Method::OPTIONS {
        return None;
    }
    let method = request.headers().get(ACCESS_CONTROL_REQUEST_METHOD)?;

    let mut headers = HeaderMap::new();
    headers.insert(ACCESS_CONTROL_ALLOW_METHODS, method.clone());
    headers.insert(ACCESS_CONTROL_MAX_AGE, PREFLIGHT_SECONDS.into());
    if let Some(names) = request.headers().get(ACCESS_CONTROL_REQUEST_HEADERS) {
        headers.insert(ACCESS_CONTROL_ALLOW_HEADERS, names.clone());
    }
    Some((StatusCode::NO_CONTENT, headers).into_response())
}

/// Lets the pages of an origin read a response, with all headers of the API.
pub(crate) fn let_origin_read(headers: &mut HeaderMap, origin: HeaderValue) {
    headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, origin);
    headers.append(VARY, ORIGIN.into());

    let names = HEADERS.map(|header| header.name).join(", ");
    if let Ok(names) = HeaderValue::try_from(names) {
        headers.insert(ACCESS_CONTROL_EXPOSE_HEADERS, names);
    }
}
