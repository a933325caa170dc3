//! `/console`: the page that shows a real cluster.
//!
//! Any script on this origin has the rights of the user. So a node serves only the console's files, never those of the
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

/// The content security policy. The browser lets the console load from and connect to only this node, and lets no other
/// page embed it.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; font-src 'self'; img-src 'self' data:; \
    connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

const NO_CONSOLE_MESSAGE: &str = "This build of kv has no console. `cargo install` and `cargo xtask install` add it, and need Node.js.\n\
    `kv status` shows the same findings.\n";

/// The routes of the console, and the redirects that lead to it.
pub(crate) fn routes<S: Clone + Send + Sync + 'static>(page: &PageFiles) -> Router<S> {
    let files = page
        .serve("console")
        .unwrap_or_else(|| Router::new().fallback((StatusCode::NOT_FOUND, NO_CONSOLE_MESSAGE)));
    let add_policy = async |response: Response| ([(CONTENT_SECURITY_POLICY, POLICY)], response);
    Router::new()
        .route("/", get(root))
        .route("/console", get(Redirect::temporary("console/")))
        .nest_service("/console/", files.layer(map_response(add_policy)))
}

/// Redirects only browsers to the console. For a program, a web page would look like a success.
async fn root(headers: HeaderMap) -> Result<Redirect, Failure> {
    let accepted = headers.get(ACCEPT).and_then(|types| types.to_str().ok());
    let is_browser = accepted.is_some_and(|types| types.contains("text/html"));
    if is_browser {
        Ok(Redirect::temporary("console/"))
    } else {
        let message = "unknown path /; GET /docs lists all paths, and /console shows the cluster";
        Err(Failure::new(Code::UnknownPath, message))
    }
}
