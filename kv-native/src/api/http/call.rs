//! A request to `/v1`. It may have only the options and `KV-` headers that the description of its operation lists: a change must not go
//! ahead if its sender has asked for, say, a dry run.

use std::sync::Arc;

use axum::Json;
use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::http::{HeaderMap, Method, Uri};
use kv_core::model::error::Code;

use super::authentication::service_for;
use super::names::{CONTEXT, PROXY};
use super::openapi::Parameters;
use super::{App, Failure, Query};
use crate::service::Service;

/// The state of one handler.
pub(crate) struct HandlerState {
    pub(crate) app: Arc<App>,
    pub(crate) parameters: Parameters,
}

/// A request without its body.
pub(crate) struct Call {
    /// The node, on behalf of the sender.
    pub(crate) service: Service,
    pub(crate) method: Method,
    pub(crate) uri: Uri,
    pub(crate) query: Query,
    /// They are moved here, so a later extractor finds none.
    pub(crate) headers: HeaderMap,
    pub(crate) handler: Arc<HandlerState>,
}

/// A response that is only a JSON body.
pub(crate) type Answer<T> = Result<Json<T>, Failure>;

impl FromRequestParts<Arc<HandlerState>> for Call {
    type Rejection = Failure;

    async fn from_request_parts(
        parts: &mut Parts,
        of: &Arc<HandlerState>,
    ) -> Result<Self, Failure> {
        let query = Query::parse(&parts.uri, &of.parameters.options)?;
        query.refuse_repeated()?;
        check_own_headers(&parts.headers, &of.parameters)?;
        Ok(Self {
            service: service_for(&of.app, parts),
            method: parts.method.clone(),
            uri: parts.uri.clone(),
            query,
            headers: std::mem::take(&mut parts.headers),
            handler: Arc::clone(of),
        })
    }
}

impl FromRequestParts<Arc<HandlerState>> for App {
    type Rejection = Failure;

    async fn from_request_parts(
        parts: &mut Parts,
        of: &Arc<HandlerState>,
    ) -> Result<Self, Failure> {
        Ok(Self { service: service_for(&of.app, parts), ..Self::clone(&of.app) })
    }
}

/// Refuses a `KV-` header that is not `listed`, or occurs twice.
fn check_own_headers(all: &HeaderMap, listed: &Parameters) -> Result<(), Failure> {
    for name in all.keys().filter(|name| name.as_str().starts_with("kv-") && **name != PROXY) {
        if !listed.has_header(name.as_str()) {
            let advice = match &listed.headers[..] {
                _ if name == CONTEXT && listed.has_header("if-match") => {
                    "The strong keyspace has no contexts; use If-Match".into()
                }
                [] => "Send the request without it".into(),
                names => format!("Supported headers: {}", names.join(", ")),
            };
            let message = format!(
                "the header {name} is not supported by this request; nothing was changed. {advice}"
            );
            return Err(Failure::new(Code::InvalidHeader, message));
        }
        if all.get_all(name).iter().count() > 1 {
            let message = format!("the header {name} must occur only once; nothing was changed");
            return Err(Failure::new(Code::InvalidHeader, message));
        }
    }
    Ok(())
}
