//! The header `KV-Trace`, which times the hops of a request for one key. Errors have a trace, too.

use axum::extract::Request;
use axum::http::HeaderValue;
use axum::response::Response;
use kv_core::model::Keyspace;
use kv_core::model::error::Code;

use super::names::TRACE;
use super::query::rest_of_path;
use super::{App, Failure};

const PATHS: [(&str, Keyspace); 3] = [
    ("/v1/eventual/keys/", Keyspace::Eventual),
    ("/v1/causal/keys/", Keyspace::Causal),
    ("/v1/strong/keys/", Keyspace::Strong),
];

/// Serves a request that has the header.
pub(super) async fn serve<F: Future<Output = Response>>(
    app: &App,
    request: Request,
    next: impl FnOnce(Request) -> F,
) -> Response {
    let Some((prefix, keyspace)) =
        PATHS.into_iter().find(|(prefix, _)| request.uri().path().starts_with(prefix))
    else {
        let message = "only a request for one key of /v1 can be traced; nothing was changed. Leave out KV-Trace";
        return Failure::new(Code::InvalidHeader, message).into();
    };
    let service =
        app.service.clone().on_behalf_of(request.extensions().get().cloned().unwrap_or_default());
    let (key, writes) = (rest_of_path(request.uri(), prefix).into(), !request.method().is_safe());
    match service.tracer().trace((keyspace, key), writes, async { next(request).await }).await {
        Ok((mut response, trace)) => {
            if let Ok(Ok(json)) = serde_json::to_string(&trace).map(HeaderValue::try_from) {
                response.headers_mut().insert(TRACE, json);
            }
            response
        }
        Err(error) => Failure::from(error).into(),
    }
}
