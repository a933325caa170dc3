//! A request to `/v1`. It may have only the options that the description of its operation lists: a change must not go
//! ahead if its sender has asked for, say, a dry run.

use std::sync::Arc;

use axum::Json;
use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::http::{HeaderMap, Method, Uri};

use super::app::App;
use super::caller::service_for;
use super::error::Failure;
use super::openapi::Parameters;
use super::query::Query;
use crate::service::Service;

/// A request without its body.
pub(crate) struct Call {
    /// The node, on behalf of the sender.
    pub(crate) service: Service,
    pub(crate) method: Method,
    pub(crate) uri: Uri,
    pub(crate) query: Query,
    /// They are moved here, so a later extractor finds none.
    pub(crate) headers: HeaderMap,
    pub(crate) parameters: Arc<Parameters>,
}

/// A response that is only a JSON body.
pub(crate) type Answer<T> = Result<Json<T>, Failure>;

impl FromRequestParts<Arc<App>> for Call {
    type Rejection = Failure;

    async fn from_request_parts(parts: &mut Parts, app: &Arc<App>) -> Result<Self, Failure> {
        Ok(Self {
            service: service_for(app, parts),
            method: parts.method.clone(),
            uri: parts.uri.clone(),
            query: Query::parse(&parts.uri, &app.parameters.options)?,
            headers: std::mem::take(&mut parts.headers),
            parameters: Arc::clone(&app.parameters),
        })
    }
}
