//! `/docs`, a page that shows `/openapi.json`. It is part of the binary and needs no network.

use axum::response::Html;

/// Shows this documentation.
#[utoipa::path(
    get, path = "/docs", operation_id = "get_docs", tag = "node",
    responses((status = 200, body = String, content_type = "text/html", description = "A web page")),
)]
pub(super) async fn page() -> Html<&'static str> {
    Html(include_str!("docs.html"))
}
