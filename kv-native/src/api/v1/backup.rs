//! `/v1/backup`: the pages that `kv backup` saves.

use axum::http::{HeaderValue, Uri};
use axum::response::{IntoResponse, Response};
use utoipa_axum::routes;

use crate::api::http::app::App;
use crate::api::http::error::Failure;
use crate::api::http::names::{GAP, NEXT};
use crate::api::http::openapi::{Binary, ReadErrors, Routes};
use crate::api::http::query::Query;
use crate::service::backup::{cursor_of, position_of};

/// The operations of this module.
pub(super) fn routes() -> Routes {
    Routes::default().routes(routes!(page))
}

/// Returns one page of a backup. `kv backup` turns the pages into a folder that can be restored.
#[utoipa::path(
    get, path = "/v1/backup", operation_id = "backup_page", tag = "cluster",
    params(
        ("cursor" = Option<String>, Query, description = "`KV-Next` of the previous page. Any member accepts it."),
        ("stale" = Option<bool>, Query, description = "Save what can be reached, without a quorum."),
    ),
    responses(
        ReadErrors,
        (status = 200, body = Binary, content_type = "application/octet-stream", description = "The page",
            headers(("KV-Next"), ("KV-Gap" = Option<String>, description = "With `stale`: what is left out, because no replica can be reached. On the first page, a note on what the users lack"))),
    ),
)]
async fn page(app: App, uri: Uri) -> Result<Response, Failure> {
    let query = Query::parse(&uri, &["cursor", "stale"])?;
    let position = query.parsed("cursor", "the previous page's KV-Next header", position_of)?;
    let (progress, gap) =
        app.service.backup(position, query.flag("stale")?.unwrap_or(false)).await?;
    let mut response = (gap.map(|gap| [(GAP, gap)]), progress.page).into_response();
    if let Some(Ok(next)) =
        progress.next.as_ref().map(|next| HeaderValue::try_from(cursor_of(next)))
    {
        response.headers_mut().insert(NEXT, next);
    }
    Ok(response)
}
