//! `/console`: the page that shows a real cluster.
//!
//! Any script on this origin has the rights of the user. So it gets only the console's own files, never those of the
//! playground, which opens other people's links. All addresses are relative, for reverse proxies that add a path.

use axum::Router;
use axum::http::header::{ACCEPT, CONTENT_SECURITY_POLICY};
use axum::http::{HeaderMap, StatusCode};
use axum::middleware::map_response;
use axum::response::{Redirect, Response};
use axum::routing::get;
use kv_core::model::error::Code;

use super::Failure;
use super::page_files::PageFiles;

const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; font-src 'self'; img-src 'self' data:; \
    connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

const MISSING: &str = "This build of kv has no console. `cargo xtask install` adds it, and needs Node.js.\n\
    `kv status` shows the same findings.\n";

/// The console, and the ways to it.
pub(crate) fn routes<S: Clone + Send + Sync + 'static>(page: &PageFiles) -> Router<S> {
    let files = page
        .serve("console")
        .unwrap_or_else(|| Router::new().fallback((StatusCode::NOT_FOUND, MISSING)));
    let protect = async |response: Response| ([(CONTENT_SECURITY_POLICY, POLICY)], response);
    Router::new()
        .route("/", get(root))
        .route("/console", get(Redirect::temporary("console/")))
        .nest_service("/console/", files.layer(map_response(protect)))
}

/// Only browsers are sent on. For a program, a web page would look like a success.
async fn root(headers: HeaderMap) -> Result<Redirect, Failure> {
    match headers
        .get(ACCEPT)
        .and_then(|types| types.to_str().ok())
        .is_some_and(|types| types.contains("text/html"))
    {
        true => Ok(Redirect::temporary("console/")),
        false => Err(Failure::new(
            Code::UnknownPath,
            "unknown path /; GET /docs lists all paths, and /console shows the cluster",
        )),
    }
}
