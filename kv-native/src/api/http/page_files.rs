//! The files of the built web page: those embedded in the program, or those in the folder that `--page` names.
//!
//! The program never searches the disk for a page. A page that an earlier build has left behind would contain another
//! version of the core than the program does.

mod embedded;

use std::path::{Path, PathBuf};

use axum::Router;
use axum::extract::Request;
use axum::http::{HeaderValue, Uri, header};
use axum::middleware::{self, Next};
use axum::response::Response;
use include_dir::Dir;
use tower_http::services::fs::{Backend, ServeDir, TokioBackend};

use self::embedded::Embedded;

/// Where the page is.
pub(crate) enum PageFiles {
    /// Empty if the program was built without the page.
    Embedded(&'static Dir<'static>),
    Folder(PathBuf),
}

impl PageFiles {
    /// The page in `folder`, or else the embedded one.
    pub(crate) fn choose(
        folder: Option<&Path>,
        embedded: &'static Dir<'static>,
    ) -> Result<Self, String> {
        match folder {
            None => Ok(Self::Embedded(embedded)),
            Some(folder) if folder.join("index.html").is_file() => Ok(Self::Folder(folder.into())),
            Some(folder) => Err(format!(
                "there is no page in {0}; export one with cargo xtask page {0}, or leave out --page",
                folder.display()
            )),
        }
    }

    /// Serves a folder of the page, and nothing outside it. `None` if that folder has no `index.html`.
    pub(crate) fn serve(&self, subfolder: &str) -> Option<Router> {
        let index = Path::new(subfolder).join("index.html");
        match self {
            Self::Embedded(files) => {
                files.contains(index).then(|| routes(Path::new(subfolder), Embedded(files)))
            }
            Self::Folder(folder) => {
                folder.join(index).is_file().then(|| routes(&folder.join(subfolder), TokioBackend))
            }
        }
    }
}

fn routes(folder: &Path, backend: impl Backend) -> Router {
    // The build puts compressed copies beside each file.
    let files = ServeDir::with_backend(folder, backend).precompressed_br().precompressed_gzip();

    // An unknown address gets `404.html`, which offers the search.
    let unknown = Router::new()
        .fallback_service(files.clone())
        .layer(middleware::map_request(rewrite_to_404_page));
    Router::new()
        .fallback_service(files.not_found_service(unknown))
        .layer(middleware::from_fn(add_cache_control))
}

async fn rewrite_to_404_page(mut request: Request) -> Request {
    *request.uri_mut() = Uri::from_static("/404.html");
    request
}

/// Built assets have a hash of their content in their names, so browsers may keep them forever. Everything
/// else is revalidated, so that a new build shows at once.
async fn add_cache_control(request: Request, next: Next) -> Response {
    let is_asset = request.uri().path().contains("/assets/");
    let mut response = next.run(request).await;

    let value = if is_asset && response.status().is_success() {
        "public, max-age=31536000, immutable"
    } else {
        "no-cache"
    };
    response.headers_mut().insert(header::CACHE_CONTROL, HeaderValue::from_static(value));
    response
}
