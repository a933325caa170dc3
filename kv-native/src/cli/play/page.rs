//! Serves the page of `kv play`: the one in the program, or the one in a folder.
//!
//! Left out: searching for a page. One that an earlier build has left behind would run another core.

use std::path::Path;

use axum::Router;
use axum::extract::Request;
use axum::http::{HeaderValue, header};
use axum::middleware::{self, Next};
use axum::response::Response;
use include_dir::Dir;
use tokio::net::TcpListener;
use tower_http::services::fs::{Backend, ServeDir, TokioBackend};

use super::embedded::Embedded;
use crate::cli::{Exit, say};

/// The routes of the page in `folder`, or else of the embedded one; `None` if there is neither.
pub(super) fn choose(
    folder: Option<&Path>,
    embedded: &'static Dir<'static>,
) -> Result<Option<Router>, Exit> {
    match folder {
        None => {
            Ok(embedded.contains("index.html").then(|| routes(Path::new(""), Embedded(embedded))))
        }
        Some(folder) if folder.join("index.html").is_file() => {
            Ok(Some(routes(folder, TokioBackend)))
        }
        Some(folder) => Err(Exit::misuse(format!(
            "there is no page in {0}; export one with cargo xtask page {0}, or leave out --page",
            folder.display()
        ))),
    }
}

/// Starts serving the page in the background.
pub(super) async fn serve(page: Router, host: &str, port: u16) -> Result<(), Exit> {
    let listener = TcpListener::bind((host, port)).await.map_err(|error| {
        Exit::failed(format!("cannot use port {port}: {error}; choose another with --port"))
    })?;
    tokio::spawn(async move {
        if let Err(error) = axum::serve(listener, page).await {
            say(&format!("kv: the server for the page failed: {error}"));
        }
    });
    Ok(())
}

fn routes(folder: &Path, backend: impl Backend) -> Router {
    // The build puts compressed copies beside each file.
    let files = ServeDir::with_backend(folder, backend).precompressed_br().precompressed_gzip();
    Router::new().fallback_service(files).layer(middleware::from_fn(caching))
}

/// Built assets have a hash of their content in their names, so browsers may keep them forever. Everything
/// else is revalidated, so that a new build shows at once.
async fn caching(request: Request, next: Next) -> Response {
    let immutable = request.uri().path().contains("/assets/");
    let mut response = next.run(request).await;
    let value = match response.status().is_success() && immutable {
        true => "public, max-age=31536000, immutable",
        false => "no-cache",
    };
    response.headers_mut().insert(header::CACHE_CONTROL, HeaderValue::from_static(value));
    response
}
