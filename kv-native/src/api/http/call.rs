//! A request to `/v1`, as its handler gets it.
//!
//! A request may have only the options and `KV-` headers that the description of its operation lists: a change must not
//! go ahead if its sender has asked for, say, a dry run.

use std::sync::Arc;

use axum::Json;
use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::http::{HeaderMap, Method, Uri};
use kv_core::model::error::Code;

use super::authentication::service_for;
use super::names::{CLUSTER, CONTEXT, PROXY};
use super::openapi::Parameters;
use super::{App, Failure, Query};
use crate::service::Service;

/// The state of one handler.
pub(crate) struct HandlerState {
    pub(crate) app: Arc<App>,
    /// The options and headers that the operation of this handler accepts.
    pub(crate) parameters: Parameters,
}

/// A request without its body.
pub(crate) struct HttpCall {
    /// The node, on behalf of the sender.
    pub(crate) service: Service,
    pub(crate) method: Method,
    pub(crate) uri: Uri,
    pub(crate) query: Query,
    /// The headers are moved out of the request, so a later extractor finds none.
    pub(crate) headers: HeaderMap,
    pub(crate) handler: Arc<HandlerState>,
}

/// A response that is only a JSON body.
pub(crate) type Answer<T> = Result<Json<T>, Failure>;

impl FromRequestParts<Arc<HandlerState>> for HttpCall {
    type Rejection = Failure;

    async fn from_request_parts(
        parts: &mut Parts,
        handler: &Arc<HandlerState>,
    ) -> Result<Self, Failure> {
        let query = Query::parse(&parts.uri, &handler.parameters.options)?;
        query.refuse_repeated()?;
        check_kv_headers(&parts.headers, &handler.parameters)?;

        Ok(Self {
            service: service_for(&handler.app, parts),
            method: parts.method.clone(),
            uri: parts.uri.clone(),
            query,
            headers: std::mem::take(&mut parts.headers),
            handler: Arc::clone(handler),
        })
    }
}

impl FromRequestParts<Arc<HandlerState>> for App {
    type Rejection = Failure;

    async fn from_request_parts(
        parts: &mut Parts,
        handler: &Arc<HandlerState>,
    ) -> Result<Self, Failure> {
        Ok(Self { service: service_for(&handler.app, parts), ..Self::clone(&handler.app) })
    }
}

/// Refuses a `KV-` header that is not `listed`, or occurs twice. `KV-Cluster` and `KV-Proxy` are always allowed,
/// because clients and proxies send them whatever the operation.
fn check_kv_headers(headers: &HeaderMap, listed: &Parameters) -> Result<(), Failure> {
    for name in headers.keys().filter(|name| name.as_str().starts_with("kv-")) {
        if name == CLUSTER || name == PROXY {
            continue;
        }

        if !listed.has_header(name.as_str()) {
            let advice = if name == CONTEXT && listed.has_header("if-match") {
                "The strong keyspace has no contexts; use If-Match".into()
            } else if listed.headers.is_empty() {
                "Send the request without it".into()
            } else {
                format!("Supported headers: {}", listed.headers.join(", "))
            };
            let message = format!(
                "the header {name} is not supported by this request; nothing was changed. {advice}"
            );
            return Err(Failure::new(Code::InvalidHeader, message));
        }

        if headers.get_all(name).iter().count() > 1 {
            let message = format!("the header {name} must occur only once; nothing was changed");
            return Err(Failure::new(Code::InvalidHeader, message));
        }
    }
    Ok(())
}
